/* The commands of the key-value service, apart from the operations on the store that every service
 * may use (machine/command.h). Leases have a service number of their own. */
#ifndef SYNOD_SERVICE_KV_COMMAND_H
#define SYNOD_SERVICE_KV_COMMAND_H

#include "machine/machine.h"

#define SERVICE_LEASE 2u

#define COMMAND_COMPACT COMMAND_KIND(SERVICE_KV, 4)
#define COMMAND_COPY COMMAND_KIND(SERVICE_KV, 6)
#define COMMAND_LEASE_GRANT COMMAND_KIND(SERVICE_LEASE, 1)
#define COMMAND_LEASE_REVOKE COMMAND_KIND(SERVICE_LEASE, 2)
#define COMMAND_LEASE_EXPIRE COMMAND_KIND(SERVICE_LEASE, 3)
#define COMMAND_LEASE_CHECKPOINT COMMAND_KIND(SERVICE_LEASE, 4)

#define REFUSAL_COPY_INVALID REFUSAL(48)
#define REFUSAL_COPY_MISPLACED REFUSAL(49) /* the store is not at the revision `after` */

struct command_compact {
    int64_t revision;
};

#define COMPACT_COMMAND(command) PAYLOAD_AS(struct command_compact, command)
#define COMPACT_PAYLOAD(...) PAYLOAD_OF(struct command_compact, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_compact);

#define COPY_LEASES_MAX 1024u
#define COPY_NUMBER_MAX (INT64_C(1) << 62) /* leaves revisions and versions space to grow */

/* COPY imports a range of another cluster's history, and preserves its revisions. */
struct command_copy {
    /* The store must be at revision `after`, and ends at `upto`, so a duplicate is refused. If both
     * are 0, the command is valid at any revision and has no changes. */
    int64_t after;
    int64_t upto;
    /* Keys that are new here keep create_revision and version, and the store is compacted at
     * `upto`. While the cluster receives a moved prefix, all keys keep them, so a copy can skip
     * history. */
    bool without_past;
    /* Ordered by mod_revision. An unknown lease is granted for LEASE_TTL_MAX. A change with version
     * 0 revokes `lease` or, if that is 0, deletes the range from `key` to `value`. */
    const struct kv *changes;
    uint32_t changes_count;
    /* Each of these leases is granted again with its ttl, and keeps its keys. */
    const struct lease_info *leases;
    uint32_t leases_count;
};

#define COPY_COMMAND(command) PAYLOAD_AS(struct command_copy, command)
#define COPY_PAYLOAD(...) PAYLOAD_OF(struct command_copy, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_copy);

/* LEASE_GRANT; LEASE_REVOKE uses only the id. */
struct command_lease {
    int64_t id;
    int64_t ttl;
};

#define LEASE_COMMAND(command) PAYLOAD_AS(struct command_lease, command)
#define LEASE_PAYLOAD(...) PAYLOAD_OF(struct command_lease, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_lease);

/* The result of those two, and of a renewal or query (local/lessor.h). Times are in seconds. */
struct lease_result {
    int64_t id;
    int64_t ttl;
    int64_t ttl_granted; /* only from a renewal or query */
};

#define LEASE_RESULT(result) PAYLOAD_AS(struct lease_result, result)
RESULT_PAYLOAD_FITS(struct lease_result);

/* LEASE_EXPIRE and LEASE_CHECKPOINT. Ignored unless node, round and era name the current lessor. */
struct command_expire {
    const int64_t *ids;
    const uint64_t *generations; /* one for each id; a lease that was granted again is skipped */
    const int64_t *remaining;    /* CHECKPOINT: seconds for each id; 0 clears the checkpoint */
    uint32_t count;
    uint16_t node;
    uint64_t round;
    uint32_t era;
};

#define EXPIRE_COMMAND(command) PAYLOAD_AS(struct command_expire, command)
#define EXPIRE_PAYLOAD(...) PAYLOAD_OF(struct command_expire, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_expire);

/* Call after loading a backup. Selects a snapshot format that holds its lease checkpoints. */
void leases_adopt_checkpoints(struct machine *machine);

#endif
