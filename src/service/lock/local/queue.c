/* Lock queues. All waits on this member for one lock in one mode share a sorted list of the lock's
 * tokens, which one watcher keeps current. Within a mode, waits acquire the lock in token order, so
 * a change checks only the first wait, however many there are. */
#include "service/lock/local/internal.h"

/* A queue that is further behind than this is rebuilt from the store. */
#define PULLS_MAX 8u
#define EVENTS_MAX 1024u
#define PULL_WORK 256u

struct lock_queue {
    struct task task;
    struct id_node node;
    struct watcher *watcher;
    uint32_t shared_by;
    struct buffer all;       /* tokens, ascending */
    struct buffer exclusive; /* those of exclusive keys, if the mode is shared */
    struct heap waits;
};

/* --- Tokens in order ------------------------------------------------------------------------- */

static size_t tokens_count(const struct buffer *tokens)
{
    return tokens->size / sizeof(int64_t);
}

/* The number of tokens that are not greater than `token`. */
static size_t tokens_up_to(const struct buffer *tokens, int64_t token)
{
    const int64_t *at = (const void *)tokens->data;
    size_t low = 0;
    for (size_t high = tokens_count(tokens); low < high;) {
        size_t middle = (low + high) / 2;
        if (at[middle] <= token)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

static void tokens_add(struct buffer *tokens, int64_t token)
{
    buffer_append(tokens, bytes_of(&token, sizeof token));
}

static void tokens_remove(struct buffer *tokens, int64_t token)
{
    int64_t *at = (void *)tokens->data;
    size_t after = tokens_up_to(tokens, token);
    ensure(after > 0 && at[after - 1] == token);
    memmove(at + after - 1, at + after, (tokens_count(tokens) - after) * sizeof token);
    tokens->size -= sizeof token;
}

static int token_compare(const void *a, const void *b, const void *context)
{
    const int64_t *x = a;
    const int64_t *y = b;
    (void)context;
    return (*x > *y) - (*x < *y);
}

static void tokens_sort(struct buffer *tokens, struct arena *arena)
{
    sort_stable(tokens->data, arena_alloc(arena, tokens->size), tokens_count(tokens),
                sizeof(int64_t), token_compare, NULL);
}

/* --- Queues ----------------------------------------------------------------------------------- */

static struct bytes queue_name(const struct lock_queue *queue)
{
    struct bytes prefix = watch_range(queue->watcher).key;
    return bytes_of(prefix.data, prefix.size - 1);
}

static void queue_change(struct lock_queue *queue, const struct kv *kv,
                         void (*change)(struct buffer *tokens, int64_t token))
{
    change(&queue->all, kv->create_revision);
    if (queue->shared_by != 0 && lock_key_shared_by(queue_name(queue), kv->key) == 0)
        change(&queue->exclusive, kv->create_revision);
}

/* Applies the changes up to the store's revision. Returns false if there are too many, or if their
 * history was compacted. */
static bool queue_catch_up(struct lock_queue *queue)
{
    struct locks *locks = queue->task.locks;
    uint32_t events = 0;
    for (uint32_t pull = 0; pull < PULLS_MAX; pull++) {
        struct watch_batch batch;
        enum watch_state state = watch_next(locks_store(locks), queue->watcher, &locks->scratch,
                                            UINT64_MAX, EVENTS_MAX, &batch);
        events += batch.count;
        if ((state != WATCH_EVENTS && state != WATCH_AGAIN) || events > EVENTS_MAX)
            return state == WATCH_IDLE;
        locks->work += PULL_WORK + 8 * batch.count;
        for (uint32_t i = 0; i < batch.count; i++) {
            const struct event *event = &batch.events[i];
            if (event->kind == EVENT_DELETE && !event->has_previous)
                return false;
            if (event->kind == EVENT_DELETE)
                queue_change(queue, &event->previous, tokens_remove);
            else if (event->kv.version == 1)
                queue_change(queue, &event->kv, tokens_add);
            if (queue->all.failed || locks->mem.used / 2 > locks->bytes_max)
                return false;
        }
    }
    return false;
}

/* Keys created by one transaction count as older than each other, so conflicting keys never both
 * hold the lock. */
static bool queue_admits(const struct lock_queue *queue, struct wait *wait)
{
    size_t up_to = tokens_up_to(&queue->all, wait->state.token);
    wait->state.others = up_to == 0 ? 0 : (uint32_t)up_to - 1;
    return lock_holds(queue->shared_by, wait->state.others,
                      tokens_up_to(&queue->exclusive, wait->state.token) > 0);
}

static void queue_free(struct lock_queue *queue)
{
    struct locks *locks = queue->task.locks;
    ensure(queue->waits.count == 0);
    list_remove(&queue->task.link);
    id_tree_remove(&locks->queues, &queue->node);
    watch_close(locks_store(locks), queue->watcher);
    buffer_release(&queue->all);
    buffer_release(&queue->exclusive);
    heap_release(&queue->waits);
    mem_free(&locks->mem, queue, sizeof *queue);
}

void lock_queue_leave(struct wait *wait)
{
    struct lock_queue *queue = wait->queue;
    if (queue == NULL)
        return;
    wait->queue = NULL;
    heap_remove(&queue->waits, &wait->queue_item);
    if (queue->waits.count == 0)
        queue_free(queue);
}

/* Wakes and removes the waits that have acquired the lock, or all waits if the queue must be
 * rebuilt. The queue is freed when its last wait leaves. A wait detects the deletion of its own key
 * itself. */
static void queue_run(struct task *task)
{
    struct lock_queue *queue = container_of(task, struct lock_queue, task);
    bool current = queue_catch_up(queue);
    for (uint32_t left = queue->waits.count; left > 0; left--) {
        struct wait *wait = container_of(heap_top(&queue->waits), struct wait, queue_item);
        wait->acquired = current && queue_admits(queue, wait);
        if (current && !wait->acquired)
            return;
        task_wake(&wait->task);
        lock_queue_leave(wait);
    }
}

/* On failure, records the reason in the wait and returns NULL. */
static struct lock_queue *queue_new(struct wait *wait, int64_t id)
{
    struct locks *locks = wait->task.locks;
    struct store *store = locks_store(locks);
    const struct command_lock *lock = LOCK_COMMAND(&wait->state.command);
    struct range_result keys;
    if (locks->mem.used > locks->bytes_max) {
        wait->state.status = STATUS_BUSY;
        return NULL;
    }
    wait->state.refusal = lock_keys_read(store, lock->name, &locks->scratch, &keys);
    if (wait->state.refusal != REFUSAL_NONE)
        return NULL;
    struct lock_queue *queue = mem_zero(&locks->mem, sizeof *queue);
    struct watch_spec spec = {
        .range = lock_keys(&locks->scratch, lock->name), .previous = true, .sizes_only = true};
    task_init(&queue->task, locks, queue_run);
    queue->node.id = id;
    queue->shared_by = lock->shared_by;
    queue->watcher = locks_watch(store, spec, (struct wakeup){task_wake, &queue->task});
    /* Client-side lock recipes may add keys beyond the limit of LOCK. */
    buffer_init(&queue->all, &locks->mem, sizeof(int64_t) * 2 * LOCK_QUEUE_MAX);
    buffer_init(&queue->exclusive, &locks->mem, queue->all.limit);
    heap_init(&queue->waits, &locks->mem);
    id_tree_add(&locks->queues, &queue->node);
    for (uint32_t i = 0; i < keys.kvs_count; i++)
        queue_change(queue, &keys.kvs[i], tokens_add);
    tokens_sort(&queue->all, &locks->scratch);
    tokens_sort(&queue->exclusive, &locks->scratch);
    locks->work += keys.kvs_count;
    return queue;
}

/* Returns NULL if there is none, and an id for a new queue. After a hash collision, a lock may have
 * two queues, which is harmless. */
static struct lock_queue *queue_find(const struct wait *wait, int64_t *ret_id)
{
    const struct locks *locks = wait->task.locks;
    const struct command_lock *lock = LOCK_COMMAND(&wait->state.command);
    for (uint64_t hash = hash_bytes(hash_fold(locks->seed, lock->shared_by), lock->name);;) {
        *ret_id = (int64_t)hash++;
        struct id_node *node = id_tree_find(&locks->queues, *ret_id);
        if (node == NULL)
            return NULL;
        struct lock_queue *queue = container_of(node, struct lock_queue, node);
        if (queue->shared_by == lock->shared_by && bytes_equal(queue_name(queue), lock->name))
            return queue;
    }
}

void lock_queue_check(struct wait *wait)
{
    int64_t id;
    ensure(wait->state.token != 0 && !wait->acquired);
    if (wait->queue == NULL) {
        struct lock_queue *queue = queue_find(wait, &id);
        wait->queue = queue != NULL ? queue : queue_new(wait, id);
        if (wait->queue == NULL)
            return;
        heap_set(&wait->queue->waits, &wait->queue_item, (uint64_t)wait->state.token, 0);
    }
    queue_run(&wait->queue->task);
    if (wait->queue != NULL)
        (void)queue_admits(wait->queue, wait);
}

/* --- Observers watch the leader's key, or all keys of the election while it has no leader ----- */

void observer_close(struct observer *observer, struct store *store)
{
    if (observer->watcher != NULL)
        watch_close(store, observer->watcher);
    observer->watcher = NULL;
}

static void watch_after(struct observer *observer, struct store *store, struct key_range range,
                        int64_t revision)
{
    struct watch_spec spec = {.range = range, .start_revision = revision + 1};
    observer_close(observer, store);
    observer->watcher = locks_watch(store, spec, observer->wakeup);
}

enum refusal observer_next(struct observer *observer, struct store *store, struct arena *arena,
                           struct observation *ret_observation)
{
    struct watch_batch batch = {0};
    if (observer->watcher != NULL) {
        enum watch_state state = watch_next(store, observer->watcher, arena, 1, 1, &batch);
        if (state == WATCH_AGAIN)
            observer->wakeup.call(observer->wakeup.owner);
        if (state == WATCH_AGAIN || state == WATCH_IDLE)
            return REFUSAL_KEY_NOT_FOUND;
    }
    if (batch.count > 0 && batch.events[0].kind == EVENT_PUT) {
        *ret_observation =
            (struct observation){batch.events[0].kv, batch.events[0].kv.mod_revision};
    } else { /* the first call, or the leader's key or its history is gone */
        ret_observation->revision = store_revision(store);
        enum refusal refusal = lock_leader(store, observer->name, arena, &ret_observation->leader);
        if (refusal != REFUSAL_NONE) {
            watch_after(observer, store, lock_keys(arena, observer->name),
                        ret_observation->revision);
            return refusal;
        }
    }
    watch_after(observer, store, (struct key_range){.key = ret_observation->leader.key},
                ret_observation->revision);
    bool known = observer->last_revision == ret_observation->leader.mod_revision;
    observer->last_revision = ret_observation->leader.mod_revision;
    return known ? REFUSAL_KEY_NOT_FOUND : REFUSAL_NONE;
}
