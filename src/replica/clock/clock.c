/* Drives the log's clock (machine/clock.h), the replicated time on which services set timers. The
 * member that proposes a batch stamps it. That is safe with any number of proposers, but the clock
 * advances only while a single one stamps. So timed batches go through the leader, also under
 * Mencius and Fast Paxos. Without traffic the leader proposes a TICK when a timer is due. It also
 * proposes one occasionally, because the time since the last TICK is lost when the leader fails.
 *
 * Invariant: all stamps of one clock epoch count from the instant at which its first
 * stamp was applied here, in service time (service_time.c). */
#include "replica/clock/clock.h"

/* Without a timer, TICKs are an eighth of the idle time apart, within these bounds. */
#define IDLE_NS_MIN (2 * SECOND)
#define IDLE_NS_MAX (60 * SECOND)
#define TICK_AGAIN_NS (100 * MILLISECOND)
#define WAIT_MS_MAX (3 * (uint64_t)UINT16_MAX)

/* The times of observations and stamps are in service time. */
struct log_clock {
    struct replica *replica;
    uint64_t owner;    /* this member's ID as clock owner; 0: none drawn for this leadership yet */
    uint64_t epoch;    /* the log's clock epoch, as last observed */
    uint64_t epoch_ns; /* when that epoch was first observed */
    uint64_t seen;     /* the log's time, as last observed */
    uint64_t seen_ns;  /* when that time or the epoch last changed */
    uint64_t used_ns;  /* when a client's batch was last stamped */
    uint64_t tick_ns;  /* no TICK before, by replica_now */
    struct request tick;
    struct list waits; /* for the wall clock, ordered by request.until in milliseconds */
};

void log_clock_init(struct replica *r)
{
    r->log_clock = arena_zero(&r->parts, sizeof *r->log_clock);
    r->log_clock->replica = r;
    list_init(&r->log_clock->waits);
}

void log_clock_stop(struct replica *r)
{
    requests_fail(r, &r->log_clock->waits, TIME_NEVER, STATUS_STOPPED);
}

/* --- The log's clock ------------------------------------------------------------------------- */

/* Under its old owner ID, this member would count the time in which there was no leader. */
void log_clock_on_leadership(struct replica *r)
{
    r->log_clock->owner = 0;
    r->log_clock->used_ns = replica_service_time(r);
}

static void observe(struct replica *r, uint64_t now)
{
    struct log_clock *t = r->log_clock;
    const struct clock *clock = machine_clock(r->machine);
    if (clock->epoch != t->epoch)
        t->epoch_ns = now;
    if (clock->epoch != t->epoch || clock->now != t->seen)
        t->seen_ns = now;
    t->epoch = clock->epoch;
    t->seen = clock->now;
}

struct blob *log_clock_stamp(struct replica *r, struct blob *entry)
{
    struct log_clock *t = r->log_clock;
    size_t index = stamp_offset(blob_bytes(entry));
    if (index == 0 || !replica_check_entry(r, entry))
        return blob_keep(entry);
    uint64_t now = replica_service_time(r);
    observe(r, now);
    if (t->owner == 0)
        t->owner = replica_random(r) | 1;
    if (t->tick.kind == REQUEST_NONE)
        t->used_ns = now;
    struct stamp stamp = {t->owner, t->epoch, (now - t->epoch_ns) / MILLISECOND};
    struct blob *stamped = blob_copy(r->mem, blob_bytes(entry));
    stamp_store(stamped->data + index, &stamp);
    return stamped;
}

uint64_t replica_log_time(const struct replica *r)
{
    const struct log_clock *t = r->log_clock;
    const struct clock *clock = machine_clock(r->machine);
    bool seen = clock->epoch == t->epoch && clock->now == t->seen;
    return clock->now + (seen ? (replica_service_time(r) - t->seen_ns) / MILLISECOND : 0);
}

