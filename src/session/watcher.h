/* A watch that delivers its events one revision at a time. */
#ifndef SYNOD_SESSION_WATCHER_H
#define SYNOD_SESSION_WATCHER_H

#include "session/range.h"

/* All events of one revision, borrowed. A call without events means that none are pending.
 * Returning false ends the watch. */
typedef bool (*watcher_events_fn)(void *owner, const struct synod_pair *events, size_t count);

/* The owner of watcher_hand_on, which is a callback for session_follow. */
struct watcher {
    int64_t *next;
    watcher_events_fn on_events;
    void *owner;
};
struct synod_task *watcher_start(struct session *session, const struct range *range,
                                 const struct synod_watch_options *options);
bool watcher_hand_on(void *owner, const struct synod_reply *reply);
/* The pair as a protobuf message, which borrows from it. */
Mvccpb__KeyValue kv_of(const struct synod_pair *pair);

#endif
