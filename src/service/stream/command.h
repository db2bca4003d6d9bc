/* The commands of streams and their results (src/service/stream/README.md): `stream` in struct
 * command and in struct result. Times are milliseconds of the log's clock. A refused command has
 * changed nothing.
 *
 * Each needs the right to write the name of its stream, as if that were a key; TAKE and CLAIM also
 * the right to read it. Without settings, streams and groups behave as those of Redis. */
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

struct compare;
struct result;
struct txn;

/* Bytes in the name of a stream, a group, a consumer or a producer, and in a repeat id: beyond it,
 * REFUSAL_TOO_LARGE. Names may be empty. */
#define STREAM_NAME_MAX 1024u
#define STREAM_ENTRY_MAX (16u << 20) /* the same for encoded fields */
/* Entries or ids that one command names, and takers times streams of one TAKE: beyond it,
 * REFUSAL_TOO_MANY_OPS. */
#define STREAM_ITEMS_MAX 4096u
#define STREAM_SOURCES_MAX 256u
/* Of the entries that it has to find by itself, one command handles so many, and it delivers no
 * further one once it has delivered so many bytes. */
#define STREAM_WORK_MAX 1000u
#define STREAM_WORK_BYTES (2u << 20)
/* Once the commands of a batch have together done so much of such work, each of the rest does only
 * STREAM_WORK_LEAN. A visit to a group counts as an entry; who has to visit more groups than that
 * (REFERENCES_DROP, REFERENCES_ACKED) then gets REFUSAL_TOO_MANY_OPS. */
#define STREAM_BATCH_WORK 16384u
#define STREAM_WORK_LEAN 8u
#define STREAM_GROUPS_MAX STREAM_BATCH_WORK /* of one stream: beyond it, REFUSAL_TOO_MANY_OPS */
/* The longest hold, delay, age or window (139 years): beyond it, REFUSAL_STREAM_INVALID. */
#define STREAM_MS_MAX (UINT64_C(1) << 42)
#define STREAM_NEVER UINT64_MAX
#define STREAM_HOLD_DEFAULT_MS 30000u
#define STREAM_REPEAT_WINDOW_DEFAULT_MS 100000u

/* A limit of 0 is none. Every ADD enforces them: a queue refuses what would exceed length or bytes
 * (delayed entries count) and ignores age; any other stream loses its oldest entries. */
struct stream_settings {
    bool queue; /* an entry goes when every group has settled it, and there is one */
    uint64_t max_length;
    uint64_t max_bytes; /* of encoded fields; the newest entry is never trimmed for it */
    uint64_t max_age_ms;
    uint64_t repeat_window_ms; /* 0: the default */
};

struct group_settings {
    /* 0: until claimed. What was given before there was a hold returns once it is idle so long. */
    uint64_t hold_ms;
    uint32_t max_deliveries;
    uint32_t max_pending; /* no new entry is given while so many are pending and not dead */
    struct bytes dead;    /* the stream for dead letters; empty: they stay, marked dead */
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
    uint64_t limit; /* at most so many go; 0: no limit */
    /* Redis's `~`: only whole blocks of so many entries go, counted from the first that was ever
     * added. 0: exact. */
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
    struct bytes repeat_id; /* empty: none */
};

/* ADD: all entries or none. Result: `ids`, one each: 0-0 while it is delayed, the first one's for a
 * repeat; `count` of those that were no repeats.
 * GUARD, NO_STREAM, ID_NOT_GREATER, IDS_EXHAUSTED, STREAM_FULL. */
struct stream_add {
    const struct stream_new_entry *entries;
    uint32_t entries_count;
    bool no_create;
    struct stream_trim trim; /* afterwards; a queue ignores it */
    struct bytes producer;   /* whose repeat ids they are */
    uint64_t delay_ms;
    const struct compare *guards; /* on etcd's keys: all must hold */
    uint32_t guards_count;
};

struct stream_source {
    struct bytes name;
    bool history; /* TAKE: the consumer's own pending entries behind `after`, delivered again */
    struct stream_id after;
};

