/* Lines: for all who wait here for one lock in one mode, the tokens of its keys in order, kept up
 * to date by one watcher. Within a mode turns come in the order of tokens, so a change looks at the
 * first wait only, however many there are. */
#include "service/lock/local/internal.h"

/* A line that is further behind than this is read anew. */
#define PULLS_MAX 8u
#define EVENTS_MAX 1024u
#define PULL_WORK 256u

struct line {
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

/* How many are not greater. */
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
    size_t behind = tokens_up_to(tokens, token);
    ensure(behind > 0 && at[behind - 1] == token);
    memmove(at + behind - 1, at + behind, (tokens_count(tokens) - behind) * sizeof token);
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

/* --- A line ---------------------------------------------------------------------------------- */

static struct bytes line_name(const struct line *line)
{
    struct bytes prefix = watch_range(line->watcher).key;
    return bytes_of(prefix.data, prefix.size - 1);
}

static void line_change(struct line *line, const struct kv *kv,
                        void (*change)(struct buffer *tokens, int64_t token))
{
    change(&line->all, kv->create_revision);
    if (line->shared_by != 0 && lock_key_shared_by(line_name(line), kv->key) == 0)
        change(&line->exclusive, kv->create_revision);
}

/* Up to the store's revision. False: that takes too long, or the history is gone. */
static bool line_catch_up(struct line *line)
{
    struct locks *locks = line->task.locks;
    uint32_t events = 0;
    for (uint32_t pull = 0; pull < PULLS_MAX; pull++) {
        struct watch_batch batch;
        enum watch_state state = watch_next(locks_store(locks), line->watcher, &locks->scratch,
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
                line_change(line, &event->previous, tokens_remove);
            else if (event->kv.version == 1)
                line_change(line, &event->kv, tokens_add);
            if (line->all.failed || locks->mem.used / 2 > locks->bytes_max)
                return false;
        }
    }
    return false;
}

/* Keys that one transaction has made count as older than each other: never do both hold. */
static bool line_admits(const struct line *line, struct wait *wait)
{
    size_t up_to = tokens_up_to(&line->all, wait->state.token);
    wait->state.others = up_to == 0 ? 0 : (uint32_t)up_to - 1;
    return lock_holds(line->shared_by, wait->state.others,
                      tokens_up_to(&line->exclusive, wait->state.token) > 0);
}

static void line_free(struct line *line)
{
    struct locks *locks = line->task.locks;
    list_remove(&line->task.link);
    id_tree_remove(&locks->lines, &line->node);
    watch_close(locks_store(locks), line->watcher);
    buffer_release(&line->all);
    buffer_release(&line->exclusive);
    heap_release(&line->waits);
    mem_free(&locks->mem, line, sizeof *line);
}

void line_leave(struct wait *wait)
{
    struct line *line = wait->line;
    if (line == NULL)
        return;
    wait->line = NULL;
    heap_remove(&line->waits, &wait->place);
    if (line->waits.count == 0)
        line_free(line);
}

/* Wakes those whose turn it is; or all, if the line is of no use any more. It goes with the last.
 * A wait whose own key is gone finds that out by itself. */
static void line_run(struct task *task)
{
    struct line *line = container_of(task, struct line, task);
    bool current = line_catch_up(line);
    for (uint32_t left = line->waits.count; left > 0; left--) {
        struct wait *wait = container_of(heap_top(&line->waits), struct wait, place);
        wait->acquired = current && line_admits(line, wait);
        if (current && !wait->acquired)
            return;
        task_wake(&wait->task);
        line_leave(wait);
    }
}

/* NULL, and a failure in the wait. */
static struct line *line_new(struct wait *wait, int64_t id)
{
    struct locks *locks = wait->task.locks;
    struct store *store = locks_store(locks);
    const struct command_lock *lock = LOCK_COMMAND(&wait->state.command);
    struct range_result keys;
    if (locks->mem.used > locks->bytes_max) {
        wait->state.status = STATUS_BUSY;
        return NULL;
    }
    wait->state.refusal = lock_line_read(store, lock->name, &locks->scratch, &keys);
    if (wait->state.refusal != REFUSAL_NONE)
        return NULL;
    struct line *line = mem_zero(&locks->mem, sizeof *line);
    struct watch_spec spec = {.range = lock_line(&locks->scratch, lock->name), .previous = true};
    task_init(&line->task, locks, line_run);
    line->node.id = id;
    line->shared_by = lock->shared_by;
    line->watcher = locks_watch(store, spec, (struct wakeup){task_wake, &line->task});
    /* Recipes may add keys beyond what LOCK does. */
    buffer_init(&line->all, &locks->mem, sizeof(int64_t) * 2 * LOCK_LINE_MAX);
    buffer_init(&line->exclusive, &locks->mem, line->all.limit);
    heap_init(&line->waits, &locks->mem);
    id_tree_add(&locks->lines, &line->node);
    for (uint32_t i = 0; i < keys.kvs_count; i++)
        line_change(line, &keys.kvs[i], tokens_add);
    tokens_sort(&line->all, &locks->scratch);
    tokens_sort(&line->exclusive, &locks->scratch);
    locks->work += keys.kvs_count;
    return line;
}

/* Or NULL, and the id for a new one. After a collision of hashes there may be two, at worst. */
static struct line *line_find(const struct wait *wait, int64_t *ret_id)
{
    const struct locks *locks = wait->task.locks;
    const struct command_lock *lock = LOCK_COMMAND(&wait->state.command);
    for (uint64_t hash = hash_bytes(hash_fold(locks->seed, lock->shared_by), lock->name);;) {
        *ret_id = (int64_t)hash++;
        struct id_node *node = id_tree_find(&locks->lines, *ret_id);
        if (node == NULL)
            return NULL;
        struct line *line = container_of(node, struct line, node);
        if (line->shared_by == lock->shared_by && bytes_equal(line_name(line), lock->name))
            return line;
    }
}

void line_look(struct wait *wait)
{
    int64_t id;
    if (wait->line == NULL) {
        struct line *line = line_find(wait, &id);
        wait->line = line != NULL ? line : line_new(wait, id);
        if (wait->line == NULL)
            return;
        heap_set(&wait->line->waits, &wait->place, (uint64_t)wait->state.token, 0);
    }
    line_run(&wait->line->task);
    if (wait->line != NULL)
        (void)line_admits(wait->line, wait);
}

/* --- Observers watch the leader's key; while there is none, the whole line -------------------- */

void observer_close(struct observer *observer, struct store *store)
{
    if (observer->watcher != NULL)
        watch_close(store, observer->watcher);
    observer->watcher = NULL;
}

static void watch_behind(struct observer *observer, struct store *store, struct key_range range,
                         int64_t revision)
{
    struct watch_spec spec = {.range = range, .start_revision = revision + 1};
    observer_close(observer, store);
    observer->watcher = locks_watch(store, spec, observer->wakeup);
}

enum refusal observer_next(struct observer *observer, struct store *store, struct arena *arena,
                           struct observation *ret_seen)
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
        *ret_seen = (struct observation){batch.events[0].kv, batch.events[0].kv.mod_revision};
    } else { /* the beginning; or the leader is gone, or the history */
        ret_seen->revision = store_revision(store);
        enum refusal refusal = lock_leader(store, observer->name, arena, &ret_seen->leader);
        if (refusal != REFUSAL_NONE) {
            watch_behind(observer, store, lock_line(arena, observer->name), ret_seen->revision);
            return refusal;
        }
    }
    watch_behind(observer, store, (struct key_range){.key = ret_seen->leader.key},
                 ret_seen->revision);
    bool known = observer->told == ret_seen->leader.mod_revision;
    observer->told = ret_seen->leader.mod_revision;
    return known ? REFUSAL_KEY_NOT_FOUND : REFUSAL_NONE;
}
