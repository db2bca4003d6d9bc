/* Watches: a watcher is a range and a place in the history; nothing is queued for it. When
 * something that it covers is committed it becomes ready, once; its owner then pulls batches along
 * the history, at its own pace, until it is idle again. A slow reader costs nothing but its place,
 * and gets every event in order or is told that compaction overtook it.
 *
 * Millions of them may wait, so a watcher is one small block of memory, which holds what its owner
 * knows of it as well. */
#ifndef SYNOD_STORE_WATCH_H
#define SYNOD_STORE_WATCH_H

#include "store/kv.h"

struct store;
struct watcher;

struct watch_spec {
    struct key_range range;
    int64_t start_revision; /* first revision of interest; 0: from now on. May be in the future */
    bool no_put;
    bool no_delete;
    bool previous;     /* fill event.previous */
    bool sizes_only;   /* of values, for an owner that does not read them */
    const void *owner; /* `owner_size` bytes (at most WATCH_OWNER_MAX), which are copied */
    size_t owner_size;
    /* Called from store_commit (or from inside watch_open) when an idle watcher has something to
     * read; `owner` is the copy. May not call back into the store: note it, and pull later. The
     * watchers of a store have at most four different functions. */
    void (*on_ready)(void *owner, struct watcher *watcher);
};

#define WATCH_OWNER_MAX ((size_t)1024)

/* Copies the spec. Never fails; the caller has checked that the range is not empty. */
struct watcher *watch_open(struct store *store, const struct watch_spec *spec);
/* `store` is the one that it was opened in, or that has adopted it; here and below. */
void watch_close(struct store *store, struct watcher *watcher);
/* The owner's copy, aligned to 16 bytes, for as long as the watcher lives; and back. */
void *watch_owner(struct watcher *watcher);
struct watcher *watch_of_owner(void *owner, size_t owner_size);
/* What it is for; borrowed from the watcher. */
struct key_range watch_range(const struct watcher *watcher);

enum watch_state {
    WATCH_IDLE,      /* all caught up: on_ready will be called */
    WATCH_EVENTS,    /* a batch; ask again */
    WATCH_AGAIN,     /* a slice of history was passed without a match; ask again, after others */
    WATCH_LARGE,     /* the revision behind ret_batch's is too large for one batch: watch_part */
    WATCH_COMPACTED, /* what comes next was compacted: the watcher is finished, close it */
};

struct watch_batch {
    struct event *events; /* in the arena; values are borrowed as kv.h says */
    uint32_t count;
    uint32_t slices;   /* whole slices of history that were passed for it */
    int64_t revision;  /* every event <= this revision has now been given to this watcher */
    int64_t compacted; /* WATCH_COMPACTED: the compaction revision */
};

/* The next whole revisions, about `bytes_max` of keys and values and at most `revisions_max`
 * revisions; all events of one revision are always together. */
enum watch_state watch_next(const struct store *store, struct watcher *watcher, struct arena *arena,
                            uint64_t bytes_max, uint32_t revisions_max,
                            struct watch_batch *ret_batch);
/* A place in a revision that is read in parts, from {revision, 0} on. */
struct watch_position {
    int64_t revision;
    uint32_t sub;
    bool done;       /* there is nothing behind it */
    bool sizes_only; /* of values, for measuring a response */
};

/* The next events of a large revision: about `bytes_max` of keys and values, found among a few
 * thousand changes; perhaps none. May be read more than once; watch_pass ends that. WATCH_COMPACTED
 * if it is gone, else WATCH_EVENTS. */
enum watch_state watch_part(const struct store *store, const struct watcher *watcher,
                            struct watch_position *position, struct arena *arena,
                            uint64_t bytes_max, struct watch_batch *ret_batch);
/* The watcher was given the whole revision. */
void watch_pass(struct watcher *watcher, int64_t revision);
/* For an owner that reads the state instead of the events: it is idle from now on. */
void watch_skip(struct watcher *watcher);
/* Has it been given everything up to the current revision (and has its start been reached)? */
bool watch_synced(const struct store *store, const struct watcher *watcher);
uint64_t watch_count(const struct store *store);
/* Moves every watcher of `from` to `to`, a later state of the same history (a snapshot was
 * installed): each goes on from its place, and becomes ready if there is something behind it. */
void store_adopt_watchers(struct store *to, struct store *from);

#endif
