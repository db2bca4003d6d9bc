/* The replica to itself. Its parts are below, each with a header and a state of its own, which only
 * its own file touches (script/lint layers); the others call its functions.
 *
 *     replica.c    the step, effects, the turn of the loop, the timer
 *     life.c       opening from snapshot and log, starting, closing
 *     handover.c   handing the leadership over: when asked, when stopping, when the disk hangs
 *     request.c    requests in their lists: answered, cancelled, run out
 *     members.c    who belongs to the cluster, and changing it
 *     votes.c      votes that the log gives without being asked
 *     ranks.c      who is to lead, of those that can
 *     metadata.c   what it must remember itself: its start, its standing, starts of the peers
 *     standing.c   greetings: has it a vote, how it gets it back, how a cluster begins
 *     recall.c     when have the others told it enough for that
 *     founding.c   the agreement of the first start
 *     eras.c       from one engine to the next
 *     level.c      what all members know, and what only newer ones do
 *     gate.c       messages held until their records are durable
 *     propose.c    batches: collected, sent to the leader, sent again, answered
 *     read.c       linearizable reads in shared rounds
 *     lessor.c     who times the leases, and asking it
 *     timekeeper.c time in the log; waiting for the wall clock
 *     waiting.c    consumers, readers and subscribers that wait for streams
 *     znode/       the clients of ZooKeeper's tree: sessions, order, watches
 *     catchup.c    fetching what this member missed; serving others
 *     snapshots.c  taking snapshots of the own state
 *     space.c      is there room for a write, in memory and on the disk
 *     identity.c   who it is, as its disk says
 *     contact.c    reports between all members, for those who watch the cluster
 *     status.c     what it tells about itself
 */
#ifndef SYNOD_REPLICA_INTERNAL_H
#define SYNOD_REPLICA_INTERNAL_H

#include "replica/catchup.h"
#include "replica/contact.h"
#include "replica/eras.h"
#include "replica/founding.h"
#include "replica/gate.h"
#include "replica/lessor.h"
#include "replica/level.h"
#include "replica/members.h"
#include "replica/metadata.h"
#include "replica/propose.h"
#include "replica/ranks.h"
#include "replica/read.h"
#include "replica/snapshots.h"
#include "replica/space.h"
#include "replica/standing.h"
#include "replica/timekeeper.h"
#include "replica/votes.h"
#include "replica/waiting.h"
#include "replica/znode/part.h"

#define ENTRY_RECORD_OVERHEAD 256u /* what the engine writes beside the entry, at most */
/* Members of one data center, virtual machines included: a hundredth is a thousand times what a
 * quartz does. */
#define LEASE_DRIFT 10000U

enum request_kind {
    REQUEST_NONE,
    REQUEST_WRITE,
    REQUEST_READ,
    REQUEST_RENEW,
    REQUEST_QUERY,
    REQUEST_TRANSFER,
};

struct replica {
    struct replica_config config;
    struct world *world;
    struct mem *mem;
    struct era era;    /* that the engine is of */
    uint64_t alive_ns; /* when it was opened */
    const struct engine_ops *ops;
    void *engine;
    size_t engine_size;
    struct effects *effects;
    bool booting;
    bool stepping;
    bool started;
    bool failed;
    bool diverged;
    bool ready_told;
    struct journal *journal;
    struct machine *machine;
    struct snapshot_mark mark; /* the engine's, of the slot that was applied last */
    struct snapshot_config snapshot_config;

    enum role role;
    uint16_t leader;
    struct ballot ballot;
    uint64_t term;                   /* the highest round of a leader that this start has known */
    struct engine_counters counters; /* of the engines before this one */
    uint64_t leaderless_since;       /* 0: there is a leader */
    uint64_t armed;
    uint64_t request_timeout_ns;

    struct members members;
    struct level level;
    struct contacts contacts;
    struct votes votes;
    struct ranks ranks;
    struct metadata metadata;
    struct greetings greetings;
    struct founding founding;
    uint64_t claimed; /* the last record of the engine, or what was found at the start */
    struct gate gate;
    struct proposals proposals;
    struct reads reads;
    struct lessor lessor;
    struct timekeeper timekeeper;
    struct catchup catchup;
    struct snapshots snapshots;
    struct space space;
    struct waiting waiting;
    struct znodes *znodes;
    uint64_t digest_slot; /* last digest point that was stated */
    bool store_work;      /* compaction has more to do */

    struct request publish; /* makes this member's name and addresses known */
    struct list transfers;  /* at most one request to hand the leadership over */
    uint16_t transfer_node;
    uint64_t transfer_round;    /* in which this member led when it was asked */
    uint64_t transfer_again_ns; /* the engine is not told again before */
    void *stop_owner;
    void (*stopped)(void *owner);
    uint64_t stop_deadline;
    uint64_t durable_seen; /* the lsn that was durable, */
    uint64_t durable_ns;   /* and since when nothing more is though something waits */

    uint64_t batches_applied;
    uint64_t commands_applied;
    uint64_t reads_served;
    uint64_t read_rounds;
    uint64_t writes_failed;
    struct replica_counts counts;
    uint64_t compact_began_ns; /* 0: no compaction is under way */
    struct histogram batch_commands;
    struct histogram commit_ns;
    struct replica_stages stages;
    uint64_t apply_began_ns; /* of the entry that is being applied */
};

/* replica.c */
/* What the observer is told, if there is one and it wants to know. */
void replica_show_installed(const struct replica *r);
uint64_t replica_clock(const struct replica *r);
void replica_step(struct replica *r, struct input input);
/* Sends off what was collected. Called once a turn of the loop, and after the timer. */
void replica_turn(struct replica *r);
void replica_send(struct replica *r, uint16_t to, const struct message *message,
                  struct blob *payload);
/* Says from which start of this member the message is. */
void replica_sign(const struct replica *r, struct message *message);
void replica_log(const struct replica *r, enum log_level level, const char *message,
                 const char *fields);
/* Who takes proposals now; NODE_NONE: nobody. And is it this member? */
uint16_t replica_proposer(const struct replica *r);
bool replica_proposes(const struct replica *r);
void replica_fail(struct replica *r, const char *what);
/* Listens to the machine's results and leases: after boot and after a snapshot replaced it. */
void replica_listen(struct replica *r);
/* Does more wait for this member's disk than it should? Then it proposes nothing, and drops what
 * others send, as a link could lose it: they send again. */
bool replica_disk_lags(const struct replica *r);
/* Why nothing can be asked of this member now; OK if it can. */
enum status replica_serving(const struct replica *r);

/* handover.c */
void handover_tick(struct replica *r, uint64_t now);
/* When handover_tick() has a deadline to look at; TIME_NEVER if none. */
uint64_t handover_wake(const struct replica *r);
/* Answers a waiting request for a transfer with STOPPED. */
void handover_cancel(struct replica *r);

/* request.c */
void request_finish(struct request *request, enum status status, const struct result *result);
/* Fails those whose deadline is not behind `until` (TIME_NEVER: all), oldest first. */
void requests_fail(struct replica *r, struct list *requests, uint64_t until, enum status status);
/* The earlier of `wake` and the first deadline. */
uint64_t requests_wake(const struct list *requests, uint64_t wake);

/* status.c */
/* Who speaks for the cluster: its leader, and where the engine has none, the lessor of leases. */
uint16_t replica_speaker(const struct replica *r);
void histogram_add(struct histogram *histogram, uint64_t first, uint64_t value);

#endif
