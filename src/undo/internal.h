/* synod undo: compares a prefix with its earlier state, and writes the difference back.
 *
 * Invariant: a key is written only if it has not changed after the revision `unchanged_since`. Each
 * write is guarded by the revision at which the key was read. */
#ifndef SYNOD_UNDO_INTERNAL_H
#define SYNOD_UNDO_INTERNAL_H

#include "archive/options/replay.h"
#include "service/shard/command.h"
#include "session/as_of.h"
#include "session/copying.h"

/* One state of an etcd or Consul key. For Consul, a revision is an index. */
struct key_state {
    bool exists;
    struct bytes key;
    struct bytes value;
    uint64_t flags;
    /* Of the last write. For a missing key, of its deletion: 0 if that precedes the preview. */
    uint64_t revision;
    bool deletion_unknown; /* it is missing, and the history since the preview is incomplete */
    const char *lock;      /* why it must be skipped; or NULL */
};

enum undo_action {
    UNDO_RESTORE,
    UNDO_REVERT,
    UNDO_DELETE,
    UNDO_KEEP,
    UNDO_SKIP,
    UNDO_CONFLICT,
    UNDO_ACTIONS,
};

struct key_change {
    enum undo_action action;
    const char *reason; /* for a skipped key or a conflict */
    struct key_state then;
    struct key_state now; /* it always has the key */
    /* The sizes of the values. A plan omits the values that it neither writes nor shows. */
    uint64_t then_size;
    uint64_t now_size;
    uint64_t position; /* in the plan */
    bool settled;      /* written, or found to be a conflict */
    bool in_doubt;     /* a write of it had an unknown outcome */
};

struct undo;

/* The access to one data model. A function that fails prints the error and sets undo->code, except
 * for the two that return a code: they leave the status in the session. */
struct undo_model {
    size_t batch_keys_max;
    /* Sets undo->state and undo->revision, and may set undo->cluster. `close` follows in any case.
     */
    void (*open)(struct undo *undo);
    void (*close)(struct undo *undo);
    /* The next key of the prefix, borrowed until the next call; it does not exist at the end. */
    struct key_state (*next_then)(struct undo *undo);
    struct key_state (*next_now)(struct undo *undo);
    /* Adds what next_now cannot tell about a key that differs. */
    void (*inspect)(struct undo *undo, struct key_state *now);
    /* Reads state->key again. The value is borrowed until the session's next call. */
    enum exit_code (*read)(struct undo *undo, struct key_state *state);
    /* Sets `settled` for the changes that it has written. A failed guard is GRPC_ABORTED. */
    enum exit_code (*write)(struct undo *undo, struct key_change *changes, size_t count);
};

extern const struct undo_model undo_etcd, undo_consul;

struct undo_batch {
    struct arena arena;
    struct key_change *changes;
    size_t count;
    size_t size;
    size_t keys_max; /* of one write; both fall when the server refuses one */
    size_t size_max;
    bool sent;     /* a write may have reached the cluster */
    bool in_doubt; /* it stopped, and more may be written than was reported */
};

/* All changes of one undo, in a file. */
struct undo_plan {
    int file;          /* -1 while all of it is in the buffer */
    char *path;        /* NULL if the file is only in memory */
    char unsaved[300]; /* why it is */
    struct buffer buffer;
    uint64_t offset;   /* of the next write or read */
    uint32_t checksum; /* of the records before it */
    uint64_t position; /* of the next change to read */
    uint64_t writes;   /* how many changes write a key */
    uint64_t done;     /* the changes before this position were settled */
};

struct undo_report {
    uint64_t limit; /* of listed keys for each action */
    uint64_t counts[UNDO_ACTIONS];
    bool history_lost; /* repeating the command cannot help */
    bool progress_shown;
    uint64_t progress_ns;
    struct json json;
};

/* The parts of PREFIX that have moved to other clusters, and the rest. */
struct undo_shards {
    struct arena arena;
    struct shard *moves; /* the cluster's, and then those that only the archive has */
    size_t moves_count;
    size_t live_count;
    struct key_range *spans; /* what the moves leave of PREFIX, in order */
    size_t spans_count;
};

struct undo {
    struct session *session;
    const struct options *options;
    const struct undo_model *model;
    void *state; /* the model's */
    enum exit_code code;

