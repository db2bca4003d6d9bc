/* The simulator to itself: the cluster, its members, its links, and the queue of what happens next.
 *
 * Invariant: everything happens in the order of (virtual time, sequence), and the sequence
 * is given in the order in which things were asked for. */
#ifndef SYNOD_SIM_INTERNAL_H
#define SYNOD_SIM_INTERNAL_H

#include <setjmp.h>

#include "sim/disk.h"
#include "sim/draw.h"
#include "sim/pool.h"
#include "sim/run.h"

#define US UINT64_C(1000)
#define MS UINT64_C(1000000)
#define SECONDS (1000 * MS)

/* --- cluster.c: events ----------------------------------------------------------------------- */

enum sim_event_kind {
    EVENT_CALL,   /* fn(owner, argument) */
    EVENT_PACKET, /* at: a packet that arrives */
    EVENT_DISK,   /* place, argument: the first job of this queue is done */
    EVENT_BOOT,   /* place, argument: start it, if its life is still this one */
    EVENT_LINK,   /* place -> argument: something about this link is due */
};

struct sim_event {
    enum sim_event_kind kind;
    uint32_t index;
    uint64_t argument;
    void *at;
    void (*fn)(void *owner, uint64_t argument);
};

struct event_key {
    uint64_t time;
    uint64_t sequence;
    uint32_t slot; /* in events.items */
};

struct events {
    struct event_key *heap;
    struct sim_event *items;
    uint32_t *unused;
    uint32_t count;
    uint32_t capacity;
    uint32_t unused_count;
};

struct due {
    uint64_t at; /* TIME_NEVER: nothing */
    uint64_t sequence;
};

/* --- member.c -------------------------------------------------------------------------------- */

enum member_state {
    MEMBER_DOWN,
    MEMBER_BOOTING,
    MEMBER_UP,
    MEMBER_STOPPING, /* was asked to stop, and still serves */
    MEMBER_DRAINING, /* halted; waits for its disk */
};

/* How a process ends. */
enum death {
    DEATH_KILL,  /* the page cache stays */
    DEATH_POWER, /* it does not */
};

struct sim_member {
    struct world world;
    struct sim *sim;
    uint32_t index;
    enum member_state state;
    struct pool pool; /* the memory of the process */
    struct sim_disk disk;
    struct list queues[DISK_QUEUES]; /* of disk jobs; the first is being done */
    struct identity identity;
    member_set absent;        /* founders that it is told to begin without */
    bool sovereign;           /* its disk may be in an era in which it decides without any other */
    bool told_to_join;        /* it ended, and said that it is to come anew with an empty disk */
    bool alone;               /* it gives the others up (replica_config) */
    uint16_t cluster_version; /* what its program knows; 0: all that there is */
    struct replica *replica;  /* NULL: down */
    struct world_events world_events;
    struct replica_observer observer;
    uint64_t life;
    uint64_t boot_at;                /* a start is planned; TIME_NEVER: none */
    uint64_t boot_jobs;              /* disk jobs of this start so far */
    bool boot_struck;                /* some of them were made to fail */
    bool spare;                      /* it has not joined yet */
    bool left;                       /* it was removed, and says so */
    bool early;                      /* it runs under the identity of a cluster of its own */
    bool adopts;                     /* `identity` is yet to be written over that on its disk */
    bool inherited;                  /* its disk still has the log of another identity */
    struct sim_member *successor;    /* that has been given its address; NULL: none is known */
    struct identity told;            /* the identity that it is about to take */
    uint32_t peers;                  /* machines that it connects to, and listens to; a bit each, */
    uint32_t dials[SIM_MEMBERS_MAX]; /* and at which of their ports */
    uint32_t only_port;              /* at which it listens; SIM_PORTS: at all */
    char url[SIM_URL_MAX];
    bool moved; /* its next start has the override for a copied directory */
    bool paused;
    bool installing;         /* its replica was, after the last turn */
    uint64_t first_slot;     /* was complete when its log began, so every answer must include it */
    bool in_turn;            /* its fronts look at it */
    bool resumed;            /* after a pause, its fronts come first */
    bool stopped;            /* the replica says that it may be halted */
    bool old_disk;           /* an earlier disk was put back since the last wipe */
    bool born;               /* a log and an identity were made on this disk */
    bool founded;            /* it knows durably with which disks the cluster began */
    bool lost;               /* its disk was wiped, damaged or restored, and it cannot vote yet */
    uint64_t lost_life;      /* in this life, or behind it */
    bool honest;             /* when it started, its disk showed all that is wrong with it */
    bool aged;               /* the disk was put back, and it does not know yet */
    bool voted;              /* it has had a vote, durably, since it lost what it knew */
    bool mislaid;            /* the backup is all that it had when it got an empty disk */
    bool mistaken;           /* the disk is another member's */
    struct sim_disk backup;  /* a copy of its disk, */
    uint64_t backup_life;    /* made in this life, or behind it; 0: none */
    bool halted;             /* it said that its disk is damaged, and ended for good */
    bool healed;             /* one of the quorum that must make progress */
    uint64_t batches_before; /* of its own that were applied by then */
    struct sim_event *waiting; /* events that came while it was paused, in order */
    uint32_t waiting_count;
    uint32_t waiting_capacity;
    uint64_t start; /* the number of this life, as it was seen; 0: not yet */
    uint32_t met;   /* who has met it durably, a bit each */

