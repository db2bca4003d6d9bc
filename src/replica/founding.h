/* The first start: the founders agree on the charter of their cluster. See founding.c. */
#ifndef SYNOD_REPLICA_FOUNDING_H
#define SYNOD_REPLICA_FOUNDING_H

#include "journal/journal.h"
#include "quorum/members.h"

struct replica;

struct founding {
    void *paxos; /* engine_paxos; NULL until it is needed, and when the cluster is known to exist */
    size_t paxos_size;
    struct configuration founders;
    bool proposed;
};

/* Takes the record if it is a promise or an acceptance of the first start. */
void founding_replay(struct replica *r, const struct journal_record *record);
/* Proposes a charter, once in a start; all of `needed`, a majority or more, must agree. The one
 * that is chosen, which may be another, goes to standing_on_charter(). */
void founding_propose(struct replica *r, struct bytes charter, member_set needed);
/* MESSAGE_FOUNDING. Ignored by a member that is not new. */
void founding_on_message(struct replica *r, uint16_t from, struct bytes head, struct blob *charter);
/* Once a turn: time, and the progress of the disk. A new member has a turn in every heartbeat. */
void founding_tick(struct replica *r);
void founding_release(struct replica *r);

#endif
