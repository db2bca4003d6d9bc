/* A model of etcd as a source: one atomic store without a fence, with etcd's alarms and lease
 * timers. CORRUPT stops all writes and expiry. NOSPACE stops only what adds data. Reads, watches
 * and renewals go on under both. */
#include "sim/move/internal.h"
#include "sim/oracle_internal.h"

static bool alarmed(const struct etcd *etcd, enum alarm_kind kind)
{
    for (uint32_t i = 0; i < etcd->alarms_count; i++) {
        if (etcd->alarms[i].kind == kind)
            return true;
    }
    return false;
}

static void alarm_clear(struct etcd *etcd, uint64_t id)
{
    for (uint32_t i = 0; i < etcd->alarms_count; i++) {
        if (etcd->alarms[i].member == id)
            etcd->alarms[i] = etcd->alarms[--etcd->alarms_count];
    }
}

static enum refusal apply(struct move *move, const struct command *command)
{
    bool adds = command->kind == COMMAND_PUT || command->kind == COMMAND_TXN ||
                command->kind == COMMAND_LEASE_GRANT;
    if (alarmed(&move->etcd, ALARM_CORRUPT) || (adds && alarmed(&move->etcd, ALARM_NO_SPACE)))
        return REFUSAL_PREFIX_MOVING; /* which is what a proxy makes of etcd's error */
    uint64_t slot = machine_slot(move->machines[SOURCE]) + 1;
    uint8_t storage[1024];
    struct buffer entry = buffer_over(storage, sizeof storage);
    log_entry(move->machines[SOURCE], command, &entry);
    return log_apply(move, SOURCE, slot, buffer_bytes(&entry));
}

static void timer_restart(struct move *move, int64_t id, int64_t ttl)
{
    struct etcd *etcd = &move->etcd;
    etcd->expiry_ns = sim_grow(move->mem, etcd->expiry_ns, &etcd->expiry_capacity, (uint32_t)id + 1,
                               sizeof *etcd->expiry_ns);
    etcd->expiry_ns[id] = move_now(move) + (uint64_t)ttl * SECONDS;
}

static void serve_write(struct call *call)
{
    struct move *move = call->move;
    const struct command *command = &call->command;
    enum refusal refusal = apply(move, command);
    if (refusal == REFUSAL_NONE && command->kind == COMMAND_LEASE_GRANT)
        timer_restart(move, LEASE_COMMAND(command)->id, LEASE_COMMAND(command)->ttl);
    call->answer.revision = store_revision(machine_store(move->machines[SOURCE]));
    call_conclude(call, refusal);
}

/* The renewal of a lease that is overdue waits for its revocation. */
static void serve_renewal(struct call *call)
{
    struct move *move = call->move;
    struct lease_info lease;
    if (store_lease_get(machine_store(move->machines[SOURCE]), call->lease, &lease)) {
        if (move->etcd.expiry_ns[lease.id] <= move_now(move))
            return;
        timer_restart(move, lease.id, lease.ttl);
        call->answer.ttl = lease.ttl;
    }
    call_conclude(call, REFUSAL_NONE);
}

static void serve_alarms(struct call *call)
{
    struct move *move = call->move;
    struct etcd *etcd = &move->etcd;
    if (call->kind != CALL_ALARMS)
        alarm_clear(etcd, call->alarm_id);
    if (call->kind == CALL_RAISE && etcd->alarms_count == ALARMS_MAX) {
        call_answer(call, OUTCOME_NOT_SENT);
        return;
    }
    if (call->kind == CALL_RAISE) {
        etcd->alarms[etcd->alarms_count++] = (struct alarm){call->alarm_id, call->alarm};
        move->result->move.freezes++;
        calls_release(move, CUE_FREEZE);
    }
    call->answer.count = etcd->alarms_count;
    call->answer.alarms = arena_alloc(&move->arena, etcd->alarms_count * sizeof(uint64_t));
    for (uint32_t i = 0; i < etcd->alarms_count; i++)
        call->answer.alarms[i] = etcd->alarms[i].member;
    call->answer.revision = store_revision(machine_store(move->machines[SOURCE]));
    call_conclude(call, REFUSAL_NONE);
}

void etcd_serve(struct call *call)
{
    sim_trace(call->move->sim, 0, "call at etcd", call->kind, call->command.kind);
    if (call->kind == CALL_WRITE)
        serve_write(call);
    else if (call->kind == CALL_RENEW)
        serve_renewal(call);
    else if (call->kind >= CALL_ALARMS)
        serve_alarms(call);
    else
        front_read(call, call->move->machines[SOURCE]);
}

void etcd_tick(struct move *move)
{
    for (uint32_t i = 0; i < move->leases_count; i++) {
        const struct lease *lease = move->leases[i];
        if (lease->exists[SOURCE] && move->etcd.expiry_ns[lease->id] <= move_now(move))
            (void)apply(move, &(struct command){.kind = COMMAND_LEASE_REVOKE,
                                                .payload = LEASE_PAYLOAD(.id = lease->id)});
    }
}
