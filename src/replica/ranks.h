/* Ranks: who is to lead, of those that can. See ranks.c. */
#ifndef SYNOD_REPLICA_RANKS_H
#define SYNOD_REPLICA_RANKS_H

#include "quorum/members.h"

struct replica;

/* This member has handed over to that one, which has not led for long since. */
struct heir {
    uint16_t node; /* NONE: nobody */
    uint64_t since_ns;
};

struct ranks {
    uint64_t since_ns[MEMBERS_MAX]; /* a peer, by place, has kept up since then; 0: it does not */
    uint64_t next_ns;               /* nothing is handed over before */
    struct heir heirs[MEMBERS_MAX]; /* by place */
    bool wishes;                    /* it was started first, with a rank of its own */
};

/* Which member of these is to lead: of those with the highest rank the first. `set` is not empty.
 */
uint16_t ranks_highest(const struct configuration *configuration, member_set set);
/* To whom a leader hands over that cannot go on; NONE: its engine may choose. */
uint16_t ranks_heir(const struct replica *r);
void ranks_begin(struct replica *r);
/* Members have other places. */
void ranks_on_era(struct replica *r);
/* Once a heartbeat. */
void ranks_tick(struct replica *r, uint64_t now);

#endif
