/*
 * State shared by the files of a run with a move, in which a key prefix migrates from a source
 * cluster to a target. README.md describes the stages, the oracles and each file.
 */
#ifndef SYNOD_SIM_MOVE_INTERNAL_H
#define SYNOD_SIM_MOVE_INTERNAL_H

#include "service/kv/command.h"
#include "service/shard/command.h"
#include "sim/internal.h"
#include "sim/move/move.h"

#define AREA_KEYS 6U
#define MOVERS_MAX 2U
#define HELD_MAX 8U
#define ALARMS_MAX 32U
#define BACKUPS_MAX 8U

enum side {
    SOURCE,
    TARGET,
    SIDES
};

/* The keys that move, and those that stay. When the source is an etcd, only the first are used. */
enum area {
    INSIDE,
    OUTSIDE,
    AREAS
};

enum stage {
    STAGE_FAULTS,   /* until both clusters have recovered */
    STAGE_ORPHANED, /* all movers are dead, and an owner must accept a write */
    STAGE_FINISH,   /* a mover without faults must complete the move */
    STAGE_MOVED,    /* clients use the target */
    STAGE_DRAIN,    /* watchers must catch up, and short leases must expire */
    STAGE_OVER,
};

/* --- Calls ----------------------------------------------------------------------------------- */

enum call_kind {
    CALL_WRITE,  /* command */
    CALL_READ,   /* area; linearizable */
    CALL_WATCH,  /* area, from, limit: the next events that the member has */
    CALL_RENEW,  /* lease */
    CALL_LOCATE, /* the record of the move; linearizable, like the following */
    CALL_BASE,   /* the prefix's keys at the compaction revision */
    CALL_LEASES,
    CALL_ALARMS, /* only at etcd, like the following */
    CALL_RAISE,  /* alarm, alarm_id */
    CALL_CLEAR,  /* alarm_id */
};

/* A late call does the most harm right after one of these steps, so it waits for one. */
enum cue {
    CUE_FREEZE,
    CUE_LEASES, /* during a freeze */
    CUE_COMMIT,
    CUE_ALL,
};

enum outcome {
    OUTCOME_OK,
    OUTCOME_REFUSED,
    OUTCOME_NOT_SENT,
    OUTCOME_UNKNOWN,
};

/* Everything that it points to lasts until the end of the run. */
struct answer {
    enum outcome outcome;
    enum refusal refusal;
    int64_t revision;  /* of the header; for WATCH, all events up to it are included */
    int64_t compacted; /* BASE; WATCH if it is refused as COMPACTED */
    int64_t ttl;
    struct kv *kvs; /* version 0 is a deletion */
    struct lease_info *leases;
    uint64_t *alarms;
    uint32_t count; /* of one of those three */
    struct shard record;
    bool has_proof;
};

struct call {
    enum call_kind kind;
    enum side side;
    bool scoped; /* it comes through a proxy */
    enum area area;
    struct command command;
    int64_t from;
    uint32_t limit; /* revisions */
    int64_t lease;
    enum alarm_kind alarm;
    uint64_t alarm_id;
    bool late;                       /* it is held back on its way, perhaps beyond its timeout */
    uint64_t pause_ns;               /* the caller stalls for this long before it sees the answer */
    void (*done)(struct call *call); /* called once, from the event loop */
    void *owner;
    uint64_t token;
    struct answer answer;

    /* The rest belongs to call.c and front.c. */
    struct move *move;
    struct request request;
    struct list link; /* while its member is paused */
    uint32_t index;
    enum cue cue;
    bool arrived;
    bool answered;
    int64_t foreign_lease;
};

/* --- What the oracles know ------------------------------------------------------------------- */

struct change {
    uint32_t key;
    int64_t mod;
    int64_t create;
    int64_t version; /* 0: the key does not exist */
    int64_t lease;
    uint64_t value;
};

/* The history of an area, across both clusters. */
struct ledger {
    struct change *changes;
    uint32_t count;
    uint32_t capacity;
    struct change keys[AREA_KEYS];
    int64_t shown;    /* the highest revision that the area's clients have seen */
    int64_t complete; /* the latest change that was acknowledged or read */
};

struct lease {
    int64_t id;
    int64_t ttl;
    bool follows;     /* it moves: it has the prefix's mark, or had moving keys at the decision */
    bool lent[AREAS]; /* another client has tried to attach a key of that area */
    int64_t outside_revision; /* of the last acknowledged put outside the prefix with it */
    bool acknowledged;
    bool revoking;
    bool exists[SIDES];
    uint64_t promised_ns; /* its holder may rely on it until then */
    uint64_t ended_ns;    /* at the cluster that owns it; 0: it has not ended */
    uint64_t ended_step;
};

struct etcd {
    struct alarm alarms[ALARMS_MAX];
    uint32_t alarms_count;
    uint64_t *expiry_ns; /* by lease ID */
    uint32_t expiry_capacity;
};

struct move {
    struct sim *sim;         /* the target, which also runs the events of clients and movers */
    struct sim *sims[SIDES]; /* the source is NULL if it is an etcd */
    const struct sim_options *options;
    struct sim_result *result;
    struct mem *mem;
    struct arena arena;
    struct arena scratch;
    struct prng prng;
    struct bytes prefix;
    enum stage stage;
    uint64_t stage_ns;
    struct etcd etcd;

