/* A revision on its way to a watch that is too large for one batch (store/watch.h): a deletion of
 * very many keys, or one whose previous values are large. Its events are one message all the same,
 * unless the client wants fragments: so they are read twice, as a large range is, some a turn and
 * no further ahead than the client takes them.
 *
 * Invariant: from its begin to its end nothing else is said on the stream. */
#ifndef SYNOD_FRONT_ETCD_WATCH_LARGE_H
#define SYNOD_FRONT_ETCD_WATCH_LARGE_H

#include "front/server/call.h"
#include "store/store.h"

struct watch_large {
    struct watcher *watcher; /* NULL: there is none */
    int64_t id;
    bool fragment;
    bool measured;
    struct watch_place place;
    uint64_t size; /* of the events */
};

void watch_large_begin(struct watch_large *large, struct watcher *watcher, int64_t id,
                       bool fragment, int64_t revision);
/* Goes on with some more events; after the last one there is no watcher. The call may have failed.
 */
void watch_large_go_on(struct watch_large *large, struct call *call);

#endif
