/* The commands of streams and their results (src/service/stream/README.md). Without settings,
 * streams and consumer groups behave like those of Redis. Times are milliseconds of the log clock
 * (replicated time, machine/clock.h). A refused command has changed nothing.
 *
 * An entry that is delivered to a consumer is pending until it is settled (acknowledged). Each
 * delivery has a token, which fences earlier ones. A group may have a visibility timeout
 * (`hold_ms`), after which a pending entry is due for redelivery. An entry that fails too often
 * becomes a dead letter.
 *
 * Each command needs write permission on its stream's name, as if that were a key. TAKE and CLAIM
 * also need read permission. */
#ifndef SYNOD_SERVICE_STREAM_COMMAND_H
#define SYNOD_SERVICE_STREAM_COMMAND_H

#include "machine/machine.h"
#include "service/stream/entry.h"

#define SERVICE_STREAM 5u
#define KEYSPACE_STREAMS 1u

#define COMMAND_STREAM_ADD COMMAND_KIND(SERVICE_STREAM, 1)
#define COMMAND_STREAM_TAKE COMMAND_KIND(SERVICE_STREAM, 2)
#define COMMAND_STREAM_SETTLE COMMAND_KIND(SERVICE_STREAM, 3)
#define COMMAND_STREAM_CLAIM COMMAND_KIND(SERVICE_STREAM, 4)
#define COMMAND_STREAM_CUT COMMAND_KIND(SERVICE_STREAM, 5)
#define COMMAND_STREAM_GROUP COMMAND_KIND(SERVICE_STREAM, 6)
#define COMMAND_STREAM_CHANGE COMMAND_KIND(SERVICE_STREAM, 7)
#define COMMAND_STREAM_BROADCAST COMMAND_KIND(SERVICE_STREAM, 8)
#define COMMAND_STREAM_EXPIRE COMMAND_KIND(SERVICE_STREAM, 9)
/* These need CLUSTER_VERSION_JOBS. */
#define COMMAND_STREAM_PUBLISH COMMAND_KIND(SERVICE_STREAM, 10)
#define COMMAND_STREAM_REPORT COMMAND_KIND(SERVICE_STREAM, 11)
#define COMMAND_STREAM_HAND_ON COMMAND_KIND(SERVICE_STREAM, 12)
#define COMMAND_STREAM_REMOVE COMMAND_KIND(SERVICE_STREAM, 13)
#define COMMAND_STREAM_SWEEP COMMAND_KIND(SERVICE_STREAM, 14)
#define CLUSTER_VERSION_JOBS 10
/* These need CLUSTER_VERSION_STREAM_KINDS. */
#define COMMAND_STREAM_TYPED_REMOVE COMMAND_KIND(SERVICE_STREAM, 15)
#define COMMAND_STREAM_TYPED_CHANGE COMMAND_KIND(SERVICE_STREAM, 16)
#define CLUSTER_VERSION_STREAM_KINDS 11

#define REFUSAL_NO_STREAM REFUSAL(70)
#define REFUSAL_NO_GROUP REFUSAL(71)
#define REFUSAL_GROUP_EXISTS REFUSAL(72)
#define REFUSAL_ID_NOT_GREATER REFUSAL(73)
#define REFUSAL_IDS_EXHAUSTED REFUSAL(74)
#define REFUSAL_ID_BELOW_DELETED REFUSAL(75)
#define REFUSAL_ADDED_BELOW_LENGTH REFUSAL(76)
#define REFUSAL_STREAM_FULL REFUSAL(77)
#define REFUSAL_GUARD REFUSAL(78)
#define REFUSAL_TOKEN_OLD REFUSAL(79)
#define REFUSAL_STREAM_INVALID REFUSAL(80)
#define REFUSAL_NOT_LAST REFUSAL(81)
#define REFUSAL_LATE REFUSAL(82)
#define REFUSAL_IS_QUEUE REFUSAL(83)
#define REFUSAL_IS_TOPIC REFUSAL(84)

struct compare;
struct result;
struct txn;

