/* Stands in for a member's front end: src/front/server/fence.c, src/front/synod/shards.c and the
 * handlers in src/front/etcd. It asks the real fence at the same points as they do. */
#include "service/kv/local/lessor.h"
#include "sim/move/internal.h"

static struct replica *replica_of(const struct call *call)
{
    return call->move->sims[call->side]->members[call->index].replica;
}

static struct machine *machine_of(const struct call *call)
{
    return replica_machine(replica_of(call));
}

static enum refusal scope_fence(const struct call *call, bool writes)
{
    enum refusal refusal = fence_mark(machine_of(call), call->foreign_lease, writes);
    if (refusal != REFUSAL_NONE || !call->scoped)
        return refusal;
    return fence_scope(machine_of(call), call->move->prefix, writes);
}

static enum refusal read_fence(const struct call *call)
{
    struct key_range range = area_range(call->area);
    enum refusal refusal = scope_fence(call, false);
    if (refusal == REFUSAL_NONE && (call->kind == CALL_READ || call->kind == CALL_WATCH))
        refusal = fence_read(machine_of(call), &range);
    return refusal;
}

static bool passes(struct call *call, enum refusal refusal)
{
    if (refusal != REFUSAL_NONE)
        call_conclude(call, refusal);
    return refusal == REFUSAL_NONE;
}

/* NULL: the request failed, and the call was answered. */
static struct call *call_of(struct request *request, enum status status)
{
    struct call *call = container_of(request, struct call, request);
    if (status != STATUS_OK)
        call_answer(call, OUTCOME_UNKNOWN);
    return status == STATUS_OK ? call : NULL;
}

/* The ticket stands for the proof, which is derived from it. */
static void show_record(struct call *call, const struct machine *machine)
{
    struct shard *record = &call->answer.record;
    if (!shard_own(machine, record) && !shard_move_at(machine, 0, record))
        *record = (struct shard){0};
    record->ticket = arena_copy(&call->move->arena, record->ticket);
    record->prefix = record->endpoints = record->local_keys = BYTES_EMPTY;
    call->answer.has_proof = record->phase >= SHARD_MOVED;
}

/* --- Reads ----------------------------------------------------------------------------------- */

static void list_leases(struct call *call, struct machine *machine)
{
    struct answer *answer = &call->answer;
    struct bytes prefix = call->side == SOURCE ? call->move->prefix : BYTES_EMPTY;
    uint32_t count;
    answer->leases = store_lease_list(machine_store(machine), &call->move->arena, &count);
    answer->count = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (shard_lease_moves(machine, answer->leases[i].id, prefix))
            answer->leases[answer->count++] = answer->leases[i];
    }
}

static void read_state(struct call *call, struct machine *machine)
{
    struct move *move = call->move;
    struct answer *answer = &call->answer;
    struct store *store = machine_store(machine);
    answer->revision = store_revision(store);
    if (call->kind == CALL_READ) {
        keys_read(move, store, call->area, 0, answer);
    } else if (call->kind == CALL_WATCH) {
        events_read(move, store, call, answer);
    } else if (call->kind == CALL_BASE) {
        answer->compacted = store_compacted(store);
        keys_read(move, store, INSIDE, answer->compacted, answer);
    } else if (call->kind == CALL_LEASES) {
        list_leases(call, machine);
    }
    if (call->kind == CALL_LOCATE || call->kind == CALL_BASE)
        show_record(call, machine);
}

void front_read(struct call *call, struct machine *machine)
{
    read_state(call, machine);
    call_conclude(call, call->answer.refusal);
}

static void on_fresh(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_of(request, status);
    (void)result;
    if (call == NULL || !passes(call, read_fence(call)))
        return;
    if (replica_read_holds(replica_of(call), request))
        front_read(call, machine_of(call));
    else
        replica_read(replica_of(call), request);
}

static void read_when_fresh(struct call *call)
{
    request_init(&call->request, on_fresh);
    replica_read(replica_of(call), &call->request);
}

/* The lessor does not know the scope, so a read has to confirm its answer to a proxy. */
static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_of(request, status);
    if (call == NULL)
        return;
    call->answer.ttl = LEASE_RESULT(result)->ttl;
    if (call->scoped)
        read_when_fresh(call);
    else
        call_conclude(call, REFUSAL_NONE);
}

/* --- Writes ---------------------------------------------------------------------------------- */

static void on_applied(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_of(request, status);
    if (call == NULL)
        return;
    call->answer.revision = result->revision;
    if (result->refusal == REFUSAL_NONE && !call->scoped &&
        scope_fence(call, true) != REFUSAL_NONE) {
        call_answer(call, OUTCOME_UNKNOWN);
        return;
    }
    if (SERVICE_OF(call->command.kind) == SERVICE_SHARD)
        show_record(call, machine_of(call));
    call_conclude(call, result->refusal);
}

static void submit(struct call *call)
{
    struct machine *machine = machine_of(call);
    struct command command = call->command;
    call->foreign_lease = fence_foreign_lease(
        &command, call->scoped ? call->move->prefix : BYTES_EMPTY, &call->move->scratch);
    if (!passes(call, scope_fence(call, true)) ||
        !passes(call, fence_command(machine, &command, &call->move->scratch)))
        return;
    if (call->scoped)
        command.scope = call->move->prefix;
    request_init(&call->request, on_applied);
    replica_submit(replica_of(call), &call->request, &command);
}

void front_serve(struct call *call, struct replica *replica)
{
    if (replica_installing(replica)) {
        call_answer(call, OUTCOME_UNKNOWN);
    } else if (call->kind == CALL_WRITE) {
        submit(call);
    } else if (!passes(call, read_fence(call))) {
        return;
    } else if (call->kind == CALL_WATCH) {
        front_read(call, replica_machine(replica));
    } else if (call->kind == CALL_RENEW) {
        request_init(&call->request, on_renewed);
        lease_renew(replica, &call->request, call->lease);
    } else {
        read_when_fresh(call);
    }
}
