/* The queues of fair admission (queues.h): a tree of accounts, connections and writes. A flow
 * exists only while it has a queued write, so an idle client costs nothing and saves no credit. */
#include "replica/proposals/queues.h"

#include "replica/internal.h"

static void flow_init(struct flow *flow, struct mem *mem)
{
    *flow = (struct flow){0};
    list_init(&flow->writes);
    heap_item_init(&flow->turn);
    heap_item_init(&flow->rank);
    heap_init(&flow->by_turn, mem);
    heap_init(&flow->by_size, mem);
}

void queues_init(struct write_queues *q, struct mem *mem)
{
    flow_init(&q->root, mem);
    map_init(&q->accounts, mem);
    map_init(&q->connections, mem);
    map_init(&q->evictees, mem);
    list_init(&q->by_age);
    list_init(&q->evicted);
}

void queues_release(struct write_queues *q)
{
    ensure(queues_idle(q));
    heap_release(&q->root.by_turn);
    heap_release(&q->root.by_size);
    map_release(&q->accounts);
    map_release(&q->connections);
    map_release(&q->evictees);
}

static struct flow *flow_of(struct map *flows, uint64_t id, struct flow *parent)
{
    struct flow *flow = map_get(flows, id);
    if (flow != NULL)
        return flow;
    flow = mem_alloc(flows->mem, sizeof *flow);
    flow_init(flow, flows->mem);
    flow->id = id;
    flow->parent = parent;
    flow->start = parent->clock;
    map_put(flows, id, flow);
    return flow;
}

static uint64_t weight_of(const struct queued_write *write)
{
    return write->size + write->summary.saved + write->summary.copies;
}

/* The write that a flow sends next. The flow must not be empty. */
static struct queued_write *first_write(const struct flow *flow)
{
    while (list_empty(&flow->writes))
        flow = container_of(heap_top(&flow->by_turn), struct flow, turn);
    return container_of(flow->writes.next, struct queued_write, link);
}

/* Updates the sizes and turns from a queue up to the root, and frees the flows that have become
 * empty. */
static void resize(struct write_queues *q, struct flow *flow, uint64_t more, uint64_t less)
{
    for (struct flow *parent; (parent = flow->parent) != NULL; flow = parent) {
        flow->bytes += more - less;
        if (flow->bytes > 0) {
            heap_set(&parent->by_size, &flow->rank, UINT64_MAX - flow->bytes, flow->id);
            heap_set(&parent->by_turn, &flow->turn, flow->start + weight_of(first_write(flow)),
                     flow->id);
            continue;
        }
        heap_remove(&parent->by_size, &flow->rank);
        heap_remove(&parent->by_turn, &flow->turn);
        (void)map_take(parent == &q->root ? &q->accounts : &q->connections, flow->id);
        heap_release(&flow->by_turn);
        heap_release(&flow->by_size);
        mem_free(q->accounts.mem, flow, sizeof *flow);
    }
    q->root.bytes += more - less;
}

struct queued_write *queues_add(struct write_queues *q, struct sender sender, struct bytes encoded,
                                const struct write_summary *summary, uint64_t now)
{
    ensure(sender.connection != 0 && encoded.size > 0);
    /* If a connection changes its user, its queue stays with the first account, in order. */
    struct flow *queue = map_get(&q->connections, sender.connection);
    if (queue == NULL)
        queue = flow_of(&q->connections, sender.connection,
                        flow_of(&q->accounts, sender.account, &q->root));
    struct queued_write *write = mem_alloc(q->accounts.mem, sizeof *write + encoded.size);
    *write = (struct queued_write){
        .queue = queue, .arrived_ns = now, .summary = *summary, .size = encoded.size};
    (void)bytes_copy(write->data, encoded);
    list_init(&write->requests);
    list_push(&queue->writes, &write->link);
    list_push(&q->by_age, &write->by_age);
    resize(q, queue, weight_of(write), 0);
    return write;
}

static void drop(struct write_queues *q, struct queued_write *write)
{
    ensure(list_empty(&write->requests));
    list_remove(&write->link);
    list_remove(&write->by_age);
    resize(q, write->queue, 0, weight_of(write));
    mem_free(q->accounts.mem, write, sizeof *write + write->size);
}

