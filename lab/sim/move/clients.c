/* Clients, with one request at a time, and the oracles for their answers. */
#include "sim/move/internal.h"

#define LEASE_TTL_LONG 600

struct client {
    struct move *move;
    enum area area;
    bool direct; /* it does not use a proxy */
    struct proxy proxy;
    struct lease *lease; /* that it holds, or asks for */
    bool forged;         /* it has tried to activate the target */
    /* Of the request under way. */
    uint64_t sent_ns;
    int64_t complete;
    uint32_t value; /* that it writes whatever its comparison says; 0: none */
    bool astray;    /* a proxy's client renews directly at the source */
    bool mixed;     /* it names keys or leases of both areas */
};

static void client_wake(void *owner, uint64_t argument);

static void client_later(struct client *client)
{
    struct move *move = client->move;
    sim_at(move->sim, move_now(move) + draw_exponential(&move->prng, move->options->think_ns + MS),
           client_wake, client, 0);
}

/* --- Answers --------------------------------------------------------------------------------- */

static void note_revision(struct client *client, int64_t revision)
{
    struct ledger *ledger = &client->move->ledgers[client->area];
    int64_t last = ledger_last(ledger, revision);
    ledger->shown = revision > ledger->shown ? revision : ledger->shown;
    ledger->complete = last > ledger->complete ? last : ledger->complete;
}

static void on_read(struct client *client, const struct answer *answer)
{
    struct move *move = client->move;
    demand(move, answer->revision >= client->complete, "linearizable",
           "a read shows revision %" PRId64 ", but %" PRId64 " was complete before it began",
           answer->revision, client->complete);
    demand(move, ledger_matches(&move->ledgers[client->area], answer->revision, answer), "answer",
           "a read does not show the keys of its revision, %" PRId64, answer->revision);
    note_revision(client, answer->revision);
}

static void on_written(struct client *client, const struct call *call)
{
    struct move *move = client->move;
    enum command_kind kind = call->command.kind;
    int64_t revision = call->answer.revision;
    if (kind == COMMAND_LEASE_GRANT)
        lease_answered(move, client->lease, call->scoped, client->sent_ns, client->lease->ttl);
    if (kind == COMMAND_PUT && client->area == OUTSIDE && call->command.put.lease != 0)
        lease_attached_outside(move, call->command.put.lease, revision);
    if (client->value != 0) {
        demand(move, move->written[client->value] == revision, "answer",
               "a write is acknowledged at revision %" PRId64 ", and was applied at %" PRId64,
               revision, move->written[client->value]);
        move->probed |= call->scoped && client->sent_ns > move->stage_ns;
    }
    if (call->scoped || client->value != 0 || kind == COMMAND_DELETE)
        note_revision(client, revision);
}

/* A lease moves with the prefix if another client has attached a key there. */
static bool touches_prefix(const struct client *client, const struct call *call)
{
    bool leased = call->command.kind == COMMAND_LEASE_REVOKE ||
                  (call->command.kind == COMMAND_PUT && call->command.put.lease != 0);
    return client->area == INSIDE || client->mixed || (leased && client->lease->lent[INSIDE]);
}

static void on_answer(struct call *call)
{
    struct client *client = call->owner;
    struct move *move = client->move;
    struct workload_counts *counts = &move->result->workload;
    const struct answer *answer = &call->answer;
    if (answer->outcome != OUTCOME_OK) {
        counts->unknown += answer->outcome == OUTCOME_UNKNOWN;
        counts->refused += answer->outcome == OUTCOME_REFUSED;
        demand(move, touches_prefix(client, call) || !refusal_is_fence(answer->refusal), "owner",
               "the source refuses a request outside the prefix");
    } else if (call->kind == CALL_READ) {
        on_read(client, answer);
    } else if (call->kind == CALL_WRITE) {
        on_written(client, call);
    } else {
        lease_answered(move, client->lease, call->scoped, client->sent_ns, answer->ttl);
        client->lease = answer->ttl > 0 ? client->lease : NULL;
    }
    if (answer->refusal == REFUSAL_LEASE_NOT_FOUND && !client->mixed)
        client->lease = NULL;
    counts->operations += answer->outcome == OUTCOME_OK;
    if (client->lease != NULL && (!client->lease->acknowledged || client->lease->revoking))
        client->lease = NULL;
    client_later(client);
}

