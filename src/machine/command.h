/* Commands: what enters the log. A request in any protocol becomes a command, and its encoding is
 * replicated (doc/formats/command.md). Encoding is canonical. Decoding checks every bound, because
 * the bytes may come from a damaged or newer peer.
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
#define SERVICE_CLUSTER 3u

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
    COMMAND_LEVEL = 0x0306,  /* raises the cluster version; only in old logs, now ERA does that */
    COMMAND_TICK = 0x0307,   /* advances the log clock (clock.h); submit it zeroed */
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

/* An enum command_kind of 0 stands for an operation that was left out (refused with KEY_NOT_FOUND).
 */
struct command {
    enum command_kind kind;
    const struct principal *who; /* asks for it; NULL: nobody, or a member by itself */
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
            uint32_t era; /* in which this was proposed; 0: by a program that did not say so */
        } lessor;
        struct command_member member;
        struct {
            bool activate;
            uint64_t member;
            enum alarm_kind alarm;
        } alarm;
        struct statement {
            uint64_t member;
            uint64_t slot;
            uint64_t digest;
        } digest;
        struct {
            /* Its number is that of the era that it ends, plus one; its slot is not known yet; its
             * round is the highest that the proposer knows. */
            const struct era *next;
            const struct command_member *joins; /* published with it; NULL: nobody */
        } era;
        struct {
            uint16_t level;
        } level;
        struct stamp tick;
        struct command_payload payload;
    };
};

/* No key and no value is larger; far above what any front lets in. */
#define COMMAND_BYTES_MAX ((size_t)128 * 1024 * 1024)
/* Transactions in each other: as many as etcd's 128 operations allow; and before ERA_LEVEL_LARGE.
 */
#define COMMAND_TXN_DEPTH_MAX 129
#define COMMAND_TXN_DEPTH_USUAL 8

/* Appends the encoded command, preceded by its length. */
void command_encode(struct buffer *buffer, const struct command *command);
/* Decodes one, without the length before it; what it points to lives in the arena or is borrowed
 * from the input. INVALID for bytes that no encoder made; UNSUPPORTED for a kind that is not known.
 */
enum status command_decode(struct bytes encoded, struct arena *arena,
                           struct command *ret_command) MUST_CHECK;
/* The level (quorum/quorum.h) that the cluster must have before this may be proposed. Until then
 * every member refuses it, whether it knows it or not. */
uint16_t command_level(const struct command *command);
/* What can be refused before anything is replicated, with etcd's rules and in its order: empty
 * keys, too many operations (nested ones counted as etcd does), duplicate keys, sort options,
 * ignore_*. */
enum refusal command_check(const struct command *command, uint32_t txn_ops_max);
/* The part of that which applying repeats: all but the search for duplicate keys. */
enum refusal command_check_fields(const struct command *command, uint32_t txn_ops_max);
/* The operation on the store that it is or carries, built in `room` if necessary; or NULL. */
const struct command *command_operation(const struct command *command, struct command *room);
/* Bytes that it would add to the store at most: what the quota is asked about. 0 for reads,
 * deletes, compaction and alarms. */
uint64_t command_cost(const struct command *command);
/* Bytes that their cost does not show: the values that puts keep (ignore_value), as the store has
 * them now. Each is copied into a new version. Takes commands of any kind. */
uint64_t operation_copies(const struct store *store, const struct command *commands,
                          uint32_t count);
/* 1, and one more for each level of transactions in it. */
uint32_t command_txn_depth(const struct txn *txn);
/* Only ranges (at top level), so it need not be replicated. */
bool command_txn_read_only(const struct txn *txn);
/* Every range of it is serializable. */
bool command_txn_serializable(const struct txn *txn);

#endif
