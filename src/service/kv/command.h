/* The commands on keys that have more to say than the store's own structures: TXN and COPY. */
#ifndef SYNOD_SERVICE_KV_COMMAND_H
#define SYNOD_SERVICE_KV_COMMAND_H

#include "store/store.h"

enum compare_result {
    COMPARE_EQUAL,
    COMPARE_GREATER,
    COMPARE_LESS,
    COMPARE_NOT_EQUAL,
};

enum compare_target {
    COMPARE_VERSION,
    COMPARE_CREATE,
    COMPARE_MOD,
    COMPARE_VALUE,
    COMPARE_LEASE,
};

struct compare {
    struct key_range range;
    enum compare_result result;
    enum compare_target target;
    int64_t number;     /* VERSION, CREATE, MOD, LEASE */
    struct bytes value; /* VALUE */
};

struct command;

struct txn {
    const struct compare *compares;
    uint32_t compares_count;
    const struct command *success; /* PUT, DELETE, RANGE or TXN */
    uint32_t success_count;
    const struct command *failure;
    uint32_t failure_count;
};

#define COPY_LEASES_MAX 1024u
#define COPY_NUMBER_MAX (INT64_C(1) << 62) /* revisions and versions have room to grow above it */

/* A stretch of another cluster's history becomes ours, with its revisions. */
struct command_copy {
    /* It takes the store from exactly this revision to that one, so it can be sent twice. Both 0:
     * at any revision, and without changes. */
    int64_t after;
    int64_t upto;
    /* Keys that are new here keep create_revision and version, and the store
     * is compacted at `upto`. */
    bool without_past;
    /* In the order of mod_revision. A lease that is unknown is granted for LEASE_TTL_MAX. Version 0
     * revokes `lease`, or without one deletes the range from `key` to `value`. */
    const struct kv *changes;
    uint32_t changes_count;
    /* Each id begins anew with its ttl, and keeps its keys. */
    const struct lease_info *leases;
    uint32_t leases_count;
};

#endif
