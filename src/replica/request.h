/* Requests: the door between fronts and the replica. A front embeds a `struct request`, submits it,
 * and gets `done` exactly once, on the core thread, unless it cancels.
 *
 * Everything that a callback is shown is borrowed for the call: encode the answer inside it. */
#ifndef SYNOD_REPLICA_REQUEST_H
#define SYNOD_REPLICA_REQUEST_H

#include "journal/journal.h"
#include "machine/service.h"
#include "quorum/quorum.h"
#include "world/world.h"

struct replica;
struct request;

/* status OK: for a write, `result` is what applying it gave (which may be a refusal); for the
 * others see below. Otherwise: NO_LEADER, TIMEOUT (the outcome of a write is unknown), BUSY,
 * STOPPED, NO_SPACE, CORRUPT (this member's state diverged: it does not serve), TOO_LARGE, STALE
 * (see replica_read_recent). */
typedef void (*request_done_fn)(struct request *request, enum status status,
                                const struct result *result);

/* Whom acceptors answer. */
enum acks {
    ACKS_UNCHANGED,
    ACKS_LEADER,
    ACKS_DIRECT, /* every voter. A cluster that lacks the level for it only gets that: ask again */
};

struct replica_change {
    uint32_t era;        /* only if the cluster is still in this one; 0: whichever it is in */
    const char *engine;  /* by name; empty: as it is */
    const char *quorums; /* as quorum/quorum.h has them; empty: as they are */
    uint64_t member;     /* id of one that gets another rank; 0: nobody does */
    uint8_t rank;        /* quorum/quorum.h */
    enum acks acks;
};

enum member_verb {
    MEMBER_ADD,         /* peer_urls; it votes as soon as it has caught up */
    MEMBER_ADD_LEARNER, /* peer_urls; it votes when it is promoted */
    MEMBER_PROMOTE,     /* id */
    MEMBER_REMOVE,      /* id */
    MEMBER_UPDATE,      /* id, peer_urls */
};

struct member_change {
    enum member_verb verb;
    uint64_t id;
    const struct bytes *peer_urls; /* borrowed for the call */
    uint32_t peer_urls_count;
};

struct replica_agreement {
    uint32_t era;
    uint64_t slot; /* at which it began */
    const char *engine;
    bool direct_acks;
    /* Who must agree, over those that vote; empty if there is no text for it. */
    char quorums[4096];
    uint32_t voters;
    char names[MEMBERS_MAX][256]; /* theirs; or the id of one that has none yet */
};

struct request {
    request_done_fn done;
    /* Who asks for a write or a change; NULL: a member by itself, or nobody has to say it. The
     * front's, and borrowed until it is submitted. */
    const struct principal *who;
    /* The rest belongs to what holds the request: the replica, or the local part of a service. */
    struct list link;
    void (*on_cancel)(struct request *request); /* NULL: unlinking it is enough */
    void *waiter;                               /* for `on_cancel` */
    void (*confirmed)(struct replica *replica, struct request *request);
    uint64_t deadline;
    uint64_t came_ns;
    uint64_t until;
    uint64_t sequence;
    int64_t subject;
    uint32_t index;
    uint8_t kind;
};

/* A write: replicated, applied, then done with its result. The command is encoded before this
 * returns. */
void replica_submit(struct replica *replica, struct request *request,
                    const struct command *command);
/* Several, side by side in one entry of the log: nothing is applied between them, and all are done
 * with the same status, in their order. Inside `done` the state is that behind its command. */
void replica_submit_together(struct replica *replica, struct request *const *requests,
                             const struct command *commands, uint32_t count);
#define REPLICA_TOGETHER_MAX 10240u
/* A linearizable read: done with OK when the local state contains everything that was complete when
 * this was called; the front then reads it inside `done`. */
void replica_read(struct replica *replica, struct request *request);
/* May a serializable read be answered from the local state as it is now? Always, unless this member
 * was given a bound for its age; then that state holds all that was complete so long ago. */
bool replica_recent(const struct replica *replica);
/* Waits until that is so: done with OK as a read, when the local state holds all that was complete
 * the bound before this was called; with STALE if this member is cut off. */
