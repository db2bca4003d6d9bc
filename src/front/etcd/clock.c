/* The service synod.v1.Clock: from revisions to their moments and back, and commit wait. */
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"
#include "service/service.h"

#include <synod_clock.pb-c.h>

struct question {
    struct moment moment; /* as far as it is known */
    bool wait;
};

static const char not_kept[] = "synod: moments are not kept so far back (compaction, a restore, or "
                               "a restart before their first use): ask for something later";
static const char to_come[] =
    "synod: that time has not come yet at this member: ask later, or check the clocks";

static void reply(struct call *call, const struct moment *moment)
{
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    Synod__V1__MomentResponse response = SYNOD__V1__MOMENT_RESPONSE__INIT;
    response.header = &header;
    response.revision = moment->revision;
    response.moment_ms = (int64_t)moment->ms;
    response.uncertainty_ms = (int64_t)moment->uncertainty_ms;
    call_reply(call, &response.base);
}

static void on_over(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL)
        reply(call, &((const struct question *)call->state)->moment);
}

static void on_moments_kept(struct request *request, enum status status,
                            const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    struct replica *replica = call->front->replica;
    struct question *question = call->state;
    struct moment *moment = &question->moment;
    const struct machine *machine = replica_machine(replica);
    bool known = moment_of(machine, moment->revision, moment);
    request_init(request, on_over);
    if (!known && !question->wait && moment->revision != 1)
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    else if (!question->wait)
        reply(call, moment);
    else if (!replica_commit_wait(replica, request, known ? moment->ms : moments_closed(machine)))
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: the moment is minutes ahead of this member's clock: check the "
                       "clocks of all members");
}

void call_moment(struct call *call, struct bytes message)
{
    const Synod__V1__MomentRequest *request =
        call_decode(call, &synod__v1__moment_request__descriptor, message);
    int64_t current = store_revision(front_store(call->front));
    if (request == NULL)
        return;
    if (request->revision > current) {
        call_refuse(call, REFUSAL_FUTURE_REVISION);
        return;
    }
    struct question *question = call_state(call, sizeof *question);
    question->moment.revision = request->revision > 0 ? request->revision : current;
    question->wait = request->wait;
    /* At once, but for the first time: then it raises the level, and snapshots keep moments. */
    request_init(&call->request, on_moments_kept);
    (void)replica_close_moment(call->front->replica, &call->request, 0);
}

static void on_closed(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    const struct machine *machine = replica_machine(call->front->replica);
    const uint64_t *ms = call->state;
    struct moment moment = {0};
    if (*ms >= moments_closed(machine)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, to_come);
    } else if (!moment_as_of(machine, *ms, &moment.revision)) {
        call_fail_text(call, GRPC_OUT_OF_RANGE, not_kept);
    } else {
        (void)moment_of(machine, moment.revision, &moment); /* the oldest has none */
        reply(call, &moment);
    }
}

void call_as_of(struct call *call, struct bytes message)
{
    const Synod__V1__AsOfRequest *request =
        call_decode(call, &synod__v1__as_of_request__descriptor, message);
    if (request == NULL)
        return;
    uint64_t *ms = call_state(call, sizeof *ms);
    *ms = request->time_ms > 0 ? (uint64_t)request->time_ms : 0;
    request_init(&call->request, on_closed);
    if (!replica_close_moment(call->front->replica, &call->request, *ms))
        call_fail_text(call, GRPC_OUT_OF_RANGE, to_come);
}
