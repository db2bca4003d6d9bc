/* Commands: what enters the log. A request in any protocol becomes a command, and its encoding is
 * replicated (doc/formats/command.md). Encoding is canonical, except for compressed values.
 * Decoding checks every bound, because the bytes may come from a damaged or newer peer.
 *
 * This header has the commands that the machine itself knows: operations on the store, and changes
 * to the cluster. A service defines its own kinds, and keeps their fields in `payload`. */
#ifndef SYNOD_MACHINE_COMMAND_H
#define SYNOD_MACHINE_COMMAND_H

#include "machine/auth/users.h"
#include "machine/clock.h"
#include "machine/operation/txn.h"
#include "quorum/quorum.h"
#include "store/store.h"

/* A kind is a service number and an index within that service. Both are part of the log format. */
#define COMMAND_KIND(service, index) ((enum command_kind)((service) << 8 | (index)))
#define SERVICE_OF(kind) ((unsigned)(kind) >> 8)
#define INDEX_OF(kind) (0xffu & (unsigned)(kind))

#define SERVICE_KV 1u

enum command_kind {
    COMMAND_PUT = 0x0101,
    COMMAND_DELETE = 0x0102,
    COMMAND_TXN = 0x0103,
    COMMAND_RANGE = 0x0105,  /* only inside a transaction */
    COMMAND_LESSOR = 0x0301, /* a member becomes the lessor, which times the leases */
    COMMAND_MEMBER = 0x0302, /* a member publishes its name and addresses */
    COMMAND_ALARM = 0x0303,
    COMMAND_DIGEST = 0x0304, /* a member reports its digest at a slot */
    COMMAND_ERA = 0x0305,    /* reconfiguration: other members, quorums or another algorithm */
    COMMAND_CLUSTER_VERSION =
        0x0306,            /* raises the cluster version; only in old logs, now ERA does that */
    COMMAND_TICK = 0x0307, /* advances the log clock (clock.h); submit it zeroed */
};

/* Space for the fields of a service's commands and results. */
struct command_payload {
    _Alignas(uint64_t) unsigned char bytes[256];
};

struct result_payload {
    _Alignas(uint64_t) unsigned char bytes[80];
};

