/* The state of `synod archive run`, and the steps of its loop (cmd_run.c).
 *
 * One thread runs the steps in turn, and each may block for a few seconds. Meanwhile the event loop
 * serves metrics and signals, and fills the next piece of a base.
 *
 * Several archivers may write one archive. Each change is the creation of the next chunk, so the
 * loser sees the winner's state and checks again that its cluster continues it. Only the archiver
 * that wrote the last chunk begins a base, verifies or removes objects. */
#ifndef SYNOD_CLI_ARCHIVE_RUN_ARCHIVER_H
#define SYNOD_CLI_ARCHIVE_RUN_ARCHIVER_H

#include "cli/archive/archive.h"
#include "cli/archive/run/feed.h"
#include "cli/child.h"
#include "world/log.h"

#define MINUTE_MS UINT64_C(60000)
#define ERROR_MAX 1024

enum activity {
    ACTIVITY_MEMBER,
    ACTIVITY_BUCKET,
    ACTIVITY_BASE,
    ACTIVITY_VERIFY,
    ACTIVITY_RETENTION,
    ACTIVITIES,
};

struct backoff {
    uint64_t delay_ms; /* 0: the last attempt succeeded */
    uint64_t retry_ms;
    uint64_t logged_ms;
    uint64_t failures;
};

/* A linearizable read that began at `wall_ms` has returned `slot`. All zero: none. */
struct coverage {
    uint64_t wall_ms;
    uint64_t slot;
};

/* What follows the history's end, and goes into the next chunk. */
struct pending {
    struct arena arena;
    struct archive_entry entries[ARCHIVE_CHUNK_ENTRIES];
    uint32_t count;
    size_t size;
    int64_t revision;
    struct coverage covered; /* its slot is archived or pending */
    struct coverage awaited; /* its slot has yet to arrive */
};

enum upload_state {
    UPLOAD_NONE,
    UPLOAD_RUNNING,
    UPLOAD_STORED, /* it waits until the chunks reach its slot */
    UPLOAD_READY,  /* the next chunk lists it */
};

struct upload {
    enum upload_state state;
    struct archive_base base; /* its size is 0 until the first response */
    uint64_t after_id;        /* the newest base when this one began; 0: none */
    uint64_t min_slot;
    uint64_t epoch; /* of the connection */
    uint64_t cluster;
    uint64_t generation;
    struct archive_entry archived; /* the digests of the slot before the base's chunk */
    struct archive_entry reported; /* those that the member gave for the base */
    uint64_t received;
    uint64_t pieces;
    struct buffer piece;
    uint64_t progress_ms; /* of the last response or piece */
    uint64_t logged_ms;
    const char *problem;
};

struct verifier {
    struct child child;
    int output; /* files in memory, while the child runs */
    int errors;
    uint64_t from_id;   /* the base at which the last replay began */
    uint64_t newest_id; /* the newest base at that time */
    bool failed;
    /* Its result, until a chunk records it. */
    uint64_t verified_ms;
    uint64_t ids[ARCHIVE_BASES_MAX];
    uint32_t ids_count;
};

/* Times are on the monotonic clock, unless they are called `wall` or belong to the archive. */
struct archiver {
    const struct options *options;
    uint64_t flush_ms;
    uint64_t idle_ms; /* an idle cluster's coverage is recorded this often */
    uint64_t retain_ms;
    uint64_t base_every_ms;
    struct log log;
    struct opened_archive opened;
    struct feed feed;
    struct backoff backoffs[ACTIVITIES];
    uint64_t stop_wall_ms; /* when a signal came; 0: none has */

    struct archive_history *history; /* the newest; NULL: there is none, or it is not loaded */
    uint64_t number;                 /* the history that `upload` and `verifier` are about */
    uint64_t loaded_ms;              /* 0: the archive must be loaded */
    bool attached;                   /* the connected member continues the history */
    uint64_t announced_epoch;        /* of the connection that the log last named, plus 1 */
    uint64_t doubt_epoch; /* of the first connection that did not continue it, plus 1; or 0 */
    bool leads;           /* the last attempt to write a chunk or a history has won */
    bool flush_now;
    uint64_t flushed_ms;
    uint64_t follow_ms; /* when to ask for entries again */
    uint64_t heard_ms;  /* when the member last showed that it is not cut off */
    uint64_t collect_ms;
    uint64_t batch_wall_ms; /* the latest timestamp of a batch */
    /* These two plus the monotonic clock give a time; 0: unknown. */
    uint64_t own_origin_ms;    /* this host's, without a jump that the member has not made */
    uint64_t member_origin_ms; /* the member's */
    bool clock_warned;
    struct pending pending;
    struct upload upload;
    struct verifier verifier;

