/* Has this member a vote: what it remembers, what the others remember of it, how a cluster begins.
 */
#ifndef SYNOD_REPLICA_VOTING_H
#define SYNOD_REPLICA_VOTING_H

#include "replica/message.h"
#include "replica/recovery/rules.h"
#include "replica/replica.h"

/* --- metadata.c: what a member must remember itself, and writes into its log ------------------ */

/* A start of this member that others may hold for its last with a vote. */
struct life {
    uint64_t start;
    uint64_t records; /* in the log when it ended; UINT64_MAX: it goes on */
};

#define LIVES_MAX (MEMBERS_MAX + 8)
#define LEASE_NS_BEFORE (100 * MILLISECOND) /* when the record did not say */

struct meeting {
    uint64_t start; /* the last start of a peer that was met; 0: none */
    uint64_t voted; /* the last in which it may have had a vote, */
    uint64_t log;   /* and how far its log was durable then, as it said itself */
    uint64_t holds; /* the last start of ours with a vote, as that peer said; 0: it did not */
    uint64_t lsn;   /* of the record that says so; 0: it was found */
    uint16_t level; /* that it knows (quorum/quorum.h); 0: it has not said so yet */
};

enum legacy {
    LEGACY_NONE,
    LEGACY_READ,    /* the last record was one of the first release */
    LEGACY_MISREAD, /* only records of 0.2.0 have followed it, which wrongly say "lost" */
};

struct metadata {
    uint64_t start;     /* the number of this one; none is used twice */
    uint64_t start_lsn; /* of the record that says so */
    enum standing standing;
    bool gap;       /* replay: the log that was found does not hold all that this member said */
    uint64_t reach; /* its vote came back; nobody relies on its memory before this slot */
    bool founded;   /* it is known with which disks the cluster began: */
    uint64_t disks[MEMBERS_MAX]; /* these, of its founders in their order; 0: without that one */
    struct meeting met[MEMBERS_MAX];
    uint64_t lease_ns; /* the longest lease for reads that it may have granted, and holds to */
    uint32_t lives_count;
    struct life lives[LIVES_MAX]; /* oldest first; the last is this one */
    uint64_t lsn;                 /* of the last record of all this, */
    uint32_t era;                 /* written in this one */
    uint64_t written_ns;
    bool grown;         /* a peer's log has, since */
    enum legacy legacy; /* during replay */
};

/* Its lsn. */
uint64_t metadata_write(struct replica *r);
void metadata_replay(struct replica *r, const struct journal_record *record);
/* Begins a start with a new number, above that one and all of this member's. */
void metadata_begin(struct replica *r, uint64_t above);
/* The log ends here, so the last life did, when it was found. */
void metadata_end_life(struct replica *r);
/* Its own start with that number, if it is one that others may hold for its last with a vote. */
const struct life *metadata_life(const struct replica *r, uint64_t start);
/* That peer holds this life for the last with a vote: older ones that nobody holds are forgotten.
 */
void metadata_holds(struct replica *r, int place, const struct life *life);
/* What is remembered of that member; zeros if it is not in the era. */
struct meeting metadata_of(const struct replica *r, uint16_t node);
/* Members have other places than they had in that configuration. */
void metadata_move(struct replica *r, const struct configuration *before);
/* The log that was found does not hold all that this member said. */
void metadata_lose(struct replica *r);
/* May this peer be listened to, in this start? It says that its log is durable up to `log`. */
bool metadata_trusts(struct replica *r, int place, uint64_t start, uint64_t log);
/* The number of this start, and whether it is on the disk: nothing is proposed before. */
uint64_t metadata_start(const struct replica *r);
bool metadata_start_is_durable(const struct replica *r);
/* Is the newest record of this metadata on the disk? */
bool metadata_is_durable(const struct replica *r);

/* --- legacy.c: the metadata of the first release -----------------------------------------------
 */

/* Takes a record of the type RECORD_HOST. */
void legacy_replay(struct replica *r, const struct journal_record *record);
/* After a newer record was read: goes back to `before` if that record is a misreading by 0.2.0. */
void legacy_repair(struct metadata *metadata, const struct metadata *before);
/* Call at startup, before the first metadata record is written. */
void legacy_end_repair(struct replica *r);
/* Does this incarnation stand for a disk's time under the first release? Such numbers have no
 * order. */
bool legacy_is_start(uint64_t start);

/* --- origin.c: recognising a copy of the data directory --------------------------------------- */

struct origin {
    uint64_t write_ns; /* when the file is written next */
    bool unconfirmed;  /* the directory is a copy, which may be out of date */
    bool recorded;     /* the file describes this directory */
};

enum status origin_boot(struct replica *r, struct text *error) MUST_CHECK;
bool origin_unconfirmed(const struct replica *r);
/* The copy can do no harm any more: it is current, or the member has given up its vote. */
void origin_confirm(struct replica *r);
void origin_tick(struct replica *r, uint64_t now);

/* --- standing.c: greetings; losing the vote, and getting it back ------------------------------ */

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
/* Sends the greetings that are owed, if it may. */
void standing_greet(struct replica *r);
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
/* Did this incarnation bootstrap the cluster? False for one that replaces a lost disk. */
bool standing_bootstrapped(const struct replica *r);
/* Has the engine been started? */
bool standing_engine_runs(const struct replica *r);
/* Is it without a vote until it has recovered? */
bool standing_is_lost(const struct replica *r);
/* Has it a vote? */
bool standing_votes(const struct replica *r);
/* Has that peer said that it has a vote, or learns only? */
bool standing_has_vote(const struct replica *r, uint16_t node);
/* Has that peer said, in this era, that it lost what it promised, and waits for its vote? */
bool standing_has_lost(const struct replica *r, uint16_t node);

/* --- founding.c: the founders agree on the charter of their cluster --------------------------- */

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
