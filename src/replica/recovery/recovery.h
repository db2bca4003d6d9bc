/* Voter status: whether this member may vote, how a cluster is bootstrapped, and how a member that
 * has lost state recovers its vote. loop/voter.c drives these functions and steps the engine. */
#ifndef SYNOD_REPLICA_RECOVERY_H
#define SYNOD_REPLICA_RECOVERY_H

#include "replica/internal.h"
#include "replica/recovery/rules.h"

/* --- metadata.c: what this member must remember across restarts ------------------------------- */

/* What this member has recorded about a peer. */
struct peer_record {
    uint64_t incarnation; /* the peer's newest known incarnation; 0: none */
    uint64_t voted;       /* its last incarnation that may have voted */
    uint64_t log;         /* how far its log was durable in that incarnation, by its own report */
    uint64_t holds; /* this member's last voting incarnation according to the peer; 0: unknown */
    uint64_t lsn;   /* of the record that holds all this; 0: it was read at startup */
    uint16_t cluster_version; /* the newest cluster version that it supports; 0: unknown */
};

void metadata_init(struct replica *r);
/* Appends the metadata to the log, and returns the record's LSN. */
uint64_t metadata_write(struct replica *r);
/* The LSN of the last such record. */
uint64_t metadata_lsn(const struct replica *r);
void metadata_replay(struct replica *r, const struct journal_record *record);
/* Ends the last incarnation, and records a new one with a number above `above`. */
void metadata_next_incarnation(struct replica *r, uint64_t above);
/* All zeros if the node is not in the configuration. */
struct peer_record metadata_of(const struct replica *r, uint16_t node);
/* Moves the peer records to their indexes in the new configuration. */
void metadata_on_reconfigured(struct replica *r);
/* Replay has found a gap in the log: the member is lost. */
void metadata_lose(struct replica *r);
/* May messages from this incarnation of the peer be processed? Also notes its durable LSN. */
bool metadata_trusts(struct replica *r, int index, uint64_t incarnation, uint64_t log);
/* Nothing may be proposed until the incarnation number is on disk. */
bool metadata_incarnation_is_durable(const struct replica *r);

/* --- origin.c: recognising a copy of the data directory --------------------------------------- */

enum status origin_boot(struct replica *r, struct text *error) MUST_CHECK;
bool origin_unconfirmed(const struct replica *r);
/* The copy can do no harm any more: it is current, or the member has given up its vote. */
void origin_confirm(struct replica *r);
void origin_tick(struct replica *r, uint64_t now);

/* --- voters.c: the status of this member and of its peers ------------------------------------- */

bool voter_is_new(const struct replica *r);
bool voter_is_lost(const struct replica *r);
/* True if this member is intact and the configuration makes it a voter. */
bool voter_can_vote(const struct replica *r);
/* Does the state hold every write that was complete when this member's log began? */
bool voter_has_data(const struct replica *r);
/* Did this incarnation bootstrap the cluster? False for one that replaces a lost disk. */
bool voter_bootstrapped(const struct replica *r);
/* True for a learner, and for a voter that has reported that it is intact. */
bool peer_is_intact(const struct replica *r, uint16_t node);
/* Has the peer reported, in this configuration, that it is waiting to recover its vote? */
bool peer_is_lost(const struct replica *r, uint16_t node);
/* Is the peer up, and at most 1000 slots behind this member? */
bool peer_keeps_up(const struct replica *r, uint16_t node);
/* The members of `configuration` that are up, intact and caught up, as seen from this member. */
member_set voters_healthy(const struct replica *r, const struct configuration *configuration);

/* --- history.c: histories that have forked on an old disk ------------------------------------- */

/* Takes the summary that came with a peer's handshake; NULL from an earlier release. */
void history_compare(struct replica *r, int index, const struct message *message,
                     struct blob *payload);
/* That peer has shown that this member has forgotten something. Call it before the vote is lost. */
void history_on_rollback(struct replica *r, int witness, uint64_t forgotten);
/* A member has started, so the histories of these peers must be compared again. */
void history_recheck(struct replica *r, member_set peers);
/* False if this message, which is no handshake, may belong to another history. */
bool history_admits(struct replica *r, int index, const struct message *message);
/* After a rollback: has this peer applied more of the same history? Engines may not find out. */
bool history_is_behind(const struct replica *r, int index);
/* Has this member lost its vote because a peer has seen a later state of its disk? */
bool history_is_rolled_back(const struct replica *r);
/* True once in each incarnation of a member whose history the cluster does not continue. */
bool history_must_stop(struct replica *r);
/* The peers whose history conflicts with this member's. */
member_set history_conflicts(const struct replica *r);
/* The members that have stopped for good with their history, possibly including this one. */
member_set history_abandoned(const struct replica *r);

