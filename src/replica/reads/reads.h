/* Linearizable reads, in shared rounds. The loop pulls each round, and reports the engine's answer.
 */
#ifndef SYNOD_REPLICA_READS_H
#define SYNOD_REPLICA_READS_H

#include "replica/internal.h"

/* Takes the result of prefixes_scope. */
void reads_init(struct replica *r, struct blob *scope);
void reads_release(struct replica *r);
/* The scope of this member's follower lease, borrowed; NULL: it has no prefixes. */
struct blob *reads_scope(const struct replica *r);
/* Begins a round if one is due, and returns its token for INPUT_READ. 0: none is due. */
uint64_t reads_next_round(struct replica *r, enum reads_kind kind);
void reads_on_ok(struct replica *r, uint64_t token, uint64_t slot, uint64_t until);
void reads_on_fail(struct replica *r, uint64_t token);
void reads_on_applied(struct replica *r);
/* Voids all rounds in flight, and queues their requests again. */
void reads_restart(struct replica *r);
/* Lets the next round begin without the pause that follows a failure. */
void reads_retry(struct replica *r);
/* Does the state have every write that was complete before this member started? */
bool reads_caught_up(const struct replica *r);
/* Is a lease that ends at `until` still valid? Call it after reading the state. */
bool reads_lease_holds(const struct replica *r, uint64_t until);
void reads_expire(struct replica *r, uint64_t now);
uint64_t reads_wake(const struct replica *r);
void reads_check(const struct replica *r);

/* prefixes.c */
/* The configured prefixes as the scope of a follower lease; NULL if there are none. */
struct blob *prefixes_scope(const struct replica_config *config);
/* The lease holders whose covered reads this entry cannot affect. */
member_set prefixes_spared(const struct replica *r, struct bytes entry);

#endif