#define COMMAND_PAYLOAD_FITS(type)                                                                 \
    _Static_assert(sizeof(type) <= sizeof(struct command_payload), #type " is too large")
#define RESULT_PAYLOAD_FITS(type)                                                                  \
    _Static_assert(sizeof(type) <= sizeof(struct result_payload), #type " is too large")

/* The payload of `*owner`, a command or a result, as a pointer to `type`. Preserves const. */
#define PAYLOAD_AS(type, owner)                                                                    \
    _Generic(&(owner)->payload.bytes[0],                                                           \
        const unsigned char *: (const type *)(const void *)&(owner)->payload,                      \
        default: (type *)(void *)&(owner)->payload)

/* The payload of a command, from an initializer of `type`. */
#define PAYLOAD_OF(type, ...)                                                                      \
    ((union {                                                                                      \
         type typed;                                                                               \
         struct command_payload raw;                                                               \
     }){.typed = __VA_ARGS__}                                                                      \
         .raw)

#define ADDRESSES_MAX 8

struct command_member {
    uint64_t id;
    struct bytes name;
    struct bytes peer_urls[ADDRESSES_MAX];
    uint32_t peer_urls_count;
    struct bytes client_urls[ADDRESSES_MAX];
    uint32_t client_urls_count;
};

enum alarm_kind {
    ALARM_NONE, /* all, when deactivating */
    ALARM_NO_SPACE,
    ALARM_CORRUPT,
};

/* A kind of 0 stands for a missing operation in a transaction, which is refused with
 * KEY_NOT_FOUND. */
struct command {
    enum command_kind kind;
    const struct principal *who; /* the requester; NULL: none, as for a member's own commands */
    struct bytes scope;          /* see fence.h; empty: none */
    /* Of a `capped` command (service.h): the size in bytes to which its service's keyspace may
     * grow; 0: no limit. The proposing member sets it, because quotas are not replicated. */
    uint64_t ceiling;
    union {
        struct put put;
        struct {
            struct key_range range;
            bool want_previous;
        } delete;
        struct range_query range;
        struct txn txn;
        struct command_lessor {
            uint16_t node;
            uint64_t round;
            uint32_t era; /* configuration in which it was proposed; 0: from an older release */
        } lessor;
        struct command_member member;
        struct {
            bool activate;
            uint64_t member;
            enum alarm_kind alarm;
        } alarm;
        struct digest_report {
            uint64_t member;
            uint64_t slot;
            uint64_t digest;
        } digest;
        struct {
            /* Its number is the current configuration's plus 1. Its slot is set when it is applied.
             * Its round is the highest that the proposer knows. */
            const struct era *next;
            const struct command_member *joins; /* a new member to publish; or NULL */
        } era;
        struct {
            uint16_t cluster_version;
        } cluster_version;
        struct stamp tick;
        struct command_payload payload;
    };
};

/* The operations of both branches, as one list. */
static inline uint32_t txn_size(const struct txn *txn)
{
    return txn->success_count + txn->failure_count;
}

static inline const struct command *txn_at(const struct txn *txn, uint32_t i)
{
    return i < txn->success_count ? &txn->success[i] : &txn->failure[i - txn->success_count];
}

/* The limit for a key or a value, far above what any front end accepts. */
#define COMMAND_BYTES_MAX ((size_t)128 * 1024 * 1024)
/* The nesting depth of transactions. The maximum is what etcd's 128 operations allow. Below
 * CLUSTER_VERSION_LARGE_WRITES, the limit is the second value. */
#define COMMAND_TXN_DEPTH_MAX 129
/* The most operations, at all levels, of a transaction that contains another. */
#define COMMAND_NESTED_OPS_MAX 2047U
#define COMMAND_TXN_DEPTH_USUAL 8

/* Compresses or decompresses the values of one command's puts. */
struct command_values {
    /* NULL: nothing is compressed, and a compressed value is INVALID. */
    struct compressor *algorithm;
    struct arena *arena;
    size_t logical;         /* bytes that the compressed values so far stand for */
    size_t saved;           /* how much shorter that has made the command */
    enum value_check check; /* of the last value that was decompressed */
};

/* Appends the encoded command, preceded by its length. */
void command_encode(struct buffer *buffer, const struct command *command);
/* The same with compressed values, which need CLUSTER_VERSION_FAST_COMPRESSION. */
void command_encode_with(struct buffer *buffer, const struct command *command,
                         struct command_values *values);
/* Decodes a command without its length prefix. Its pointers refer to the arena or to the input.
 * Returns INVALID for malformed bytes, and UNSUPPORTED for an unknown kind. A put whose value
 * is compressed gets an empty `value`. */
enum status command_decode(struct bytes encoded, struct arena *arena,
                           struct command *ret_command) MUST_CHECK;
/* The same, but compressed values are decompressed and checked. Only such a command may be applied.
 * CORRUPT: a value fails that check on every member. IO: it failed through this member's fault. */
enum status command_decode_with(struct bytes encoded, struct compressor *algorithm,
                                struct arena *arena, struct command *ret_command) MUST_CHECK;
/* The cluster version (quorum/quorum.h) that the command requires. Below it, every member refuses
 * the command, even one that knows it. */
uint16_t command_cluster_version(const struct command *command);
/* Validates a command before it is replicated, with etcd's rules and in etcd's order: empty keys,
 * too many operations (counting nested ones as etcd does), duplicate keys, sort options,
 * ignore_*. */
enum refusal command_check(const struct command *command, uint32_t txn_ops_max);
/* The checks that are repeated when applying: all except the search for duplicate keys. */
enum refusal command_check_fields(const struct command *command, uint32_t txn_ops_max);
/* The operation on the store that it is or carries, built in `storage` if necessary; or NULL. */
const struct command *command_operation(const struct command *command, struct command *storage);
/* The most bytes that it can add, for the quota check. 0 for reads, deletes, compaction and
 * alarms. */
uint64_t command_cost(const struct command *command);
/* The bytes that command_cost omits: the current values that puts with ignore_value copy into a new
 * version. Accepts commands of any kind. */
uint64_t operation_copies(const struct store *store, const struct command *commands,
                          uint32_t count);
/* 1, plus 1 for each level of nested transactions. */
uint32_t command_txn_depth(const struct txn *txn);
/* True if both branches contain only ranges, so it need not be replicated. */
bool command_txn_read_only(const struct txn *txn);
/* True if it is read-only and all its ranges are serializable. */
bool command_txn_serializable(const struct txn *txn);

#endif
