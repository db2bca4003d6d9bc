/* Service time: this member's monotonic clock, without the time in which clients could not renew
 * their leases and sessions. Lease timers and the log's clock both run on it.
 *
 * The clock needs evidence to run: the member leads, hears a quorum, and commits what waits. It
 * stops a short grace period after the last evidence, and continues with the next. So it does not
 * matter why service has stopped: a lost quorum, a pause, hung or full disks, or a slow apply.
 *
 * Invariants: service time never goes back, and never runs faster than the monotonic clock. Each
 * evidence lets it advance, so a cluster that is merely slow still ends a dead holder. */
#include "replica/clock/clock.h"

#include "replica/proposals/proposals.h"

/* Stops draw on a credit, which regains a tenth of the time that the clock runs. Without credit,
 * the grace period is up to three times as long. That bounds the delay under steady short stalls.
 */
#define CREDIT_MAX_NS (60 * SECOND)
#define CREDIT_REGAIN_DIVISOR 10u

struct service_time {
    uint64_t stops_ns;    /* without further evidence, the clock stops then */
    uint64_t stopped_ns;  /* the total of all stops that have ended */
    uint64_t check_ns;    /* unless a stop is near, evidence is not looked for before */
    uint64_t served_ns;   /* the last evidence */
    uint64_t progress_ns; /* when a slot was last applied, or none waited */
    uint64_t slot;        /* applied by then */
    uint64_t credit_ns;
    uint64_t credited_at; /* the service time at which the credit was last updated */
};

/* At least 2.5 heartbeat intervals, and a third of the shortest lease. */
static uint64_t grace(const struct replica *r)
{
    return r->config.election_ns / 2;
}

void service_time_init(struct replica *r)
{
    r->service_time = arena_zero(&r->parts, sizeof *r->service_time);
    r->service_time->stops_ns = replica_now(r) + grace(r);
    r->service_time->credit_ns = CREDIT_MAX_NS;
}

uint64_t replica_service_time(const struct replica *r)
{
    return min_u64(replica_now(r), r->service_time->stops_ns) - r->service_time->stopped_ns;
}

uint64_t replica_service_wake(const struct replica *r, uint64_t service_ns)
{
    const struct service_time *t = r->service_time;
    return service_ns <= t->stops_ns - t->stopped_ns ? service_ns + t->stopped_ns : TIME_NEVER;
}

/* A member whose disk lags drops the writes that others forward, so it cannot see them. */
static bool writes_wait(const struct replica *r)
{
    return replica_disk_lags(r) || proposals_wait(r) || replica_unapplied(r, &(uint64_t){0}) > 0;
}

/* The last time at which clients could renew here; 0 if they cannot now. The clock of a member that
 * neither leads nor is the lessor ends nothing, so it only has to be running. */
static uint64_t last_served(struct replica *r, uint64_t now)
{
    struct service_time *t = r->service_time;
    bool coordinates = replica_coordinator(r) == r->self;
    if (!coordinates || t->slot != machine_slot(r->machine) || !writes_wait(r))
        t->progress_ns = now;
    t->slot = machine_slot(r->machine);
    if (r->rival != RIVAL_NONE)
        return 0;
    if (!coordinates)
        return replica_is_lessor(r) ? 0 : now;
    return min_u64(t->progress_ns, engine_quorum_heard(r->engine, now));
}

void service_time_tick(struct replica *r, uint64_t now)
{
    struct service_time *t = r->service_time;
    if (now + grace(r) / 2 < t->stops_ns &&
        !time_for(&t->check_ns, now, r->config.heartbeat_ns / 8))
        return;
    uint64_t served = last_served(r, now);
    if (served <= t->served_ns || served + grace(r) <= now)
        return;
    uint64_t stopped = now - min_u64(now, t->stops_ns);
    t->served_ns = served;
    t->stopped_ns += stopped;
    uint64_t regained = (now - t->stopped_ns - t->credited_at) / CREDIT_REGAIN_DIVISOR;
    t->credited_at = now - t->stopped_ns;
    t->credit_ns = min_u64(t->credit_ns + regained, CREDIT_MAX_NS);
    t->credit_ns -= min_u64(min_u64(stopped, 2 * grace(r)), t->credit_ns);
    t->stops_ns = served + 3 * grace(r) - min_u64(t->credit_ns, 2 * grace(r));
}
