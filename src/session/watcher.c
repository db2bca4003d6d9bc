#include "session/watcher.h"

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

bool watcher_hand_on(void *owner, const struct synod_reply *reply)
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

struct synod_task *watcher_start(struct session *session, const struct range *range,
                                 const struct synod_watch_options *options)
{
    struct synod_keys keys = {.key = from_wire(range->key), .end = from_wire(range->end)};
    return synod_watch(session->synod, keys, options);
}