/* The maximum size of the name of a stream, a group, a consumer or a producer, and of a repeat id.
 * Beyond it: REFUSAL_TOO_LARGE. Names may be empty. */
#define STREAM_NAME_MAX 1024u
#define STREAM_ENTRY_MAX (16u << 20) /* the same for encoded fields */
/* The most entries or ids that one command may name, and the most takers times streams of one TAKE.
 * Beyond them: REFUSAL_TOO_MANY_OPS. */
#define STREAM_ITEMS_MAX 4096u
#define STREAM_SOURCES_MAX 256u
/* One command handles at most STREAM_WORK_MAX entries that it does not name, and stops delivering
 * once it has delivered STREAM_WORK_BYTES. */
#define STREAM_WORK_MAX 1000u
#define STREAM_WORK_BYTES (2u << 20)
/* Once the commands of a batch have together done STREAM_BATCH_WORK of such work, each further one
 * does only STREAM_WORK_LEAN. A visit to a group counts as an entry. A command that must visit more
 * groups than that (REFERENCES_DROP, REFERENCES_ACKED) then gets REFUSAL_TOO_MANY_OPS. */
#define STREAM_BATCH_WORK 16384u
#define STREAM_WORK_LEAN 8u
#define STREAM_GROUPS_MAX STREAM_BATCH_WORK /* of one stream: beyond it, REFUSAL_TOO_MANY_OPS */
/* The longest visibility timeout, delay, age or window (139 years). Beyond it:
 * REFUSAL_STREAM_INVALID. */
#define STREAM_MS_MAX (UINT64_C(1) << 42)
#define STREAM_NEVER UINT64_MAX
#define STREAM_ERROR_MAX 1024u /* a job's last error. Beyond it: REFUSAL_TOO_LARGE */
#define STREAM_NEXT_MAX 16u    /* streams of one HAND_ON. Beyond it: REFUSAL_TOO_MANY_OPS */
#define STREAM_CONSUMER_IDLE_MS 600000u
#define STREAM_HOLD_DEFAULT_MS 30000u
#define STREAM_REPEAT_WINDOW_DEFAULT_MS 100000u
#define STREAM_LATE_MS 10000u /* see struct stream_arrival */

/* A limit of 0 means none. Every ADD enforces the limits. A queue refuses entries that would exceed
 * its length or bytes (delayed entries count), and ignores age. Any other stream drops its oldest
 * entries. */
struct stream_settings {
    bool queue; /* an entry is deleted once all groups, at least one, have settled it */
    uint64_t max_length;
    uint64_t max_bytes; /* of encoded fields; never trims the newest entry */
    uint64_t max_age_ms;
    uint64_t repeat_window_ms; /* how long repeat ids are remembered; 0: the default */
};

struct group_settings {
    /* The visibility timeout; 0: an entry stays with its consumer until it is claimed. An entry
     * that was delivered before the timeout was set is redelivered once it has been idle this
     * long. */
    uint64_t hold_ms;
    uint32_t max_deliveries;
    uint32_t max_pending; /* No new entry is delivered while this many are pending and not dead. */
    struct bytes dead;    /* the dead-letter stream; empty: they stay pending, marked dead */
};

/* Which settings a command changes. */
enum stream_setting {
    SETTING_QUEUE = 1 << 0,
    SETTING_MAX_LENGTH = 1 << 1,
    SETTING_MAX_BYTES = 1 << 2,
    SETTING_MAX_AGE = 1 << 3,
    SETTING_REPEAT_WINDOW = 1 << 4,
    SETTING_HOLD = 1 << 5,
    SETTING_MAX_DELIVERIES = 1 << 6,
    SETTING_MAX_PENDING = 1 << 7,
    SETTING_DEAD = 1 << 8,
    SETTING_ALL = (1 << 9) - 1,
};

/* What becomes of pending references to an entry that is removed. */
enum stream_references {
    REFERENCES_KEEP,
    REFERENCES_DROP,
    REFERENCES_ACKED, /* the entry stays unless every group has read and settled it */
};

enum stream_trim_by {
    TRIM_NONE,
    TRIM_LENGTH,
    TRIM_LEAST_ID,
};