    const char *prefix;
    struct range range;
    bool apply;
    bool delete_new;
    bool resumed;           /* the changes come from the plan of an earlier run */
    struct replayed source; /* without an archive, only its revision and time are set */
    bool from_archive;
    uint64_t written_ms; /* the timestamp of the source's revision; 0: unknown */
    uint64_t uncertainty_ms;
    uint64_t cluster;
    uint64_t revision; /* of the cluster, when the comparison began */
    uint64_t unchanged_since;

    struct undo_shards shards;
    uint64_t compared;
    struct undo_plan plan;
    struct undo_batch batch;
    struct undo_report report;
};

/* compare.c */
bool undo_selects(const struct undo *undo, struct bytes key);
bool undo_same(const struct key_state *a, const struct key_state *b);
/* Makes the change a conflict, because the key has been written and is now in this state. */
void undo_conflict(struct key_change *change, const struct key_state *now);
/* Reports every key that differs. With --apply, it plans all changes and then writes them. */
void undo_compare(struct undo *undo);

/* elections.c: why the key must be skipped although it has no lease; or NULL. */
const char *undo_election_reason(const struct undo *undo, const struct key_change *change);

/* patterns.c: the same for the keys of barriers and state machines. It may call the cluster, and
 * set undo->code. */
const char *undo_pattern_reason(struct undo *undo, const struct key_change *change);

/* revision.c: sets the source from --as-of or --revision. A failure is printed. */
enum exit_code undo_find_revision(struct undo *undo);

/* shards.c, for etcd keys */
/* Prints an error and returns false if the replayed state is that of a target before its prefix
 * arrived. */
bool undo_check_arrival(struct undo *undo, struct opened_archive *opened);
/* If the cluster is a target, prints where the earlier states of its prefix are. */
void undo_explain_arrival(struct undo *undo);
/* Fills undo->shards. If all of PREFIX has moved, it prints an error and sets undo->code. */
void undo_find_moves(struct undo *undo);
bool undo_has_moved(const struct undo *undo, struct bytes key);
/* Prints the skipped prefixes, as text or into the report's JSON. */
void undo_report_moves(struct undo *undo);

/* plan.c. A function that fails prints the error and sets undo->code. */
void undo_plan_init(struct undo_plan *plan);
void undo_plan_add(struct undo *undo, const struct key_change *change);
/* Completes the plan, makes it durable, and prepares to read it. */
void undo_plan_finish(struct undo *undo);
/* Checks the whole file of --resume, and takes the fields of `undo` that it has saved. */
void undo_plan_load(struct undo *undo);
/* The change is borrowed until the next call. False at the end, or after a failure. */
bool undo_plan_next(struct undo *undo, struct key_change *ret_change);
void undo_plan_note_done(struct undo_plan *plan, uint64_t position);
void undo_plan_remove(struct undo_plan *plan);
void undo_plan_release(struct undo_plan *plan);

/* apply.c: reports the changes of the plan, and with --apply writes them. */
void undo_follow_plan(struct undo *undo);

/* batch.c */
/* Copies the change. It is reported when its outcome is known. */
void undo_batch_add(struct undo *undo, const struct key_change *change);
void undo_batch_flush(struct undo *undo);

/* deletions.c: the etcd keys that were deleted after the preview */
struct deleted_keys {
    struct arena arena;
    struct bytes *keys; /* sorted */
    size_t count;
    bool incomplete; /* that history is compacted, or too large */
};

/* The caller has initialized the arena. */
void deleted_keys_read(struct undo *undo, struct deleted_keys *deleted);
bool deleted_keys_contain(const struct deleted_keys *deleted, struct bytes key);

/* report.c */
void undo_report_begin(struct undo *undo);
void undo_report_change(struct undo *undo, const struct key_change *change);
void undo_report_end(struct undo *undo);
void undo_progress(struct undo *undo);
void undo_clear_progress(struct undo *undo);
/* Prints the session's last error, and sets undo->code. Does nothing for EXIT_CODE_OK. */
void undo_fail(struct undo *undo, enum exit_code code);
/* Prints the remedy if that error says that the cluster no longer has the earlier state. */
void undo_explain_lost_history(struct undo *undo);

/* command.c: shell commands. The caller frees them. */
/* It applies this comparison, or continues the saved plan. */
char *undo_command(const struct undo *undo);
/* It previews a revision, for which it has a placeholder. */
char *undo_preview_command(const struct undo *undo);
/* It lists the changes of the prefix from this revision on. */
char *undo_watch_command(const struct undo *undo, int64_t revision);

/* The report compares values of up to this size. */
#define UNDO_SHOWN_BYTES 4096U

#endif