/* --- doubt.c: writes that a fork may have replaced unnoticed ---------------------------------- */

void doubt_replay(struct replica *r, const struct journal_record *record);
void doubt_on_applied(struct replica *r);
/* The slot up to which acknowledged writes may be lost; 0 if there is no reason to think so. */
uint64_t doubt_slot(const struct replica *r);

/* --- handshake.c: what members tell each other about their incarnations ----------------------- */

void handshake_init(struct replica *r);
/* False if the message is implausible, or comes from a cluster that was bootstrapped separately. */
bool handshake_is_valid(struct replica *r, int index, const struct message *message);
/* Updates the peer's record. True if the message introduces a new incarnation of the peer. */
bool handshake_record_peer(struct replica *r, int index, const struct message *message);
/* Keeps the peer's report, if it refers to the current incarnations and configuration. */
void handshake_keep_report(struct replica *r, int index, const struct message *message);
/* Discards all reports, and asks every peer again. */
void handshake_restart(struct replica *r);
/* Schedules a reply. */
void handshake_reply(struct replica *r, int index);
void handshake_on_link_up(struct replica *r, int index);
/* Asks again for missing reports, at most once per heartbeat. True if that interval has passed. */
bool handshake_retry(struct replica *r, uint64_t now);
/* Sends the scheduled handshakes, provided that the metadata in them is durable. */
void handshake_flush(struct replica *r);

/* --- bootstrap.c: the initial members agree on their disks ------------------------------------ */

void bootstrap_init(struct replica *r);
void bootstrap_release(struct replica *r);
/* Ignores records of other types. */
void bootstrap_replay(struct replica *r, const struct journal_record *record);
/* Is an agreement in progress? Releases its state once the member is no longer new. */
bool bootstrap_continues(struct replica *r);
/* These four return a reference to the initial disks when they are chosen, and otherwise NULL. */
struct blob *bootstrap_propose(struct replica *r);
struct blob *bootstrap_on_message(struct replica *r, uint16_t from, struct bytes header,
                                  struct blob *disks);
struct blob *bootstrap_on_durable(struct replica *r);
struct blob *bootstrap_on_time(struct replica *r);
/* Is this a well-formed list of initial disks, and has this member none yet? */
bool bootstrap_needs(const struct replica *r, struct bytes disks);
/* These two return false if a new member turns out to be lost: the cluster began without its disk.
 */
bool bootstrap_adopt(struct replica *r, struct bytes disks) MUST_CHECK;
bool bootstrap_on_cluster_exists(struct replica *r) MUST_CHECK;

/* --- recovery.c: losing the vote and recovering it -------------------------------------------- */

void recovery_init(struct replica *r);
/* After replay: determines the voter status, and begins a new incarnation. */
void recovery_start(struct replica *r);
/* A peer remembers that incarnation `voted` had a vote and `log` records. Is that more than this
 * member remembers? */
bool recovery_has_forgotten(const struct replica *r, uint64_t voted, uint64_t log);
/* Logs that state was lost. `witness` is the index of the peer that revealed it, or -1. */
void recovery_log_loss(const struct replica *r, int witness);
void recovery_mark_lost(struct replica *r);
/* Confirms a copied directory if that is safe. True: the caller must give up the vote first, and
 * then call origin_confirm. `unknown_caller`: a member that the log does not know has called. */
bool recovery_check_copy(struct replica *r, uint64_t now, bool unknown_caller);
/* True if the vote can be restored now: give `ret_plan` to the engine, then call recovery_finish.
 */
bool recovery_advance(struct replica *r, struct recovery_plan *ret_plan);
void recovery_finish(struct replica *r, const struct recovery_plan *plan);
/* Is the recovery waiting only for a slot to be delivered? */
bool recovery_awaits_slot(const struct replica *r);
bool recovery_may_start_engine(const struct replica *r, uint64_t now);
/* True for an otherwise intact member whose directory is an unconfirmed copy. */
bool recovery_awaits_confirmation(const struct replica *r);
void recovery_on_reconfigured(struct replica *r);
/* Stops recording the read lease of an earlier incarnation once it has expired. */
void recovery_expire_lease(struct replica *r, uint64_t now);
void recovery_tick(struct replica *r, uint64_t now);
uint64_t recovery_wake(const struct replica *r);
void recovery_check(const struct replica *r);

/* --- warnings.c ------------------------------------------------------------------------------- */

/* Tells the operator, every 5 s, what this member is waiting for before it can vote. */
void voter_warn(struct replica *r, uint64_t now);

#endif