struct stream_trim {
    enum stream_trim_by by;
    enum stream_references references;
    uint64_t length;
    struct stream_id least;
    uint64_t limit; /* the most entries to remove; 0: no limit */
    /* Redis's `~`: only whole blocks of this many entries are removed, counted from the first entry
     * that was ever added. 0: exact. */
    uint32_t block;
};

enum stream_id_choice {
    ID_AUTO,     /* `*` */
    ID_AUTO_SEQ, /* `<ms>-*` */
    ID_GIVEN,
};

struct stream_new_entry {
    enum stream_id_choice choice; /* ID_AUTO if it is delayed or has a repeat id */
    struct stream_id id;
    struct stream_fields fields;
    struct bytes repeat_id; /* an idempotency key; empty: none */
};

/* When a request with repeat ids reached its member. The repeat window is measured up to this time,
 * so a copy that was delayed in a member is still a duplicate. A stream does not remember its
 * repeat ids for ever: the request is refused with LATE if the stream has accepted one that arrived
 * more than STREAM_LATE_MS after it. */
struct stream_arrival {
    uint64_t applied_ms; /* the log clock in the member's state */
    uint64_t epoch;      /* its clock epoch */
    /* The member's time since then, because an idle cluster's clock advances in steps. It counts
     * only within `epoch`: a new clock owner continues from the last step. */
    uint64_t since_ms;
};

/* The time of arrival on the log clock, as seen from that clock epoch. */
static inline uint64_t stream_arrival_ms(const struct stream_arrival *arrival, uint64_t epoch)
{
    return min_u64(arrival->applied_ms, CLOCK_MAX) +
           (arrival->epoch == epoch ? min_u64(arrival->since_ms, CLOCK_MAX) : 0);
}

/* ADD adds all entries or none. Result: `ids`, one for each entry (0-0 while it is delayed, and the
 * original's id for a duplicate); `count` of those that were not duplicates. Refusals: GUARD,
 * NO_STREAM, ID_NOT_GREATER, IDS_EXHAUSTED, STREAM_FULL.
 *
 * PUBLISH is an ADD with further fields, and the refusals NOT_LAST and LATE. If all its entries are
 * duplicates, it succeeds whatever its conditions say, because their original has met them. */
struct stream_add {
    const struct stream_new_entry *entries;
    uint32_t entries_count;
    bool no_create;
    struct stream_trim trim; /* runs afterwards; a queue ignores it */
    struct bytes producer;   /* the namespace of the repeat ids */
    uint64_t delay_ms;
    const struct compare *guards; /* on etcd's keys: all must hold */
    uint32_t guards_count;
    /* Only in PUBLISH and HAND_ON: */
    bool queue;   /* a missing stream is created as a queue */
    bool if_last; /* the stream's last id must be `last`; it is 0-0 for a missing stream */
    struct stream_id last;
    const struct stream_arrival *arrival; /* NULL: it arrives when it is applied */
};

struct stream_source {
    struct bytes name;
    bool history; /* TAKE: redeliver the consumer's own pending entries after `after` */
    struct stream_id after;
};

struct stream_taker {
    struct bytes consumer;    /* created if it does not exist */
    uint32_t count;           /* from each stream; 0: no limit */
    uint32_t total;           /* from all together; 0: no limit */
    uint64_t bytes;           /* stop after this many; 0: no limit */
    struct stream_gate *gate; /* for stream_take, or NULL; not in the log */
};

/* TAKE (XREADGROUP) serves each taker from each stream, in order. It delivers entries whose
 * visibility timeout has expired, by (due time, id); then those that have been idle long enough, by
 * (delivery time, id); then new ones. Each delivery gets a token. An entry that has had
 * `max_deliveries` becomes a dead letter instead, and a reference to a deleted entry is dropped.
 * Result: `deliveries`, in that order; `more`. Refusals: NO_STREAM or NO_GROUP, with `source`. */
