/* The service synod.v1.Clock. It maps revisions to their commit timestamps and back, and offers
 * commit wait: waiting until a timestamp has passed on every member's clock. */
#include "front/synod/internal.h"

struct question {
    struct moment moment; /* as far as it is known */
    bool wait;
    uint64_t as_of_ms;
};

static const char not_kept[] = "synod: commit timestamps are not kept that far back (because of "
                               "compaction, a restore, an import, a move, or a "
                               "restart before their first use): request a later time or revision";
static const char to_come[] =
    "synod: that time is in the future on this member: retry later, or check the clocks";

static void reply(struct call *call)
{
    const struct moment *moment = &((const struct question *)call->state)->moment;
    Synod__V1__MomentResponse response = SYNOD__V1__MOMENT_RESPONSE__INIT;
    response.revision = moment->revision;
    response.moment_ms = (int64_t)moment->ms;
    response.uncertainty_ms = (int64_t)moment->uncertainty_ms;
    reply_now(call, &response.base);
}

static void on_moments_kept(struct call *call, const struct result *result)
{
    (void)result;
    struct replica *replica = call->front->replica;
    struct question *question = call->state;
    struct moment *moment = &question->moment;
    const struct machine *machine = replica_machine(replica);
    bool known = moment_of(machine, moment->revision, moment);
    if (!known && !question->wait && moment->revision != 1)
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    else if (!question->wait)
        reply(call);
    else if (!replica_commit_wait(replica, call_then(call, reply),
                                  known ? moment->ms : moments_closed(machine)))
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: the commit timestamp is minutes ahead of this member's clock: check "
                       "the clocks of all members");
}

static void call_moment(struct call *call, const void *message)
{
    const Synod__V1__MomentRequest *request = message;
    int64_t current = store_revision(front_store(call->front));
    if (request->revision > current) {
        call_refuse(call, REFUSAL_FUTURE_REVISION);
        return;
    }
    struct question *question = call_state(call, sizeof *question);
    question->moment.revision = request->revision > 0 ? request->revision : current;
    question->wait = request->wait;
    /* Continues at once, except on first use. That raises the cluster version, so that snapshots
     * keep commit timestamps. The member submits this itself, not on behalf of a user. */
    call_when_applied(call, on_moments_kept)->who = NULL;
    (void)replica_close_moment(call->front->replica, &call->request, 0);
}

static void on_closed(struct call *call, const struct result *result)
{
    (void)result;
    const struct machine *machine = front_machine(call->front);
    struct question *question = call->state;
    struct moment *moment = &question->moment;
    if (question->as_of_ms >= moments_closed(machine)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, to_come);
    } else if (!moment_as_of(machine, question->as_of_ms, &moment->revision)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    } else {
        /* The oldest revision has no timestamp. */
        (void)moment_of(machine, moment->revision, moment);
        reply(call);
    }
}

static void call_as_of(struct call *call, const void *message)
{
    const Synod__V1__AsOfRequest *request = message;
    struct question *question = call_state(call, sizeof *question);
    question->as_of_ms = request->time_ms > 0 ? (uint64_t)request->time_ms : 0;
    /* The member submits this itself, not on behalf of a user. */
    call_when_applied(call, on_closed)->who = NULL;
    if (!replica_close_moment(call->front->replica, &call->request, question->as_of_ms))
        call_fail_text(call, GRPC_OUT_OF_RANGE, to_come);
}

const struct method clock_methods[] = {
    {"Moment", "/synod/v1/clock/moment", ACCESS_USER, .fresh = true, .request = call_moment},
    {"AsOf", "/synod/v1/clock/asof", ACCESS_USER, .fresh = true, .request = call_as_of},
    {0},
};
