/*
 * Options: everything that a run depends on. A seed draws all of them, so each seed has its own
 * cluster, limits and few kinds of faults (swarm testing). Shrinking and the command line override
 * single options.
 *
 * Rates are parts per million per opportunity, and 0 means never. Times are nanoseconds.
 */
#ifndef SYNOD_SIM_OPTIONS_H
#define SYNOD_SIM_OPTIONS_H

#include "base/base.h"

#define SIM_MEMBERS_MAX 7
#define SIM_MILLION UINT32_C(1000000)

/* Where the cluster's data comes from during the run (move/README.md). */
enum sim_move {
    MOVE_NONE,
    MOVE_SPLIT, /* a prefix of a second simulated cluster */
    MOVE_ETCD,  /* all keys of a model of etcd */
};

/* What a minority suffers from in the last part of the liveness phase (sick.c). */
enum sickness {
    SICK_NONE,
    SICK_HUNG,        /* its disk completes nothing */
    SICK_SLOW_DISK,   /* each sync takes up to three election timeouts */
    SICK_STARVED,     /* it runs for 3% of the time */
    SICK_THROTTLED,   /* its links carry a few kB a second */
    SICK_CUT,         /* some of its links carry nothing */
    SICK_RESTARTING,  /* it is killed and started again, in a loop */
    SICK_ANY,         /* each sick member has one of these */
    SICK_SLOW_QUORUM, /* instead: every quorum needs a slow disk (slow_quorum.c) */
};

struct sim_options {
    uint64_t seed;
    uint32_t members; /* 1-7 machines */
    uint16_t engine;  /* engine_ops.id */

    /* Lengths. */
    uint32_t founders;  /* initial members; the other machines may join; 0: all */
    uint32_t ranks;     /* leader priorities, a decimal digit each, first member last; 0: default */
    uint64_t safety_ns; /* of the phase in which everything may fail */
    uint64_t liveness_ns; /* within which a healed quorum must make progress and converge */
    uint32_t operations;  /* maximum client requests in the safety phase */

    /* Network. */
    uint32_t regions;  /* number of cloud regions; 0: all members in one data center */
    uint32_t placed;   /* the regions, a hex digit each, first one last; 0: drawn from the seed */
    uint64_t delay_ns; /* mean of an exponential one-way delay, on top of the distance */
    uint32_t loss;
    uint32_t duplicate;
    uint32_t reorder;    /* a message is delivered out of order */
    uint32_t late;       /* a message survives a restart of its sender or receiver */
    uint32_t clog;       /* a link stalls for a while, and loses nothing */
    uint32_t partition;  /* per nemesis tick */
    uint32_t swizzle;    /* random members are clogged in one order and freed in another */
    uint32_t slow_links; /* machines whose links have the following limits, a bit each */
    uint64_t bandwidth;  /* bytes a second in each direction; 0: unlimited */
    uint64_t stall_ns;   /* length of such a link's pauses */
    uint64_t flow_ns;    /* time between its pauses */
    uint64_t buffer_ns;  /* a proxy buffers this much of a backlog, which the sender cannot see */

    /* Disk. */
    uint64_t disk_ns;    /* mean time of a sync */
    uint32_t disk_keep;  /* chance that an unsynced sector survives a power cut */
    uint32_t disk_slow;  /* a disk gets a hundred times slower for a while */
    uint32_t disk_error; /* of a write or a sync: the member must stop */
    uint32_t disk_read_error;
    uint32_t install_faults;  /* of a crash per iteration, or a failed read, while installing */
    uint32_t disk_full;       /* for a while */
    uint32_t rot;             /* durable bits flip, while a quorum keeps a good copy */
    uint32_t zero_block;      /* a 4 KiB block of a log reads as zeros after a power cut */
    uint32_t lost_tail;       /* a log loses its end, or its newest segments */
    uint32_t harmless_damage; /* to records below the snapshot, on several members at once */
    uint32_t misdirect;       /* a write lands at another offset of its file */
    uint32_t lost_write;      /* a write is acknowledged and never happens */

    /* Processes. */
    uint32_t crash;    /* per nemesis tick; the disk loses what was not synced, sector by sector */
    uint32_t kill;     /* the process dies, the page cache stays */
    uint32_t blackout; /* all members lose their power at once */
    uint32_t crash_at_effect; /* per engine effect, and per call into world.h */
    uint32_t crash_at_name;   /* per disk job that creates, renames or removes a file */
    uint32_t crash_at_boot;   /* per disk job during a boot */
    uint32_t stop;            /* graceful shutdown, as by SIGTERM */
    uint32_t pause;
    uint32_t wipe;     /* comes back with an empty disk; at most a minority at a time */
    uint32_t mistake;  /* comes back with another member's disk */
    uint32_t restore;  /* comes back with an old copy of its own disk */
    uint32_t old;      /* runs the previous release, and is upgraded at some restart */
    uint32_t diverge;  /* per 100 ms, once: its store differs; 0: members send no reports either */
    uint32_t bit_flip; /* per use of an entry: a bit flips in its memory (memory_faults.c) */
    uint32_t crash_loop; /* per 50 ms, once: members restart 40 to 100 times (crash_loop.c) */
    uint32_t revert;     /* per 50 ms: a process and its disk go back to an image (revert.c) */
    uint32_t erase;      /* per 50 ms: a member starts empty, with its bootstrap flags (erased.c) */
    enum sickness sickness;
    uint64_t outage_ns;       /* once, no client is served for this long (outage.c) */
    uint64_t leader_pause_ns; /* again and again, the leader pauses for this long */
    uint64_t down_ns;         /* mean time until it is started again */

