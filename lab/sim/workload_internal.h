/*
 * State that the files of the workload share.
 *
 * - workload.c: the client loop, which picks a member, sends a request, and waits or times out
 * - workload_ask.c: generates puts, reads, deletions, transactions and compactions
 * - workload_answer.c: checks answers against the reference model, and records them in the history
 * - workload_lease.c: grants, renews, queries and revokes leases, and checks their expiry
 * - workload_watch.c: watchers
 * - workload_judge.c: the final checks
 *
 * All their random numbers come from STREAM_WORKLOAD.
 */
#ifndef SYNOD_SIM_WORKLOAD_INTERNAL_H
#define SYNOD_SIM_WORKLOAD_INTERNAL_H

#include "check/history.h"
#include "sim/oracle_internal.h"
#include "sim/workload.h"
#include "store/store.h"

#define WORKLOAD_MS UINT64_C(1000000)
#define WORKLOAD_S (1000 * WORKLOAD_MS)
#define NOWHERE UINT32_MAX
#define TXN_OPS_MAX 128u

enum ask_kind {
    ASK_WRITE,    /* put, delete, transaction: through the log */
    ASK_READ,     /* a range, linearizable */
    ASK_STALE,    /* a range of the member's own state */
    ASK_TXN_READ, /* a transaction that only reads */
    ASK_COMPACT,
    ASK_GRANT,
    ASK_REVOKE,
    ASK_RENEW,
    ASK_QUERY,
    ASK_TRANSFER,
    ASK_ERA,
    ASK_MEMBER,
    ASK_ALARM, /* clears the NOSPACE alarm */
    ASK_USERS,
    ASK_KINDS,
};

/* A pending request. What it points to is allocated in the workload's arena. */
struct ask {
    struct request request;
    struct list link; /* in workload.asks */
    struct workload *workload;
    enum ask_kind kind;
    uint32_t client;
    uint32_t index;
    uint64_t number;
    uint64_t call_ns;
    bool submitting;   /* inside the submit call, where a failure is definite */
    bool waiting;      /* not submitted yet, because its member is paused */
    bool covered;      /* it reads within its member's prefixes */
    bool recorded;     /* it is in the history */
    uint32_t history;  /* its index there */
    uint64_t complete; /* the highest slot that clients had seen when it began */
    int64_t revision;  /* the highest that any member had applied then */
    struct command command;
    int64_t lease;
    uint32_t epoch; /* of the lease */
};

struct client {
    uint32_t index;         /* its preferred member */
    struct ask *ask;        /* NULL: idle */
    bool planned;           /* a wake-up is scheduled; a second one would multiply */
    bool sleeping;          /* the safety phase's request budget is used up */
    uint32_t cleanup_steps; /* remaining steps to recover from NOSPACE */
    bool holder;            /* it keeps a lease and renews it repeatedly */
    int64_t held;           /* that lease; 0: none */
    uint32_t held_epoch;
    int64_t probe;    /* a lease that it revoked, which must not be renewable; 0: none */
    uint64_t wake_at; /* time of its next request; 0: after a random pause */
    /* The last version that it saw, which its compare-and-swaps expect. */
    uint32_t seen_key;
    int64_t seen_mod;
    struct bytes seen_value;
};

/* A lease as clients know it. */
struct known_lease {
    int64_t id;
    int64_t ttl;
    uint32_t epoch;       /* increases when the id is granted again */
    uint32_t revocations; /* sent and not yet answered */
    bool granted;         /* the grant was acknowledged */
    uint64_t slot;        /* the slot of the grant */
    uint64_t alive_until; /* it must not expire before this true time */
    uint64_t asked_ns;    /* time of the last request or answer about it */
    bool revoking;        /* a revocation was sent, so it may end at any time */
};

struct watch {
    struct workload *workload;
    struct watcher *watcher; /* NULL: closed */
    uint32_t index;          /* NOWHERE: closed */
    uint32_t number;         /* counts openings, to ignore a wake-up for an earlier one */
    struct key_range range;
    bool no_put;
    bool no_delete;
    bool previous;
    bool ready;
    bool lazy;     /* reads its events only occasionally */
    int64_t first; /* its start revision */
    int64_t next;  /* all earlier revisions were delivered or filtered out */
    uint32_t at;   /* cursor: the model's first event not yet examined */
    uint32_t left; /* batches until it switches to another range */
};

/* A write whose outcome no client learned. */
struct lost_write {
    uint32_t history;
    struct command command;
    const struct truth_lease *expired; /* set if it is this lease's expiry, not a request */
};

/* The clients of a service, with their oracles: a row of workload_parts. */
struct workload_part {
    /* Returns the `part` argument of the other functions, allocated from the run's memory, or NULL
     * if this run does not use the service. */
    void *(*start)(struct workload *w);
    /* Like the functions of the same names in workload.h. */
    void (*member_down)(void *part, uint32_t index);
    void (*iteration)(void *part, uint32_t index);
    bool (*quiet)(const void *part);
    void (*judge)(void *part);
};

extern const struct workload_part stream_part;
extern const struct workload_part znode_part;
extern const struct workload_part consul_workload;

