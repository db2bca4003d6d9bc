/* The form of the cluster: its engine, level, members and leader, and how each of them changes. */
#ifndef SYNOD_REPLICA_CLUSTER_H
#define SYNOD_REPLICA_CLUSTER_H

#include "replica/message.h"
#include "replica/replica.h"

/* --- eras.c: the host exchanges its engine ---------------------------------------------------- */

/* At boot: the engine of the era that the state is in. UNSUPPORTED with a text if there is none. */
enum status eras_boot(struct replica *r, struct text *error);
/* At boot: a record of the log. Is it one for the engine? */
bool eras_replay(struct replica *r, const struct journal_record *record);
/* Has the state passed the end of the engine's era? Then what it still delivers is void. */
bool eras_over(const struct replica *r);
/* Enters the era that the state is in. */
void eras_enter(struct replica *r, bool delivered);
/* Is this for the engine? A peer that is in a later era has what this member lacks. */
bool eras_accept(struct replica *r, uint16_t from, const struct message *message);

/* --- level.c: what all members know, and what only some do ------------------------------------ */

/* What a member says that ends for this reason. */
extern const char level_unknown[];

/* May what came with this level be proposed, now or behind an era that has it? If not, `why`
 * says who is in the way. */
bool level_known(const struct replica *r, uint16_t level, struct text *why);
/* Once a heartbeat: remembers the lowest version of any member. */
void level_tick(struct replica *r);
/* The log has passed to a level of which this program knows nothing: true, and the member ends. */
bool level_surpassed(struct replica *r);
/* A member has sent something of which this program knows nothing. */
void level_on_unknown(struct replica *r, uint16_t from);

/* --- members.c: who belongs to the cluster ---------------------------------------------------- */

struct members {
    uint64_t told;               /* the changes that the world has heard of, */
    uint32_t told_era;           /* and of which era */
    uint64_t tick_ns;            /* not looked at again before */
    uint16_t asked;              /* by a member that is in no era yet, or no more: whom last */
    member_set strangers;        /* members that do not know this one, by place, */
    uint64_t strangers_ns;       /* since so long */
    uint64_t called_ns;          /* first by a member that has no number here; 0: never */
    uint64_t complain_ns;        /* of that, not before */
    uint64_t leave_ns;           /* a member that may have been replaced does not end before */
    bool remembers;              /* the identity is on its way to the disk */
    bool left;                   /* it was removed, and nobody needs it any more */
    struct configuration before; /* of the era before, for those that have left */
};

/* Its place in this era, or -1. */
int members_place(const struct replica *r, uint16_t node);
/* Who has that peer address, other than the member with the id `but`; or NULL. */
const struct member *members_at(const struct replica *r, struct bytes url, uint64_t but);
/* Their names, with commas between. */
void members_names(const struct replica *r, member_set whom, struct text *names);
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
/* Does the log say that this member has left? */
bool members_removed(const struct replica *r, uint16_t node);
/* The addresses to dial have changed. */
void members_redial(struct replica *r);
/* Is it in no place of the cluster, as far as it knows: not yet, or no more? */
bool members_outside(const struct replica *r);
/* A message of somebody who is not in this era: it may lag, or be ahead. */
void members_on_stranger(struct replica *r, uint16_t from, const struct message *message,
                         struct blob *payload);
/* The log has passed to another era; these were the members before. */
void members_on_era(struct replica *r, const struct configuration *before);
/* A snapshot came, and with it whatever has changed since. */
void members_on_snapshot(struct replica *r);
/* Proposes something that changes nothing, so that the log moves on. */
void members_nudge(struct replica *r);
/* That peer says that this member belongs to no cluster of its; or there is a link with one. */
void members_on_unknown(void *owner, uint16_t node);
void members_on_peer(struct replica *r);
/* Somebody calls himself member `node` of this cluster, and has no place in it here. */
void members_on_caller(void *owner, uint16_t node);
/* With which a member ends that was to begin a cluster alone, and is called by a later member. */
extern const char members_forgotten[];
/* Somebody without a place asks by his address who he is: his identity, as its file has it. False:
 * he is nobody here, or his flags say it. */