    /* Clocks. */
    uint32_t drift;         /* maximum error of each member's clock rate, in ppm */
    uint32_t jump;          /* a clock jumps beyond the drift bound; for negative tests */
    uint32_t wall_error_ms; /* maximum error of wall clocks; 0: unsynchronised */

    /* Limits of the members. */
    uint64_t turn_ns; /* delay from an input to the loop iteration that handles it */
    uint64_t heartbeat_ns;
    uint64_t election_ns;
    uint64_t checkpoint_ns; /* interval of lease checkpoints; 0: off */
    uint64_t lease_ns;      /* for reads, at most; 0: none */
    uint64_t lease_max_ns;  /* it follows the distance up to this length; 0: it is fixed */
    uint64_t staleness_ns;  /* maximum staleness of serializable reads; 0: none */
    uint64_t snapshot_slots;
    uint64_t snapshot_bytes;
    uint64_t segment_bytes;
    uint64_t record_bytes;
    uint64_t pending_bytes;
    uint64_t log_keep_bytes;
    uint64_t pin_bytes; /* of log that an archiver may pin, beyond twice the snapshot */
    uint64_t vacate_bytes;
    uint64_t chunk_bytes;
    uint64_t quota_bytes;
    uint64_t compression_backlog_bytes;
    bool compression;       /* on in every drawn run */
    uint32_t adaptive;      /* machines that adapt their election timeout, a bit each */
    uint64_t slow_apply_ns; /* one entry in 16 blocks a member for up to this long */
    uint32_t local_reads;   /* machines that use follower read leases, a bit each */
    uint32_t prefixed;      /* those whose leases usually cover only some prefixes (prefixes.c) */
    uint32_t prefix_choice; /* all have that prefix, from 1; 0: each incarnation draws its own */

    /* Workload. */
    uint32_t clients;
    uint32_t stream_clients; /* additional clients of streams; if any, at least 3 */
    uint32_t znode_clients;  /* additional clients of ZooKeeper's tree */
    uint32_t consul_clients; /* additional clients of the Consul service */
    uint32_t keys;
    uint32_t value_bytes;  /* at most */
    uint64_t think_ns;     /* mean pause of a client */
    uint64_t timeout_ns;   /* of a request */
    uint32_t lock_subject; /* 0 a lock, 1 an election, 2 a barrier */
    uint32_t lockers;      /* clients of that subject */
    uint32_t watchers;
    uint32_t archivers;  /* that read the members' feeds (archivers.c) */
    uint32_t weight_put; /* relative weights of a client's next request */
    uint32_t weight_get;
    uint32_t weight_range;
    uint32_t weight_delete;
    uint32_t weight_txn;
    uint32_t weight_compact;
    uint32_t weight_lease;
    uint32_t weight_transfer;
    uint32_t weight_member; /* add, promote, remove or readdress a member */
    uint32_t weight_era;    /* change the engine or the quorums */
    uint32_t direct_acks;   /* of such changes: to Multi-Paxos with direct acknowledgements */

    /* Only in a run with a move. */
    enum sim_move move;
    uint32_t move_clients;
    uint32_t movers;
    uint32_t mover_kill; /* per step */
    uint32_t mover_pause;
    uint32_t mover_late;  /* its command arrives up to 4 s late */
    uint32_t proxy_pause; /* per call */
    uint32_t answer_loss;

    /* Switches for the features above. */
    bool partition_one_way;
    bool rejoin;            /* members start before they are added, and return (rejoin.c) */
    bool hints;             /* members hear of broken and new connections, as over TCP */
    bool damage_all_copies; /* any disk may be damaged; members must then halt, not guess */
    bool lease_reads;       /* leaders serve reads under leases */

    /* How it is run. */
    bool columns;                  /* print the trace */
    const char *without;           /* this oracle is switched off; NULL: none */
    struct sim_listener *listener; /* observes the run; may be NULL */
};

/* Draws everything from the seed. */
void sim_options_draw(struct sim_options *options, uint16_t engine, uint64_t seed);
/* Turns drawn options into those of a run with a move. MOVE_NONE changes nothing. */
void sim_options_move(struct sim_options *o, enum sim_move move);
/* The source cluster of a split: the same faults, but its own seed and engine. */
struct sim_options sim_options_source(const struct sim_options *target);
/* The value of --move for the i-th kind; NULL after the last. */
const char *sim_move_name(size_t i);
/* Switches off the random faults of network, disks and processes. */
void sim_options_calm(struct sim_options *o);
/* Whether members may be paused, apart from slow applies and sickness. */
bool sim_options_pause(const struct sim_options *o);
/* Sets an option by name, such as ("members", "3"). False if the name or value is invalid. */
bool sim_options_set(struct sim_options *options, const char *name, const char *value);
/* Iterates over the options, starting with *cursor == 0. Returns the next name and stores its
 * value, or returns NULL at the end. */
const char *sim_options_next(const struct sim_options *options, uint32_t *cursor,
                             uint64_t *ret_value);
/* The command line that runs exactly these options: `synod sim --engine E --seed S --set ...`. */
void sim_options_command(const struct sim_options *options, struct text *text);

#endif
