/* The state and the helpers that the files of recovery/ share. Other parts use recovery.h. */
#ifndef SYNOD_REPLICA_RECOVERY_STATE_H
#define SYNOD_REPLICA_RECOVERY_STATE_H

#include "replica/recovery/origin.h"
#include "replica/recovery/recovery.h"

#define LEASE_NS_BEFORE (100 * MILLISECOND) /* for records that are too old to state a lease */
#define PATIENCE 2 /* heartbeats that an intact member waits for handshakes before it votes */

enum legacy {
    LEGACY_NONE,
    LEGACY_READ,    /* the last record was one of the first release */
    LEGACY_MISREAD, /* only records of 0.2.0 have followed it, which wrongly say "lost" */
};

struct metadata {
    uint64_t incarnation_lsn; /* of the first record with the current incarnation */
    uint64_t vote_lsn;        /* of the last one that has changed the vote or the incarnation */
    struct vote vote;
    bool gap;                    /* replay found that the log lacks records */
    uint64_t disks[MEMBERS_MAX]; /* the disk IDs of the initial members; 0: absent */
    struct peer_record met[MEMBERS_MAX];
    uint64_t lease_ns; /* the longest read lease that this member may have granted */
    struct incarnations incarnations;
    uint64_t lsn; /* of the last metadata record */
    uint32_t era; /* in which that record was written */
    uint64_t written_ns;
    bool changed;       /* a peer's record has changed since then */
    enum legacy legacy; /* during replay */
};

/* What the summaries of a peer have shown (history.c). */
struct peer_history {
    uint64_t incarnation; /* the highest incarnation that sent one */
    uint64_t latest;      /* the incarnation that sent the latest; 0: none since a member started */
    enum rollback rollback;
    uint64_t slot;      /* the last that it has applied */
    uint64_t conflict;  /* its highest incarnation whose history conflicts with this one; 0: none */
    bool proven;        /* that conflict was found in a summary, and not inferred */
    bool matches;       /* one history was a prefix of the other when they were last compared */
    uint64_t forgotten; /* an incarnation that it has shown this member to have forgotten, or 0 */
    /* While it is unchecked: if nothing can be compared, it stays so until then. */
    uint64_t release_ns;
    uint64_t awaited;    /* while it is unchecked: its answer must cover this slot; 0: unset */
    uint64_t heard_ns;   /* while it is unchecked: its last message */
    uint64_t foreign_ns; /* while it is suspended: its first from another configuration */
};

struct last_batch {
    uint16_t node;
    uint64_t incarnation;
    uint64_t sequence;
};

/* Writes that this member had, and that the cluster has not confirmed (doubt.c). */
struct doubt {
    uint64_t slot;           /* of the last of them; 0: none */
    struct last_batch batch; /* applying it confirms them; all zeros: nothing can */
    uint64_t expiry_ns;      /* set while every peer's disk appears current; else 0 */
    bool rollback;           /* a member has turned out to be on an old disk meanwhile */
    bool reported;
};

/* The initial disks of a member that the log does not know, compared with this member's. */
enum outsider {
    OUTSIDER_UNKNOWN,
    OUTSIDER_SAME,
    OUTSIDER_SEPARATE,
};

struct handshakes {
    member_set owed;  /* peers to which a handshake is to be sent */
    member_set asks;  /* those of them that are asked to reply */
    uint64_t ask_ns;  /* when missing reports are requested again */
    uint64_t warn_ns; /* no warning before */
    bool sent_behind; /* peers were told that this member is behind, and must hear when it is not */
    struct handshake of[MEMBERS_MAX];
    uint64_t first_incarnation; /* the incarnation with which this process began */
    uint64_t old_disk_last;     /* the incarnation that learned of its rollback; 0: none */
    uint64_t old_disk_writer;   /* the last one up to it with an applied batch */
    /* Peers whose history was not compared since the last start of a member. */
    member_set unchecked;
    member_set suspended; /* those of them that have been silent */
    struct peer_history histories[MEMBERS_MAX];
    struct doubt doubt;
    enum outsider outsiders[MEMBERS_MAX]; /* by node number, modulo the size */
};