bool members_on_question(void *owner, struct bytes url, struct buffer *answer);
void members_tick(struct replica *r, uint64_t now);
uint64_t members_wake(const struct replica *r);

/* --- discovery.c: finding members that the log does not know yet ------------------------------ */

#define DISCOVERY_HINTS_MAX 8

/* A member has answered at an address that the log does not have for it. */
struct hint {
    uint64_t expires_ns;
    uint16_t node;
    char url[IDENTITY_URL_MAX];
};

struct discovery {
    uint64_t tick_ns;
    uint64_t log_ns;      /* the next hint that is logged */
    uint64_t complain_ns; /* the next warning that no member can be reached */
    uint64_t stranded_ns; /* since when there is no link to a leader; 0: there is one */
    uint64_t caller_ns;   /* when `caller` called last */
    uint16_t caller;      /* a node number that the log had not assigned yet */
    uint32_t asked;       /* questions so far: the addresses take turns */
    uint32_t hints_count;
    struct hint hints[DISCOVERY_HINTS_MAX];
};

/* Returns their count. A hint takes precedence over the address in the log. */
uint32_t discovery_hints(const struct replica *r, const struct hint **ret_hints);
void discovery_on_answer(void *owner, const char *url, uint16_t node, struct bytes answer);
/* A process has called with a node number that this member's log has not assigned. */
void discovery_on_caller(struct replica *r, uint16_t node);
/* Has such a process called in the last 5 s? Then this member may be out of date. */
bool discovery_called(const struct replica *r);
/* Would this member take the identity of a replacement at its address? */
bool discovery_may_rejoin(const struct replica *r);
void discovery_tick(struct replica *r, uint64_t now);
uint64_t discovery_wake(const struct replica *r);

/* --- change.c: thinking out the next era ------------------------------------------------------ */

struct changes {
    uint64_t propose_ns; /* no vote is given before: the last one is on its way */
    uint64_t lost_ns; /* since when a member waits for its vote though it could have it; 0: none */
    bool wants_rank;  /* it was started first, with a rank of its own */
};

/* Who is there, has a vote, and all but a window of the log, as far as this member hears. */
member_set change_heard(const struct replica *r, const struct configuration *configuration);
/* Completes and proposes an era that is to follow the present one. `request` and `joins` may be
 * NULL. */
void change_propose(struct replica *r, struct request *request, struct era *next,
                    const struct command_member *joins);
void change_begin(struct replica *r);
/* Once a heartbeat. */
void change_tick(struct replica *r, uint64_t now);

/* --- handover.c: who is to lead, of those that can -------------------------------------------- */

struct handover {
    uint64_t since_ns[MEMBERS_MAX]; /* a peer, by place, has kept up since then; 0: it does not */
    struct heir {      /* this member has handed over to it, and it has not led for long since */
        uint16_t node; /* NONE: nobody */
        uint64_t since_ns;
    } heirs[MEMBERS_MAX];  /* by place */
    struct list asked;     /* at most one request to hand over, */
    uint16_t node;         /* to this member */
    uint64_t round;        /* in which this member led when it was asked */
    uint64_t again_ns;     /* the engine is not told again before */
    uint64_t durable_seen; /* the lsn that was durable, */
    uint64_t durable_ns;   /* and since when nothing more is though something waits */
};

void handover_init(struct replica *r);
/* Which member of these is to lead: of those with the highest rank the first. */
uint16_t handover_highest(const struct configuration *configuration, member_set set);
/* Members have other places. */
void handover_on_era(struct replica *r);
/* Once a heartbeat. */
void handover_by_rank(struct replica *r, uint64_t now);
/* For how long records have waited, and none became durable. */
uint64_t handover_disk_wait(const struct replica *r);
void handover_tick(struct replica *r, uint64_t now);
uint64_t handover_wake(const struct replica *r);
void handover_stop(struct replica *r);

#endif