    /* Its clock: local = base_local + (true - base_true) * (1 + drift / a million). */
    uint64_t base_local;
    uint64_t base_true;
    int64_t drift;
    uint64_t timer_local; /* what it armed; sim->timers has the same as true time */
    uint64_t turns;
    uint64_t blocked_until; /* a slow apply ends then; the rest of its step happens at that time */
    uint64_t apply_ns;      /* how long the entry that is being applied takes */
    uint64_t cpu_ns;        /* spent in slow applies */
    uint64_t disk_slow_until;
    uint64_t disk_full_until;
    enum sickness sickness;
    uint64_t severity; /* bytes a second if it is throttled; otherwise a sync's time, or a period */
    uint32_t disk_hangs; /* a bit for each queue: its jobs are not done */
};

/* slow_apply.c: the longest time that an entry takes; and before and after a member applies it. */
uint64_t slow_apply_allowance(struct world *world, struct bytes entry);
void slow_apply_begin(struct sim_member *m, struct bytes entry);
void slow_apply_end(struct sim_member *m);

/* --- network.c ------------------------------------------------------------------------------- */

/* From one member to another: a connection of its own. */
struct link {
    bool cut;            /* nothing arrives any more, and nobody is told */
    bool up;             /* the sender has a connection */
    uint64_t lives[2];   /* of sender and receiver, when it was made */
    uint64_t clog_until; /* what is sent waits */
    uint64_t arrival;    /* of the last message that keeps the order */
    uint64_t busy_until; /* a slow link has transmitted all that was sent by then */
    uint64_t bytes_sent;
    uint64_t bytes_received;
    uint64_t due; /* an EVENT_LINK is under way for this time; 0: none */
};

/* --- nemesis.c ------------------------------------------------------------------------------- */

enum phase {
    PHASE_SAFETY,   /* everything may fail */
    PHASE_LIVENESS, /* a quorum is healed, the others stay as they are */
    PHASE_RECOVERY, /* all are healed that can be */
    PHASE_SICKNESS, /* a minority stays sick; PHASE_RECOVERY follows again */
    PHASE_QUIET,    /* the clients ask nothing any more */
    PHASE_OVER,
};

struct nemesis {
    uint32_t era; /* in which a quorum was healed */
    bool star;    /* of those, only one hears all others */
    enum phase phase;
    uint64_t since;    /* this phase began */
    uint64_t deadline; /* and must have reached its end */
    uint64_t target;   /* the slot that the healed members must reach; 0: not known yet */
    uint64_t quiet_since;
    uint64_t quiet_slot;
    uint64_t partition; /* number of the last one */
    bool partitioned;   /* it is on */
};

/* --- sick.c ---------------------------------------------------------------------------------- */

struct sick_write {
    struct request request;
    uint64_t life;     /* of the member that it was submitted to */
    uint64_t since_ns; /* 0: it has ended */
    uint64_t next_ns;
    bool failed;
};

struct sick {
    uint64_t began_ns;   /* 0: no member has fallen sick yet */
    uint64_t steady_ns;  /* since when the healthy members serve without a fault */
    uint64_t drained_ns; /* when throttled links will have sent what they held at the cure */
    uint64_t served_ns;  /* when they had first been steady for long enough; 0: not yet */
    bool long_run;
    uint32_t starved; /* a bit for each machine that has had that sickness */
    uint32_t ticks;   /* since then */
    uint32_t unsteady_ticks;
    const struct sim_member *leader;
    struct ballot ballot;
    struct sick_write writes[SIM_MEMBERS_MAX];
};

enum sick_outcome {
    SICK_WAITING,
    SICK_SERVED,
    SICK_UNSERVED,
};

#define SIM_ERAS 256u

