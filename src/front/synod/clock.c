/* The service synod.v1.Clock. It maps revisions to their commit timestamps and back, and offers
 * commit wait: waiting until a timestamp has passed on every member's clock. */
#include "front/synod/internal.h"

struct clock_query {
    struct timestamp timestamp; /* as far as it is known */
    bool wait;
    uint64_t as_of_ms;
};

static const char not_kept[] = "synod: commit timestamps are not kept that far back (because of "
                               "compaction, a restore, an import, a move, or a "
                               "restart before their first use): request a later time or revision";
static const char in_future[] =
    "synod: that time is in the future on this member: retry later, or check the clocks";

static void reply(struct call *call)
{
    const struct timestamp *timestamp = &((const struct clock_query *)call->state)->timestamp;
    Synod__V1__MomentResponse response = SYNOD__V1__MOMENT_RESPONSE__INIT;
    response.revision = timestamp->revision;
    response.moment_ms = (int64_t)timestamp->ms;
    response.uncertainty_ms = (int64_t)timestamp->uncertainty_ms;
    reply_now(call, &response.base);
}

static void on_timestamps_kept(struct call *call, const struct result *result)
{
    (void)result;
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
    if (request->revision > current) {
        call_refuse(call, REFUSAL_FUTURE_REVISION);
        return;
    }
    struct clock_query *query = call_state(call, sizeof *query);
    query->timestamp.revision = request->revision > 0 ? request->revision : current;
    query->wait = call->meter.waits = request->wait;
    /* Continues at once, except on first use. That raises the cluster version, so that snapshots
     * keep commit timestamps. The member submits this itself, not on behalf of a user. */
    call_when_applied(call, on_timestamps_kept)->who = NULL;
    (void)replica_close_timestamp(call->front->replica, &call->request, 0);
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
        /* The oldest revision has no timestamp. */
        (void)timestamp_of(machine, timestamp->revision, timestamp);
        reply(call);
    }
}

static void call_as_of(struct call *call, const void *message)
{
    const Synod__V1__AsOfRequest *request = message;
    struct clock_query *query = call_state(call, sizeof *query);
    query->as_of_ms = request->time_ms > 0 ? (uint64_t)request->time_ms : 0;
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
