/* The replica: one member of the cluster. It feeds inputs to the engine, executes its effects in
 * order, holds messages back until what they claim is durable, applies what is chosen to the
 * machine, answers requests (request.h), lets itself and others catch up, times leases while it
 * leads, and takes snapshots. It touches the outside only through world.h, and no clock but the
 * world's: over a simulated world it behaves bit for bit as in production.
 *
 * Invariant: nothing leaves this member that claims a record which a crash could still
 * take. */
#ifndef SYNOD_REPLICA_REPLICA_H
#define SYNOD_REPLICA_REPLICA_H

#include "consensus/engine.h"
#include "replica/identity.h"
#include "replica/request.h"
#include "world/world.h"

/* Sees all that passes between the host and its engine, as it happens; may not call back. For the
 * simulator's oracles and traces: any member of it may be NULL. What it is shown is borrowed. */
struct replica_observer {
    void *owner;
    /* The log is given up, damaged: all that was shown of it counts no more. */
    void (*on_anew)(void *owner);
    /* Recovery is over: every record up to lsn_last was found on the disk. */
    void (*on_recovered)(void *owner, uint64_t lsn_last);
    void (*on_input)(void *owner, const struct input *input);
    /* Before it is executed. A held SEND is only queued by then. */
    void (*on_effect)(void *owner, const struct effect *effect);
    /* A held message leaves now; it claims every record up to this one. */
    void (*on_release)(void *owner, uint16_t to, uint64_t lsn);
    /* The entry of a slot was applied (at boot too); the machine shows the state behind it. */
    void (*on_applied)(void *owner, uint64_t slot, const struct machine *machine);
    /* The engine is one of this era from now on; what the one before still wants is void. */
    void (*on_era)(void *owner, const struct era *era);
    /* A snapshot took the place of the state. */
    void (*on_installed)(void *owner, uint64_t slot, const struct machine *machine);
};

struct replica_config {
    struct world *world;
    struct mem *mem;
    struct identity *identity;       /* outlives the replica, which may have to write it anew */
    const struct engine_ops *engine; /* NULL: the one that the identity names */
    bool alone;                      /* the others are given up for good: this member decides by
                                      * itself, whoever else is in the era (replica_go_alone) */
    bool moved;                      /* the operator declares a copied data directory current */
    member_set absent;               /* by place: never had data, and need not be waited for when
                                      * the cluster is made */
    const char *const *client_urls;  /* what this member publishes; outlive the replica */
    uint32_t client_urls_count;
    uint32_t seeds_count;
    const char *const *seeds; /* peer addresses at which to look for members; outlive the replica */
    const char *peer_url;     /* this member's own, according to the operator; may be NULL */
    bool ranked;              /* at its first start this member gets this rank (quorum/quorum.h); */
    uint8_t rank;             /* otherwise the usual one */
    uint64_t heartbeat_ns;
    uint64_t election_ns;
    uint64_t lease_ns; /* the longest lease for reads that this member grants a leader; 0: none */
    bool lease_reads;  /* leading, it reads by such leases */
    bool local_reads;  /* following, it reads by a share of the leader's */
    uint64_t staleness_ns;   /* serializable reads show nothing that is older; 0: of any age */
    uint16_t uncertainty_ms; /* of the wall clock; 0: as the world estimates it */
    uint32_t learners_max;   /* that it lets be added, besides those that are to vote; 0: one */
    uint64_t quota_bytes;
    uint64_t snapshot_bytes; /* take a snapshot after so many bytes of log, */
    uint64_t snapshot_slots; /* or after so many slots, whichever comes first; 0: default */
    uint64_t segment_bytes;  /* of a log segment; 0: default */
    uint64_t record_bytes;   /* of a record of the log, at most; 0: default */
    uint64_t pending_bytes;  /* may wait for the disk before work is held back; 0: default */
    uint64_t
        log_keep_bytes; /* of log kept behind a snapshot for peers that lag a little; 0: default */
    uint16_t level; /* that this program knows (quorum/quorum.h); 0: ERA_LEVEL. Tests let members
                       differ */
    const struct replica_observer *observer; /* NULL: none; outlives the replica */
    void *owner;
    /* The member cannot go on (its disk failed): the process must end. */
    void (*on_fatal)(void *owner, const char *what);
    /* It was removed from the cluster, and nobody needs it any more. NULL: nobody wants to know. */
    void (*on_removed)(void *owner);
    /* This member has no vote, and its address now belongs to the member with this identity
     * (borrowed). The owner closes the replica, stores that identity, and starts again. May be
     * NULL, and may be called more than once. */
    void (*on_replaced)(void *owner, const struct identity *identity);
    /* It has caught up with a leader for the first time and can serve. */
    void (*on_ready)(void *owner);
};

/* Recovers from the disk (synchronously): snapshot, then log. `error` says what is wrong and what
 * to do. */
enum status replica_open(const struct replica_config *config, struct text *error,
                         struct replica **ret_replica) MUST_CHECK;
/* What a new member has to know before it can start: the identity of the member that was added with
 * this peer address, but for `disk`, which is its own. NOT_FOUND: none was. */
enum status replica_introduce(const struct replica *replica, struct bytes url,
                              struct identity *ret_identity) MUST_CHECK;
/* What the world is to call; fill in before its links start. */
struct world_events replica_events(struct replica *replica);
/* Begins to take part. */
void replica_start(struct replica *replica);
/* Of one that was opened to be alone, and is ready: makes the era in which nobody else is. Done as
 * after replica_change. */
void replica_go_alone(struct replica *replica, struct request *request);
/* Graceful stop: hands over the leadership if it leads, then calls `stopped` (within a bounded
 * time). Requests under way may still complete meanwhile. */
void replica_stop(struct replica *replica, void *owner, void (*stopped)(void *owner));
/* Fails every request with STOPPED; from here on it starts nothing. The world may still report
 * jobs. */
void replica_halt(struct replica *replica);
/* Frees everything; NULL is allowed. It was halted, or never started, and the world's disk is idle.
 */
void replica_close(struct replica *replica);

#endif