struct stream_taker {
    struct bytes consumer; /* is made if it is missing */
    uint32_t count;        /* from each stream; 0: no limit */
    uint32_t total;        /* from all together; 0: no limit */
    uint64_t bytes;        /* no further entry once it has so many; 0: no limit */
};

/* TAKE: to each taker in turn, from each stream in turn: entries whose hold is over, by (due, id);
 * those that are idle long enough, by (given at, id); new ones. Each gets a token. One that has had
 * `max_deliveries` becomes a dead letter instead; a reference to one that is gone is dropped.
 * Result: `deliveries`, in that order; `more`. NO_STREAM or NO_GROUP, with `source`. */
struct stream_take {
    const struct stream_source *sources;
    uint32_t sources_count;
    const struct stream_taker *takers;
    uint32_t takers_count;
    bool claim; /* also what has no hold and has been idle for `idle_ms` */
    uint64_t idle_ms;
    bool no_ack;     /* new entries count as settled at once, and have no token */
    bool first_only; /* a taker gets entries from one stream only */
    bool make_group; /* a missing group is made, from the first entry on, with the default hold */
};

enum stream_outcome {
    OUTCOME_DONE,
    /* Nobody owns it, its token is void, and it is due in `ms`. With no token, no `ms` and no hold
     * in the group (XNACK) it is not due, but first for whoever claims. A dead one lives again. */
    OUTCOME_RETRY,
    OUTCOME_EXTEND, /* held for at least `ms` from now; 0: the group's hold. The token stays */
    OUTCOME_DEAD,
    OUTCOME_RETURN, /* as RETRY, and the delivery does not count */
};

struct stream_settlement {
    struct stream_id id;
    uint64_t token; /* the last one given, even if the hold is over; 0: whoever has the entry */
    enum stream_outcome outcome;
    uint64_t ms;
};

/* SETTLE. Result: `fates`, one each; `count` of those that were settled; `txn`. NO_STREAM,
 * NO_GROUP. With a transaction, all or nothing: TOKEN_OLD if an item cannot be settled,
 * DUPLICATE_KEY if two name one entry, or the transaction's own refusal. */
struct stream_settle {
    const struct stream_settlement *items;
    uint32_t items_count;
    bool remove; /* XACKDEL: what is DONE is also deleted, as `references` says */
    enum stream_references references;
    bool force;          /* XNACK: an entry that exists and is not pending becomes so. NO_SPACE */
    bool set_deliveries; /* XNACK: of what is given back */
    uint64_t deliveries;
    const struct txn *txn; /* on etcd's keys; NULL: none */
};

/* CLAIM: XCLAIM, or with `scan` XAUTOCLAIM; never what is dead, or held and not the consumer's own.
 * Result: `deliveries`; `ids` of entries that are gone, whose references were dropped; `next`.
 * NO_STREAM, NO_GROUP. */
struct stream_claim {
    struct bytes consumer;
    uint64_t idle_ms; /* at least */
    const struct stream_id *ids;
    uint32_t ids_count;
    bool scan; /* instead of `ids`: up to `count` of the 10 * `count` pending from `start` on */
    struct stream_id start;
    uint32_t count;
    bool force;
    bool just_id; /* does not count as a delivery, and the result has no fields */
    bool set_deliveries;
    uint64_t deliveries;
    bool given_by_wall; /* `given_ms` is a time of day (TIME), not how long ago (IDLE) */
    uint64_t given_ms;
    struct stream_id place; /* LASTID: the group's place, if that is less */
};

/* CUT: trims, or with TRIM_NONE deletes `ids` (as `trim.references` says); also in a queue.
 * Result: `count` of entries that went; `fates`, one for each id; `more`. NO_STREAM. */
struct stream_cut {
    struct stream_trim trim;
    const struct stream_id *ids;
    uint32_t ids_count;
};

