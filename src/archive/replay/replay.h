/* Replays an archive, to restore a state or to verify it. It needs about a member's memory.
 *
 * A function that fails has written the cause to `error`. A replay may load the archive again,
 * which ends the life of all histories. */
#ifndef SYNOD_ARCHIVE_REPLAY_REPLAY_H
#define SYNOD_ARCHIVE_REPLAY_REPLAY_H

#include "archive/archive.h"
#include "member/offline/replay.h"

struct replay_observer {
    void (*progress)(const char *what, uint64_t done, uint64_t total);
    void (*warn)(const char *text);
    void (*on_damage)(void *owner, int64_t revision); /* see replay_begin */
};

struct replay_source {
    struct archive *archive;
    const struct replay_observer *observer;
    struct text *error;
};

/* --- target.c --------------------------------------------------------------------------------- */

enum replay_target_kind {
    TARGET_TIME,
    TARGET_LATEST,
    TARGET_REVISION,
    TARGET_SLOT,
};

struct replay_target {
    enum replay_target_kind kind;
    uint64_t value;
    uint64_t history; /* 0: any */
};

struct replayed {
    struct machine *machine; /* the caller frees it with machine_free */
    uint64_t history;        /* its number */
    uint64_t cluster;
    uint64_t slot;
    int64_t revision;
    /* The target's time, which for TARGET_LATEST is the history's last covered time. For the other
     * kinds, the timestamp of the newest write; 0: unknown. */
    uint64_t time_ms;
};

bool archive_replay(struct replay_source source, struct replay_target target,
                    struct replayed *ret_replayed);

/* --- afterwards.c: what happened after a replayed state --------------------------------------- */

/* Fails if a prefix was moved to another shard later. */
bool archive_no_later_move(struct replay_source source, const struct replayed *replayed);
/* Fails if the state is that of a target before its prefix arrived. If the later log is unreadable,
 * it looks only at the state. */
bool archive_no_later_arrival(struct replay_source source, const struct replayed *replayed);

/* --- verify.c --------------------------------------------------------------------------------- */

/* What was verified of one history. It outlives archive_load. */
struct verified {
    uint64_t number;
    struct archive_base *bases;
    uint32_t bases_count;
    uint64_t slot;
    int64_t revision;
    struct slot_digests digests;
    uint64_t from_ms;
    uint64_t to_ms; /* 0: no time is covered */
};

enum verify_result {
    VERIFY_PASSED,
    VERIFY_NO_HISTORY, /* it does not exist, or no longer does */
    VERIFY_FAILED,
    VERIFY_BUCKET_DOWN,
};

/* Reads every object of the history, and replays it through all of its bases. With `from_slot`, it
 * begins at the base of that slot. The result's bases are in `arena`. */
enum verify_result archive_verify(struct replay_source source, uint64_t number,
                                  const uint64_t *from_slot, struct arena *arena,
                                  struct verified *ret_verified);

#endif