struct stream_take {
    const struct stream_source *sources;
    uint32_t sources_count;
    const struct stream_taker *takers;
    uint32_t takers_count;
    bool claim; /* also take entries without a visibility timeout that are idle for `idle_ms` */
    uint64_t idle_ms;
    bool no_ack;     /* new entries count as settled at once, and have no token */
    bool first_only; /* a taker gets entries from one stream only */
    /* Creates a missing group, at the first entry and with the default visibility timeout. */
    bool make_group;
};

enum stream_outcome {
    OUTCOME_DONE,
    /* The entry loses its owner and its token, and is due in `ms`. With no token, no `ms` and no
     * visibility timeout (XNACK), it is not due, but is the first to be claimed. A dead entry
     * becomes deliverable again. */
    OUTCOME_RETRY,
    /* Hides it for at least `ms` from now (0: the group's visibility timeout). The token stays
     * valid. */
    OUTCOME_EXTEND,
    OUTCOME_DEAD,
    OUTCOME_RETURN, /* like RETRY, but the delivery is not counted */
};

struct stream_settlement {
    struct stream_id id;
    uint64_t token; /* The latest delivery's token, valid even after its timeout; 0: any owner. */
    enum stream_outcome outcome;
    uint64_t ms;
    struct bytes error; /* only in REPORT and HAND_ON, for RETRY and DEAD; empty: unchanged */
};

struct stream_next {
    struct bytes name;
    struct stream_add add; /* without guards */
};

/* SETTLE acknowledges, returns or extends pending entries. Result: `fates`, one for each item;
 * `count` of those that were settled; `txn`. Refusals: NO_STREAM, NO_GROUP. With a transaction it
 * is all or nothing: TOKEN_OLD if an item cannot be settled, DUPLICATE_KEY if two name one entry,
 * or the transaction's own refusal.
 *
 * REPORT is a SETTLE that stores errors, as far as the ceiling allows. A RETRY of an entry that has
 * had `max_deliveries` makes it a dead letter. RETRY and RETURN always set a due time, and RETURN
 * takes back a delivery only from an entry that has an owner.
 *
 * HAND_ON is a REPORT that also runs a PUBLISH for each of `next`, all or nothing. Its result also
 * has the `ids` of all their entries. It gets NO_SPACE if they would exceed the ceiling. */
struct stream_settle {
    const struct stream_settlement *items;
    uint32_t items_count;
    bool remove; /* XACKDEL: DONE entries are also deleted, as `references` says */
    enum stream_references references;
    /* XNACK: makes an existing entry pending if it is not. May be refused with NO_SPACE. */
    bool force;
    bool set_deliveries; /* XNACK: sets the delivery count of returned entries */
    uint64_t deliveries;
    const struct txn *txn;          /* on etcd's keys; NULL: none */
    const struct stream_next *next; /* only in HAND_ON; each for another stream */
    uint32_t next_count;
};

/* CLAIM is XCLAIM, or XAUTOCLAIM with `scan`. It never takes a dead entry, nor another consumer's
 * entry whose visibility timeout is running. Result: `deliveries`; `ids` of deleted entries, whose
 * references were dropped; `next`. Refusals: NO_STREAM, NO_GROUP. */
struct stream_claim {
    struct bytes consumer;
    uint64_t idle_ms; /* the minimum idle time */
    const struct stream_id *ids;
    uint32_t ids_count;
    /* Instead of `ids`, claims up to `count` of the 10 * `count` pending entries from `start`
     * on. */
    bool scan;
    struct stream_id start;
    uint32_t count;
    bool force;
    bool just_id; /* does not count as a delivery, and the result has no fields */
    bool set_deliveries;
    uint64_t deliveries;
    bool given_by_wall; /* `given_ms` is a Unix time (TIME), not an age (IDLE) */
    uint64_t given_ms;
    struct stream_id last_id; /* LASTID: raises the group's last delivered id */
};

/* CUT trims, or with TRIM_NONE deletes `ids` (as `trim.references` says). It also works on a queue.
 * Result: `count` of removed entries; `fates`, one for each id; `more`. Refusal: NO_STREAM.
 *
 * REMOVE is a CUT with further fields, and the refusal GUARD. */
