/* Greetings: has this member a vote, how does it get it back, how does a cluster begin? See
 * standing.c. */
#ifndef SYNOD_REPLICA_STANDING_H
#define SYNOD_REPLICA_STANDING_H

#include "replica/metadata.h"
#include "wire/message.h"

struct replica;

struct greetings {
    bool engine_runs;     /* it was started */
    member_set owed;      /* a greeting, as soon as all that it says is durable; */
    member_set asks;      /* and these are asked for one */
    uint64_t ask_ns;      /* those that are missing are asked again */
    uint64_t patience_ns; /* a member with a vote waits no longer for others that may know better */
    uint64_t quiet_ns;    /* it votes no earlier: an earlier life may have granted a longer lease */
    uint64_t complain_ns;
    bool joined;       /* this start was new, and heard that its disk is one of the first */
    uint64_t found_ns; /* not before: those that are said to be absent, or not to be, may call */
    bool recalling;    /* enough others remember: they are asked to make ready */
    bool told_behind; /* others heard that it has a vote and lacks data: they hear when it has it */
    bool tidy;        /* what was left of a damaged log is gone */
    uint64_t awaited; /* the vote comes back with this slot; 0: it does not depend on one */
    struct greeting of[MEMBERS_MAX];
};

void standing_begin(struct replica *r);
void standing_on_greet(struct replica *r, int place, const struct message *message);
/* There is a connection to this peer. */
void standing_on_peer(struct replica *r, int place);
void standing_on_durable(struct replica *r);
void standing_tick(struct replica *r, uint64_t now);
uint64_t standing_wake(const struct replica *r);
/* Another engine takes the place of the one that ran. */
void standing_on_era(struct replica *r);
/* Somebody is in a later era than the first: the cluster exists. */
void standing_on_elder(struct replica *r);
/* The founders have chosen this charter (founding.c). */
void standing_on_charter(struct replica *r, struct bytes charter);
/* Does it wait for its cluster to begin? */
bool standing_is_new(const struct replica *r);
/* Has it a vote? */
bool standing_votes(const struct replica *r);
/* Has that peer said that it has a vote, or learns only? */
bool standing_has_vote(const struct replica *r, uint16_t node);
/* Has that peer said, in this era, that it lost what it promised, and waits for its vote? */
bool standing_has_lost(const struct replica *r, uint16_t node);

#endif