#define WORKLOAD_PARTS_MAX 4u
extern const struct workload_part *const workload_parts[WORKLOAD_PARTS_MAX];

struct workload {
    struct sim *sim;
    struct oracle *oracle;
    struct truth *truth;
    struct mem *mem;
    const struct sim_options *options;
    struct prng *prng;
    struct arena arena;   /* lasts for the run */
    struct arena scratch; /* of one answer */
    struct list asks;
    uint64_t asks_count;
    uint64_t ask_next;
    uint64_t clock; /* logical time of the history: one tick per call or return */
    struct history *history;
    struct client *clients;
    struct lost_write *lost;
    uint32_t lost_count;
    uint32_t lost_capacity;
    uint64_t issued;
    uint64_t value_next;
    bool started;
    bool calm;
    bool stopped;
    uint64_t calm_ns;
    uint32_t rotate;
    struct known_lease *leases;
    uint32_t leases_count;
    uint32_t leases_capacity;
    struct watch *watches;
    uint32_t *ready;           /* by member: watches with events to read */
    uint64_t *progress;        /* by member: when the newest successful write was sent */
    uint32_t asked[ASK_KINDS]; /* sent after the safety phase to members that work */
    uint32_t heard[ASK_KINDS]; /* answered, at any time */
    uint32_t recorded_puts;    /* successes that the history must contain */
    uint32_t recorded_reads;
    struct request probes[MEMBERS_MAX]; /* prefixes.c; pending while `done` is set */
    struct workload_counts counts;
    void *parts[WORKLOAD_PARTS_MAX];
};

/* --- workload.c ------------------------------------------------------------------------------ */

/* Creates a request to this member, without submitting it. */
struct ask *ask_new(struct workload *w, enum ask_kind kind, uint32_t client, uint32_t index);
/* Submits the request now, or when its paused member resumes. */
void ask_submit(struct ask *ask);
/* Frees a request that was answered or abandoned, and schedules the client's next one. */
void ask_end(struct ask *ask);
struct store *workload_store(struct workload *w, uint32_t index);
bool workload_up(struct workload *w, uint32_t index);
void workload_violation(struct workload *w, const char *oracle, const char *what,
                        const struct ask *ask, int64_t a, int64_t b);

/* --- workload_ask.c -------------------------------------------------------------------------- */

/* Draws and sends the client's next request. */
void ask_something(struct workload *w, uint32_t client, uint32_t index);
struct bytes workload_key(struct workload *w, uint32_t key);
struct bytes workload_value(struct workload *w);
uint32_t workload_pick_key(struct workload *w);
struct key_range workload_pick_range(struct workload *w);
/* Records the call of this write or read in the history. */
void history_note(struct ask *ask);
/* Validates a write as a front end does. False if it is refused. */
bool workload_admit(struct workload *w, const struct command *command);

/* --- workload_answer.c ----------------------------------------------------------------------- */

void on_written(struct request *request, enum status status, const struct result *result);
void on_read(struct request *request, enum status status, const struct result *result);
void on_txn_read(struct request *request, enum status status, const struct result *result);
void on_other(struct request *request, enum status status, const struct result *result);
/* Counts and traces an answer, and records a definite failure. True if the request succeeded. */
bool ask_answered(struct ask *ask, enum status status, enum refusal refusal);
void on_stale_read(struct request *request, enum status status, const struct result *result);

/* Notes that the client will never learn the outcome of this request. */
void answer_lost(struct ask *ask);

/* --- prefixes.c ------------------------------------------------------------------------------ */

/* For sim_at, with the workload. Begins a covered read at each member with prefixes, which the
 * oracle on read indexes judges. A stale one is likeliest just after a write has completed. */
void prefixes_probe(void *owner, uint64_t unused);
void prefixes_cancel(struct workload *w, uint32_t index);

/* --- workload_lease.c ------------------------------------------------------------------------ */

void lease_ask(struct workload *w, uint32_t client, uint32_t index);
void lease_submit(struct ask *ask);
/* Tries to renew or query the lease that the client has revoked. */
void lease_probe(struct workload *w, uint32_t client);
/* The next request of a client that holds a lease. */
void lease_hold(struct workload *w, uint32_t client, uint32_t index);
/* The id of a recent lease, which may still exist, to attach a key to; 0: none. */
int64_t lease_pick(struct workload *w);
/* Reserves an id for a lease that a part grants and renews itself. Other clients use it too. */
int64_t lease_reserve(struct workload *w, int64_t ttl);
/* Notes a request or answer about the lease, after which it may last a full TTL again. */
void lease_note_use(struct workload *w, int64_t id);
void lease_on_ended(void *owner, const struct truth_lease *lease);
void lease_on_checkpoint(void *owner, const struct truth_lease *truth);
/* Whether the lease should have expired by now, given that clients have stopped renewing it. */
bool lease_overdue(const struct workload *w, const struct truth_lease *lease);
void lease_judge(struct workload *w);

/* --- workload_watch.c ------------------------------------------------------------------------ */

void watches_init(struct workload *w);
void watches_start(struct workload *w);
void watches_member_down(struct workload *w, uint32_t index);
void watches_iteration(struct workload *w, uint32_t index);
void watches_judge(struct workload *w);
void watches_release(struct workload *w);

#endif
