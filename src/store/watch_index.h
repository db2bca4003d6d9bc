/* Finds the watchers of a changed key: single-key watchers in a hash table, and range watchers in
 * an interval tree. The cost of a commit depends on the watchers that it wakes, not on how many
 * exist.
 *
 * Invariant: every open watcher, idle or ready, is in exactly one of the two. */
#ifndef SYNOD_STORE_WATCH_INDEX_H
#define SYNOD_STORE_WATCH_INDEX_H

#include "store/history.h"
#include "store/watch.h"

/* In memory, the owner's data precedes the struct. The key and the range end follow the member of
 * the union that is in use. */
struct watcher {
    int64_t next; /* the first revision that it has not received; 0: the next change */
    uint32_t key_size;
    uint32_t end_size;
    uint32_t weight;     /* hash of the key, or height in the interval tree */
    uint16_t owner_size; /* rounded up */
    bool no_put : 1;
    bool no_delete : 1;
    bool previous : 1;
    bool sizes_only : 1;
    bool ready : 1;
    bool late : 1;         /* it was opened below the compacted revision */
    unsigned listener : 2; /* which of the index's on_ready */
    union {
        struct {
            struct watcher *next;
            struct watcher **link; /* what points to this one */
        } bucket;
        struct {
            struct watcher *child[2]; /* left, right */
            struct watcher *parent;
            /* The idle watcher in this subtree whose range ends last; NULL if none is idle. */
            struct watcher *furthest;
        } node;
    };
};

struct watch_index { /* all zero but `mem`: empty */
    struct mem *mem;
    void (*on_ready[4])(void *owner, struct watcher *watcher); /* shared, to keep watchers small */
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
/* Any watcher of the index; NULL if there is none. */
struct watcher *watch_index_any(struct watch_index *index);
/* Makes ready the idle watchers that match a change of the revision, which was just committed. */
void watch_index_notify(struct watch_index *index, const struct history *history, int64_t revision);

/* The size of the whole allocation, from the owner's data to the range end. */
size_t watcher_size(const struct watcher *watcher);
bool watcher_wants(const struct watcher *watcher, const struct version *version);
void watcher_make_ready(struct watch_index *index, struct watcher *watcher);
void watcher_make_idle(struct watcher *watcher);

#endif
