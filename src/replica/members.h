/* Who belongs to the cluster: knowing it, telling the world, changing it. See members.c. */
#ifndef SYNOD_REPLICA_MEMBERS_H
#define SYNOD_REPLICA_MEMBERS_H

#include "replica/replica.h"
#include "wire/message.h"

struct replica;

struct members {
    uint64_t told;               /* the changes that the world has heard of, */
    uint32_t told_era;           /* and of which era */
    uint64_t tick_ns;            /* not looked at again before */
    uint16_t asked;              /* by a member that is in no era yet, or no more: whom last */
    member_set strangers;        /* members that do not know this one, by place, */
    uint64_t strangers_ns;       /* since so long */
    uint64_t called_ns;          /* first by a member that has no number here; 0: never */
    uint64_t complain_ns;        /* of that, not before */
    bool remembers;              /* the identity is on its way to the disk */
    bool left;                   /* it was removed, and nobody needs it any more */
    struct configuration before; /* of the era before, for those that have left */
};

/* The id of a member of this or the last era; 0 for nobody. */
uint64_t members_id(const struct replica *r, uint16_t node);
/* Its name as far as it is known; borrowed until the next apply. */
struct bytes members_name(const struct replica *r, uint16_t node);
/* What it has published, or else what was known of it at the beginning; borrowed likewise. */
struct command_member members_known(const struct replica *r, const struct member *member);
/* This member's name, and where it takes clients. Where the others reach it is known, or was
 * changed while it was away: that is not its to say. */
struct command members_own(const struct replica *r);
/* Does this member vote in its era? Others learn, or have left. */
bool members_vote(const struct replica *r);
/* Is it in no place of the cluster, as far as it knows: not yet, or no more? */
bool members_outside(const struct replica *r);
/* A message of somebody who is not in this era: it may lag, or be ahead. */
void members_on_stranger(struct replica *r, uint16_t from, const struct message *message,
                         struct blob *payload);
/* A greeting of a member of this era. */
void members_on_greet(struct replica *r, uint16_t from, const struct message *message);
/* The log has passed to another era; these were the members before. */
void members_on_era(struct replica *r, const struct configuration *before);
/* A snapshot came, and with it whatever has changed since. */
void members_on_snapshot(struct replica *r);
/* Proposes something that changes nothing, so that the log moves on. */
void members_nudge(struct replica *r);
/* Who is there, has a vote, and all but a window of the log, as far as this member hears. */
member_set members_heard(const struct replica *r, const struct configuration *configuration);
/* Could those that are there, and have all but a window of the log, go on in that form? And without
 * these? */
bool members_survive(const struct replica *r, const struct era *next);
bool members_survive_without(const struct replica *r, const struct era *next, member_set but);
/* Is that one there, was it met, and has it all but a window of the log? */
bool members_caught_up(const struct replica *r, uint16_t node);
/* Gives the member at that place its vote in an era that is thought out, or says why not. */
enum refusal members_promote(const struct replica *r, struct era *next, uint32_t place);
/* Completes an era that is to follow the present one; the command refers to it. */
struct command members_propose(const struct replica *r, struct era *next);
/* That peer says that this member belongs to no cluster of its; or there is a link with one. */
void members_on_unknown(struct replica *r, uint16_t node);
void members_on_peer(struct replica *r);
/* Somebody calls himself member `node` of this cluster, and has no place in it here. */
void members_on_caller(struct replica *r, uint16_t node);
/* With which a member ends that was to begin a cluster alone, and is called by a later member. */
extern const char members_forgotten[];
/* Somebody without a place asks by his address who he is: his identity, as its file has it. False:
 * he is nobody here, or his flags say it. */
bool members_on_question(struct replica *r, struct bytes url, struct buffer *answer);
void members_tick(struct replica *r, uint64_t now);
uint64_t members_wake(const struct replica *r);

#endif
