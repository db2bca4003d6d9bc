/* etcd's LeaseKeepAlive. A client renews all of its leases on one stream, and each renewal waits
 * for a quorum. So they are in flight together, where they share read rounds, and are answered in
 * the order of their arrival. An expired lease gets TTL 0, which is not an error.
 *
 * Answers are sent from the replica's callbacks, so they never wait for a turn behind reads. */
#include "front/etcd/handler.h"

/* A stream with this many in flight is not read further, after at most METHOD_BURST_MAX more. */
#define RENEWALS_MAX 4096U

struct keep_alive {
    struct list renewals; /* the oldest first */
    uint32_t count;
    bool refused; /* the last of them ends the stream */
    bool half_closed;
};

struct renewal {
    struct request request;
    struct list link;
    struct call *call;
    int64_t id;
    int64_t revision; /* when it arrived */
    int64_t ttl;
    enum status status;
    enum refusal refusal;
    bool done;
};

static void renewal_free(struct renewal *renewal)
{
    struct call *call = renewal->call;
    struct keep_alive *stream = call->state;
    replica_cancel(&renewal->request);
    list_remove(&renewal->link);
    stream->count--;
    (void)call_hold_input(call, 0, sizeof *renewal);
    mem_free(call->front->mem, renewal, sizeof *renewal);
}

static void answer(const struct renewal *renewal)
{
    struct call *call = renewal->call;
    Etcdserverpb__LeaseKeepAliveResponse reply = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    reply.id = renewal->id;
    reply.ttl = renewal->ttl;
    if (renewal->status != STATUS_OK)
        call_fail(call, call_failure(call, renewal->status, REFUSAL_NONE));
    else if (call_passes(call, call_check_corrupt(call)) && call_passes(call, renewal->refusal))
        send_at(call, &reply.base, renewal->revision);
}

/* While the input budget is used up, the stream continues only when it holds none of it. */
static bool is_full(const struct call *call)
{
    const struct keep_alive *stream = call->state;
    return stream->count >= RENEWALS_MAX || (stream->count > 0 && input_full(call->stream.session));
}

static void complete(struct renewal *renewal, enum status status)
{
    struct call *call = renewal->call;
    struct keep_alive *stream = call->state;
    renewal->status = status;
    renewal->done = true;
    while (stream->count > 0 && !call->finished) {
        struct renewal *oldest = container_of(stream->renewals.next, struct renewal, link);
        if (!oldest->done)
            return;
        answer(oldest);
        renewal_free(oldest);
        if (call->busy && !is_full(call))
            call_resume(call);
    }
    if (stream->half_closed)
        call_finish(call);
}

static void on_scope_read(struct request *request, enum status status, const struct result *result)
{
    struct renewal *renewal = container_of(request, struct renewal, request);
    struct replica *replica = renewal->call->front->replica;
    (void)result;
    renewal->refusal = call_fence_scope(renewal->call, false);
    if (status == STATUS_OK && !replica_read_holds(replica, request))
        replica_read(replica, request);
    else
        complete(renewal, status);
}

/* The lessor does not know a proxy's prefix. Its answer holds only if a later read shows that the
 * prefix has not moved. */
static void on_renewed(struct request *request, enum status status, const struct result *result)
{
    struct renewal *renewal = container_of(request, struct renewal, request);
    if (status == STATUS_OK)
        renewal->ttl = LEASE_RESULT(result)->ttl;
    if (renewal->ttl > 0)
        lease_uses_note(renewal->call, renewal->id, true);
    if (status == STATUS_OK && renewal->call->stream.scoped) {
        request_init(request, on_scope_read);
        replica_read(renewal->call->front->replica, request);
    } else {
        complete(renewal, status);
    }
}

static void renew(struct call *call, int64_t id)
{
    struct front *front = call->front;
    struct keep_alive *stream = call->state;
    struct renewal *renewal = mem_alloc(front->mem, sizeof *renewal);
    *renewal = (struct renewal){.call = call,
                                .id = id,
                                .revision = revision_now(call),
                                .refusal = access_lease(call, id, PERMISSION_WRITE)};
    if (renewal->refusal == REFUSAL_NONE)
        renewal->refusal = lease_receiving(call);
    request_init(&renewal->request, on_renewed);
    list_push(&stream->renewals, &renewal->link);
    stream->count++;
    (void)call_hold_input(call, sizeof *renewal, 0);
    stream->refused = renewal->refusal != REFUSAL_NONE;
    if (stream->refused)
        complete(renewal, STATUS_OK);
    else
        lease_renew(front->replica, &renewal->request, id);
}

void keep_alive_request(struct call *call, const void *message)
{
    const Etcdserverpb__LeaseKeepAliveRequest *request = message;
    struct keep_alive *stream = call->state;
    if (stream == NULL) {
        stream = call_state(call, sizeof *stream);
        list_init(&stream->renewals);
    }
    if (!stream->refused)
        renew(call, request->id);
    call->busy = !call->in_burst && is_full(call);
}

void keep_alive_half_closed(struct call *call)
{
    struct keep_alive *stream = call->state;
    if (stream == NULL || stream->count == 0)
        call_finish(call);
    else
        stream->half_closed = true;
}

void keep_alive_over(struct call *call)
{
    struct keep_alive *stream = call->state;
    list_each (at, &stream->renewals)
        renewal_free(container_of(at, struct renewal, link));
}
