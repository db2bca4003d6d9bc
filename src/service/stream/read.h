/* Reading streams from a member's state (machine_keyspace). The caller must first pass a read round
 * (a batched ReadIndex) and check read permission on the stream's name. Bytes are borrowed until
 * the next command is applied. Times are milliseconds of the log clock (replicated time,
 * machine/clock.h). Each call costs a few searches, however long the stream is.
 *
 * The `_next` functions iterate by name: `after` is NULL for the first, and may point into the
 * result. Lookups return false if nothing is found. */
#ifndef SYNOD_SERVICE_STREAM_READ_H
#define SYNOD_SERVICE_STREAM_READ_H

#include "service/stream/command.h"

struct keyspace;

struct stream_info {
    struct bytes name;
    uint64_t number; /* changes if it is deleted and created again */
    uint64_t run;    /* part of its entries' keys; grows when a large trim empties it */
    struct stream_settings settings;
    struct stream_id first; /* of its oldest entry; 0-0: it is empty */
    struct stream_id last;  /* the last id that was ever added */
    struct stream_id max_deleted;
    struct stream_id trimmed; /* the last id removed from the front; earlier readers lost entries */
    uint64_t length;
    uint64_t delayed;
    uint64_t bytes; /* of the encoded fields, including delayed entries */
    uint64_t added; /* entries ever added */
    uint64_t groups;
    uint64_t expires_ms;   /* when it is deleted; 0: never */
    uint64_t forgotten_ms; /* repeat ids whose window had ended by then may be forgotten */
};

struct group_info {
    struct bytes name;
    uint64_t stream; /* its number */
    uint64_t number;
    struct group_settings settings;
    struct stream_id last_id; /* Redis's last-delivered-id */
    int64_t entries_read;     /* -1: not known */
    uint64_t consumers;
    uint64_t pending;
    uint64_t dead;         /* pending entries that are marked dead */
    uint64_t redeliveries; /* in total */
};

struct consumer_info {
    struct bytes name;
    uint64_t number;
    uint64_t seen_ms;   /* the time of its last command */
    uint64_t active_ms; /* the time of its last delivery, or STREAM_NEVER */
};

struct pending_info {
    struct stream_id id;
    uint64_t consumer; /* its number; 0: no owner */
    int64_t given_ms;  /* the delivery time; may precede the clock's start (XCLAIM IDLE) */
    uint64_t due_ms;   /* when it is redelivered, or STREAM_NEVER */
    uint64_t deliveries;
    uint64_t token; /* 0: no token is valid */
    bool dead;
    struct bytes error; /* the last that was reported; empty: none */
};

/* Steps through rows without a search for each. It is valid until the keyspace changes. */
struct stream_walk {
    struct row row;
    uint64_t left; /* rows, including `row` */
    size_t stem;   /* the size of the prefix that their keys share */
};

/* The names that begin with `prefix`, and follow `after` unless that is NULL. */
struct stream_walk streams_names(const struct keyspace *keys, struct bytes prefix,
                                 const struct bytes *after);
bool streams_names_next(struct stream_walk *walk, struct bytes *ret_name);
bool streams_find(const struct keyspace *keys, struct bytes name, struct stream_info *ret_stream);
bool streams_next(const struct keyspace *keys, const struct bytes *after,
                  struct stream_info *ret_stream);
/* IS_QUEUE or IS_TOPIC if the command's stream exists, and is not what the command is meant for. */
enum refusal streams_type_refusal(const struct keyspace *keys, const struct command *command);
/* The refusal that this EXPIRE would get at that time. */
enum refusal streams_expire_refusal(const struct keyspace *keys,
                                    const struct stream_command *command, uint64_t now_ms);

bool streams_entry(const struct keyspace *keys, const struct stream_info *stream,
                   struct stream_id id, struct stream_entry *ret_entry);
/* The first entry after that id. */
bool streams_entry_after(const struct keyspace *keys, const struct stream_info *stream,
                         struct stream_id after, struct stream_entry *ret_entry);
/* Reads up to `capacity` entries with least <= id <= greatest, in ascending order or in reverse.
 * Returns their number. */
uint32_t streams_range(const struct keyspace *keys, const struct stream_info *stream,
                       struct stream_id least, struct stream_id greatest, bool reverse,
                       struct stream_entry *ret_entries, uint32_t capacity);
/* The number of entries in such a range. */
uint64_t streams_count(const struct keyspace *keys, const struct stream_info *stream,
                       struct stream_id least, struct stream_id greatest);

bool streams_group(const struct keyspace *keys, const struct stream_info *stream, struct bytes name,
                   struct group_info *ret_group);
bool streams_group_next(const struct keyspace *keys, const struct stream_info *stream,
                        const struct bytes *after, struct group_info *ret_group);
/* Redis 8's `entries-read`; -1: not known. The stored counter misses entries that were removed
 * before the group read them. It is part of the digest, so it is corrected here, not by TAKE. */
int64_t streams_entries_read(const struct keyspace *keys, const struct stream_info *stream,
                             const struct group_info *group);
/* Redis 8's `lag`: entries that the group has yet to read. After XSETID it can be negative. */
#define STREAM_LAG_UNKNOWN INT64_MIN
int64_t streams_lag(const struct keyspace *keys, const struct stream_info *stream,
                    const struct group_info *group);

