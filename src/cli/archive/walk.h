/* Walks through one history of an archive: loads bases, applies entries, and compares each state
 * with the digests that the cluster had. A function that fails has written the cause to `error`. */
#ifndef SYNOD_CLI_ARCHIVE_WALK_H
#define SYNOD_CLI_ARCHIVE_WALK_H

#include "cli/archive/archive.h"
#include "member/offline/replay.h"

#define WALK_ERROR_SIZE 1024U
#define WALK_ATTEMPTS 3U /* if retention removes objects that are being read */

struct walk {
    /* The caller sets these, and zeroes the rest. */
    struct archive *archive;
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
};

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

/* NULL: the archive does not retain it. */
const struct archive_history *history_numbered(struct archive *archive, uint64_t number);
/* After a failure to read the history: loads the archive again, and returns whether retention has
 * dropped a part of the history meanwhile. That ends the life of all histories. */
bool history_expired(struct opened_archive *opened, const struct archive_history *history);

/* moves.c. Fails if a prefix was moved to another shard after this state of history `number`. */
bool no_later_move(struct archive *archive, uint64_t number, const struct machine *exported,
                   struct text *error);

/* Shows a line on standard error, if that is a terminal, at most ten times a second. */
void progress_show(const char *what, uint64_t done, uint64_t total);
void progress_clear(void);

#endif