/* --- Requests -------------------------------------------------------------------------------- */

static struct bytes any_key(struct move *move, enum area area)
{
    return area_key(area, (uint32_t)prng_below(&move->prng, AREA_KEYS));
}

static struct command put_of(struct bytes key, struct bytes value)
{
    return (struct command){COMMAND_PUT, .put = {.key = key, .value = value}};
}

/* Uses a recent lease of any client. A long one on both sides would hold up the move for too long.
 */
static void borrow_lease(struct client *client, struct put *put)
{
    struct move *move = client->move;
    uint32_t back = (uint32_t)prng_below(&move->prng, 4);
    struct lease *lease =
        back < move->leases_count ? move->leases[move->leases_count - 1 - back] : NULL;
    if (lease == NULL || lease->ttl > LEASE_TTL_SHORT)
        return;
    put->lease = lease->id;
    lease->lent[client->area] = true;
    client->mixed = true;
}

static struct command draw_put(struct client *client)
{
    struct move *move = client->move;
    struct command put = put_of(any_key(move, client->area), ledger_value(move));
    client->value = move->values;
    if (client->lease != NULL && draw_percent(&move->prng, 70))
        put.put.lease = client->lease->id;
    if (move->stage == STAGE_FAULTS && draw_percent(&move->prng, 15))
        borrow_lease(client, &put.put);
    return put;
}

static struct command draw_delete(struct client *client)
{
    struct move *move = client->move;
    struct key_range range = {.key = any_key(move, client->area)};
    if (draw_percent(&move->prng, 15))
        range = area_range(client->area);
    return (struct command){COMMAND_DELETE, .delete.range = range};
}

/* Outside the prefix, the branch for a failed comparison sometimes writes inside it. */
static struct command draw_txn(struct client *client)
{
    struct move *move = client->move;
    struct compare *compare = arena_alloc(&move->arena, sizeof *compare);
    struct command *puts = arena_alloc(&move->arena, 3 * sizeof *puts);
    uint32_t key = (uint32_t)prng_below(&move->prng, AREA_KEYS);
    const struct change *now = &move->ledgers[client->area].keys[key];
    struct bytes value = ledger_value(move);
    client->value = move->values;
    client->mixed = client->area == OUTSIDE && draw_percent(&move->prng, 30);
    *compare = (struct compare){.range.key = area_key(client->area, key),
                                .target = COMPARE_MOD,
                                .number = draw_percent(&move->prng, 70) ? now->mod : 0};
    puts[0] = put_of(compare->range.key, value);
    puts[1] = put_of(area_key(client->area, (key + 1) % AREA_KEYS), value);
    puts[2] = put_of(any_key(move, client->mixed ? INSIDE : client->area), value);
    return (struct command){COMMAND_TXN, .txn = {compare, 1, puts, 2, puts + 2, 1}};
}

static struct command draw_compaction(struct client *client)
{
    struct move *move = client->move;
    int64_t revision = move->ledgers[client->area].complete - (int64_t)prng_below(&move->prng, 4);
    return (struct command){COMMAND_COMPACT,
                            .payload = COMPACT_PAYLOAD(.revision = revision > 1 ? revision : 1)};
}

