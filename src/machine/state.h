/* The state of the machine. Only the machine and the replicated parts of services include this. */
#ifndef SYNOD_MACHINE_STATE_H
#define SYNOD_MACHINE_STATE_H

#include "machine/service.h"

/* Digest reports kept per member. Several are needed, because members report at different times. */
#define REPORTS_PER_MEMBER 4u
#define REPORTS_MAX 256u

/* Members, alarms, the lessor (the member that expires leases) and digest reports. The arrays are
 * small, so they are simply kept sorted. */
struct cluster {
    struct command_member *members; /* by id; each has one allocation for its strings */
    uint32_t members_count;
    struct alarm *alarms; /* by member, then kind */
    uint32_t alarms_count;
    struct command_lessor lessor;
    uint64_t term;                             /* the highest round of any lessor */
    struct digest_report reports[REPORTS_MAX]; /* oldest first */
    uint32_t reports_count;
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

/* Format numbers of the machine's record in a snapshot. Format 1 has no configuration, so the
 * initial one applies. Format 2 has no cluster version, and its lessor has no configuration
 * number. */
#define FORMAT_BEFORE_VERSIONS 2u

#define DIGEST_POINTS 32u

struct machine {
    struct mem *mem;
    struct store *store;
    struct keyspace *keyspaces[KEYSPACES_MAX];
    unsigned keyspaces_count;
    void *caches[SERVICES_MAX];
    /* Indexes that services derive from their rows, and rebuild in `loaded`. A key begins with the
     * service's number. They are not part of snapshots, the digest or the quota. */
    struct keyspace *derived;
    const struct service *fence; /* the service with that hook; or NULL */
    struct clock clock;
    uint64_t incarnation;  /* of the batch that is being applied */
    uint64_t wall_ms;      /* of that batch; may decrease, so no timeout may use it */
    uint64_t batch_work;   /* done in that batch so far, for services that bound it */
    uint64_t timestamp_ms; /* the greatest wall clock (timestamps.h) */
    /* The result of the command that is being applied. It is read only if this member `answers` the
     * client. The replicated state must not depend on `answers`. */
    struct result result;
    bool answers;
    struct arena scratch;
    struct buffer row; /* scratch space for encoding a row's value */
    struct machine_events events;
    bool listening;
    uint64_t slot;
    uint64_t digest; /* of entries and outcomes; the store keeps its own */
    uint64_t invalid_batches;
    struct session *sessions; /* by origin */
    uint32_t sessions_count;
    struct cluster cluster;
    struct users users;
    struct users stand_in; /* zero without setup_require; not replicated */
    struct lease_writer lease_writers[LEASE_WRITERS]; /* not replicated */
    struct era era;
    bool awaits_raise; /* this and the next: see raise.h */
    uint64_t raised_to;
    uint64_t members_changes;                  /* since machine_new; not replicated */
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

/* Finds or creates the session of the origin. */
struct session *machine_session_open(struct machine *machine, uint16_t origin);

/* For small arrays of `size`-byte items without spare capacity. array_insert copies the item to
 * index `at`. array_erase removes `item`, which points into the array. Both return the reallocated
 * array. */
void *array_insert(struct mem *mem, void *array, uint32_t *count, uint32_t at, const void *item,
                   size_t size);
void *array_erase(struct mem *mem, void *array, uint32_t *count, void *item, size_t size);

/* digests.c */
/* Keeps the digests of the current slot. Called before the next one is applied. */
void digests_record(struct machine *machine);
void digests_release(struct machine *machine);

/* cluster.c */
void cluster_release(struct machine *machine);
/* Encodes or decodes the cluster and its configuration in the machine's record of a snapshot. */
void code_cluster(struct codec *c, struct machine *machine, uint16_t format);

/* raise.c: the fields in the machine's record of a snapshot, and the type of COMMAND_RAISE. */
void code_raise_state(struct codec *c, struct machine *machine);
void code_raise(struct codec *c, struct command *command);
enum refusal apply_raise(struct machine *machine, const struct command *command);

/* operation/: PUT, DELETE, RANGE and TXN. These functions implement their command types
 * (service.h), and serve other services whose commands carry a transaction. */

/* Encodes or decodes the fields for command->kind, which must be set and is not encoded here. */
void code_operation(struct codec *c, struct command *command);
/* `depth` is the number of enclosing transactions. */
void code_txn(struct codec *c, struct txn *txn, uint32_t depth);
enum refusal operation_check(const struct command *command, uint32_t ops_max, uint32_t depth);
/* Refuses a checked TXN that has too many operations in total, or writes a key twice. This is too
 * slow to repeat when applying. */
enum refusal operation_admit(const struct command *command);
uint64_t operation_cost(const struct command *commands, uint32_t count);
/* Executes a checked operation in its own revision, and fills in the zeroed result. A put must have
 * passed store_put_check. A refused transaction changes nothing. */
enum refusal operation_apply(struct machine *machine, const struct command *command,
                             struct result *result);

#endif