void replica_read_recent(struct replica *replica, struct request *request);
/* How old the local state is at most, in nanoseconds: all that was complete then is in it. False:
 * this member does not know; only one that was given a bound finds out. */
bool replica_age(const struct replica *replica, uint64_t *ret_ns);
/* To be asked after the state was read, inside `done` or later: is what was read linearizable? It
 * always is if members read by asking a quorum; by a lease of the leader's, the lease must still
 * hold. If not, what was read is thrown away and the read is asked for again. */
bool replica_read_holds(struct replica *replica, const struct request *request);
/* The log's clock (machine/clock.h) as this member reckons it: what it applied last, and the time
 * since. To know when to ask, and to show; it steps back where time stood still. */
uint64_t replica_log_time(const struct replica *replica);
/* Done as a write when no revision can get a moment (machine/moments.h) up to `ms` any more, unless
 * this member's clock was set back meanwhile. False, and the request is not used: that time is
 * still to come, on every clock. */
bool replica_close_moment(struct replica *replica, struct request *request, uint64_t ms);
/* Done with OK when every clock that is no more uncertain than this member's shows more than `ms`.
 * False, and the request is not used: that is minutes away. */
bool replica_commit_wait(struct replica *replica, struct request *request, uint64_t ms);
/* Of the keys and values of one put or transaction, when all members know ERA_LEVEL_LARGE. */
#define REPLICA_WRITE_BYTES_MAX (32u * 1024 * 1024)

/* Hands the leadership to the voting member with this id. NOT_FOUND; done with OK when it leads,
 * NOT_LEADER when another one does, TIMEOUT when that took too long. */
void replica_transfer(struct replica *replica, struct request *request, uint64_t member);
/* Lets the cluster go on in another way. Done with OK and a result: REFUSAL_ERA_OVER if somebody
 * else was faster. From then on the old engine decides nothing any more, and the new one may still
 * have to agree on a leader: a linearizable read that is answered shows that it has.
 * False, a sentence in `why`, and the request is not used: the cluster cannot agree in that way. */
bool replica_change(struct replica *replica, struct request *request,
                    const struct replica_change *change, struct text *why);
/* Changes who belongs to the cluster. Done with OK and a result: its refusal (REFUSAL_MEMBER_...,
 * or REFUSAL_ERA_OVER), and result->member.id of a member that was added. As after replica_change,
 * a linearizable read shows that the members agree in their new form. */
void replica_change_member(struct replica *replica, struct request *request,
                           const struct member_change *change);
/* Does the member with this id only learn, without a vote? */
bool replica_learns(const struct replica *replica, uint64_t id);
/* The rank of the member with this id. */
uint8_t replica_rank(const struct replica *replica, uint64_t id);
/* How the cluster agrees, as far as this member knows. */
void replica_agreement(const struct replica *replica, struct replica_agreement *ret_agreement);
/* `done` will not be called any more. Harmless for a request that is not under way. */
void replica_cancel(struct request *request);
void request_init(struct request *request, request_done_fn done);

/* The local state, for reads: whenever it may be stale (serializable reads), or inside `done`. */
struct machine *replica_machine(const struct replica *replica);

struct replica_peer {
    const struct replica_contact *contact; /* borrowed for this turn; NULL: it has not reported */
    uint16_t level;                        /* that it knows (quorum/quorum.h); 0: it has not said */
    uint64_t id;
    uint16_t node;
    bool up;
    uint64_t slot; /* last slot that it reported as chosen */
    uint64_t round_trip_ns;
    struct world_link link; /* what was said on the links with it, since it became a peer */
};

#define HISTOGRAM_BUCKETS 16
/* buckets[i] counts values below first * 2^i that are in no earlier one; the last holds the rest.
 */
struct histogram {
    uint64_t buckets[HISTOGRAM_BUCKETS];
    uint64_t count;
    uint64_t sum;
};

void histogram_add(struct histogram *histogram, uint64_t first, uint64_t value);

