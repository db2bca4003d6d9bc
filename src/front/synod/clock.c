/* The service synod.v1.Clock. It maps revisions to their commit timestamps and back, and offers
 * commit wait: waiting until a timestamp has passed on every member's clock. */
#include "front/synod/internal.h"

#include <time.h>

struct clock_query {
    struct timestamp timestamp; /* as far as it is known */
    bool wait;
    uint64_t as_of_ms;
    struct clock_readings clocks; /* when the request arrived; zeros: no check was requested */
    struct revision_span candidates;
};

static const char not_kept[] =
    "synod: commit timestamps are not kept that far back (because of "
    "compaction, a restore, an import or a move): request a later time or revision";
static const char in_future[] =
    "synod: that time is in the future on this member: retry later, or check the clocks";

static void reply(struct call *call)
{
    const struct clock_query *query = call->state;
    const struct timestamp *timestamp = &query->timestamp;
    Synod__V1__MomentResponse response = SYNOD__V1__MOMENT_RESPONSE__INIT;
    response.revision = timestamp->revision;
    response.moment_ms = (int64_t)timestamp->ms;
    response.uncertainty_ms = (int64_t)timestamp->uncertainty_ms;
    if (query->clocks.client_ms != 0) {
        response.earliest_revision = query->candidates.earliest;
        response.latest_revision = query->candidates.latest;
        response.member_clock_ms = (int64_t)query->clocks.member_ms;
        response.compact_revision = store_compacted(front_store(call->front));
    }
    reply_now(call, &response.base);
}

static void answer_timestamp(struct call *call)
{
    struct replica *replica = call->front->replica;
    struct clock_query *query = call->state;
    struct timestamp *timestamp = &query->timestamp;
    const struct machine *machine = replica_machine(replica);
    bool known = timestamp_of(machine, timestamp->revision, timestamp);
    if (!known && !query->wait && timestamp->revision != 1)
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    else if (!query->wait)
        reply(call);
    else if (!replica_commit_wait(replica, call_then(call, reply),
                                  known ? timestamp->ms : timestamps_closed(machine)))
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: the commit timestamp is minutes ahead of this member's clock: check "
                       "the clocks of all members");
}

static void call_timestamp(struct call *call, const void *message)
{
    const Synod__V1__MomentRequest *request = message;
    int64_t current = store_revision(front_store(call->front));
    int64_t revision = request->peek_revision > 0 ? request->peek_revision : request->revision;
    if (revision > current) {
        call_refuse(call, REFUSAL_FUTURE_REVISION);
        return;
    }
    struct clock_query *query = call_state(call, sizeof *query);
    query->timestamp.revision = revision > 0 ? revision : current;
    query->wait = call->meter.waits = request->wait && request->peek_revision <= 0;
    answer_timestamp(call);
}

static void on_closed(struct call *call, const struct result *result)
{
    (void)result;
    const struct machine *machine = front_machine(call->front);
    struct clock_query *query = call->state;
    struct timestamp *timestamp = &query->timestamp;
    if (query->as_of_ms >= timestamps_closed(machine)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, in_future);
    } else if (!timestamp_as_of(machine, query->as_of_ms, &timestamp->revision)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    } else {
        if (query->clocks.client_ms != 0)
            query->candidates = timestamp_candidates(machine, query->as_of_ms, &query->clocks);
        /* The oldest revision has no timestamp. */
        (void)timestamp_of(machine, timestamp->revision, timestamp);
        reply(call);
    }
}

static uint64_t wall_clock_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void call_as_of(struct call *call, const void *message)
{
    const Synod__V1__AsOfRequest *request = message;
    struct clock_query *query = call_state(call, sizeof *query);
    query->as_of_ms = request->time_ms > 0 ? (uint64_t)request->time_ms : 0;
    if (request->client_clock_ms > 0)
        query->clocks = (struct clock_readings){wall_clock_ms(), (uint64_t)request->client_clock_ms,
                                                replica_uncertainty(call->front->replica)};
    /* The member submits this itself, not on behalf of a user. */
    call_when_applied(call, on_closed)->who = NULL;
    if (!replica_close_timestamp(call->front->replica, &call->request, query->as_of_ms))
        call_fail_text(call, GRPC_OUT_OF_RANGE, in_future);
}

const struct method clock_methods[] = {
    {"Moment", "/synod/v1/clock/moment", ACCESS_USER, .fresh = true, .request = call_timestamp},
    {"AsOf", "/synod/v1/clock/asof", ACCESS_USER, .fresh = true, .request = call_as_of},
    {0},
};