struct stream_cut {
    struct stream_trim trim;
    const struct stream_id *ids;
    uint32_t ids_count;
    /* Only in REMOVE: */
    const struct compare *guards; /* on etcd's keys: all must hold */
    uint32_t guards_count;
    /* Removes delayed entries instead: those whose due time and number are in `ids`, or all. */
    bool delayed;
};

/* SWEEP is a member's own command. It makes dead letters of those `ids` whose last attempt is over,
 * and deletes those `consumers` that are idle (read.h). Refusals: NO_STREAM, NO_GROUP. */
struct stream_sweep {
    const struct stream_id *ids;
    const struct bytes *consumers;
    uint32_t ids_count;
    uint32_t consumers_count;
};

enum group_verb {
    GROUP_CREATE,       /* last_id, entries_read, settings. Refusal: GROUP_EXISTS */
    GROUP_CONFIGURE,    /* changes, settings; a missing group is created, with all settings */
    GROUP_SET_ID,       /* last_id, entries_read */
    GROUP_DESTROY,      /* a queue also deletes the entries that only this group needed */
    GROUP_ADD_CONSUMER, /* `count`: 1, or 0 if it existed */
    /* Result: `count` of its pending entries; `more`. They are dropped, except that in a queue or
     * with a visibility timeout they return to the group. */
    GROUP_DROP_CONSUMER,
    /* Makes the group's dead letters deliverable again, with a new delivery count: all of them, or
     * those whose original id is in `ids`. The dead-letter stream is scanned after `last_id`.
     * Result: `count`, `more` and `next`. */
    GROUP_REVIVE,
};

/* GROUP manages a consumer group. Refusals: NO_STREAM, NO_GROUP. Naming a dead-letter stream needs
 * write permission on it. */
struct stream_group {
    enum group_verb verb;
    bool make_stream; /* CREATE, CONFIGURE */
    bool at_end;      /* `$`, instead of `last_id` */
    struct stream_id last_id;
    int64_t entries_read; /* -1: unknown; capped at the number of entries ever added */
    struct bytes consumer;
    uint32_t changes; /* enum stream_setting */
    struct group_settings settings;
    const struct stream_id *ids;
    uint32_t ids_count;
};

enum stream_verb {
    STREAM_CREATE,     /* settings. `count`: 1, or 0 if it existed and is unchanged */
    STREAM_CONFIGURE,  /* changes, settings; creates a missing stream, unless `no_create` */
    STREAM_SET_ID,     /* XSETID. ID_BELOW_DELETED, ID_NOT_GREATER, ADDED_BELOW_LENGTH */
    STREAM_DELETE,     /* `also`. `count` of those that existed */
    STREAM_DELETE_ALL, /* only for root. `count`, `more` */
};

/* CHANGE creates, configures or deletes streams. Refusal: NO_STREAM. */
struct stream_change {
    enum stream_verb verb;
    bool no_create;
    uint32_t changes; /* enum stream_setting */
    struct stream_settings settings;
    struct stream_id last;
    struct stream_id max_deleted; /* 0-0: unchanged */
    int64_t added;                /* -1: unchanged */
    const struct bytes *also;     /* further streams */
    uint32_t also_count;
};

/* Redis's NX, XX, GT and LT. A stream without an expiry counts as expiring last. */
enum expire_condition {
    EXPIRE_IF_UNSET = 1 << 0,
    EXPIRE_IF_SET = 1 << 1,
    EXPIRE_IF_LATER = 1 << 2,
    EXPIRE_IF_EARLIER = 1 << 3,
    EXPIRE_IF_ALL = (1 << 4) - 1,
};

/* EXPIRE sets when a stream is deleted, with its groups. Result: `count` is 1. Refusals: NO_STREAM;
 * GUARD if a condition does not hold. */
struct stream_expire {
    uint32_t conditions; /* enum expire_condition */
    uint64_t ms;         /* from now, capped at CLOCK_MAX; 0: at once; STREAM_NEVER: no expiry */
};

/* TYPED_REMOVE and TYPED_CHANGE are a REMOVE and a CHANGE that are meant only for a queue, or only
 * for a topic, so that a wrong name removes nothing. Further refusals: IS_QUEUE, IS_TOPIC. */