static uint64_t tick_at(const struct replica *r)
{
    const struct log_clock *t = r->log_clock;
    if (r->role != ROLE_LEADER || t->tick.kind != REQUEST_NONE || !machine_needs_time(r->machine))
        return TIME_NEVER;
    uint64_t due = machine_due(r->machine);
    bool keeps_time = t->owner != 0 && t->owner == machine_clock(r->machine)->owner;
    if (!keeps_time || due <= t->seen)
        return t->tick_ns;
    uint64_t pause = t->seen_ns > t->used_ns ? (t->seen_ns - t->used_ns) / 8 : 0;
    pause = min_u64(max_u64(pause, IDLE_NS_MIN), IDLE_NS_MAX);
    if (due - t->seen < pause / MILLISECOND)
        pause = (due - t->seen) * MILLISECOND;
    return max_u64(replica_service_wake(r, t->seen_ns + pause), t->tick_ns);
}

static void on_ticked(struct request *request, enum status status, const struct result *result)
{
    struct replica *r = container_of(request, struct log_clock, tick)->replica;
    (void)result;
    r->log_clock->tick_ns = replica_now(r) + (status == STATUS_OK ? 0 : TICK_AGAIN_NS);
}

/* --- The wall clock -------------------------------------------------------------------------- */

static uint64_t wall_ms(const struct replica *r)
{
    return r->world->ops->wall_ms(r->world);
}

/* Queues the request until this member's wall clock shows more than `ms`. */
static void wait_for_wall(struct replica *r, struct request *request, uint64_t ms)
{
    struct list *waits = &r->log_clock->waits;
    struct list *before = waits->prev;
    while (before != waits && container_of(before, struct request, link)->until > ms)
        before = before->prev;
    request->until = ms;
    list_push(before->next, &request->link);
}

/* The uncertainty counts twice: this clock may be ahead, and another may be behind. */
bool replica_commit_wait(struct replica *r, struct request *request, uint64_t ms)
{
    uint64_t over = ms + 2 * (uint64_t)replica_uncertainty(r);
    if (over > wall_ms(r) + WAIT_MS_MAX)
        return false;
    request->confirmed = NULL;
    wait_for_wall(r, request, over);
    return true;
}

static void submit_tick(struct replica *r, struct request *request)
{
    replica_submit(r, request, &(struct command){.kind = COMMAND_TICK});
}

/* A read round is not enough, because a batch with an earlier timestamp may still be in flight.
 * Once a later timestamp is in the log, such a batch gets that one. */
bool replica_close_timestamp(struct replica *r, struct request *request, uint64_t ms)
{
    if (ms < timestamps_closed(r->machine)) {
        request_finish(request, replica_serving(r), &(struct result){0});
        return true;
    }
    if (ms > wall_ms(r) + 2 * (uint64_t)replica_uncertainty(r))
        return false;
    request->who = NULL;
    request->confirmed = submit_tick;
    wait_for_wall(r, request, ms);
    return true;
}

void log_clock_tick(struct replica *r, uint64_t now)
{
    struct log_clock *t = r->log_clock;
    struct request *request;
    observe(r, replica_service_time(r));
    if (tick_at(r) <= now) {
        request_init(&t->tick, on_ticked);
        submit_tick(r, &t->tick);
    }
    while ((request = list_first(&t->waits, struct request, link)) != NULL &&
           request->until < wall_ms(r)) {
        list_remove(&request->link);
        if (request->confirmed != NULL)
            request->confirmed(r, request);
        else
            request_finish(request, STATUS_OK, NULL);
    }
}

uint64_t log_clock_wake(const struct replica *r)
{
    const struct request *request = list_first(&r->log_clock->waits, struct request, link);
    uint64_t wake = tick_at(r);
    if (request == NULL)
        return wake;
    uint64_t wall = wall_ms(r);
    uint64_t left = request->until < wall ? 0 : request->until - wall + 1;
    return min_u64(wake, replica_now(r) + min_u64(left, 1000) * MILLISECOND); /* it may jump */
}
