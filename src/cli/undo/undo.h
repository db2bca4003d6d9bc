/* synod undo: compares a prefix with its earlier state, and writes the difference back.
 *
 * Invariant: a key is written only if it has not changed after the revision `unchanged_since`. Each
 * write is guarded by the revision at which the key was read. */
#ifndef SYNOD_CLI_UNDO_UNDO_H
#define SYNOD_CLI_UNDO_UNDO_H

#include "cli/archive/replay.h"
#include "cli/keys/keys.h"

extern const struct subcommand cmd_undo;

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
    bool settled;         /* written, or found to be a conflict */
};

struct undo;

/* The access to one data model. A function that fails prints the error and sets undo->code, except
 * for the two that return a code: they leave the status in the session. */
struct undo_model {
    size_t batch_keys_max;
    /* Sets undo->state and undo->revision. `close` follows in any case. */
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
    bool sent; /* something may have been written */
};

struct undo_report {
    uint64_t limit; /* of listed keys for each action */
    uint64_t counts[UNDO_ACTIONS];
    bool has_leases; /* a key under KUBERNETES_LEASES is written */
    bool progress_shown;
    uint64_t progress_ns;
    struct json json;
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
    struct replayed source; /* without an archive, only its revision is set */
    uint64_t revision;      /* of the cluster, when the comparison began */
    uint64_t unchanged_since;

    uint64_t compared;
    struct undo_batch batch;
    struct undo_report report;
};

/* compare.c */
bool undo_selects(const struct undo *undo, struct bytes key);
bool undo_same(const struct key_state *a, const struct key_state *b);
/* Makes the change a conflict, because the key has been written and is now in this state. */
void undo_conflict(struct key_change *change, const struct key_state *now);
/* Reports every key that differs, and with --apply writes it. */
void undo_compare(struct undo *undo);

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
/* Prints the session's last error, and sets undo->code. Does nothing for EXIT_CODE_OK. */
void undo_fail(struct undo *undo, enum exit_code code);
/* Prints the remedy if that error says that the cluster no longer has the earlier state. */
void undo_explain_lost_history(const struct undo *undo);

/* command.c: the shell command that applies this comparison. The caller frees it. */
char *undo_command(const struct undo *undo);

/* lines.c: prints the lines that differ, if both values are short texts. */
void print_line_difference(struct bytes before, struct bytes after);

#endif