struct queued_write *queues_next(struct write_queues *q)
{
    while (q->root.bytes > 0) {
        struct queued_write *write = first_write(&q->root);
        if (!list_empty(&write->requests))
            return write;
        drop(q, write);
    }
    return NULL;
}

void queues_take(struct write_queues *q, struct queued_write *write)
{
    uint64_t weight = weight_of(write);
    ensure(write->queue->writes.next == &write->link);
    for (struct flow *flow = write->queue, *parent; (parent = flow->parent) != NULL;
         flow = parent) {
        /* The clock advances by one flow's share, so a newcomer need not wait for a whole round of
         * large writes. It stays within the write that is being sent. */
        uint64_t clock = max_u64(parent->clock + weight / parent->by_turn.count, flow->start);
        flow->start += weight;
        parent->clock = min_u64(clock, flow->start);
    }
    drop(q, write);
}

static struct flow *largest_child(const struct flow *flow)
{
    return container_of(heap_top(&flow->by_size), struct flow, rank);
}

static uint64_t bytes_in(const struct flow *flow)
{
    return flow != NULL ? flow->bytes : 0;
}

bool queues_evict(struct write_queues *q, struct sender sender, uint64_t size)
{
    if (q->root.bytes == 0)
        return false;
    struct flow *own_queue = map_get(&q->connections, sender.connection);
    struct flow *own =
        own_queue != NULL ? own_queue->parent : map_get(&q->accounts, sender.account);
    struct flow *account = largest_child(&q->root);
    struct flow *queue = largest_child(account);
    /* Flows of similar size do not evict each other, because that only wastes the encoding. */
    if (own == account ? 2 * bytes_in(own_queue) + size >= queue->bytes
                       : 2 * bytes_in(own) + size >= account->bytes)
        return false;
    struct queued_write *write = container_of(queue->writes.prev, struct queued_write, link);
    if (!list_empty(&write->requests))
        map_put(&q->evictees, queue->id, q);
    /* A connection hears of its evictions oldest first, like any other result. */
    list_splice(&write->requests, &q->evicted);
    list_splice(&q->evicted, &write->requests);
    drop(q, write);
    return true;
}

bool queues_refuses(const struct write_queues *q, struct sender sender)
{
    return map_get(&q->evictees, sender.connection) != NULL;
}

static uint64_t oldest_deadline(const struct replica *r, const struct write_queues *q)
{
    const struct queued_write *write = list_first(&q->by_age, struct queued_write, by_age);
    return write != NULL ? write->arrived_ns + r->request_timeout_ns : TIME_NEVER;
}

/* Callbacks may submit or evict further writes, so each write is dropped before they run. */
void queues_expire(struct replica *r, struct write_queues *q, uint64_t now)
{
    struct list expired;
    list_init(&expired);
    while (q->root.bytes > 0 && oldest_deadline(r, q) <= now) {
        struct queued_write *write = container_of(q->by_age.next, struct queued_write, by_age);
        list_splice(&expired, &write->requests);
        drop(q, write);
    }
    requests_fail(r, &expired, TIME_NEVER, STATUS_TIMEOUT);
    if (q->evictees.count == 0)
        return;
    requests_fail(r, &q->evicted, TIME_NEVER, STATUS_BUSY);
    map_release(&q->evictees);
    map_init(&q->evictees, q->accounts.mem);
}

uint64_t queues_wake(const struct replica *r, const struct write_queues *q)
{
    return q->evictees.count > 0 ? replica_now(r) : oldest_deadline(r, q);
}

void queues_check(const struct write_queues *q)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < q->root.by_turn.count; i++)
        bytes += container_of(q->root.by_turn.items[i], struct flow, turn)->bytes;
    ensure(bytes == q->root.bytes && list_empty(&q->by_age) == (bytes == 0));
    ensure(q->root.by_size.count == q->accounts.count);
    ensure(list_empty(&q->evicted) || q->evictees.count > 0);
}
