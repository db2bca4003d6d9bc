/* The life cycle of a request. A pending request is in exactly one list, so it is completed,
 * cancelled and timed out in the same way whatever it waits for.
 *
 * Invariant: a request leaves its list before its callback runs, so the callback may free it or
 * submit it again. */
#include "replica/internal.h"

void request_init(struct request *request, request_done_fn done)
{
    *request = (struct request){.done = done, .until = TIME_NEVER};
    list_init(&request->link);
}

void request_finish(struct request *request, enum status status, const struct result *result)
{
    ensure(request->done != NULL);
    list_remove(&request->link);
    request->kind = REQUEST_NONE;
    request->done(request, status, result);
}

void request_refuse(struct request *request, enum refusal refusal)
{
    request_finish(request, STATUS_OK, &(struct result){.refusal = refusal});
}

void request_ignore(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    (void)status;
    (void)result;
}

bool request_admit(struct replica *r, struct request *request, enum request_kind kind)
{
    enum status status = replica_serving(r);
    request->kind = (uint8_t)kind;
    request->deadline = replica_now(r) + r->request_timeout_ns;
    if (status != STATUS_OK)
        request_finish(request, status, NULL);
    return status == STATUS_OK;
}

void replica_cancel(struct request *request)
{
    if (request->on_cancel != NULL)
        request->on_cancel(request);
    list_remove(&request->link);
    request->kind = REQUEST_NONE;
}

void requests_fail(struct replica *r, struct list *requests, uint64_t until, enum status status)
{
    while (!list_empty(requests)) {
        struct request *request = container_of(requests->next, struct request, link);
        if (request->deadline > until)
            return;
        r->counts.proposals_failed += request->kind == REQUEST_WRITE;
        r->counts.reads_failed += request->kind == REQUEST_READ;
        request_finish(request, r->failed ? STATUS_STOPPED : status, NULL);
    }
}

uint64_t requests_wake(const struct list *requests, uint64_t wake)
{
    const struct request *first = list_first(requests, struct request, link);
    return first != NULL ? min_u64(wake, first->deadline) : wake;
}