struct group_backlog {
    uint64_t waiting;   /* never delivered, or due for redelivery */
    uint64_t held;      /* pending, and neither due nor dead */
    uint64_t dead;      /* marked dead, or in the group's stream of dead letters */
    uint64_t oldest_ms; /* the age of the oldest entry that is not settled; 0: there is none */
};

struct group_backlog streams_backlog(const struct keyspace *keys, const struct stream_info *stream,
                                     const struct group_info *group, uint64_t now_ms);

bool streams_consumer(const struct keyspace *keys, const struct group_info *group,
                      struct bytes name, struct consumer_info *ret_consumer);
bool streams_consumer_next(const struct keyspace *keys, const struct group_info *group,
                           const struct bytes *after, struct consumer_info *ret_consumer);
/* By a consumer's number: its name (empty for 0), and how many entries it owns. */
struct bytes streams_consumer_name(const struct keyspace *keys, const struct group_info *group,
                                   uint64_t consumer);
uint64_t streams_consumer_pending(const struct keyspace *keys, const struct group_info *group,
                                  uint64_t consumer);

bool streams_pending(const struct keyspace *keys, const struct group_info *group,
                     struct stream_id id, struct pending_info *ret_pending);
/* Steps to the next number of a consumer that has pending entries. Begin with 0. */
bool streams_owner_next(const struct keyspace *keys, const struct group_info *group,
                        uint64_t *consumer);
/* An upper bound for the number of pending entries that have been idle for `idle_ms`. */
uint64_t streams_idle_most(const struct keyspace *keys, const struct group_info *group,
                           uint64_t idle_ms, uint64_t now_ms);
/* The pending entries in a range of ids, of the consumer with that number; 0: of any consumer. */
struct stream_walk streams_pendings(const struct keyspace *keys, const struct group_info *group,
                                    uint64_t consumer, struct stream_id least,
                                    struct stream_id greatest);
bool streams_pendings_next(const struct keyspace *keys, const struct group_info *group,
                           struct stream_walk *walk, struct pending_info *ret_pending);
/* The first pending entry with an id of at least `least`, of the consumer with that number; 0: of
 * any consumer. */
bool streams_pending_from(const struct keyspace *keys, const struct group_info *group,
                          uint64_t consumer, struct stream_id least,
                          struct pending_info *ret_pending);
bool streams_pending_last(const struct keyspace *keys, const struct group_info *group,
                          struct pending_info *ret_pending);
/* The time since its last delivery. */
uint64_t streams_idle(const struct pending_info *pending, uint64_t now_ms);
/* The time until a TAKE can deliver it again, or STREAM_NEVER. */
uint64_t streams_pending_wait(const struct group_info *group, const struct pending_info *pending,
                              uint64_t now_ms);
/* Whether its last attempt has failed or timed out, and it is not dead yet. */
bool streams_pending_spent(const struct group_info *group, const struct pending_info *pending,
                           uint64_t now_ms);
/* Whether it has no entries, and was last seen STREAM_CONSUMER_IDLE_MS ago. Never in a group
 * without a visibility timeout, because Redis clients expect their consumers to stay. */
bool streams_consumer_idle(const struct keyspace *keys, const struct group_info *group,
                           const struct consumer_info *consumer, uint64_t now_ms);

/* The number of entries that a TAKE would find at that time. Lowers `*due_ms` to the time when the
 * first pending entry becomes available to it. */
uint64_t streams_takeable(const struct keyspace *keys, const struct stream_info *stream,
                          const struct group_info *group, const struct stream_take *take,
                          uint64_t now_ms, uint64_t *due_ms);

enum job_state {
    JOB_WAITING,
    JOB_HELD,
    JOB_RETRYING,
    JOB_DELAYED,
    JOB_DEAD,
    JOB_STATES,
};

struct stream_job {
    enum job_state state;
    struct stream_id id;     /* of a delayed job: its due time and its number */
    struct stream_id letter; /* its id in the dead-letter stream; 0-0: it is not there */
    struct stream_fields fields;
    struct bytes consumer;
    struct bytes error;
    struct bytes
        letter_of; /* if the entry is itself a dead letter: the stream in which it failed */
    uint64_t attempts;
    uint64_t age_ms;
    uint64_t held_ms;
    uint64_t wait_ms; /* until its next attempt, or STREAM_NEVER */
};

#define JOB_PAIRS_PER_VISIT 64u /* reading so many fields costs as much as examining a job */
#define JOB_PHASES 4u           /* pending, new and delayed entries, and dead letters */

/* `phase` and `after` are its position, which stays meaningful when the state changes. */
struct job_walk {
    const struct keyspace *keys;
    struct stream_info stream;
    struct group_info group; /* number 0: the stream has none */
    struct stream_info dead; /* number 0: its letters are not listed */
    uint32_t states;         /* a bit for each that is wanted */
    uint64_t now_ms;
    int64_t budget; /* the jobs that it may still examine */
    uint32_t phase;
    struct stream_id after;
};

/* False: the budget is spent, or `phase` is JOB_PHASES and no job is left. */
bool streams_job_next(struct job_walk *walk, struct stream_job *ret_job);

#endif