#define REPORT_LEVEL 3 /* older members neither send reports nor get them */
#define REPORT_SIZE_MAX 640

/* What a peer's reports show. Unlike the engine's figures, it is known between any two members. */
struct replica_contact {
    uint64_t report_ns;              /* when the last one came, */
    uint64_t applied_here;           /* and the slot that this member had applied then */
    uint64_t incarnation;            /* of its sender */
    uint64_t round_trip_ns;          /* the last; 0: unknown */
    struct histogram round_trips_ns; /* first bucket 100 microseconds */
    int64_t clock_ahead_ms; /* its wall clock is ahead by at least this; negative: behind */
    size_t report_size;
    uint8_t report[REPORT_SIZE_MAX];
};

/* Sends every other member up to REPORT_SIZE_MAX bytes, which are copied. Best effort. */
void replica_report(struct replica *replica, struct bytes report);

/* What became of the time of this member's batches, one value each. First bucket 10 microseconds.
 */
struct replica_stages {
    struct histogram queue_ns; /* from the first command to the (last) sending to the leader */
    struct histogram agree_ns; /* until it was chosen and its turn had come */
    struct histogram apply_ns; /* until it was applied and its requests were answered */
};

#define SHORT_FIRST_NS 100000  /* the first bucket of what takes milliseconds, */
#define LONG_FIRST_NS 10000000 /* and of what takes seconds */

/* What this member has done since its start. For metrics: nothing decides by it. */
struct replica_counts {
    uint64_t entries_seen;     /* proposed by it, or sent to it; again if they come again */
    uint64_t entries_accepted; /* written to its log */
    uint64_t entries_agreed;   /* chosen, and applied */
    uint64_t applies_slow;     /* entries that took over 100 ms to apply */
    uint64_t batches;          /* of its own, applied */
    uint64_t commands;
    uint64_t proposals_failed;
    uint64_t reads;
    uint64_t reads_failed;
    uint64_t read_rounds;
    uint64_t read_rounds_slow; /* over 500 ms */
    uint64_t heartbeats_late;  /* it led, and woke more than a heartbeat interval too late */
    uint64_t compacted_ms;     /* when the last compaction ended, since 1970; 0: never */
    struct replica_stages stages;
    struct histogram batch_commands;    /* commands a batch; first bucket 1 */
    struct histogram commit_ns;         /* from submit to applied; short */
    struct histogram apply_ns;          /* of each entry; short */
    struct histogram read_round_ns;     /* short */
    struct histogram compact_slice_ns;  /* short */
    struct histogram compact_ns;        /* long */
    struct histogram snapshot_save_ns;  /* long */
    struct histogram snapshot_fetch_ns; /* long */
};

struct replica_status {
    uint64_t cluster;
    uint64_t member; /* this one's id */
    uint64_t leader; /* member id; 0: none known */
    uint64_t term;   /* grows with each change of leader */
    bool leading;
    bool serving; /* boot is over and this member's state is sound */
    bool diverged;
    bool votes; /* otherwise it is new, learns, or has lost data and not got its vote back yet */
    const char *engine;
    uint64_t slot_proposed;
    uint64_t slot_chosen;
    uint64_t slot_applied;
    uint64_t snapshot_slot;
    uint64_t proposals_pending;
    uint64_t leader_changes;
    uint64_t elections;
    uint64_t ballots_burned;
    uint64_t leaderless_ns; /* for how long no leader has been known; 0: there is one */
    uint64_t disk_wait_ns;  /* for how long records have waited, and none became durable */
    uint64_t quota_bytes;
    struct journal_stats journal;
    struct replica_counts counts;
    bool receives_snapshot;
    uint32_t peers_count;
    struct replica_peer peers[MEMBERS_MAX];
};

void replica_status(struct replica *replica, struct replica_status *ret_status);
uint64_t replica_now(const struct replica *replica);
uint64_t replica_random(struct replica *replica);
/* The members of now, with what they have published, or else what was known of them at the
 * beginning; in the arena. */
struct command_member *replica_members(struct replica *replica, struct arena *arena,
                                       uint32_t *ret_count);

#endif
