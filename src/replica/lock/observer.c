/* An observer watches the leader's key; while there is none, the whole line. */
#include "replica/lock/internal.h"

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
