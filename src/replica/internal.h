/* The replica to itself; README.md lists its files. Each part has a state of its own, which only
 * the file that is named beside it touches (script/lint layers); the others call its functions. */
#ifndef SYNOD_REPLICA_INTERNAL_H
#define SYNOD_REPLICA_INTERNAL_H

#include "replica/attachment.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

#define ENTRY_RECORD_OVERHEAD 256u /* what the engine writes beside the entry, at most */
/* Members of one data center, virtual machines included: a hundredth is a thousand times what a
 * quartz does. */
#define LEASE_DRIFT 10000U

#define COMPLAINT_NS (5 * SECOND) /* between two lines of the log about the same trouble */
#define RECORD_METADATA (RECORD_HOST + 1)
#define RECORD_ERA (RECORD_HOST + 2)
#define RECORD_FOUNDING (RECORD_HOST + 3)

struct contact {
    uint16_t node;  /* whose it is: places change with the era */
    uint64_t stamp; /* of its last report, by its own clock */
    struct replica_contact known;
};

struct replica {
    struct replica_config config;
    struct world *world;
    struct mem *mem;
    struct replica_observer observer;
    struct replica_hooks hooks;
    uint16_t self;     /* its node number */
    struct era era;    /* that the engine is of */
    uint64_t alive_ns; /* when it was opened */
    const struct engine_ops *ops;
    void *engine;
    size_t engine_size;
    struct effects *effects;
    bool booting;
    bool stepping;
    bool started;
    bool failed; /* or halted, or retired: it does nothing any more */
    bool diverged;
    bool ready_told;
    bool store_work;    /* compaction has more to do */
    uint64_t retire_ns; /* when one that has diverged falls silent */
    struct journal *journal;
    struct machine *machine;
    struct snapshot_mark mark;     /* the engine's, of the slot that was applied last */
    struct snapshot_info snapshot; /* the newest that is published */
    struct snapshot_config snapshot_config;

    enum role role;
    uint16_t leader;
    struct ballot ballot;
    uint16_t lessor_node; /* who times the leases, as the log says; NODE_NONE: nobody yet */
    uint64_t lessor_round;
    uint64_t term;                   /* the highest round of a leader that this start has known */
    struct engine_counters counters; /* of the engines before this one */
    uint64_t leaderless_since;       /* 0: there is a leader */
    uint64_t armed;
    uint64_t request_timeout_ns;

    struct members members;     /* members.c */
    struct discovery discovery; /* discovery.c */
    uint64_t level_complain_ns; /* version.c */
    uint16_t level_lowest;      /* of the members that this incarnation has met; 0: none */
    struct contact contacts[MEMBERS_MAX];
    struct changes changes;      /* change.c */
    struct handover handover;    /* handover.c */
    uint64_t rank_ns;            /* nothing is done for the sake of a rank before */
    struct metadata metadata;    /* metadata.c, recovery.c, legacy.c */
    struct greetings greetings;  /* recovery.c */
    struct origin origin;        /* origin.c */
    struct founding founding;    /* bootstrap.c */
    uint64_t claimed;            /* the last record of the engine, or what was found at the start */
    struct list gate;            /* gate.c */
    struct proposals proposals;  /* batches.c */
    struct reads reads;          /* reads.c */
    struct lessor_claims lessor; /* lessor.c */
    struct timekeeper timekeeper; /* clock.c */
    struct catchup catchup;       /* fetch.c */
    struct download download;     /* download.c */
    struct source source;         /* source.c */
    uint64_t links_polled_ns;     /* links.c */
    struct snapshots snapshots;   /* snapshots.c */
    struct space space;           /* quota.c */
    uint64_t digest_slot;         /* last digest point that was stated */

    struct request publish; /* makes this member's name and addresses known */
    void *stop_owner;
    void (*stopped)(void *owner);
    uint64_t stop_deadline;

    struct replica_counts counts;
    uint64_t compact_began_ns; /* 0: no compaction is under way */
    uint64_t apply_began_ns;   /* of the entry that is being applied */
};

/* replica.c */
void replica_step(struct replica *r, struct input input);
/* Sends off what was collected. Called once a turn of the loop, and after the timer. */
void replica_turn(void *owner);
/* With members of a JSON object, each behind a comma. */
void replica_log_with(const struct replica *r, enum log_level level, const char *message,
                      const char *format, ...) PRINTF_LIKE(4);
struct engine_status replica_engine(const struct replica *r);
/* What the engine knows of that member; zeros if it is no peer. */
struct engine_peer replica_peer(const struct replica *r, uint16_t node);
/* Appends a record of the host's own to the log; returns its lsn. */
uint64_t replica_record(struct replica *r, uint8_t type, struct bytes head, struct blob *entry);
/* Who takes proposals now; NODE_NONE: nobody. */
uint16_t replica_proposer(const struct replica *r);
void replica_fail(struct replica *r, const char *what);
/* Listens to the machine's results and leases: after boot and after a snapshot replaced it. */
void replica_listen(struct replica *r);
/* Does more wait for this member's disk than it should? Then it proposes nothing, and drops what
 * others send, as a link could lose it: they send again. */
bool replica_disk_lags(const struct replica *r);

/* life.c */
/* As replica_halt, but it goes on telling how it is. */
void replica_retire(struct replica *r);

/* request.c */
/* Done with OK, and a result that has only that. */
void request_refuse(struct request *request, enum refusal refusal);

/* status.c */
/* A report has come from the member at this place of the era. */
void contact_on_report(struct replica *r, int place, const struct message *message);
/* Who speaks for the cluster: its leader, and where the engine has none, the lessor of leases. */
uint16_t replica_speaker(const struct replica *r);

/* links.c */
/* All zeros if there is no such peer. */
struct world_link links_state(const struct replica *r, uint16_t node);
/* True if a message from that peer has partly arrived, and bytes came within this time. */
bool links_receiving(const struct replica *r, uint16_t node, uint64_t within_ns);
/* Once a turn, before the engine's timers: tells the engine which links are busy. */
void links_poll(struct replica *r, uint64_t now);

/* gate.c */
/* At once. Era, start and log are filled in. */
void replica_send(struct replica *r, uint16_t to, struct message *message, struct blob *payload);
/* What an engine says: `kind` is MESSAGE_ENGINE or MESSAGE_FOUNDING. */
void gate_send(struct replica *r, enum message_kind kind, uint16_t to, struct bytes head,
               struct blob *entry);
void gate_open(struct replica *r, uint64_t lsn_durable);
void gate_clear(struct replica *r);
void gate_init(struct replica *r);

/* attachment.c */
/* Does nothing while the replica boots: nothing is attached yet. */
void replica_notify(struct replica *r, enum replica_notice notice);

#endif
