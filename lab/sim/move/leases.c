/* The oracle for leases. A lease lasts as long as its holder was told, counted from when the holder
 * asked, less the clocks' drift. One that has ended does not return. Only one cluster renews it,
 * and that cluster has all of its acknowledged keys. */
#include "sim/move/internal.h"
#include "sim/oracle_internal.h"

/* Some clients of a proxy choose an ID themselves, which then has no mark. */
struct lease *lease_new(struct move *move, int64_t ttl, bool scoped)
{
    struct lease *lease = arena_alloc(&move->arena, sizeof *lease);
    move->leases = sim_grow(move->mem, move->leases, &move->leases_capacity, move->leases_count + 1,
                            sizeof(struct lease *));
    move->leases[move->leases_count++] = lease;
    bool follows = scoped && (from_etcd(move) || draw_percent(&move->prng, 80));
    *lease = (struct lease){
        .id = fence_lease_id(follows ? move->prefix : BYTES_EMPTY, move->leases_count),
        .ttl = ttl,
        .follows = follows};
    return lease;
}

struct lease *lease_of(const struct move *move, int64_t id)
{
    return move->leases[(uint32_t)id - 1];
}

/* The cluster whose copy of the lease counts. */
static enum side home(const struct move *move, const struct lease *lease)
{
    return lease->follows && move->decided ? TARGET : SOURCE;
}

/* A lease that is used on both sides of the move may be lost, if its holder is told. */
static bool torn(const struct move *move, const struct lease *lease)
{
    return move->decided && lease->follows && lease->lent[OUTSIDE];
}

static void judge_end(struct move *move, const struct lease *lease)
{
    demand(move,
           lease->ended_ns == 0 || lease->revoking || torn(move, lease) ||
               lease->ended_ns >= lease->promised_ns,
           "lease", "lease %" PRId64 " is gone %" PRIu64 " ms before its holder may expect",
           lease->id, (lease->promised_ns - lease->ended_ns) / MS);
}

static void end(struct move *move, struct lease *lease)
{
    if (lease->ended_ns == 0) {
        lease->ended_ns = move_now(move);
        lease->ended_step = move->step;
    }
    judge_end(move, lease);
}

/* One command may end several leases, each in a revision of its own. 0: it is not deleted. */
static int64_t deletion_revision(struct move *move, enum side side, enum area area, uint32_t key)
{
    const struct call watch = {.area = area, .from = move->revisions[side] + 1, .limit = 1000};
    struct answer events = {0};
    events_read(move, machine_store(move->machines[side]), &watch, &events);
    for (uint32_t i = 0; i < events.count; i++) {
        if (key_index(events.kvs[i].key) == key)
            return events.kvs[i].mod_revision;
    }
    return 0;
}

static void delete_keys(struct move *move, enum side side, const struct lease *lease)
{
    for (enum area area = 0; area < AREAS; area++) {
        enum side owner = area == INSIDE && move->decided ? TARGET : SOURCE;
        for (uint32_t key = 0; key < AREA_KEYS && side == owner; key++) {
            if (move->ledgers[area].keys[key].lease == lease->id)
                ledger_delete(move, area, key, deletion_revision(move, side, area, key));
        }
    }
}

static void note_if_gone(struct move *move, enum side side, int64_t id)
{
    struct lease *lease = lease_of(move, id);
    struct lease_info info;
    if (!lease->exists[side] || store_lease_get(machine_store(move->machines[side]), id, &info))
        return;
    lease->exists[side] = false;
    if (side == home(move, lease))
        end(move, lease);
    delete_keys(move, side, lease);
}