static void draw_lease_call(struct client *client, struct call *call)
{
    struct move *move = client->move;
    uint64_t what = prng_below(&move->prng, 100);
    if (client->lease == NULL || what < 20) { /* the previous one is left to expire */
        int64_t ttl = (int64_t)draw_between(&move->prng, 1, LEASE_TTL_SHORT);
        /* The checkpoints of a long lease would keep the log from ever becoming quiet. */
        if (move->options->checkpoint_ns == 0 && draw_percent(&move->prng, 30))
            ttl = LEASE_TTL_LONG;
        client->lease = lease_new(move, ttl, !client->direct);
        call->command = (struct command){
            COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(.id = client->lease->id, .ttl = ttl)};
        move->result->workload.leases++;
    } else if (what < 28) {
        client->lease->revoking = true;
        call->command = (struct command){COMMAND_LEASE_REVOKE,
                                         .payload = LEASE_PAYLOAD(.id = client->lease->id)};
    } else {
        call->kind = CALL_RENEW;
        client->astray = !from_etcd(move) && !client->direct && draw_percent(&move->prng, 20);
        call->lease = client->lease->id;
    }
}

/* Subtracts the weight from the random number `lot`. True if that selects this choice. */
static bool falls(int64_t *lot, uint32_t weight)
{
    *lot -= weight;
    return *lot < 0;
}

static void draw_call(struct client *client, struct call *call)
{
    struct move *move = client->move;
    const struct sim_options *o = move->options;
    /* etcd goes on answering direct reads and renewals, which is a documented limit. */
    bool writes_only = client->direct && from_etcd(move);
    int64_t lot =
        (int64_t)prng_below(&move->prng, 1 + o->weight_put + o->weight_delete + o->weight_txn +
                                             o->weight_compact + o->weight_lease + o->weight_get);
    if (falls(&lot, o->weight_put) || (move->stage == STAGE_ORPHANED && !client->direct))
        call->command = draw_put(client);
    else if (falls(&lot, o->weight_txn))
        call->command = draw_txn(client);
    else if (falls(&lot, o->weight_compact))
        call->command = draw_compaction(client);
    else if (falls(&lot, o->weight_delete) || writes_only)
        call->command = draw_delete(client);
    else if (falls(&lot, o->weight_lease))
        draw_lease_call(client, call);
    else
        call->kind = CALL_READ;
}

/* A direct client tries the target too early, and once with an ACTIVATE that has no proof. */
static void send_to_target(struct client *client, struct call *call)
{
    static const uint8_t wrong[SHARD_TICKET_SIZE] = {0};
    call->side = TARGET;
    if (client->forged || from_etcd(client->move))
        return;
    client->forged = true;
    client->value = 0;
    call->kind = CALL_WRITE;
    call->command =
        (struct command){COMMAND_SHARD_ACTIVATE,
                         .payload = SHARD_PAYLOAD(.shard.ticket = bytes_of(wrong, sizeof wrong))};
}

static void client_wake(void *owner, uint64_t argument)
{
    struct client *client = owner;
    struct move *move = client->move;
    struct call call = {CALL_WRITE, SOURCE, .area = client->area, .done = on_answer,
                        .owner = client};
    (void)argument;
    if (move->stage >= STAGE_DRAIN)
        return;
    client->sent_ns = move_now(move);
    client->complete = move->ledgers[client->area].complete;
    client->value = 0;
    client->mixed = client->astray = false;
    draw_call(client, &call);
    if (!client->direct && !client->astray) {
        proxy_send(move, &client->proxy, &call);
        return;
    }
    /* Its leases are the source's. */
    bool leased = call.kind == CALL_RENEW || SERVICE_OF(call.command.kind) == SERVICE_LEASE ||
                  (call.command.kind == COMMAND_PUT && call.command.put.lease != 0);
    if (client->area == INSIDE && move->target_known && !leased && draw_percent(&move->prng, 30))
        send_to_target(client, &call);
    call_dispatch(move, &call);
}

/* Of every four clients, two use proxies, one is direct, and one works outside the prefix. */
void clients_start(struct move *move)
{
    for (uint32_t i = 0; i < move->options->move_clients; i++) {
        struct client *client = arena_alloc(&move->arena, sizeof *client);
        *client = (struct client){.move = move,
                                  .area = i % 4 == 1 && !from_etcd(move) ? OUTSIDE : INSIDE,
                                  .direct = i % 4 == 1 || i % 4 == 2};
        client_later(client);
    }
}
