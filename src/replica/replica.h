/* The replica: one member's host for a consensus engine and a state machine. It feeds inputs to the
 * engine, executes its effects in order, applies chosen entries, answers requests (request.h),
 * takes snapshots, and lets members catch up. All time, randomness and I/O come from world.h, so it
 * runs identically in production and in the simulator.
 *
 * Invariant: no message reports state that a crash of this member could still lose. */
#ifndef SYNOD_REPLICA_REPLICA_H
#define SYNOD_REPLICA_REPLICA_H

#include "consensus/engine.h"
#include "replica/identity.h"
#include "replica/request.h"
#include "world/world.h"

/* Shows the simulator's oracles and traces everything that passes between the replica and its
 * engine. Any callback may be NULL. Arguments are borrowed, and a callback must not change the
 * replica. */
struct replica_observer {
    void *owner;
    /* The log is damaged and was abandoned. Everything that was reported about it is void. */
    void (*on_log_abandoned)(void *owner);
    /* The replay so far is void. It starts again, and skips damage below the snapshot. */
    void (*on_replay_repeated)(void *owner);
    /* Replay has ended, and found every record up to lsn_last. */
    void (*on_recovered)(void *owner, uint64_t lsn_last);
    void (*on_input)(void *owner, const struct input *input);
    /* Before the effect is executed. A SEND may still be held by the durability gate. */
    void (*on_effect)(void *owner, const struct effect *effect);
    /* The gate sends a message that depends on every record up to `lsn`. */
    void (*on_release)(void *owner, uint16_t to, uint64_t lsn);
    /* A slot was applied, also during replay. The machine has the state after it. */
    void (*on_applied)(void *owner, uint64_t slot, const struct machine *machine);
    /* The engine of this configuration has replaced the previous one. */
    void (*on_era)(void *owner, const struct era *era);
    /* A snapshot has replaced the state. */
    void (*on_installed)(void *owner, uint64_t slot, const struct machine *machine);
};

enum compression_mode {
    COMPRESSION_AUTO, /* LZ4; a restore may choose otherwise */
    COMPRESSION_ON,   /* Zstandard, also for values that the log has in LZ4 */
    COMPRESSION_OFF,  /* this member compresses nothing, but reads what is compressed */
    COMPRESSION_FAST, /* LZ4 */
};