enum group_verb {
    GROUP_CREATE,       /* place, entries_read, settings. GROUP_EXISTS */
    GROUP_CONFIGURE,    /* changes, settings; a missing group is created, with all settings */
    GROUP_SET_PLACE,    /* place, entries_read */
    GROUP_DESTROY,      /* in a queue, what only this group held back goes with it */
    GROUP_ADD_CONSUMER, /* `count`: 1, or 0 if it was there */
    /* `count` of its pending entries, `more`. They are forgotten; but in a queue, or with a hold,
     * they return to the group. */
    GROUP_DROP_CONSUMER,
    /* Its dead letters get their deliveries anew: all, or those that had one of `ids`. Those in the
     * stream `dead` are looked at behind `place`. `count`; `more` and `next`. */
    GROUP_REVIVE,
};

/* GROUP. NO_STREAM, NO_GROUP. Naming a stream for dead letters needs the right to write that. */
struct stream_group {
    enum group_verb verb;
    bool make_stream; /* CREATE, CONFIGURE */
    bool at_end;      /* `$`, instead of `place` */
    struct stream_id place;
    int64_t entries_read; /* -1: not known; more than were added counts as that */
    struct bytes consumer;
    uint32_t changes; /* enum stream_setting */
    struct group_settings settings;
    const struct stream_id *ids;
    uint32_t ids_count;
};

enum stream_verb {
    STREAM_CREATE,     /* settings. `count`: 1, or 0 if it was there, and then nothing changes */
    STREAM_CONFIGURE,  /* changes, settings; if it is missing, as CREATE, unless `no_create` */
    STREAM_SET_ID,     /* XSETID. ID_BELOW_DELETED, ID_NOT_GREATER, ADDED_BELOW_LENGTH */
    STREAM_DELETE,     /* also. `count` of those that were there */
    STREAM_DELETE_ALL, /* for root alone. `count`, `more` */
};

/* CHANGE. NO_STREAM. */
struct stream_change {
    enum stream_verb verb;
    bool no_create;
    uint32_t changes; /* enum stream_setting */
    struct stream_settings settings;
    struct stream_id last;
    struct stream_id max_deleted; /* 0-0: as it is */
    int64_t added;                /* -1: as it is */
    const struct bytes *also;     /* further streams */
    uint32_t also_count;
};

struct stream_command {
    struct bytes name;  /* of the stream, or the channel; TAKE has its sources instead */
    struct bytes group; /* TAKE, SETTLE, CLAIM, GROUP */
    union {
        struct stream_add add;            /* COMMAND_STREAM_ADD */
        struct stream_take take;          /* COMMAND_STREAM_TAKE */
        struct stream_settle settle;      /* COMMAND_STREAM_SETTLE */
        struct stream_claim claim;        /* COMMAND_STREAM_CLAIM */
        struct stream_cut cut;            /* COMMAND_STREAM_CUT */
        struct stream_group group_change; /* COMMAND_STREAM_GROUP */
        struct stream_change change;      /* COMMAND_STREAM_CHANGE */
        struct bytes payload; /* COMMAND_STREAM_BROADCAST. `count`: receivers at this member */
    };
};

struct stream_delivery {
    uint32_t taker; /* indexes into the command */
    uint32_t source;
    struct stream_entry entry; /* in a history it may be gone */
    uint64_t token;
    uint64_t deliveries; /* with this one */
    uint64_t idle_ms;    /* since the delivery before; 0 for the first */
    uint64_t due_ms;     /* when its hold is over; STREAM_NEVER */
};

enum stream_fate {
    FATE_MISSING, /* not pending, or the token is old; for CUT: no such entry */
    FATE_DONE,
    FATE_REFERENCED, /* not deleted because of REFERENCES_ACKED; by SETTLE it was settled */
};

struct stream_result {
    uint64_t count;
    const struct stream_id *ids;
    const struct stream_delivery *deliveries;
    const enum stream_fate *fates;
    uint32_t ids_count;
    uint32_t deliveries_count;
    uint32_t fates_count;
    uint32_t source;       /* of a refused TAKE: the stream that it was refused for */
    struct stream_id next; /* where a scan goes on; 0-0: it is over */
    bool more;             /* STREAM_WORK_MAX did not suffice: the same command does the rest */
    const struct result *txn;
};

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
};

#endif