    struct { /* for the metrics, which must not read a history that is being loaded */
        uint64_t history;
        uint64_t covered_ms;
        uint64_t verified_ms;
        uint64_t base_ms;
        uint64_t conflicts;
    } shown;
};

static inline uint64_t archiver_now(void)
{
    return uv_hrtime() / 1000000;
}

static inline uint64_t archiver_wall(void)
{
    return log_wall_us() / 1000;
}

/* 0: unknown. */
static inline uint64_t archiver_member_time(const struct archiver *a)
{
    return a->member_origin_ms != 0 ? a->member_origin_ms + archiver_now() : 0;
}

/* The first slot that is neither archived nor pending. */
static inline uint64_t archiver_next_slot(const struct archiver *a)
{
    return a->history->end.next_slot + a->pending.count;
}

/* NULL: it has none. */
static inline const struct archive_base *newest_base(const struct archive_history *history)
{
    const struct archive_catalog *catalog = &history->catalog;
    return catalog->bases_count > 0 ? &catalog->bases[catalog->bases_count - 1] : NULL;
}

static inline struct archive_entry entry_of(struct bytes entry,
                                            const Synod__V1__SlotDigests *digests)
{
    return digests != NULL ? (struct archive_entry){entry, digests->history, digests->state}
                           : (struct archive_entry){.entry = entry};
}

/* Is there a digest that both sides know, and on which they disagree? */
static inline bool digests_differ(struct archive_entry a, struct archive_entry b)
{
    return (a.history_digest != 0 && b.history_digest != 0 &&
            a.history_digest != b.history_digest) ||
           (a.state_digest != 0 && b.state_digest != 0 && a.state_digest != b.state_digest);
}

/* --- report.c --------------------------------------------------------------------------------- */

/* Logs the history's number, and `value` unless `key` is NULL. */
void archiver_log(struct archiver *a, enum log_level level, const char *message, const char *key,
                  const char *value);
void archiver_log_base(struct archiver *a, const char *message, const struct archive_base *base);
/* Counts a failure, logs it unless it repeats, and delays the next attempt. Returns false. */
bool archiver_failed(struct archiver *a, enum activity activity, const char *why);
void archiver_succeeded(struct archiver *a, enum activity activity);
bool archiver_may_try(const struct archiver *a, enum activity activity);
/* Updates the metrics from the history. */
void archiver_show(struct archiver *a);
/* The handler of a page_server. */
const char *archiver_page(void *owner, struct bytes path, struct bytes *ret_body);

/* --- attach.c --------------------------------------------------------------------------------- */

/* Makes one attempt to find a member that continues the newest history, or to begin a new one. */
void attach_step(struct archiver *a);

/* --- follow.c --------------------------------------------------------------------------------- */

/* The time to record in the archive. Those times never decrease, so a wrong one in the future would
 * claim coverage until then. A jump forward therefore counts only if the member's clock agrees. */
uint64_t archiver_time(struct archiver *a);
/* Call it right after the response. */
void note_member_time(struct archiver *a, const Synod__V1__PositionResponse *position);
/* Fetches entries if that is due. Returns whether more are waiting. */
bool follow_step(struct archiver *a);
/* Writes a chunk if that is due. */
void flush_step(struct archiver *a);
/* Writes what is pending, without asking the member. False: the bucket has failed. */
bool flush_pending(struct archiver *a);
void collect_step(struct archiver *a);

/* --- upload.c --------------------------------------------------------------------------------- */

void upload_step(struct archiver *a);
/* Forgets the base that is in progress. Retention removes its pieces. */
void upload_end(struct archiver *a);
/* Ends the upload if another base was listed since it began, or the history has become shorter. */
void upload_check_order(struct archiver *a);
/* Raises `*wall_ms` to the timestamp of the entry's batch. */
void note_batch_time(struct bytes entry, uint64_t *wall_ms);

/* --- verifier.c ------------------------------------------------------------------------------- */

void verifier_step(struct archiver *a);
/* Kills the child, and forgets its result. */
void verifier_end(struct archiver *a);
/* Has the newest base failed its verification, long enough ago? */
bool verifier_wants_base(const struct archiver *a);

#endif
