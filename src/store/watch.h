/* Watches. A watcher is a key range and a position in the history; no events are queued for it. It
 * becomes ready, once, when a matching change is committed. Its owner then pulls batches from the
 * history at its own pace, until the watcher is idle again. So a slow reader costs no memory, and
 * either gets every event in order or learns that they were compacted.
 *
 * There may be millions of watchers, so each is one small allocation that also holds its owner's
 * data. */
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
    bool sizes_only;   /* of values, for an owner that reads them later or never */
    const void *owner; /* `owner_size` bytes (at most WATCH_OWNER_MAX), which are copied */
    size_t owner_size;
    /* Called from store_commit or watch_open when an idle watcher becomes ready; `owner` is the
     * copy. It must not call into the store, so it should only schedule a pull. The watchers of a
     * store may use at most four different functions. */
    void (*on_ready)(void *owner, struct watcher *watcher);
};

#define WATCH_OWNER_MAX ((size_t)1024)
/* Steps that take about 0.1 ms, and the most changes that watch_part scans. */
#define WATCH_SLICE 4096U

/* Copies the spec. Never fails; the caller has checked that the range is not empty. */
struct watcher *watch_open(struct store *store, const struct watch_spec *spec);
/* Here and below, `store` must be the one that opened or has adopted the watcher. */
void watch_close(struct store *store, struct watcher *watcher);
/* Convert between a watcher and its copy of the owner's data, which is aligned to 16 bytes. */
void *watch_owner(struct watcher *watcher);
struct watcher *watch_of_owner(void *owner, size_t owner_size);
/* The watched range, borrowed from the watcher. */
struct key_range watch_range(const struct watcher *watcher);

enum watch_state {
    WATCH_IDLE,      /* all caught up: on_ready will be called */
    WATCH_EVENTS,    /* a batch; ask again */
    WATCH_AGAIN,     /* a stretch of history had no match; yield, then ask again */
    WATCH_LARGE,     /* the revision after ret_batch's exceeds one batch: use watch_part */
    WATCH_COMPACTED, /* what comes next was compacted: the watcher is finished, close it */
};

struct watch_batch {
    struct event *events; /* in the arena; values are borrowed as kv.h says */
    uint32_t count;
    uint32_t steps;    /* the work of finding the events */
    int64_t revision;  /* every event <= this revision has now been given to this watcher */
    int64_t compacted; /* WATCH_COMPACTED: the compaction revision */
};

/* The next whole revisions, about `bytes_max` of keys and values and at most `revisions_max`
 * revisions; all events of one revision are always together. */
enum watch_state watch_next(const struct store *store, struct watcher *watcher, struct arena *arena,
                            uint64_t bytes_max, uint32_t revisions_max,
                            struct watch_batch *ret_batch);
/* Takes back the WATCH_EVENTS that watch_next has just returned, so that they are read again. */
void watch_put_back(struct watcher *watcher, const struct watch_batch *batch);
/* A position in a revision that is read in parts. Start with {revision, 0}. */
struct watch_position {
    int64_t revision;
    uint32_t sub;
    bool done; /* the end of the revision was reached */
};

/* The next events of a large revision: about `bytes_max` of keys and values, from a few thousand
 * changes, so possibly none. The revision can be read repeatedly until watch_pass. Returns
 * WATCH_EVENTS or WATCH_COMPACTED. */
enum watch_state watch_part(const struct store *store, const struct watcher *watcher,
                            struct watch_position *position, struct arena *arena,
                            uint64_t bytes_max, struct watch_batch *ret_batch);
/* Moves the watcher past a revision that was read in parts. */
void watch_pass(struct watcher *watcher, int64_t revision);
/* Makes the watcher idle and skips its events, for an owner that reads the current state
 * instead. */
void watch_skip(struct watcher *watcher);
/* Whether the watcher's start revision is reached, and it has received all events so far. */
bool watch_synced(const struct store *store, const struct watcher *watcher);
/* The latest revision up to which the watcher has received all events. */
int64_t watch_reached(const struct store *store, const struct watcher *watcher);
uint64_t watch_count(const struct store *store);
/* After a snapshot is installed: moves every watcher to `to`, a later state of the same history.
 * Each resumes at its position, and becomes ready if `to` has later revisions. */
void store_adopt_watchers(struct store *to, struct store *from);

#endif
