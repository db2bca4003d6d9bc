/* The hooks through which the replica runs lease timers and renewals. One member, the lessor, times
 * all leases. See internal.h for the safety argument. */
#include "service/kv/local/internal.h"

const struct lease_counts *lease_counts(const struct replica *replica)
{
    return &lessor_of(replica)->counts;
}

/* 1.5 election timeouts, so that a lease survives a change of leader. */
int64_t lease_ttl_min(const struct replica *replica)
{
    return (int64_t)((replica_election_timeout(replica) * 3 / 2 + SECOND - 1) / SECOND);
}

static void *lessor_open(struct replica *replica, const struct local_config *config)
{
    struct lessor *l = mem_alloc(replica_mem(replica), sizeof *l);
    /* The ids are random, because answers to an earlier incarnation may still arrive. */
    *l = (struct lessor){.replica = replica,
                         .mem = replica_mem(replica),
                         .config = *config,
                         .ask_salt = replica_random(replica)};
    heap_init(&l->due, l->mem);
    list_init(&l->asks);
    list_init(&l->sent);
    list_init(&l->checkpoints);
    timers_adopt(l);
    return l;
}

static void tick(void *state, uint64_t now)
{
    asks_tick(state, now);
    timers_tick(state, now);
}

static uint64_t deadline(const void *state)
{
    return min_u64(timers_deadline(state), asks_deadline(state));
}

static void on_notice(void *state, enum replica_notice notice)
{
    struct lessor *l = state;
    if (notice == NOTICE_AFTER_SNAPSHOT)
        timers_adopt(l);
    if (notice == NOTICE_LESSOR_CHANGED || notice == NOTICE_ROUTE_CHANGED)
        asks_reset(l);
    if (notice == NOTICE_LESSOR_CHANGED &&
        replica_lessor(l->replica).node == replica_node(l->replica))
        timers_restart(l);
}

static void stop(void *state)
{
    struct lessor *l = state;
    asks_reset(l);
    requests_fail(l->replica, &l->asks, TIME_NEVER, STATUS_STOPPED);
}

static void lessor_close(void *state)
{
    struct lessor *l = state;
    ensure(list_empty(&l->asks) && list_empty(&l->sent) && l->remote_count == 0);
    timers_clear(l);
    heap_release(&l->due);
    mem_free(l->mem, l, sizeof *l);
}

const struct local_part lease_local = {
    .open = lessor_open,
    .tick = tick,
    .deadline = deadline,
    .on_notice = on_notice,
    .on_lessor_message = asks_on_message,
    .stop = stop,
    .close = lessor_close,
};
