/* The machine's inside, shared by applying, its snapshots and the services. */
#ifndef SYNOD_SERVICE_MACHINE_INTERNAL_H
#define SYNOD_SERVICE_MACHINE_INTERNAL_H

#include "service/cluster/cluster.h"
#include "service/kv/operation.h"
#include "service/service.h"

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

/* Of the machine's record in a snapshot. 1 had no era: the cluster was in the one with which it
 * began. 2 had no levels, and a lessor without an era. */
#define FORMAT_BEFORE_LEVELS 2u

#define DIGEST_POINTS 32u

struct machine {
    struct mem *mem;
    struct store *store;
    struct keyspace *keyspaces[KEYSPACES];
    struct clock clock;
    uint64_t incarnation; /* of the batch that is being applied, */
    uint64_t wall_ms;     /* and its time of day: it may go back, so nothing may end by it */
    uint64_t batch_work;  /* done in it so far (STREAM_BATCH_WORK) */
    uint64_t moment_ms;   /* the greatest wall clock (moments.h) */
    /* Of the command that is being applied. Unless this member `answers`, nobody reads it; the
     * state must not depend on that. */
    struct result result;
    bool answers;
    struct arena scratch;
    struct buffer row; /* where the value of a row is put together */
    struct {
        uint64_t zxid; /* as its row has it */
        bool quotas;   /* there may be some */
    } znodes;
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
};

/* A row of the table of services. Each of its functions may be NULL. */
struct service {
    const struct command_type *types; /* by PLACE_OF */
    uint32_t types_count;
    /* The whole snapshot is there: derives what it keeps in memory from the keyspaces. INVALID if
     * they hold what it never writes. After a `backup`, clients may have seen a later state, of
     * another cluster. */
    enum status (*loaded)(struct machine *machine, bool backup);
    /* An ERA was applied. */
    void (*era_begun)(struct machine *machine);

    /* Timers, both or neither: when its first is due by the log's clock, or CLOCK_NEVER; and
     * running that one, which ends it and returns for how many of CLOCK_TIMERS_MAX it counts, at
     * least 1. They are kept in the service's keyspace. */
    uint64_t (*due)(const struct machine *machine);
    uint32_t (*fire)(struct machine *machine);
};

/* In the order of their numbers (SERVICE_OF). */
extern const struct service *const services[SERVICES];

extern const struct service kv_service;
extern const struct service lease_service;
extern const struct service cluster_service;
extern const struct service users_service;
extern const struct service lock_service;
extern const struct service stream_service;
extern const struct service znode_service;

/* code_list for a pointer whose count has the same name, and `_count`. */
#define CODE_LIST(c, list, least) code_list(c, &(list), &list##_count, sizeof *(list), least)

/* The session of the origin; made if there is none. */
struct session *machine_session_open(struct machine *machine, uint16_t origin);

/* Arrays of a few items of `size` bytes, without spare room. These return the array with a copy of
 * the item put in at `at`; and without the item, which lies in it. */
void *array_insert(struct mem *mem, void *array, uint32_t *count, uint32_t at, const void *item,
                   size_t size);
void *array_erase(struct mem *mem, void *array, uint32_t *count, void *item, size_t size);

#endif
