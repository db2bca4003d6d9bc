/* Walks through one history of an archive: loads bases, applies entries, and compares each state
 * with the digests that the cluster had. A function that fails has written the cause to `error`. */
#ifndef SYNOD_ARCHIVE_REPLAY_WALK_H
#define SYNOD_ARCHIVE_REPLAY_WALK_H

#include "archive/replay/replay.h"
#include "terminal/print.h"

#define WALK_ATTEMPTS 3U /* if retention removes objects that are being read */

struct walk {
    /* walk_of sets these. */
    struct archive *archive;
    const struct replay_observer *observer;
    const struct archive_history *history;
    struct text *error;
    bool checks_values; /* see replay_begin */

    struct replay replay;
    const struct archive_base *base; /* the one loaded last */
    struct archive_reader reader;
    struct archive_chunk chunk; /* the one being read */
    uint32_t index;             /* of its next entry */
    uint64_t covered_ms;        /* at the end of the chunk before it; 0: unknown */
    bool failed;
    bool blames_base; /* the failure may not occur with another base */
};

struct walk walk_of(struct replay_source source, const struct archive_history *history);

/* Replaces the state with the base's. The first call also starts reading at the base's chunk,
 * unless walk_from has come before. */
bool walk_load(struct walk *walk, const struct archive_base *base);
void walk_from(struct walk *walk, uint64_t chunk);
/* The entry after `slot`, which is borrowed until the next call. NULL at the end of the history, or
 * after a failure, which sets `failed`. */
const struct archive_entry *walk_next(struct walk *walk, uint64_t slot);
bool walk_apply(struct walk *walk, const struct archive_entry *entry);
/* Replays up to the slot, or to the end of the history if that comes first. */
bool walk_to(struct walk *walk, uint64_t slot);
/* Fails unless the current state has these digests. 0 stands for an unknown one. */
bool walk_compare(struct walk *walk, struct slot_digests digests);
void walk_end(struct walk *walk);

/* After a failure to read the history: loads the archive again, and returns whether retention has
 * dropped a part of the history meanwhile. That ends the life of all histories. */
bool history_expired(struct replay_source source, const struct archive_history *history);
void replay_warn(const struct replay_observer *observer, const char *format, ...) PRINTF_LIKE(2);

/* choice.c. Gives TARGET_LATEST its value. NULL after a failure. */
const struct archive_history *choose_history(struct replay_source source,
                                             struct replay_target *target);
/* The best base for the target among the first `count` of the history; there must be one. */
const struct archive_base *choose_base(const struct archive_history *history, uint32_t count,
                                       const struct replay_target *target);

#endif
