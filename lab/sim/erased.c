/* An operator's steps in any order (option `erase`). An initial member is erased and started with
 * the flags of the bootstrap, however the cluster has changed since. It may have been removed, and
 * may be added again at the same address (rejoin.c). Its flags may say to bootstrap without some
 * members. It is killed, restarted and cut off at random.
 *
 * The oracle `rejoin` demands that it never bootstraps, and is not new any more once it has heard
 * of its cluster. A member that belongs to the cluster and does not join fails `liveness`.
 *
 * Invariant: members that have heard nothing never get the time to bootstrap, because they cannot
 * tell their start from a first one. */
#include "replica/message.h"
#include "replica/recovery/state.h"
#include "sim/internal.h"

#define TICK_NS (50 * MS)
#define UNAWARE_NS SECONDS /* less than a new member listens for calls */
#define KILL_PERCENT 3     /* in each tick */
#define CUT_PERCENT 30     /* of those kills */

/* --- Evidence -------------------------------------------------------------------------------- */

static struct erased *erased_of(void *replica)
{
    struct sim_member *m = ((struct replica *)replica)->config.owner;
    return &m->erased;
}

static void on_caller(void *owner, uint16_t node)
{
    const struct replica *r = owner;
    erased_of(owner)->hearing |= node > r->era.node_last;
    replica_events(owner).on_caller(owner, node);
}

static void on_refused(void *owner, uint16_t node)
{
    erased_of(owner)->hearing = true;
    replica_events(owner).on_unknown(owner, node);
}

static void on_message(void *owner, uint16_t from, struct bytes header, struct blob *entry)
{
    const struct replica *r = owner;
    struct message message;
    if (message_decode(header, &message) == STATUS_OK &&
        (message.kind == MESSAGE_HANDSHAKE || message.kind == MESSAGE_ENGINE))
        erased_of(owner)->hearing |= message.era > r->era.number;
    replica_events(owner).on_message(owner, from, header, entry);
}

void erased_on_boot(struct sim_member *m)
{
    if (!m->erased.active)
        return;
    m->erased.hearing = false;
    m->erased.lsn = 0;
    m->erased.boot_ns = m->sim->now;
    m->world_events.on_caller = on_caller;
    m->world_events.on_unknown = on_refused;
    m->world_events.on_message = on_message;
}

void erased_watch(struct sim_member *m)
{
    struct erased *e = &m->erased;
    const struct replica *r = m->replica;
    if (!e->active || m->state != MEMBER_UP || r->failed)
        return;
    if (e->hearing && e->lsn == 0)
        e->lsn = journal_last(r->journal);
    e->heard |= e->hearing && journal_durable(r->journal) >= e->lsn;
    demand(m, !r->metadata->vote.bootstrapped, "rejoin", "member %u bootstraps a second cluster",
           m->index + 1);
    demand(m, !e->heard || !voter_is_new(r), "rejoin",
           "member %u has heard of its cluster, and may still bootstrap", m->index + 1);
    if (!m->lost)
        *e = (struct erased){0};
}

/* --- The operator ---------------------------------------------------------------------------- */

void erased_begin(struct sim_member *m, member_set absent, bool seedless)
{
    member_die(m, DEATH_KILL);
    member_wipe(m);
    sim_trace(m->sim, m->index, "has its bootstrap flags", absent, member_belongs(m));
    uint64_t disk = m->identity.disk;
    member_bootstrap_flags(m);
    m->identity.disk = disk;
    m->absent = absent;
    m->spare = m->left = m->has_wiped_disk = m->told_to_join = false;
    m->erased = (struct erased){.active = true, .seedless = seedless};
}

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_ERASED];
}

/* If all of several initial members were empty, they would bootstrap at once. */
static bool another_keeps_its_disk(const struct sim_member *m)
{
    uint32_t count = sim_initial_members(m->sim);
    for (uint32_t i = 0; i < count; i++) {
        if (i != m->index && !member_lost(&m->sim->members[i]))
            return true;
    }
    return count == 1;
}

static bool may_erase(const struct sim_member *m)
{
    const struct sim *sim = m->sim;
    bool succeeded = m->successor != NULL || (m->left && sim->options.rejoin);
    return !member_lost(m) && !m->spare && !succeeded && members_bootstrapped(sim) &&
           members_may_lose(sim, m->index) && another_keeps_its_disk(m);
}

static void erase_one(struct sim *sim)
{
    uint32_t count = sim_initial_members(sim);
    struct sim_member *m = &sim->members[prng_below(prng_of(sim), count)];
    /* Most members are erased after their removal. */
    if (!may_erase(m) || (member_belongs(m) && !draw_percent(prng_of(sim), 20)))
        return;
    member_set absent = (member_set)prng_below(prng_of(sim), UINT64_C(1) << count);
    absent &= draw_percent(prng_of(sim), 50) ? ~((member_set)1 << m->index) : 0;
    sim->result->faults++;
    erased_begin(m, absent, count == 1 && draw_percent(prng_of(sim), 50));
    member_boot_later(m, draw_exponential(prng_of(sim), 100 * MS));
}

static void set_cut(void *owner, uint64_t cut)
{
    struct sim_member *m = owner;
    struct sim *sim = m->sim;
    for (uint32_t i = 0; i < sim->options.members && sim->nemesis.phase == PHASE_SAFETY; i++) {
        network_cut(sim, m->index, i, cut != 0 && i != m->index);
        network_cut(sim, i, m->index, cut != 0 && i != m->index);
    }
}

static void supervise(struct sim_member *m)
{
    struct sim *sim = m->sim;
    const struct erased *e = &m->erased;
    bool faults = sim->nemesis.phase == PHASE_SAFETY;
    if (!faults && !member_belongs(m) && (!sim->options.rejoin || !e->heard || e->seedless))
        m->left = true; /* it will not be added again */
    if (m->state == MEMBER_DOWN)
        return;
    bool may_bootstrap =
        (m->absent != 0 || sim_initial_members(sim) == 1) && !e->heard && voter_is_new(m->replica);
    bool strikes = faults && draw_percent(prng_of(sim), KILL_PERCENT);
    if (!strikes && !(may_bootstrap && sim->now - e->boot_ns >= UNAWARE_NS))
        return;
    member_die(m, draw_percent(prng_of(sim), 50) ? DEATH_POWER : DEATH_KILL);
    member_boot_later(m, draw_exponential(prng_of(sim), 50 * MS));
    if (strikes && draw_percent(prng_of(sim), CUT_PERCENT)) {
        set_cut(m, true);
        sim_at(sim, sim->now + draw_between(prng_of(sim), 1, 3 * SECONDS), set_cut, m, false);
    }
}

static void tick(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    (void)argument;
    if (sim->nemesis.phase == PHASE_OVER)
        return;
    sim_at(sim, sim->now + TICK_NS, tick, sim, 0);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (sim->members[i].erased.active)
            supervise(&sim->members[i]);
    }
    if (sim->nemesis.phase == PHASE_SAFETY && draw_chance(prng_of(sim), sim->options.erase))
        erase_one(sim);
}

void erased_start(struct sim *sim)
{
    if (sim->options.erase > 0)
        sim_at(sim, TICK_NS, tick, sim, 0);
}