struct sim {
    struct sim_options options;
    const struct engine_ops *engine; /* NULL: the one that the options name */
    struct pool pool;                /* the memory of the run */
    struct prng streams[STREAM_COUNT];
    uint64_t now;
    uint64_t sequence;
    uint64_t events_done;
    uint64_t blocked_ns;
    struct events events;
    /* What is due to members, apart from them so that looking for the next is quick. */
    struct due timers[SIM_MEMBERS_MAX];
    struct due turns[SIM_MEMBERS_MAX];
    uint32_t paused;            /* a bit for each */
    uint16_t engines[SIM_ERAS]; /* which runs each era, for the trace */
    struct sim_member members[SIM_MEMBERS_MAX];
    struct link links[SIM_MEMBERS_MAX][SIM_MEMBERS_MAX];
    const char *seeds[SIM_MEMBERS_MAX]; /* the current address of each machine */
    uint64_t addresses_slot;            /* of the log, which these reflect */
    struct nemesis nemesis;
    struct sick sick;
    struct era newest; /* that any member has entered, */
    struct configuration before;
    struct workload *workload;
    struct oracle *oracle;
    struct divergence *divergence; /* NULL: members send no reports */
    struct move *move;             /* NULL: this run has none */
    const char *label;             /* in the trace of a run with two clusters; else NULL */
    uint64_t hash;
    struct sim_member *running; /* whose product code is on the stack */
    bool over;
    bool judged;
    bool compression_forced; /* see compression_upgrade_all */
    bool violated;
    bool panicked;
    struct sim_result *result;
    jmp_buf crash; /* out of the code of the member that runs, to the event loop */
    enum death crash_as;
    jmp_buf exit; /* out of the run */
    uint64_t packets_flying;
    uint64_t moment_events; /* at this very time */
    uint64_t fatals;        /* members that ended because of their disk */
};

/* divergence.c */
void divergence_start(struct sim *sim);
/* False while a member has yet to notice that a difference began or ended. */
bool divergence_settled(const struct sim *sim);

/* sick.c */
/* Makes a minority sick, once in a run. False if the run has no sickness, or no member to spare. */
bool sickness_begin(struct sim *sim);
/* Lets the healthy members write, and judges their service. */
enum sick_outcome sickness_watch(struct sim *sim);
/* A member that is cut from the leader need not be served if no healthy voter reaches more members
 * than the leader does; it could then just as well be the sick one. Only a voter counts that can
 * take over: by a transfer, or elected by members that all reach each other. */
bool sickness_excuses(const struct sim *sim, const struct sim_member *m,
                      const struct sim_member *leader);
/* Ends all but the cuts of its links, and a pause. */
void sickness_cure(struct sim_member *m);

/* regions.c */
/* What a message takes at least. */
uint64_t regions_delay_ns(const struct sim_options *options, uint32_t from, uint32_t to);

/* addresses.c */
void addresses_init(struct sim *sim, uint32_t index);
/* SIM_PORTS: it is not an address of that machine. */
uint32_t addresses_port(uint32_t index, struct bytes address);
bool addresses_listens(const struct sim_member *m, uint32_t port);
void addresses_move(struct sim *sim, uint32_t index, uint32_t port);
void addresses_tick(struct sim *sim);
void addresses_ask(struct sim_member *m, const char *url, struct bytes question);

/* rejoin.c */
void rejoin_tick(struct sim *sim);
/* replica_config.on_replaced */
void rejoin_on_replaced(void *owner, const struct identity *identity);
/* Is this spare machine, whose identity that is, waiting for the disk of a removed member? */
bool rejoin_awaits_disk(const struct sim_member *m, const struct identity *identity);

/* churn.c */
uint32_t sim_founders(const struct sim *sim);
void churn_init(struct sim *sim);
void churn_on_era(struct sim *sim, const struct era *era);
bool member_decides_alone(const struct sim_member *m, const struct era *era);
/* Could these machines (a bit each) decide, whatever the others do? */
bool machines_decide(const struct sim *sim, uint32_t machines);
/* Do any two quorums meet among them, so that whoever has lost its data gets its vote back? */
bool machines_remember(const struct sim *sim, uint32_t machines);
uint32_t machines_voting(const struct sim *sim);
/* Is it a member, as the newest era says? */
bool member_belongs(const struct sim_member *m);
/* Lets those in that have a place, and ends those that have none any more. */
void churn_tick(struct sim *sim);
/* The last word: do all members have the same addresses? */
void churn_judge(struct sim *sim);

