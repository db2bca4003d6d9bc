/* The machine's inside, shared by applying, its snapshots and the services. */
#ifndef SYNOD_SERVICE_MACHINE_INTERNAL_H
#define SYNOD_SERVICE_MACHINE_INTERNAL_H

#include "service/cluster/cluster.h"
#include "service/machine.h"
#include "service/users/authorize.h"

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
    uint64_t wall_ms;     /* and its wall clock */
    uint64_t batch_work;  /* done in it so far (STREAM_BATCH_WORK) */
    uint64_t moment_ms;   /* the greatest wall clock (moments.h) */
    struct arena scratch;
    struct buffer stream_row; /* where the value of a row is put together */
    struct {
        uint64_t zxid; /* as its row has it */
        bool quotas;   /* there may be some */
        struct buffer row;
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
    struct digest_point points[DIGEST_POINTS]; /* this member's own, a ring; not replicated */
    uint64_t points_count;
};

/* The session of the origin; made if there is none. */
struct session *machine_session_open(struct machine *machine, uint16_t origin);

#endif
