/* The watchers of a store, found by the keys that change: those of one key in a hash table, those
 * of a range in a tree of intervals. A commit costs what it wakes, not how many wait.
 *
 * Invariant: every open watcher is in exactly one of the two, ready or not. */
#ifndef SYNOD_STORE_WATCH_INDEX_H
#define SYNOD_STORE_WATCH_INDEX_H

#include "store/history.h"
#include "store/watch.h"

/* In front of it in memory: what its owner keeps. Behind it, where the union's part ends that it
 * uses: key and end. */
struct watcher {
    int64_t next; /* first revision that it has not been given; 0: whatever comes */
    uint32_t key_size;
    uint32_t end_size;
    uint32_t weight;     /* hash of the key, or height in the interval tree */
    uint16_t owner_size; /* rounded up */
    bool no_put : 1;
    bool no_delete : 1;
    bool previous : 1;
    bool sizes_only : 1;
    bool ready : 1;
    bool late : 1;         /* began below what was compacted */
    unsigned listener : 2; /* which of the index's on_ready */
    union {
        struct {
            struct watcher *next;
            struct watcher **link; /* what points to this one */
        } bucket;
        struct {
            struct watcher *child[2]; /* left, right */
            struct watcher *parent;
            /* Of the idle ones of this subtree, the one whose range ends last; NULL: none is. */
            struct watcher *furthest;
        } node;
    };
};

struct watch_index { /* all zero but `mem`: empty */
    struct mem *mem;
    void (*on_ready[4])(void *owner, struct watcher *watcher); /* saves each of them a pointer */
    struct watcher **buckets; /* linear hashing: grows by one bucket at a time */
    size_t buckets_count;
    size_t buckets_capacity;
    uint64_t singles;
    struct watcher *root;
    uint64_t ranges;
    size_t sweep; /* where watch_index_any looked last */
};

void watch_index_release(struct watch_index *index);
void watch_index_add(struct watch_index *index, struct watcher *watcher);
void watch_index_remove(struct watch_index *index, struct watcher *watcher);
/* Some watcher of the index, in no order; NULL if there is none. */
struct watcher *watch_index_any(struct watch_index *index);
/* Readies idle watchers that want something of the revision, which was just committed. */
void watch_index_notify(struct watch_index *index, const struct history *history, int64_t revision);

/* Of the whole block, which begins with watch_owner and ends with key and end. */
size_t watcher_size(const struct watcher *watcher);
bool watcher_wants(const struct watcher *watcher, const struct version *version);
void watcher_make_ready(struct watch_index *index, struct watcher *watcher);
void watcher_make_idle(struct watcher *watcher);

#endif
