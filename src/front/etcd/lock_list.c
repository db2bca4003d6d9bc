/* Lists the locks that are in use, for clients and for metrics. Locks are not registered anywhere:
 * any key that ends with the ID of its own lease counts as a holder or waiter. */
#include "front/etcd/handler.h"

#define NAMES_MAX 100u
#define VISITS_MAX 30000u /* of leases and their keys */
#define NOTE_MAX 256u

/* The first names in order, borrowed from the store. */
struct census {
    struct call *call; /* limits it to what this call may read; NULL: all */
    struct bytes prefix;
    uint32_t limit;
    struct bytes names[NAMES_MAX + 1];
    uint32_t count;
    bool more;
};

static bool may_see(struct call *call, struct bytes name)
{
    struct key_range queue = lock_keys(&call->front->arena, name);
    return access_range_still(call, &queue) == REFUSAL_NONE &&
           call_fence_range(call, &queue) == REFUSAL_NONE;
}

static void count_key(void *owner, struct bytes key, int64_t lease)
{
    struct census *census = owner;
    struct bytes name;
    if (!lock_key_name(key, lease, &name) || !bytes_begin(name, census->prefix))
        return;
    uint32_t at = 0;
    for (uint32_t step = 64; step > 0; step /= 2) {
        if (at + step <= census->count && bytes_compare(census->names[at + step - 1], name) < 0)
            at += step;
    }
    if ((at < census->count && bytes_equal(census->names[at], name)) ||
        (at == census->limit && census->more) ||
        (census->call != NULL && !may_see(census->call, name)))
        return;
    memmove(census->names + at + 1, census->names + at, (census->count - at) * sizeof name);
    census->names[at] = name;
    census->more = census->count == census->limit;
    census->count += !census->more;
}

static uint64_t queue_length(const struct store *store, struct bytes name, struct arena *arena)
{
    struct key_range queue = lock_keys(arena, name);
    return store_count(store, &queue);
}

static void call_lock_list_woken(struct call *call)
{
    struct front *front = call->front;
    const struct store *store = front_store(front);
    const Synod__V1__ListLocksRequest *request =
        call_decode(call, bytes_of(call->message, call->message_size));
    if (request == NULL)
        return;
    struct census census = {.call = call, .prefix = message_bytes(request->prefix)};
    census.limit = request->limit == 0 || request->limit > NAMES_MAX ? NAMES_MAX : request->limit;
    Synod__V1__ListLocksResponse reply = SYNOD__V1__LIST_LOCKS_RESPONSE__INIT;
    Synod__V1__LockInfo *locks[NAMES_MAX];
    reply.more = !store_visit_leased(store, VISITS_MAX, count_key, &census) || census.more;
    reply.locks = locks;
    reply.n_locks = census.count;
    uint64_t keys = 0;
    for (uint32_t i = 0; i < census.count; i++) {
        struct kv first;
        locks[i] = message_new(&front->arena, &synod__v1__lock_info__descriptor);
        locks[i]->name = message_data(census.names[i]);
        locks[i]->length = queue_length(store, census.names[i], &front->arena);
        keys += locks[i]->length;
        if (keys > LOCK_QUEUE_MAX ||
            lock_leader(store, census.names[i], &front->arena, &first) != REFUSAL_NONE)
            continue;
        first.value.size = first.value.size < NOTE_MAX ? first.value.size : NOTE_MAX;
        locks[i]->first = message_kvs(&front->arena, &first, 1)[0];
    }
    reply_now(call, &reply.base);
}

/* Deferred, because it may take milliseconds, and woken calls share the time of a loop
 * iteration. */
static void call_lock_list(struct call *call, struct bytes message)
{
    (void)message;
    (void)call_state(call, 0);
    call_wake(call);
}

static void write_queues(struct front *front, struct buffer *out)
{
    static const char metric[] = "synod_lock_line_length";
    struct census census = {.limit = NAMES_MAX};
    metric_header(out, METRIC_GAUGE, metric, "Holders and waiters of a lock, by lock name.");
    /* Metrics need no authentication, and lock names are keys. */
    if (!front_users(front)->enabled)
        (void)store_visit_leased(front_store(front), VISITS_MAX, count_key, &census);
    for (uint32_t i = 0; i < census.count; i++) {
        char buffer[256];
        struct text labels = text_of(buffer, sizeof buffer);
        metric_label(&labels, "name", census.names[i]);
        arena_reset(&front->slice);
        if (!labels.truncated)
            metric_sample(out, metric, buffer,
                          (double)queue_length(front_store(front), census.names[i], &front->slice));
    }
}

void lock_metrics_write(struct front *front, struct buffer *out)
{
    const struct locks_counts *counts = locks_counts(locks_of(front->replica));
    write_queues(front, out);
    metric_gauge(out, "synod_lock_waits", "Open calls for locks, elections and barriers.",
                 counts->waits);
    metric_counter(out, "synod_lock_grants_total",
                   "Calls that acquired their lock or passed their barrier.", counts->granted);
    metric_counter(out, "synod_lock_grants_delayed_total",
                   "Lock grants that were delayed because this member's state might be stale.",
                   counts->delayed);
    metric_counter(out, "synod_lock_losses_total", "Calls that ended because their key was lost.",
                   counts->lost);
}

const struct method lock_list_methods[] = {
    {"List", "/synod/v1/lock/list", ACCESS_USER, .fresh = true, .message = call_lock_list,
     .woken = call_lock_list_woken},
    {0},
};
