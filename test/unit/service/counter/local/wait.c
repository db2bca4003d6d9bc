/* The local part of the counter service. Each add scans all waiting requests, whose number is
 * bounded by local_config.wait_bytes. A service with many waiters would index them by name. */
#include "service/counter/local/wait.h"

#include "service/local/part.h"

struct counters {
    struct replica *replica;
    struct list waiting;  /* requests below their target */
    struct list reached;  /* requests that the next tick finishes */
    struct heap timeouts; /* of all waiters */
    uint64_t arrivals;    /* orders equal timeouts */
    uint64_t bytes;       /* allocated for waiters */
    uint64_t bytes_max;
    bool replaced; /* a snapshot was installed since the last tick */
};

struct waiter {
    struct counters *counters;
    struct request *request;
    struct heap_item timeout;
    uint64_t target;
    uint64_t value; /* the last that was seen */
    size_t name_size;
    uint8_t name[];
};

static struct waiter *waiter_at(struct list *link)
{
    return container_of(link, struct request, link)->waiter;
}

static struct bytes waiter_name(const struct waiter *waiter)
{
    return bytes_of(waiter->name, waiter->name_size);
}

static void waiter_free(struct request *request)
{
    struct waiter *waiter = request->waiter;
    struct counters *counters = waiter->counters;
    size_t size = sizeof *waiter + waiter->name_size;
    request->on_cancel = NULL;
    request->waiter = NULL;
    heap_remove(&counters->timeouts, &waiter->timeout);
    counters->bytes -= size;
    mem_free(replica_mem(counters->replica), waiter, size);
}

/* Frees the waiter first, because `done` may reuse or free the request. */
static void waiter_finish(struct waiter *waiter, enum status status)
{
    struct request *request = waiter->request;
    struct result result = {0};
    COUNTER_RESULT(&result)->value = waiter->value;
    waiter_free(request);
    request_finish(request, status, status == STATUS_OK ? &result : NULL);
}

static void waiter_observe(struct waiter *waiter, uint64_t value)
{
    waiter->value = value;
    if (value >= waiter->target)
        list_move(&waiter->counters->reached, &waiter->request->link);
}

static void waiter_read(struct waiter *waiter)
{
    const struct machine *machine = replica_machine(waiter->counters->replica);
    waiter_observe(waiter, counter_value(machine, waiter_name(waiter)));
}

void counter_wait(struct replica *replica, struct request *request, struct bytes name,
                  uint64_t target, uint64_t timeout_ns)
{
    if (!request_admit(replica, request, REQUEST_OTHER))
        return;
    if (!counter_name_valid(name)) {
        request_finish(request, STATUS_OK, &(struct result){.refusal = REFUSAL_COUNTER_NAME});
        return;
    }
    struct counters *counters = local_state(replica, SERVICE_COUNTER);
    size_t size = sizeof(struct waiter) + name.size;
    if (counters->bytes + size > counters->bytes_max) {
        request_finish(request, STATUS_BUSY, NULL);
        return;
    }
    counters->bytes += size;
    struct waiter *waiter = mem_alloc(replica_mem(replica), size);
    *waiter = (struct waiter){
        .counters = counters, .request = request, .target = target, .name_size = name.size};
    bytes_copy(waiter->name, name);

    uint64_t now = replica_now(replica);
    heap_item_init(&waiter->timeout);
    heap_set(&counters->timeouts, &waiter->timeout, now + min_u64(timeout_ns, TIME_NEVER - now),
             counters->arrivals++);
    request->waiter = waiter;
    request->on_cancel = waiter_free;
    list_push(&counters->waiting, &request->link);
    waiter_read(waiter);
}

/* Takes the first request each time, because `done` may cancel any other. */
static void finish_all(struct list *requests, enum status status)
{
    while (!list_empty(requests))
        waiter_finish(waiter_at(requests->next), status);
}

static void on_event(void *state, void *event)
{
    struct counters *counters = state;
    const struct counter_event *added = event;
    list_each (link, &counters->waiting) {
        if (bytes_equal(waiter_name(waiter_at(link)), added->name))
            waiter_observe(waiter_at(link), added->value);
    }
}

static void on_notice(void *state, enum replica_notice notice)
{
    struct counters *counters = state;
    if (notice == NOTICE_AFTER_SNAPSHOT)
        counters->replaced = true;
}

static void tick(void *state, uint64_t now)
{
    struct counters *counters = state;
    if (counters->replaced) {
        counters->replaced = false;
        list_each (link, &counters->waiting)
            waiter_read(waiter_at(link));
    }
    /* Collect first: a request that `done` submits must wait for the next tick, or a client that
     * always waits again would keep this one from returning. */
    struct list reached, overdue;
    list_init(&reached);
    list_init(&overdue);
    list_splice(&reached, &counters->reached);
    struct heap_item *first;
    while ((first = heap_top(&counters->timeouts)) != NULL && first->key <= now) {
        struct waiter *waiter = container_of(first, struct waiter, timeout);
        heap_remove(&counters->timeouts, first);
        if (waiter->value < waiter->target)
            list_move(&overdue, &waiter->request->link);
    }
    finish_all(&reached, STATUS_OK);
    finish_all(&overdue, STATUS_TIMEOUT);
}

static uint64_t deadline(const void *state)
{
    const struct counters *counters = state;
    if (counters->replaced || !list_empty(&counters->reached))
        return replica_now(counters->replica);
    const struct heap_item *first = heap_top(&counters->timeouts);
    return first != NULL ? first->key : TIME_NEVER;
}

static void *open_part(struct replica *replica, const struct local_config *config)
{
    struct counters *counters = mem_alloc(replica_mem(replica), sizeof *counters);
    *counters = (struct counters){.replica = replica, .bytes_max = config->wait_bytes};
    list_init(&counters->waiting);
    list_init(&counters->reached);
    heap_init(&counters->timeouts, replica_mem(replica));
    return counters;
}

static void stop(void *state)
{
    struct counters *counters = state;
    finish_all(&counters->reached, STATUS_STOPPED);
    finish_all(&counters->waiting, STATUS_STOPPED);
}

static void close_part(void *state)
{
    struct counters *counters = state;
    ensure(counters->bytes == 0);
    heap_release(&counters->timeouts);
    mem_free(replica_mem(counters->replica), counters, sizeof *counters);
}

const struct local_part counter_local = {.open = open_part,
                                         .tick = tick,
                                         .deadline = deadline,
                                         .on_event = on_event,
                                         .on_notice = on_notice,
                                         .stop = stop,
                                         .close = close_part};
