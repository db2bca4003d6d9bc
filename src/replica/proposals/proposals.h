/* Proposals: commands are admitted, collected in batches, sent to the proposer and answered when
 * they are applied. The loop pulls the entries that this member proposes itself. */
#ifndef SYNOD_REPLICA_PROPOSALS_H
#define SYNOD_REPLICA_PROPOSALS_H

#include "replica/internal.h"

/* --- batches.c -------------------------------------------------------------------------------- */

void proposals_init(struct replica *r);
void proposals_release(struct replica *r);
/* Adds all commands to the open batch or to their sender's queue, or none (TOO_LARGE). There is one
 * request for each command. With `large`, the one command may have REPLICA_WRITE_BYTES_MAX. */
enum status proposals_add(struct replica *r, struct request *const *requests,
                          const struct command *commands, uint32_t count, bool large) MUST_CHECK;
/* Does the log take the entries of large writes? */
bool proposals_allow_large(const struct replica *r);
/* Publishes this member's name and client addresses. Also serves to advance an idle log. */
void proposals_announce(struct replica *r);
/* Is there space in the backlog for these commands, perhaps after evicting the writes of a heavier
 * sender? If not, they get BUSY. */
bool proposals_admit(struct replica *r, struct sender sender, const struct command *commands,
                     uint32_t count);
/* Is this entry from a peer within the size limit? */
bool proposals_fit(const struct replica *r, const struct blob *entry);
/* The number of batches that are closed and not yet applied here. */
uint32_t proposals_pending(const struct replica *r);
/* Is any write of this member not applied yet, or any forwarded batch not proposed? */
bool proposals_wait(const struct replica *r);

/* Call before proposals_next in each loop iteration. False if nothing may be sent yet. */
bool proposals_prepare(struct replica *r);
/* A reference to the next batch that the engine has capacity for, or NULL. The members that have a
 * batch take turns. If another member proposes, this forwards this member's batches to it. */
struct blob *proposals_next(struct replica *r);

/* The request that waits for the command that is being applied, or NULL. */
struct request *proposals_request(struct replica *r, uint64_t sequence, uint32_t index);
/* The encoded command of such a request. */
struct bytes proposals_command(struct replica *r, uint64_t sequence, uint32_t index);
/* The state machine's event; `owner` is the replica. */
void proposals_on_batch(void *owner, uint64_t sequence, enum batch_outcome outcome);
/* The route to the proposer has changed: sends all batches in flight again, in order. */
void proposals_resend(struct replica *r);
/* Fails the batches up to this sequence with TIMEOUT, because their results are unknown. */
void proposals_skip(struct replica *r, uint64_t sequence);
/* The member continues under a new incarnation number, whose sequence starts at 1. */
void proposals_renew(struct replica *r);
/* Call before an entry is applied. False: the member has stopped, because its memory is damaged. */
bool proposals_check_entry(struct replica *r, struct bytes entry);
/* Has this incarnation sent batches that this process does not remember? Its memory was then
 * reverted, as to a VM snapshot. */
bool proposals_were_reverted(const struct replica *r);
void proposals_expire(struct replica *r, uint64_t now);
uint64_t proposals_wake(const struct replica *r);
void proposals_check(const struct replica *r);

/* --- forwarded.c ------------------------------------------------------------------------------ */

struct forwarded_batch;

/* MESSAGE_FORWARD. A leader or candidate queues the batch. A follower drops it, and its origin
 * sends it again. */
void proposals_on_forward(struct replica *r, struct blob *entry);
/* Is this batch not applied here yet? */
bool proposals_is_new(const struct replica *r, const struct batch_header *header);
/* The oldest batch of the origin whose turn is next, or NULL. */
struct forwarded_batch *forwarded_next(struct replica *r);
/* Does its turn come before that of this member's own batches? */
bool forwarded_precedes_own(const struct replica *r, const struct forwarded_batch *batch);
/* Removes the batch, and returns the reference to its entry. */
struct blob *forwarded_take(struct replica *r, struct forwarded_batch *batch);
void forwarded_drop_all(struct replica *r);

/* --- pacing.c --------------------------------------------------------------------------------- */

/* Call in each loop iteration. Sets the size at which batches are closed. */
void pacing_prepare(struct replica *r);
/* Is a batch that closes now a slice, which does not count against BATCHES_INFLIGHT_MAX? */
bool pacing_is_slice(const struct proposals *p, uint64_t weight);
/* May this member propose a batch of its own now? If so, the caller must propose it. */
bool pacing_admits(struct replica *r, uint64_t weight);

/* --- reconfigure.c ---------------------------------------------------------------------------- */

/* Completes `next`, a changed copy of the current configuration, and returns the command that
 * switches to it. The command borrows `next` and `joins`, which may be NULL. */
struct command reconfigure_command(const struct replica *r, struct era *next,
                                   const struct command_member *joins);
/* Proposes that command without waiting for its result. */
void reconfigure_propose(struct replica *r, struct era *next);

/* --- raise.c: the raise of all counters ------------------------------------------------------- */

/* Proposes the raise, if it is due. */
void raise_tick(struct replica *r, uint64_t now);
/* replica_propose for commands that must share an entry. */
void replica_propose_together(struct replica *r, const struct command *commands, uint32_t count);

/* --- version.c: the cluster version ----------------------------------------------------------- */

/* The fatal error of a member that is too old for its cluster. */
extern const char version_too_old[];

void version_init(struct replica *r);
/* The members that are not known to support this member's newest version. */
member_set version_lagging_members(const struct replica *r);
/* While it is, requests for writes wait. */
static inline bool version_is_below_floor(const struct replica *r)
{
    return machine_era(r->machine)->cluster_version < CLUSTER_VERSION_FLOOR;
}
/* Is it below the floor, and has never served, as far as this member has applied the log? */
bool version_cluster_is_new(const struct replica *r);
/* Proposes the raise to the floor or above, if that is due. */
void version_tick(struct replica *r, uint64_t now, bool is_lessor);
/* Logs it if the new configuration has a higher version than `before`. */
void version_on_reconfigured(struct replica *r, uint16_t before);
/* If the log has reached a version that this program lacks, fails the member and returns true. */
bool version_exceeded(struct replica *r);
/* False if the handshake of this peer comes from a release before the previous one. */
bool version_admits(struct replica *r, int index, const struct message *handshake);
/* A peer has sent a message of an unknown kind. */
void version_on_unknown_message(struct replica *r, uint16_t from);

/* --- admission.c: replica_submit, and the NOSPACE alarm --------------------------------------- */

void admission_init(struct replica *r);
/* The state machine's event, which answers a request; `owner` is the replica. */
void admission_on_result(void *owner, uint64_t sequence, uint32_t index,
                         const struct result *result);
/* Is there space for a write of `cost` bytes? If the quota is the reason that there is not, this
 * starts raising the alarm. */
bool admission_has_space(struct replica *r, uint64_t cost);

#endif