struct voter {
    uint64_t patience_ns; /* an intact member waits no longer for handshakes */
    uint64_t quiet_ns;    /* no vote before: an earlier incarnation's read lease may be running */
    uint64_t listen_ns;   /* until then, absent or unknown members get time to call */
    uint64_t lost_ns;     /* since when it may lack the record of a read lease; 0: it does not */
    uint64_t lease_wanted_ns;    /* the longest read lease that the engine has needed lately, */
    uint64_t lease_wanted_until; /* which counts until then */
    uint64_t lease_lsn;          /* of the metadata that last recorded a longer one */
    uint64_t lease_kept_until;   /* a longer one that was granted may be running until then */
    bool damage_discarded;       /* the remains of a damaged log were removed */
};

static inline uint32_t self_index(const struct replica *r)
{
    return (uint32_t)members_index(r, r->self);
}

static inline member_set others(const struct replica *r)
{
    return configuration_all(&r->era.configuration) & ~((member_set)1 << self_index(r));
}

static inline member_set reported(const struct replica *r, enum voter_status voter_status)
{
    return handshakes_with(r->handshakes->of, r->era.configuration.count, voter_status);
}

/* The incarnation to which the log last gave this member's vote; 0 for an initial vote. */
static inline uint64_t named(const struct replica *r)
{
    return r->era.configuration.members[self_index(r)].incarnation;
}

static inline struct peer_records peer_records_of(const struct replica *r)
{
    return (struct peer_records){r->metadata->met, others(r)};
}

/* Schedules a handshake that asks for a reply. */
static inline void handshake_request(struct replica *r, member_set peers)
{
    r->handshakes->owed |= peers;
    r->handshakes->asks |= peers;
}

/* legacy.c. Takes a record of the type RECORD_HOST. */
void legacy_replay(struct replica *r, const struct journal_record *record);
/* After a newer record was read: goes back to `before` if that record is a misreading by 0.2.0. */
void legacy_repair(struct metadata *metadata, const struct metadata *before);

/* metadata.c. Ends the last incarnation, and records a new one with a number above `above`. */
void metadata_next_incarnation(struct replica *r, uint64_t above);

/* bootstrap.c. The initial members at whose address a member of another cluster answers. */
member_set bootstrap_foreign(const struct replica *r);

/* doubt.c. After replay. */
void doubt_start(struct replica *r);
/* This member is about to follow a longer history that it could not compare with its own. */
void doubt_on_uncompared(struct replica *r);
/* The member with that index is on an old disk. */
void doubt_on_rollback(struct replica *r, uint32_t index);
/* A peer has applied that batch. */
void doubt_on_batch(struct replica *r, struct last_batch batch);
void doubt_tick(struct replica *r, uint64_t now);

/* history.c. The caller drops the summary. */
struct blob *history_summary(const struct replica *r, uint32_t index);
/* The peers whose summary is needed. */
member_set history_missing(const struct replica *r);
/* The member has turned out to be on an old disk, and is about to change its incarnation. */
void history_on_rollback(struct replica *r, struct witness witness);
void history_on_abandoned(struct replica *r);
/* Suspends all peers. */
void history_start(struct replica *r);
void history_tick(struct replica *r, uint64_t now);
void history_on_reconfigured(struct replica *r);

/* handshake.c. The peers whose report is still needed. */
member_set handshake_missing(const struct replica *r);
/* Discards all reports, and asks every peer again. */
void handshake_restart(struct replica *r);
/* Tells the peers when this member is no longer behind. */
void handshake_announce_caught_up(struct replica *r);
/* The initial disks as they are sent; empty if this member does not know them. */
struct bytes handshake_initial_disks(const struct replica *r, uint8_t into[8 * MEMBERS_MAX]);

#endif
