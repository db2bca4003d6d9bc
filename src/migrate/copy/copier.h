/* Copies a range of keys from a source cluster with their revisions, by COPY commands
 * (service/kv/command.h). `synod import` and the live move of a prefix (../shard) share it. The
 * mirror uses it only to read.
 *
 * Invariant, from the end of the first copy: the target at its revision equals the source at that
 * same revision. So nothing else may make revisions at the target. */
#ifndef SYNOD_MIGRATE_COPY_COPIER_H
#define SYNOD_MIGRATE_COPY_COPIER_H

#include "migrate/copy/progress.h"
#include "session/copying.h"
#include "session/watcher.h"

#include <signal.h>
#include <synod_import.pb-c.h>

#define BATCH_BYTES ((size_t)256 * 1024) /* a revision is never split, so one alone may be more */

extern const struct rpc_method rpc_copy;

/* A key as the source had it at `revision`; 0: there is none yet. */
struct witness {
    struct buffer key;
    int64_t revision;
    int64_t mod_revision;
    int64_t create_revision;
    uint64_t fingerprint; /* 0: it was deleted */
};

/* What is known about the source (identity.c). */
struct identity {
    bool probes;      /* it must not be the target, and a lease may be granted there to find out */
    bool suspects;    /* also if their cluster IDs differ */
    int64_t revision; /* that it has reached */
    uint64_t cluster_id;
    uint64_t epoch;      /* of the connection on which that was read */
    uint64_t generation; /* when it was last identified; 0: it must be identified again */
    struct witness witnesses[2];
    bool busy;
    bool hurries;     /* do not wait for the source, */
    bool unreachable; /* but set this, and fail without a message */
};

struct copier {
    struct import *import; /* session: the target; code: the first failure */
    struct session *source;
    struct range range;
    const struct rpc_method *source_range; /* how to read keys at each side */
    const struct rpc_method *target_range;
    struct identity identity;
    int64_t revision; /* that the target has reached, */
    uint64_t leases;  /* and how many were copied, for progress reports */

    /* The target is receiving a move. Failed calls are then recorded instead of printed, because
     * the mover may try again. */
    bool moving;
    const struct session *failed_at; /* NULL: no failure, or it has been printed */
    struct grpc_status failure;
    const volatile sig_atomic_t *stop; /* if it is set, the work fails without a message */

    Synod__V1__CopyRequest request; /* being built in import->arena, */
    struct buffer changes;          /* with these pointers */
    size_t bytes;
};

/* --- copier.c --------------------------------------------------------------------------------- */

/* `prefix` is borrowed, and shorter than a range's space. */
void copier_init(struct copier *c, struct import *import, struct session *source,
                 const char *prefix);
void copier_release(struct copier *c);
/* False after a failure. Everything below then does nothing. */
bool copier_good(struct copier *c);
void copier_forget_failure(struct copier *c);
/* Records the outcome of the session's last call. */
void copier_note(struct copier *c, const struct session *side, const struct rpc_method *method,
                 enum exit_code code);
/* The response, until the session's next call; NULL if this or anything before it has failed. */
const void *copier_ask(struct copier *c, struct session *side, const struct rpc_method *method,
                       const ProtobufCMessage *request);
/* By a linearizable read; 0 after a failure. */
int64_t copier_revision(struct copier *c, struct session *side);
/* The number of keys in the range; 0 after a failure. */
int64_t copier_count(struct copier *c, struct session *side);
/* As copier_ask, for a lease's TTL, and perhaps its keys. */
const Etcdserverpb__LeaseTimeToLiveResponse *copier_lease(struct copier *c, struct session *side,
                                                          int64_t id, bool keys);
/* One side's keys at a revision; 0 is the current one. Read them with copier_next. */
struct pages copier_pages(struct copier *c, struct session *side, int64_t revision);
const Mvccpb__KeyValue *copier_next(struct copier *c, struct pages *pages);
/* Drops the unsent changes, and continues after this revision. */
void copier_seek(struct copier *c, int64_t revision);
/* Adds all events of one revision. */
void copier_add_events(struct copier *c, const struct synod_pair *events, size_t count);
/* Adds a list of changes that is in the order of revisions. */
void copier_add_list(struct copier *c, const struct buffer *list);
void copier_flush(struct copier *c);
/* Checks the invariant for every key. */
void copier_compare(struct copier *c);

/* A list of changes is a buffer of pointers. Version 0 is a deletion. This appends a copy. */
void changes_keep(struct buffer *list, struct arena *arena, const Mvccpb__KeyValue *kv);
Mvccpb__KeyValue **changes_of(const struct buffer *list, size_t *ret_count);
/* By revision; within one, deletions come first. */
void changes_sort(struct buffer *list);
/* False if either is NULL. */
bool changes_equal(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b);
/* Orders the next keys of the source and the target. NULL, for the end of one side, comes last. */
int changes_order(const Mvccpb__KeyValue *source, const Mvccpb__KeyValue *target);
/* If they are not equal: how the first of them differs, to complete "KEY ...". */
const char *changes_difference(const Mvccpb__KeyValue *source, const Mvccpb__KeyValue *target);
/* What it counts toward BATCH_BYTES. */
size_t change_size(const Mvccpb__KeyValue *kv);

/* --- identity.c ------------------------------------------------------------------------------- */

/* Applies guard_source at the first call, and after each reconnect. The source's last response
 * stays valid. copier_ask, copier_next and copier_watch call it. */
void copier_identify(struct copier *c);
/* Remembers a key, or a deletion, that the source had at this revision. */
void copier_witness(struct copier *c, const Mvccpb__KeyValue *kv, int64_t revision);
/* Takes witnesses from that side's first keys, for a copy that begins after the first ones. */
void copier_recall(struct copier *c, struct session *side);
/* watcher_run for the source, which has answered before: waits for as long as it is away. */
enum exit_code copier_watch(struct copier *c, struct synod_watch_options *options,
                            watcher_events_fn on_events, void *owner);

/* --- base.c ----------------------------------------------------------------------------------- */

/* Copies the source's current keys into an empty cluster, with the events of that revision. */
void copier_first_copy(struct copier *c);
/* Takes a receiving target from any earlier state, even half a copy, to the source's keys at this
 * revision. The history up to it is lost. */
void copier_skip_to(struct copier *c, int64_t revision);

/* --- deletions.c: many deleted keys as a few changes ------------------------------------------ */

enum key_fate {
    KEY_KEPT,
    KEY_WRITTEN, /* by a change that follows, so it does not matter if its lease is revoked first */
    KEY_DELETED,
};

struct deletions {
    struct arena arena;
    struct buffer keys;
    size_t count; /* of KEY_DELETED */
};

void deletions_init(struct deletions *deletions);
void deletions_release(struct deletions *deletions);
/* Call it for every key of the target, in order, and for new keys that must survive. */
void deletions_note(struct deletions *deletions, const Mvccpb__KeyValue *kv, enum key_fate fate);
/* Appends changes that delete the keys, spread over the revisions in (after, upto]. They last
 * until deletions_release. */
void deletions_plan(struct deletions *deletions, int64_t after, int64_t upto, struct buffer *list);

#endif
