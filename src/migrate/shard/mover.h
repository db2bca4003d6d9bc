/*
 * The mover is a client that copies a key prefix from a source to a target cluster while clients
 * write, and switches them over. It drives the steps of service/shard/README.md for
 * `synod shard split` and `synod import --live`.
 *
 * It keeps no state of its own. It works in rounds (tries), and each round begins by reading both
 * clusters' records. So a failed call, an unknown outcome and a rerun of the command all take the
 * same path. After a failure, every step does nothing until the round ends (mover_good), so callers
 * need not check each step. A failed call or mover_setback allows another round. import_fail ends
 * the command, unless the move is already committed and must be completed.
 */
#ifndef SYNOD_MIGRATE_SHARD_MOVER_H
#define SYNOD_MIGRATE_SHARD_MOVER_H

#include "migrate/copy/check.h"
#include "migrate/copy/copier.h"
#include "migrate/copy/record.h"
#include "service/shard/command.h"

#include <synod_shard.pb-c.h>

#define SHARD_RPC(name, type, how_to_check)                                                        \
    {"/synod.v1.Shard/" name, &type##__descriptor, how_to_check}
#define SHARD_STEP(name) SHARD_RPC(name, synod__v1__shard_response, "synod shard list")
#define PHASE(name) SYNOD__V1__SHARD_RECORD__PHASE__##name

extern const struct rpc_method rpc_shard_locate, rpc_shard_list, rpc_shard_range, rpc_shard_leases,
    rpc_shard_freeze, rpc_shard_commit, rpc_shard_activate;

/* A watch on the source. Unlike libsynod's, it can request progress and report the compaction
 * revision, and it never resumes by itself. */
struct feed {
    struct grpc_call call;
    struct buffer queue; /* responses, each written by buffer_sized */
    size_t taken;        /* bytes of the queue */
    bool overflowed;
    struct grpc_status end; /* once the call is not active */
};

/* What is known about the holders of the leases that move (holders.c). */
struct holders {
    struct holder *of; /* ordered by lease */
    size_t count;
    struct roster roster; /* the members that know of renewals: the source's, or etcd's target's */
    bool has_roster;
    bool all_report;          /* in the last answers */
    struct check_name silent; /* one that did not, if its name is known */
};

struct mover {
    struct import import;
    struct copier copier;
    struct session *source;
    struct session *target;
    const char *prefix;
    char endpoints[SHARD_ENDPOINTS_MAX + 1]; /* the target's, as URLs */
    ProtobufCBinaryData local_keys[SHARD_LOCAL_KEYS_MAX];
    size_t local_keys_count;
    bool from_etcd;
    uint64_t source_id;
    uint64_t target_id;

    uint64_t attempt; /* numbered by the target; a new one voids all earlier ones. 0: none yet */
    uint8_t ticket[SHARD_TICKET_SIZE]; /* the target's random secret, which identifies it */
    bool alarm_in_doubt;               /* a request to raise etcd's alarm may still be applied */
    uint64_t reported_freeze;          /* the last one that was reported as impossible to end */
    /* etcd's TTLs are queried once, and again for the leases that changes have named since. */
    bool ttls_queried;
    struct buffer named_leases;  /* int64_t */
    bool leases_in_doubt;        /* a SetLeases of this attempt may still be applied */
    bool unbegun;                /* --abort has found nothing to abort */
    bool unused;                 /* the checks have just found the target new and empty */
    struct record_leases lifted; /* the target's records of finished imports, until they are back */
    bool approved;               /* the move has passed its checks, and was confirmed */
    struct holders holders;
    struct feed feed;
    bool compared;      /* the target's keys were compared with the source's */
    unsigned freezes;   /* that were requested */
    uint64_t freeze;    /* the number of the last one, if it is known */
    uint64_t frozen_ns; /* when it was requested; 0: this mover is not holding up writes */
};

/* What differs between a Synod source and an etcd. */
struct protocol {
    /* Reads the records, and does all that remains. Success means that the target is active. */
    void (*round)(struct mover *m);
    /* Lets the source accept writes again. Returns true if it is too late: the move is decided. */
    bool (*unfreeze)(struct mover *m);
    void (*abort)(struct mover *m);
};

extern const struct protocol split_protocol, etcd_protocol;

/* --- mover.c ---------------------------------------------------------------------------------- */

/* The sessions and the prefix are borrowed. */
void mover_init(struct mover *m, const struct options *options, struct session *source,
                struct session *target, const char *prefix);
void mover_release(struct mover *m);
/* Runs rounds until the move is done or has failed. `advice` is printed after success. */
enum exit_code mover_run(struct mover *m, const char *advice);
enum exit_code mover_abort(struct mover *m);
/* Prints the recorded failure, if there is one. Returns the exit code. */
enum exit_code mover_explain(struct mover *m);
/* Fails this round; another may follow. The text is printed only if the mover gives up. */
void mover_setback(struct mover *m, const struct session *side, enum exit_code code,
                   const char *text);
/* Sends a write that is safe to apply twice, and repeats it until the timeout. Returns the
 * response, or NULL on failure. After an earlier failure it sends nothing. */
const void *mover_insist(struct mover *m, struct session *side, const struct rpc_method *method,
                         const ProtobufCMessage *request);
/* Waits for a call that session_start has begun, or drops it after a failure. As copier_ask. */
const void *mover_finish(struct mover *m, struct session *side, const struct rpc_method *method,
                         struct synod_task *task);
/* A record with the prefix, for a request. */
Synod__V1__ShardRecord mover_record(const struct mover *m);
/* The side's records for the prefix. Like every response, they last until its next call. */
const Synod__V1__ShardResponse *mover_locate(struct mover *m, struct session *side);
/* A request for FREEZE or REDIRECT, after mover_receive. */
Synod__V1__ShardRecord mover_naming_target(struct mover *m);
/* Sends RECEIVE to the target. That begins a new attempt, or only reads the ticket of an active
 * target. Returns the target's record. */
const Synod__V1__ShardRecord *mover_receive(struct mover *m, uint64_t source_id);
/* Fails permanently if the target's record shows another mover's attempt. */
void mover_check_attempt(struct mover *m, const Synod__V1__ShardRecord *own);
/* Notes that the target is active, and continues from this revision. */
void mover_switched(struct mover *m, int64_t revision);

static inline bool mover_good(struct mover *m)
{
    return copier_good(&m->copier);
}

/* --- checks.c: reads only --------------------------------------------------------------------- */

/* Finds out what both sides are. An etcd is refused as the source unless `etcd_allowed`. */
void mover_identify(struct mover *m, bool etcd_allowed);
/* The target must be unused or already part of this move, and pass the checks of preflight.h. */
void mover_check_target(struct mover *m);
/* Repeats the checks whose subjects can appear during the copy. Call it before mover_approach. */
void mover_check_before_copy(struct mover *m);
/* The same, without waiting. Call it while writes are paused, after mover_copy_leases. */
void mover_check_before_switch(struct mover *m);
/* For a side that has answered a Shard call with UNIMPLEMENTED: what it is, and what to do. */
const char *shard_unsupported(const struct grpc_status *status);

/* --- hazards.c: what a split would do to clients ---------------------------------------------- */

/* Call it after the other checks, because it may ask the operator. The target has the keys up to
 * `revision` already. */
void mover_check_hazards(struct mover *m, int64_t revision);

/* --- streams.c -------------------------------------------------------------------------------- */

/* Reports the streams and state machines that the move would part from their keys. */
void mover_check_streams(struct mover *m);

/* --- holders.c -------------------------------------------------------------------------------- */

/* Sets the leases that move, ordered by ID, and keeps what is known about them. */
void holders_set_leases(struct holders *holders, const int64_t *leases, size_t count);
void holders_release(struct holders *holders);
/* Reports the leases that are renewed without a proxy. It may watch them for about 30 s. */
void mover_check_holders(struct mover *m);
/* The same for the leases that were last set. A lease that would have to be watched is a setback.
 */
void mover_check_new_holders(struct mover *m);

/* --- follow.c --------------------------------------------------------------------------------- */

void feed_init(struct feed *feed);
void feed_release(struct feed *feed);
/* Copies and compares keys and leases, until so little remains that the source can be frozen. */
void mover_approach(struct mover *m);
/* Copies all revisions up to this one, which the source has reached. */
void mover_drain(struct mover *m, int64_t revision);

/* --- leases.c --------------------------------------------------------------------------------- */

/* Gives the target exactly the leases that move, and fails if the attempt is void. Returns how many
 * differed. */
size_t mover_copy_leases(struct mover *m);

/* --- split.c ---------------------------------------------------------------------------------- */

/* The source's record that covers the prefix, once no freeze holds; or NULL. */
const Synod__V1__ShardRecord *mover_settled_move(struct mover *m);
/* Does the source's record lack the target's ID or endpoints? */
bool mover_must_redirect(const struct mover *m, const Synod__V1__ShardRecord *move);
/* Records them. `source_id` is the one in the target's record. */
void mover_redirect(struct mover *m, uint64_t source_id);

/* `synod shard split --check`, after mover_identify. Prints the outcome. */
enum exit_code split_check(struct mover *m);

/* --- owners.c --------------------------------------------------------------------------------- */

/* shard_serves, for a cluster's response to Locate with this prefix. */
bool located_serves(const Synod__V1__ShardResponse *response, struct bytes prefix);

/* --- cmd_shard.c ------------------------------------------------------------------------------ */

/* A session with the target's endpoints. With `as_proxy`, it has the source's TLS settings and
 * login instead of the --to-* flags. `login` may be NULL: the session then has no user. */
enum exit_code shard_open_target(struct session *target, const struct options *options,
                                 const char *endpoints, const struct login *login, bool as_proxy);

/* --- repair.c --------------------------------------------------------------------------------- */

/* `synod shard repair`, after mover_identify. Prints the outcome. */
enum exit_code mover_repair(struct mover *m, bool force);

#endif