void leases_applied(struct move *move, enum side side, const struct command *command)
{
    if (command->kind == COMMAND_LEASE_GRANT) {
        struct lease *lease = lease_of(move, LEASE_COMMAND(command)->id);
        lease->follows |= side == TARGET;
        lease->exists[side] = true;
        if (side != home(move, lease))
            end(move, lease); /* it must not be acknowledged */
    } else if (command->kind == COMMAND_LEASE_REVOKE) {
        note_if_gone(move, side, LEASE_COMMAND(command)->id);
    } else if (command->kind == COMMAND_LEASE_EXPIRE) {
        for (uint32_t i = 0; i < EXPIRE_COMMAND(command)->count; i++)
            note_if_gone(move, side, EXPIRE_COMMAND(command)->ids[i]);
    }
}

void leases_decided(struct move *move)
{
    for (uint32_t key = 0; key < AREA_KEYS; key++) {
        int64_t id = move->ledgers[INSIDE].keys[key].lease;
        if (id != 0)
            lease_of(move, id)->follows = true;
    }
}

static void judge_outside_keys(struct move *move)
{
    for (uint32_t key = 0; key < AREA_KEYS; key++) {
        const struct change *now = &move->ledgers[OUTSIDE].keys[key];
        const struct lease *lease = now->lease != 0 ? lease_of(move, now->lease) : NULL;
        demand(move, lease == NULL || !lease->exists[TARGET] || lease->outside_revision != now->mod,
               "lease", "the target has lease %" PRId64 ", which has a key at the source",
               now->lease);
    }
}

void lease_attached_outside(struct move *move, int64_t id, int64_t revision)
{
    lease_of(move, id)->outside_revision = revision;
    judge_outside_keys(move);
}

/* A lease without keys may expire during the freeze, after the mover has listed it. It then returns
 * at the target for one more TTL, which harms nobody. */
void leases_activated(struct move *move)
{
    for (uint32_t i = 0; i < move->leases_count; i++) {
        struct lease *lease = move->leases[i];
        struct lease_info info;
        lease->exists[TARGET] =
            store_lease_get(machine_store(move->machines[TARGET]), lease->id, &info);
        if (lease->exists[TARGET]) {
            demand(move, lease->ended_ns == 0 || lease->ended_step > move->frozen_step, "lease",
                   "lease %" PRId64 " had ended, and the target has it", lease->id);
            demand(move, info.ttl == lease->ttl, "lease",
                   "lease %" PRId64 " has a TTL of %" PRId64 " s at the target, not %" PRId64 " s",
                   lease->id, info.ttl, lease->ttl);
            if (lease->follows)
                lease->ended_ns = 0;
        } else if (lease->follows && lease->exists[SOURCE]) {
            demand(move, !lease->acknowledged || torn(move, lease), "lease",
                   "the target lacks lease %" PRId64, lease->id);
            end(move, lease);
        } else if (lease->follows && lease->acknowledged) {
            end(move, lease);
        }
    }
    judge_outside_keys(move);
}

void lease_answered(struct move *move, struct lease *lease, bool scoped, uint64_t sent_ns,
                    int64_t ttl)
{
    bool astray = move->decided && scoped != lease->follows; /* it asks the other cluster */
    bool after_move = move->activated_ns != 0 && sent_ns >= move->activated_ns;
    if (ttl <= 0) {
        demand(move,
               astray || torn(move, lease) || lease->revoking ||
                   move_now(move) >= lease->promised_ns,
               "lease", "lease %" PRId64 " is reported as gone before its time", lease->id);
        return;
    }
    demand(move, !after_move || (!astray && (scoped || !lease->exists[TARGET])), "lease",
           "the %s renews lease %" PRId64 ", which lives in the other cluster",
           scoped ? "target" : "source", lease->id);
    uint64_t ns = (uint64_t)ttl * SECONDS;
    lease->acknowledged = true;
    lease->promised_ns =
        max_u64(lease->promised_ns, sent_ns + ns - ns / SIM_MILLION * move->options->drift - MS);
    judge_end(move, lease);
}

bool leases_expired(const struct move *move)
{
    for (uint32_t i = 0; i < move->leases_count; i++) {
        const struct lease *lease = move->leases[i];
        if (lease->ttl <= LEASE_TTL_SHORT && lease->exists[home(move, lease)])
            return false;
    }
    return true;
}
