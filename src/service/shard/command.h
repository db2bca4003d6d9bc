/* Moving a prefix of the keys from a source cluster to a target cluster: the commands, and the
 * records that they keep. A client, the mover (`synod shard split` or `synod import --live`),
 * drives the steps. README.md has the protocol. */
#ifndef SYNOD_SERVICE_SHARD_COMMAND_H
#define SYNOD_SERVICE_SHARD_COMMAND_H

#include "machine/fence.h"

#define SERVICE_SHARD 9u
#define KEYSPACE_SHARD 4u

/* At the target. */
#define COMMAND_SHARD_RECEIVE COMMAND_KIND(SERVICE_SHARD, 1)
#define COMMAND_SHARD_LEASES COMMAND_KIND(SERVICE_SHARD, 2)
#define COMMAND_SHARD_ACTIVATE COMMAND_KIND(SERVICE_SHARD, 3)
/* At the source. */
#define COMMAND_SHARD_PREPARE COMMAND_KIND(SERVICE_SHARD, 4) /* FREEZE's checks, and no change */
#define COMMAND_SHARD_FREEZE COMMAND_KIND(SERVICE_SHARD, 5)
#define COMMAND_SHARD_THAW COMMAND_KIND(SERVICE_SHARD, 6)
#define COMMAND_SHARD_COMMIT COMMAND_KIND(SERVICE_SHARD, 7)
#define COMMAND_SHARD_REDIRECT COMMAND_KIND(SERVICE_SHARD, 8)
#define COMMAND_SHARD_DROP COMMAND_KIND(SERVICE_SHARD, 9)

#define REFUSAL_SHARD_INVALID SERVICE_REFUSAL(SERVICE_SHARD, 1)
#define REFUSAL_SHARD_USED SERVICE_REFUSAL(SERVICE_SHARD, 2)    /* the target is not empty */
#define REFUSAL_SHARD_ATTEMPT SERVICE_REFUSAL(SERVICE_SHARD, 3) /* a later one has begun */
#define REFUSAL_SHARD_TICKET SERVICE_REFUSAL(SERVICE_SHARD, 4)
#define REFUSAL_SHARD_OVERLAP SERVICE_REFUSAL(SERVICE_SHARD, 5)
#define REFUSAL_SHARD_SHARED_LEASE SERVICE_REFUSAL(SERVICE_SHARD, 6)
#define REFUSAL_SHARD_THAWED SERVICE_REFUSAL(SERVICE_SHARD, 7)
#define REFUSAL_SHARD_NOT_MOVED SERVICE_REFUSAL(SERVICE_SHARD, 8)
#define REFUSAL_SHARD_TOO_MANY SERVICE_REFUSAL(SERVICE_SHARD, 9)
#define REFUSAL_SHARD_NOT_RECEIVING SERVICE_REFUSAL(SERVICE_SHARD, 10)
#define REFUSAL_SHARD_INCOMPLETE SERVICE_REFUSAL(SERVICE_SHARD, 11)

#define SHARD_MOVES_MAX 64U /* of one source */
#define SHARD_LOCAL_KEYS_MAX 16U
#define SHARD_ENDPOINTS_MAX 4096U /* bytes */
#define SHARD_TICKET_SIZE 16U
#define SHARD_LEASES_MAX 8192U /* in one LEASES */
#define SHARD_DROP_KEYS 1000U  /* in one DROP */
#define SHARD_FREEZE_MS 2000U
/* Attempts at one target share the bits above these, so their alarms at an etcd can be recognized.
 */
#define SHARD_ATTEMPT_BITS 24

/* A local key lies outside the prefix, but the target accepts it too, with a value of its own.
 * Every target has these two. Kubernetes' API server panics if the first one disappears, and
 * `etcdctl endpoint health` reads the second. */
#define SHARD_COMPACTION_KEY "compact_rev_key"
#define SHARD_HEALTH_KEY "health"

/* These numbers are stored. */
enum shard_phase {
    SHARD_NONE = 0,
    SHARD_RECEIVING = 1, /* of a target */
    SHARD_ACTIVE = 2,
    SHARD_FROZEN = 3, /* of a source */
    SHARD_MOVED = 4,
    SHARD_DROPPED = 5,
};