/* cluster.c */
void loop_init(struct sim *sim);
/* Plans an event. */
void event_push(struct sim *sim, uint64_t time, const struct sim_event *event);
/* Runs until sim->over. */
void loop_run(struct sim *sim);
/* Runs two clusters on one clock, until both are over. */
void loop_run_both(struct sim *a, struct sim *b);

/* member.c */
void member_init(struct sim *sim, uint32_t index);
void member_boot(struct sim_member *m);
/* Plans a start after so long. */
void member_boot_later(struct sim_member *m, uint64_t delay);
void member_die(struct sim_member *m, enum death how);
/* Asks it politely. */
void member_stop(struct sim_member *m);
/* After product code ran: carries on a polite stop. */
void member_settle(struct sim_member *m);
void member_pause(struct sim_member *m);
void member_resume(struct sim_member *m);
void member_wipe(struct sim_member *m);
/* The disk that it had before it was wiped is there again. */
void member_find(struct sim_member *m);
/* The disk is what it was when the copy was made. */
void member_restore(struct sim_member *m);
/* The same, copied file by file: the member can tell. */
void member_restore_files(struct sim_member *m);
/* Somebody takes the wrong disk. */
void member_mistake(struct sim_member *m, const struct sim_member *other);
/* What can be seen of its memory: has it its vote back? */
void member_note(struct sim_member *m);
void member_drift(struct sim_member *m, int64_t drift);
void member_jump(struct sim_member *m, uint64_t forward);
uint64_t member_clock(const struct sim_member *m);
/* What its disk does wrong has to be looked at again. */
void member_faults_changed(struct sim_member *m);
/* May its disk be damaged for good? It counts as lost then. */
bool member_may_damage(struct sim_member *m);
void member_want_turn(struct sim_member *m);
void member_turn(struct sim_member *m);
void member_timer(struct sim_member *m);
void member_disk_done(struct sim_member *m, uint64_t queue);
/* It is up, and nothing keeps it from working. */
bool member_works(const struct sim_member *m);
/* It is not to be missed: it has lost what was on its disk, and perhaps does not know it yet. */
bool member_gone(const struct sim_member *m);
/* Ends the process of the member whose code is running, now. */
void member_vanish(struct sim_member *m, enum death how) __attribute__((__noreturn__));
/* A point at which it may crash. */
void member_crash_point(struct sim_member *m);
/* How many may be lost for good besides those that are. */
bool members_may_lose(const struct sim *sim, uint32_t index);
/* Those that remember all that they promised, and have promised something. */
uint32_t machines_whole(const struct sim *sim);
/* All know how the cluster began. Before that no disk may be lost: nobody else could say it. */
bool members_founded(const struct sim *sim);

/* world.c */
void world_init(struct sim_member *m);
/* From the local deadline that it armed, to true time. */
void member_set_timer(struct sim_member *m);

/* network.c */
void network_send(struct sim *sim, uint32_t from, uint32_t to, struct bytes head,
                  struct blob *entry);
/* What the member at `place` can see of its links with a peer. */
struct world_link network_link_state(struct sim *sim, uint32_t index, uint32_t peer);
void network_deliver(struct sim *sim, void *packet);
void network_drop(struct sim *sim, void *packet);
/* Whom this member knows. */
void network_peers_changed(struct sim *sim, uint32_t index);
void network_member_up(struct sim *sim, uint32_t index);
void network_member_died(struct sim *sim, uint32_t index, enum death how);
void network_link_due(struct sim *sim, uint32_t from, uint32_t to);
void network_cut(struct sim *sim, uint32_t from, uint32_t to, bool cut);
void network_clog(struct sim *sim, uint32_t from, uint32_t to, uint64_t until);

/* nemesis.c */
void nemesis_start(struct sim *sim);

/* trace.c */
/* What happened, of the kinds that happen all the time. */
enum trace_kind {
    TRACE_ARRIVE,
    TRACE_SEND,
    TRACE_TIMER,
    TRACE_DISK,
    TRACE_APPLIED,
    TRACE_KINDS,
};
void trace_begin(struct sim *sim);
void trace_fold(struct sim *sim, enum trace_kind kind, uint32_t index, uint64_t a, uint64_t b);
void trace_message(struct sim *sim, enum trace_kind kind, uint32_t index, uint32_t peer,
                   struct bytes head, uint64_t entry_size);
/* For a witness alone: a message will never arrive; an engine writes or delivers an entry. */
void trace_loss(struct sim *sim, uint32_t from, uint32_t to, struct bytes head);
void trace_effect(struct sim *sim, uint32_t index, const struct effect *effect);
/* A line of text for people alone. */
void trace_note(struct sim *sim, uint32_t index, const char *what, const char *more);

#endif