    /* Each cluster as one atomic state machine, which applies an entry as soon as it is chosen. */
    struct machine *machines[SIDES];
    struct machine *backups[SIDES][BACKUPS_MAX]; /* restored; the latest records of the move */
    uint32_t backups_count[SIDES];
    struct list waiting[SIDES]; /* calls at paused members */
    struct call *held[HELD_MAX];
    struct watch *watches;
    struct mover *movers;
    bool target_known; /* a RECEIVE was acknowledged */
    bool probed;       /* a write that began in this stage was acknowledged */
    bool finished;     /* a mover has seen the target active */

    struct ledger ledgers[AREAS];
    struct lease **leases; /* see lease_of */
    uint32_t leases_count;
    uint32_t leases_capacity;
    int64_t *written; /* by value: the revision of the write, or 0 */
    uint32_t values;
    uint32_t values_capacity;
    int64_t revisions[SIDES]; /* before the command that is being judged */
    uint64_t step;            /* commands applied, on both sides */
    uint64_t frozen_step;
    bool decided;          /* the source has given up the prefix */
    uint64_t activated_ns; /* 0: the target is not active yet */
};

static inline bool from_etcd(const struct move *move)
{
    return move->sims[SOURCE] == NULL;
}

static inline uint64_t move_now(const struct move *move)
{
    return sim_now(move->sim);
}

/* keys.c */
struct bytes area_key(enum area area, uint32_t key);
struct key_range area_range(enum area area);
enum area key_area(struct bytes key);
uint32_t key_index(struct bytes key);
/* The answer to a WATCH. */
void events_read(struct move *move, struct store *store, const struct call *watch,
                 struct answer *ret_answer);
/* Revision 0 is the current one. */
void keys_read(struct move *move, const struct store *store, enum area area, int64_t revision,
               struct answer *ret_answer);

/* call.c */
/* Sends a copy of the call. */
void call_dispatch(struct move *move, const struct call *call);
/* Sends call->answer back. */
void call_answer(struct call *call, enum outcome outcome);
/* Answers with OK or REFUSED. */
void call_conclude(struct call *call, enum refusal refusal);
/* Lets the late calls arrive that wait for this cue. */
void calls_release(struct move *move, enum cue cue);
void calls_resume(struct move *move, enum side side, uint32_t index);

/* front.c */
void front_serve(struct call *call, struct replica *replica);
/* Answers a read-only call, without checking the fence. */
void front_read(struct call *call, struct machine *machine);

/* etcd.c */
void etcd_serve(struct call *call);
void etcd_tick(struct move *move);

/* log.c */
/* Appends the machine's next entry, with this one command. */
void log_entry(const struct machine *machine, const struct command *command, struct buffer *entry);
/* Applies an entry to that side's machine, and shows each command to the oracles. Returns the
 * refusal of the last one. */
enum refusal log_apply(struct move *move, enum side side, uint64_t slot, struct bytes entry);

/* proxy.c */
struct proxy {
    enum side side; /* where it believes the prefix to be */
};
/* Like call_dispatch, but it finds the owner. Several calls may share a proxy. */
void proxy_send(struct move *move, struct proxy *proxy, const struct call *call);

/* clients.c, watches.c */
void clients_start(struct move *move);
void watchers_start(struct move *move);
bool watchers_current(const struct move *move);

/* mover.c */
void movers_start(struct move *move);
void movers_kill(struct move *move);
/* Runs one mover without faults: to the end of the move, or to undo a move from etcd. */
void mover_run(struct move *move, bool abort);

/* oracle.c */
void judge_applied(struct move *move, enum side side, const struct command *command,
                   const struct result *result);
void judge_backup(struct move *move, enum side side);
void judge_snapshot(struct move *move, enum side side);

/* restore.c */
/* Takes ownership of the machine. */
void restore_keep(struct move *move, enum side side, struct machine *restored);
void restore_judge(struct move *move);

/* ledger.c */
/* A value that no other write has. */
struct bytes ledger_value(struct move *move);
/* Applies a put, deletion or transaction that a cluster has accepted. */
void ledger_apply(struct move *move, const struct command *command, int64_t revision);
void ledger_delete(struct move *move, enum area area, uint32_t key, int64_t revision);
/* Do the keys in the answer equal those of the ledger at that revision? */
bool ledger_matches(const struct ledger *ledger, int64_t revision, const struct answer *keys);
/* Are the events in the answer exactly the ledger's, from that revision to the answer's? */
bool ledger_continues(const struct ledger *ledger, int64_t from, const struct answer *events);
/* The revision of the last change up to this one; 0: none. */
int64_t ledger_last(const struct ledger *ledger, int64_t revision);

/* leases.c */
struct lease *lease_new(struct move *move, int64_t ttl, bool scoped);
struct lease *lease_of(const struct move *move, int64_t id);
/* A put outside the prefix with this lease was acknowledged. */
void lease_attached_outside(struct move *move, int64_t id, int64_t revision);
void leases_applied(struct move *move, enum side side, const struct command *command);
void leases_decided(struct move *move);
void leases_activated(struct move *move);
/* A grant or renewal that was sent at `sent_ns` was answered with that TTL. */
void lease_answered(struct move *move, struct lease *lease, bool scoped, uint64_t sent_ns,
                    int64_t ttl);
#define LEASE_TTL_SHORT 3
/* Have all leases with at most that TTL ended? */
bool leases_expired(const struct move *move);

#endif