/* Everything that it points to must outlive the replica. */
struct replica_config {
    struct world *world;
    struct mem *mem;
    struct identity *identity;       /* the replica updates it, and its file */
    const struct engine_ops *engine; /* NULL: the one that the identity names */
    /* For the simulator: how long a member may take to apply the entry. NULL: it is estimated. */
    uint64_t (*apply_allowance)(struct world *world, struct bytes entry);
    bool alone; /* disaster recovery: this member is a quorum by itself (raise.h) */
    bool requires_authentication; /* see machine/auth/setup.h */
    bool moved;                   /* the operator declares a copied data directory current */
    bool rejoins;    /* after its removal, it waits to be added again, and then calls on_replaced */
    bool on_request; /* while empty, it bootstraps only after replica_request_bootstrap */
    member_set absent; /* initial members that never had data, and may miss the bootstrap */
    const char *const *client_urls; /* that this member publishes */
    uint32_t client_urls_count;
    uint32_t seeds_count;
    bool has_token;           /* --initial-cluster-token is not the default one */
    const char *const *seeds; /* peer addresses at which to look for members */
    const char *peer_url;     /* this member's own, according to the operator; may be NULL */
    bool ranked;              /* at bootstrap, this member gets `rank` instead of the default */
    uint8_t rank;             /* see quorum/quorum.h */
    uint64_t heartbeat_ns;
    uint64_t election_ns;
    bool adaptive;         /* the election timeout follows the measured delays and distances */
    uint64_t lease_ns;     /* the longest read lease that this member grants a leader; 0: none */
    uint64_t lease_max_ns; /* the lease follows the distance up to this length; 0: it is fixed */
    bool lease_reads;      /* as leader, it serves reads under such leases */
    bool local_reads;      /* as follower, it serves reads under a follower read lease */
    const char *const *read_prefixes; /* that lease covers only these, if there are any */
    uint32_t read_prefixes_count;
    uint64_t staleness_ns;   /* the maximum age of a serializable read; 0: unlimited */
    uint16_t uncertainty_ms; /* of the wall clock; 0: the world's estimate */
    uint32_t learners_max;   /* not counting those that await promotion; 0: one */
    uint64_t quota_bytes;
    struct compressor *compressor;
    enum compression_mode compression;
    uint64_t compression_backlog_bytes; /* may stay uncompressed under load; 0: default */
    uint64_t snapshot_bytes;            /* take a snapshot after so many bytes of log, */
    uint64_t snapshot_slots; /* or after so many slots, whichever comes first; 0: default */
    uint64_t segment_bytes;  /* of a log segment; 0: default */
    uint64_t record_bytes;   /* the maximum size of a log record; 0: default */
    uint64_t chunk_bytes;    /* of a snapshot transfer, the same on all members; for tests */
    uint64_t pending_bytes;  /* may wait for the disk before work is held back; 0: default */
    uint64_t log_keep_bytes; /* of log kept before a snapshot, for lagging peers; 0: default */
    uint64_t
        vacate_bytes; /* a state of this size is freed before a snapshot is loaded; 0: by quota */
    uint16_t cluster_version;                /* the newest supported cluster version, for tests; 0:
                                                CLUSTER_VERSION_LATEST */
    const struct replica_observer *observer; /* may be NULL */
    void *owner;
    /* The member cannot continue, for example because its disk failed. The process must exit. */
    void (*on_fatal)(void *owner, const char *what);
    /* The member was removed, and the cluster no longer needs it. May be NULL. */
    void (*on_removed)(void *owner);
    /* This member has no vote, and its address now belongs to the member with this identity
     * (borrowed). The owner closes the replica, stores that identity, and starts again. May be
     * NULL, and may be called more than once. */
    void (*on_replaced)(void *owner, const struct identity *identity);
    /* The log is unusable, and `identity` has the ID of a new one. The owner closes the replica,
     * stores the identity, and starts again. Required unless the member is `alone`. */
    void (*on_reverted)(void *owner);
    /* Appends the peer URL of a member whose name is not in the log. False: it is unknown. May be
     * NULL. */
    bool (*on_locate)(void *owner, struct bytes name, struct buffer *answer);
    /* The state in memory is lost, and the one on disk is intact. The owner closes the replica and
     * opens it again. If this is NULL, on_fatal is called instead. */
    void (*on_reopen)(void *owner);
    /* The member has caught up with a leader for the first time, and can serve. */
    void (*on_ready)(void *owner);
};

/* Loads the snapshot and replays the log, synchronously. `error` gets the cause and the remedy. */
enum status replica_open(const struct replica_config *config, struct text *error,
                         struct replica **ret_replica) MUST_CHECK;
/* The identity with which the member that has this peer URL can join. It must set `disk` itself.
 * NOT_FOUND: no member has that URL. */
enum status replica_introduce(const struct replica *replica, struct bytes url,
                              struct identity *ret_identity) MUST_CHECK;
/* Before replica_start: the member has no data, has not heard of a cluster, and has promised
 * nothing in a bootstrap. Its directory is then as good as an empty one. */
bool replica_is_blank(const struct replica *replica);
/* The callbacks for the world. Install them before its links start. */
struct world_events replica_events(struct replica *replica);
/* Starts taking part in the cluster. */
void replica_start(struct replica *replica);
/* Replaces config.quota_bytes. */
void replica_set_quota(struct replica *replica, uint64_t bytes);
/* Panics if the replica's state breaks an invariant. Call it between events. It changes nothing.
 * Only for the simulator and tests: some of the invariants assume that peers are correct. */
void replica_check(const struct replica *replica);

/* Stops gracefully: transfers the leadership if this member has it, and then calls `stopped`. That
 * takes at most a read lease plus an election timeout. Pending requests may complete meanwhile. */
void replica_stop(struct replica *replica, void *owner, void (*stopped)(void *owner));
/* Fails every request with STOPPED, seals the log, and starts nothing more. The caller then waits
 * for the disk jobs. */
void replica_halt(struct replica *replica);
/* Frees the replica, which may be NULL. It must be halted or never started, and the disk idle. */
void replica_close(struct replica *replica);

#endif