enum stream_type {
    STREAM_TYPE_ANY,
    STREAM_TYPE_QUEUE,
    STREAM_TYPE_TOPIC,
};

struct stream_command {
    struct bytes name;          /* of the stream, or the channel; TAKE has its sources instead */
    struct bytes group;         /* of the commands that concern one */
    enum stream_type meant_for; /* only in TYPED_REMOVE and TYPED_CHANGE */
    union {
        struct stream_add add;            /* COMMAND_STREAM_ADD, _PUBLISH */
        struct stream_take take;          /* COMMAND_STREAM_TAKE */
        struct stream_settle settle;      /* COMMAND_STREAM_SETTLE, _REPORT, _HAND_ON */
        struct stream_claim claim;        /* COMMAND_STREAM_CLAIM */
        struct stream_cut cut;            /* COMMAND_STREAM_CUT, _REMOVE, _TYPED_REMOVE */
        struct stream_sweep sweep;        /* COMMAND_STREAM_SWEEP */
        struct stream_group group_change; /* COMMAND_STREAM_GROUP */
        struct stream_change change;      /* COMMAND_STREAM_CHANGE, _TYPED_CHANGE */
        struct stream_expire expire;      /* COMMAND_STREAM_EXPIRE */
        struct bytes payload; /* COMMAND_STREAM_BROADCAST. `count`: receivers at this member */
    };
};

struct stream_delivery {
    uint32_t taker; /* indexes into the command */
    uint32_t source;
    struct stream_entry entry; /* in a history read, it may have been deleted */
    uint64_t token;
    uint64_t deliveries; /* including this one */
    uint64_t idle_ms;    /* since the previous delivery; 0 for the first */
    uint64_t due_ms;     /* when its visibility timeout expires, or STREAM_NEVER */
};

enum stream_fate {
    FATE_MISSING, /* not pending, or the token is old; for CUT: no such entry */
    FATE_DONE,
    FATE_REFERENCED, /* kept because of REFERENCES_ACKED; SETTLE has still settled it */
};

struct stream_result {
    uint64_t count;
    const struct stream_id *ids;
    const struct stream_delivery *deliveries;
    const enum stream_fate *fates;
    uint32_t ids_count;
    uint32_t deliveries_count;
    uint32_t fates_count;
    uint32_t source;       /* the index of the stream for which a TAKE was refused */
    struct stream_id next; /* where a scan continues; 0-0: it is complete */
    bool more;             /* it reached STREAM_WORK_MAX: send it again for the rest */
    const struct result *txn;
};

/* ADD, SETTLE, CUT or CHANGE for the commands that extend them; otherwise the kind itself. */
static inline enum command_kind stream_base_kind(enum command_kind kind)
{
    if (kind == COMMAND_STREAM_PUBLISH)
        return COMMAND_STREAM_ADD;
    if (kind == COMMAND_STREAM_REPORT || kind == COMMAND_STREAM_HAND_ON)
        return COMMAND_STREAM_SETTLE;
    if (kind == COMMAND_STREAM_REMOVE || kind == COMMAND_STREAM_TYPED_REMOVE)
        return COMMAND_STREAM_CUT;
    return kind == COMMAND_STREAM_TYPED_CHANGE ? COMMAND_STREAM_CHANGE : kind;
}

#define STREAM_COMMAND(command) PAYLOAD_AS(struct stream_command, command)
#define STREAM_PAYLOAD(...) PAYLOAD_OF(struct stream_command, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct stream_command);
#define STREAM_RESULT(result) PAYLOAD_AS(struct stream_result, result)
RESULT_PAYLOAD_FITS(struct stream_result);

/* For the local part. */
struct stream_event {
    bool broadcast;       /* otherwise the stream `name` or one of its groups may be changing */
    struct bytes name;    /* of the stream or the channel */
    struct bytes payload; /* of a broadcast */
    uint64_t receivers;   /* of a broadcast on this member; set by the local part */
    const struct stream_info *deleted; /* the stream, if it is being deleted */
};

#endif