/* A target's only record, or a source's record of one prefix. Also the fields of the commands. */
struct shard {
    unsigned phase;      /* enum shard_phase */
    struct bytes prefix; /* empty: all keys */
    uint64_t cluster;    /* the ID of the other cluster */
    struct bytes ticket; /* the target's random secret */
    uint64_t number;     /* of the target's current attempt, or of the source's freeze */
    /* The source's revision: set at FREEZE, and updated at COMMIT, because keys outside the prefix
     * may change in between. The target continues from it. */
    int64_t revision;
    int64_t last_revision;   /* stays as at FREEZE; the target must have copied up to it */
    bool has_compaction_key; /* at the source, at COMMIT */
    /* Only at a target. */
    bool from_etcd;          /* etcd cannot record a move, so ACTIVATE here commits it */
    struct bytes local_keys; /* outside the prefix, each written by buffer_sized */
    /* Only at a source. */
    struct bytes endpoints; /* of the target, separated by commas; see shard_forget_endpoints */
    uint64_t thaw_ms;       /* when a freeze times out, in replicated time (machine/clock.h) */
};

/* The fields of `shard` that each command reads:
 *
 *     RECEIVE           prefix, cluster, ticket, from_etcd, local_keys
 *     LEASES            number
 *     ACTIVATE          ticket, revision, last_revision, has_compaction_key; from etcd, number
 *     PREPARE           prefix
 *     FREEZE, REDIRECT  prefix, cluster, ticket, endpoints
 *     THAW, COMMIT      prefix, number
 *     DROP              prefix */
struct command_shard {
    struct shard shard;
    /* LEASES: each gets its `ttl`. With 0 it is revoked, unless it has keys. */
    const struct lease_info *leases;
    uint32_t leases_count;
};

#define SHARD_COMMAND(command) PAYLOAD_AS(struct command_shard, command)
#define SHARD_PAYLOAD(...) PAYLOAD_OF(struct command_shard, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct command_shard);

struct shard_result {
    uint64_t keys_left; /* DROP */
};

#define SHARD_RESULT(result) PAYLOAD_AS(struct shard_result, result)
RESULT_PAYLOAD_FITS(struct shard_result);

/* --- Reading the records. Their bytes are borrowed until the next command is applied. --------- */

/* False: this cluster is not a target. */
bool shard_own(const struct machine *machine, struct shard *ret_shard);
/* The source's record for the prefix, or for a shorter one that covers it. */
bool shard_move_covering(const struct machine *machine, struct bytes prefix,
                         struct shard *ret_move);
/* The source's records, in the order of their prefixes. */
bool shard_move_at(const struct machine *machine, uint32_t index, struct shard *ret_move);
/* The last revision of the history that this cluster shares with the owner of the moved keys that
 * the range or the scope touches. Both clusters use later ones. INT64_MAX: none has moved. */
int64_t shard_last_shared(const struct machine *machine, const struct key_range *range,
                          struct bytes scope);
/* Does the source give this lease to the prefix's target? It renews none of these after COMMIT. */
bool shard_lease_moves(const struct machine *machine, int64_t lease, struct bytes prefix);
/* The keys that begin with a valid prefix. The range may point into the second argument. */
struct key_range shard_range(struct bytes prefix, uint8_t buffer[FENCE_PREFIX_MAX]);
/* Why PREPARE and FREEZE would refuse this prefix now. */
enum refusal shard_check_move(const struct machine *machine, struct bytes prefix);

/* --- Two owners ------------------------------------------------------------------------------- */

/* Printed by every command that returns a cluster to an earlier state. That state cannot show
 * whether a prefix was moved later. */
#define SHARD_FORGOTTEN_WARNING                                                                    \
    "if you have used `synod shard split` on this cluster, run `synod shard repair` before "       \
    "clients return: later splits are forgotten, which gives a moved prefix two owners"

#define SHARD_REFERRALS_SIZE 3072U
/* Restored or recovered data may be a test copy, whose clients must not reach a live target. So it
 * keeps refusing its moved prefixes, but has no endpoints for them until a REDIRECT confirms them.
 */
void shard_forget_endpoints(struct machine *machine);
/* The warning that says so, with the command for each move. It is empty if there are none. */
void shard_referrals(const struct machine *machine, char ret_warning[SHARD_REFERRALS_SIZE]);
/* Says where a target's prefix was before it arrived, and where its backups are. */
void shard_origin(struct text *text, const struct shard *own);

/* Does a cluster serve all of the prefix? `own` is its record as a target, and `move` the phase of
 * its move that covers the prefix. The phase is NONE if there is no such record. */
bool shard_serves(const struct shard *own, enum shard_phase move, struct bytes prefix);
/* The command line that repairs the source. A prefix that a shell would change appears as PREFIX.
 */
void shard_repair_command(struct text *text, struct bytes prefix, const char *source,
                          const char *target);
/* The prefix for a suggested command, or a placeholder if it would need quoting. */
struct bytes shard_prefix_argument(struct bytes prefix);

#endif
