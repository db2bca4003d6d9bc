/* Voter status: whether this member may vote, how a cluster is bootstrapped, and how a member that
 * has lost state recovers its vote. loop/voter.c drives these functions and steps the engine. */
#ifndef SYNOD_REPLICA_RECOVERY_H
#define SYNOD_REPLICA_RECOVERY_H

#include "replica/internal.h"
#include "replica/recovery/incarnations.h"

/* --- metadata.c: what this member must remember across restarts ------------------------------- */

void metadata_init(struct replica *r);
/* Appends the metadata to the log, and returns the record's LSN. */
uint64_t metadata_write(struct replica *r);
/* The LSN of the last such record. */
uint64_t metadata_lsn(const struct replica *r);
void metadata_replay(struct replica *r, const struct journal_record *record);
/* All zeros if the node is not in the configuration. */
struct peer_record metadata_of(const struct replica *r, uint16_t node);
/* Moves the peer records to their indexes in the new configuration. */
void metadata_on_reconfigured(struct replica *r);
/* Replay has found a gap in the log. */
void metadata_lose(struct replica *r);
/* May messages from this incarnation of the peer be processed? */
bool metadata_trusts(const struct replica *r, int index, uint64_t incarnation);
bool metadata_is_durable(const struct replica *r);
bool metadata_cluster_exists(const struct replica *r);
/* Nothing may be proposed until the incarnation number is on disk. */
bool metadata_incarnation_is_durable(const struct replica *r);

/* --- lineage.c -------------------------------------------------------------------------------- */

/* Equal on all members of a cluster, and on no others. 0: the initial disks are unknown. */
uint64_t lineage_of_disks(const struct replica *r);

/* --- origin.c: recognising a copy of the data directory --------------------------------------- */

enum status origin_boot(struct replica *r, struct text *error) MUST_CHECK;
void origin_tick(struct replica *r, uint64_t now);

/* --- read_leases.c: the record of the longest read lease that this member may have granted -----
 */

/* The time until a lease of this length has expired on every clock. */
uint64_t read_leases_expiry(uint64_t length_ns);
/* Notes the length that the engine needs; 0: none. */
void read_leases_want(struct replica *r, uint64_t length_ns, uint64_t now);
/* Records that length, and then publishes it as r->lease_ns. */
void read_leases_tick(struct replica *r, uint64_t now);
/* The length that this member honours after a restart. */
uint64_t read_leases_recorded(const struct replica *r);
/* May a lease be running of which this member has lost the record? */
bool read_leases_unknown(const struct replica *r, uint64_t now);

/* --- voters.c: the status of this member and of its peers ------------------------------------- */

bool voter_is_new(const struct replica *r);
bool voter_is_waiting(const struct replica *r);
bool voter_is_lost(const struct replica *r);
/* It has only a backup's state, and takes no data from its peers. */
bool voter_is_restored(const struct replica *r);
/* The advice for a restored member that has found a running cluster. */
extern const char voter_restore_refused[];
/* Its log must not be used any more, so it takes only handshakes. */
bool voter_is_reverted(const struct replica *r);
/* Intact on record, and not an unconfirmed copy. */
bool voter_is_intact(const struct replica *r);
/* True if its directory is a copy that has not been confirmed. */
bool voter_is_copy(const struct replica *r);
/* Would it take the identity of a successor at its address? */
bool voter_is_provisional(const struct replica *r);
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
/* Is a peer connected that was restored, and waits for the bootstrap? */
bool peers_await_restore(const struct replica *r);
/* Is the peer up, and at most 1000 slots behind this member? */
bool peer_keeps_up(const struct replica *r, uint16_t node);
/* The members of `configuration` that are up, intact and caught up, as seen from this member. */
member_set voters_healthy(const struct replica *r, const struct configuration *configuration);

/* --- history.c: histories that have forked on an old disk ------------------------------------- */

/* Takes the summary that came with a peer's handshake. */
void history_compare(struct replica *r, int index, const struct message *message,
                     struct blob *payload);
/* A member has started, so the histories of these peers must be compared again. */
void history_recheck(struct replica *r, member_set peers);
/* False if this message, which is no handshake, may belong to another history. */
bool history_admits(struct replica *r, int index, const struct message *message);
/* After a rollback: has this peer applied more of the same history? Engines may not find out. */
bool history_is_behind(const struct replica *r, int index);
/* Has this member lost its vote because a peer has seen a later state of its disk? */
bool history_is_rolled_back(const struct replica *r);
/* Does the cluster continue with a history that conflicts with this member's? */
bool history_is_outvoted(const struct replica *r);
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
/* Takes any message of a member that the log does not know. True if that member's latest handshake
 * came from a cluster that was bootstrapped separately, whose log does not continue this one. */
bool handshake_is_separate(struct replica *r, uint16_t node, const struct message *message);
/* Updates the peer's record. True if the message introduces a new incarnation of the peer. */
bool handshake_record_peer(struct replica *r, int index, const struct message *message);
/* Keeps the peer's report, if it refers to the current incarnations and configuration. */
void handshake_keep_report(struct replica *r, int index, const struct message *message);
/* As peer_record_note_log. A peer whose log has shrunk gets a handshake, which reveals a revert. */
bool handshake_note_log(struct replica *r, int index, const struct message *message);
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
/* Reports the initial disks in the handshake of any member. False if this member was restored, and
 * refuses to join that cluster. */
bool bootstrap_admits(struct replica *r, const struct message *handshake);
/* Is this a well-formed list of initial disks, and has this member none yet? */
bool bootstrap_needs(const struct replica *r, struct bytes disks);
/* Takes that list, and returns it as evidence. */
struct evidence bootstrap_adopt(struct replica *r, struct bytes disks) MUST_CHECK;

/* --- recovery.c: the evidence for vote_next, and its effects ---------------------------------- */

/* Where evidence of a loss comes from. */
struct witness {
    member_set peer; /* 0: the log, or nothing */
    uint64_t voted;  /* this member's last voting incarnation, according to the peer */
    uint64_t seen;   /* a new incarnation must be above this one */
};

#define NO_WITNESS ((struct witness){0})

void recovery_init(struct replica *r);
/* The only way to change the vote. The caller executes the effects from VOTE_FORGET on. */
struct vote_step recovery_report(struct replica *r, const struct evidence *evidence,
                                 struct witness witness);
/* After replay: reports EVIDENCE_START. */
struct vote_step recovery_start(struct replica *r);
struct evidence recovery_witness(const struct replica *r, int index,
                                 const struct message *handshake);
/* An unknown member has called, a peer has refused this one, or is in a later configuration. */
void recovery_on_cluster_sign(struct replica *r);
/* `unknown_caller`: a member that the log does not know has called. */
struct evidence recovery_reports(const struct replica *r, bool unknown_caller);
bool recovery_may_start_engine(const struct replica *r, uint64_t now);
void recovery_on_reconfigured(struct replica *r);
void recovery_tick(struct replica *r, uint64_t now);
uint64_t recovery_wake(const struct replica *r);
void recovery_check(const struct replica *r);

/* --- warnings.c ------------------------------------------------------------------------------- */

/* Tells the operator, every 5 s, what this member is waiting for before it can vote. */
void voter_warn(struct replica *r, uint64_t now);

#endif
