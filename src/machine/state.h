/* The state of the machine. Only the machine and the replicated parts of services include this. */
#ifndef SYNOD_MACHINE_STATE_H
#define SYNOD_MACHINE_STATE_H

#include "machine/service.h"

/* Statements of a member that are kept; more than one, for members do not state in step. */
#define STATEMENTS_PER_MEMBER 4u
#define STATEMENTS_MAX 256u

/* What the machine knows of its members: who they are, which alarms are raised, who keeps
 * the leases, and what digest each has stated. Plain sorted arrays: there are few of everything. */
struct cluster {
    struct command_member *members; /* by id; the bytes of each are one copy */
    uint32_t members_count;
    struct alarm *alarms; /* by member, then kind */
    uint32_t alarms_count;
    struct command_lessor lessor;
    uint64_t term;                               /* the highest round of any lessor */
    struct statement statements[STATEMENTS_MAX]; /* oldest first */
    uint32_t statements_count;
};

/* How far the batches of a member have been applied. */
struct session {
    uint16_t origin;
    uint64_t incarnation;
    uint64_t sequence;
};

struct digest_point {
    uint64_t slot;
    uint64_t digest;
};

/* Digests under consecutive numbers. It grows to MACHINE_DIGESTS_KEPT, then drops the oldest. */
struct digest_ring {
    struct slot_digests *items;
    uint32_t capacity;
    uint64_t first; /* number of the first that was ever added */
    uint64_t added;
};

/* Of the machine's record in a snapshot. 1 had no era: the cluster was in the one with which it
 * began. 2 had no levels, and a lessor without an era. */
#define FORMAT_BEFORE_LEVELS 2u

#define DIGEST_POINTS 32u

struct machine {
    struct mem *mem;
    struct store *store;
    struct keyspace *keyspaces[KEYSPACES_MAX];
    unsigned keyspaces_count;
    void *caches[SERVICES_MAX];
    struct clock clock;
    uint64_t incarnation; /* of the batch that is being applied, */
    uint64_t wall_ms;     /* and its time of day: it may go back, so nothing may end by it */
    uint64_t batch_work;  /* done in it so far, for services that bound it */
    uint64_t moment_ms;   /* the greatest wall clock (moments.h) */
    /* Of the command that is being applied. Unless this member `answers`, nobody reads it; the
     * state must not depend on that. */
    struct result result;
    bool answers;
    struct arena scratch;
    struct buffer row; /* where the value of a row is put together */
    struct machine_events events;
    bool listening;
    uint64_t slot;
    uint64_t digest; /* of entries and outcomes; the store keeps its own */
    uint64_t invalid_batches;
    struct session *sessions; /* by origin */
    uint32_t sessions_count;
    struct cluster cluster;
    struct users users;
    struct lease_writer lease_writers[LEASE_WRITERS]; /* not replicated */
    struct era era;
    uint64_t members_changes;                  /* since this one was made; not replicated */
    struct digest_point points[DIGEST_POINTS]; /* this member's own, by slot; not replicated */
    struct digest_ring recent;                 /* by slot; not replicated */
    struct digest_ring checkpoints; /* by slot / MACHINE_DIGEST_INTERVAL; not replicated */
};

/* Zero-initialized memory of `cache_size` bytes, for what a service derives from its keyspace. */
static inline void *machine_cache(const struct machine *machine, unsigned service)
{
    return machine->caches[service];
}

/* Passes an event to the local part of the service on this member, if there is one. The replicated
 * state must not depend on what the receiver does with it. */
static inline void machine_emit(const struct machine *machine, unsigned service, void *event)
{
    if (machine->events.on_service != NULL)
        machine->events.on_service(machine->events.owner, service, event);
}

/* code_list for a pointer whose count has the same name, and `_count`. */
#define CODE_LIST(c, list, least) code_list(c, &(list), &list##_count, sizeof *(list), least)

/* The session of the origin; made if there is none. */
struct session *machine_session_open(struct machine *machine, uint16_t origin);

/* Arrays of a few items of `size` bytes, without spare room. These return the array with a copy of
 * the item put in at `at`; and without the item, which lies in it. */
void *array_insert(struct mem *mem, void *array, uint32_t *count, uint32_t at, const void *item,
                   size_t size);
void *array_erase(struct mem *mem, void *array, uint32_t *count, void *item, size_t size);

/* digests.c */
/* Keeps the digests of the current slot. Called before the next one is applied. */
void digests_record(struct machine *machine);
void digests_release(struct machine *machine);

/* cluster.c */
void cluster_release(struct machine *machine);
/* The cluster and the era, in the machine's record of a snapshot. */
void code_cluster(struct codec *c, struct machine *machine, uint16_t format);

/* Operations on keys: PUT, DELETE, RANGE and TXN, which a transaction may hold. These are their
 * entries in the table (service.h), also for services whose commands carry a transaction. */

/* The operations of both branches, as one list. */
static inline uint32_t txn_size(const struct txn *txn)
{
    return txn->success_count + txn->failure_count;
}

static inline const struct command *txn_at(const struct txn *txn, uint32_t i)
{
    return i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
}

/* By command->kind, which is set and is not among the bytes. */
void code_operation(struct codec *c, struct command *command);
/* `depth`: how many transactions are around it. */
void code_txn(struct codec *c, struct txn *txn, uint32_t depth);
enum refusal operation_check(const struct command *command, uint32_t ops_max, uint32_t depth);
/* Of a TXN that was checked: too many operations in all, or a key that is written twice. Too slow
 * to be asked again when it is applied. */
enum refusal operation_admit(const struct command *command);
uint64_t operation_cost(const struct command *commands, uint32_t count);
/* Carries out one that was checked, in a revision of its own, and fills in the zeroed result. A put
 * has passed store_put_check. A transaction that is refused has changed nothing. */
enum refusal operation_apply(struct machine *machine, const struct command *command,
                             struct result *result);

#endif
