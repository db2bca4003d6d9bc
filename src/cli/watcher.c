#include "cli/watcher.h"

Mvccpb__KeyValue kv_of(const struct synod_pair *pair)
{
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    kv.key = to_wire(pair->key);
    kv.value = to_wire(pair->value);
    kv.create_revision = pair->create_revision;
    kv.mod_revision = pair->mod_revision;
    kv.version = pair->version;
    kv.lease = pair->lease;
    return kv;
}

struct watcher {
    int64_t *next;
    watcher_events_fn on_events;
    void *owner;
};

static bool hand_on(void *owner, const struct synod_reply *reply)
{
    struct watcher *watcher = owner;
    if (reply->status == SYNOD_PENDING)
        return watcher->on_events(watcher->owner, NULL, 0);
    for (size_t first = 0, end = 1; first < reply->count; first = end++) {
        int64_t revision = reply->pairs[first].mod_revision;
        while (end < reply->count && reply->pairs[end].mod_revision == revision)
            end++;
        if (!watcher->on_events(watcher->owner, reply->pairs + first, end - first))
            return false;
        *watcher->next = revision + 1;
    }
    *watcher->next = reply->revision + 1;
    return true;
}

enum exit_code watcher_run(struct session *session, const struct range *range,
                           struct synod_watch_options *options, watcher_events_fn on_events,
                           void *owner)
{
    struct watcher watcher = {&options->revision, on_events, owner};
    struct synod_keys keys = {.key = from_wire(range->key), .end = from_wire(range->end)};
    return session_follow(session, synod_watch(session->synod, keys, options), false, hand_on,
                          &watcher);
}
