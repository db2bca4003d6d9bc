/* The Redis front's own shape: a front has clients, a client has requests, a request names a row of
 * the table of commands. All of it is on the core thread.
 *
 * Invariant: a client's requests take effect, and are answered, in the order in which it sent them.
 * Writes may be under way side by side, since a member's commands keep their order in the log;
 * anything else begins when all before it is answered. */
#ifndef SYNOD_FRONT_REDIS_INTERNAL_H
#define SYNOD_FRONT_REDIS_INTERNAL_H

#include "front/redis/front.h"
#include "front/redis/resp.h"
#include "front/server/call.h"
#include "service/stream/local/waiting.h"

/* Clients choose commands by it: the first that has all of ours. */
#define REDIS_VERSION "8.10.0"
/* Trimming with `~` takes whole blocks of so many entries, as Redis does by default. */
#define REDIS_BLOCK 100u
/* What one answer may cost, in entries that are read in a row; and what a search counts for. */
#define REDIS_WORK_MAX 25000u
#define REDIS_WORK_SEARCH 5u

#define REDIS_CURSORS 64u
#define REDIS_POLLS 1024u
#define REDIS_LIBRARY_MAX 256u /* bytes in the name or version of a client library */

/* For limits where 0 means none. */
static inline uint64_t or_unlimited(uint64_t limit)
{
    return limit == 0 ? UINT64_MAX : limit;
}

/* Behind which stream a SCAN goes on. */
struct redis_cursor {
    uint64_t number;
    size_t size;
    uint8_t name[STREAM_NAME_MAX];
};

/* A consumer's last XREADGROUP on this member. The log records empty polls only once a second. */
struct redis_poll {
    uint64_t consumer; /* hash of the stream, group and consumer names */
    uint64_t at_ms;    /* by the log's clock */
};

struct redis_front {
    struct front_protocol protocol;
    struct mem *mem;
    struct front *carrier; /* known from the first client on */
    struct resp out;       /* the answer that is being written */
    struct arena arena;    /* commands, until they are submitted */
    uint64_t last_id;
    struct list connections; /* all clients, oldest first */
    struct map client_by_id;
    uint32_t clients;
    uint32_t blocked; /* of them */
    void *channels_by_name;
    struct list channels; /* and patterns, that somebody has subscribed to */
    uint32_t patterns;    /* among them */
    uint32_t pattern_subscriptions;
    struct timer leader_timer; /* runs while there are channels */
    uint64_t leader;           /* of whom subscribers know */
    struct redis_cursor cursors[REDIS_CURSORS];
    struct redis_poll polls[REDIS_POLLS]; /* a cache: a collision replaces the older poll */
};

enum channel_kind {
    CHANNEL_PLAIN,
    CHANNEL_PATTERN,
    CHANNEL_SHARD,
    CHANNEL_KINDS,
};

/* What stands between MULTI and the answer of EXEC. */
struct redis_multi {
    struct list steps;
    bool open;      /* requests are queued */
    bool spoiled;   /* one of them was refused */
    bool answering; /* the head of EXEC's answer is written */
    uint32_t count;
    uint32_t large;     /* of them */
    uint32_t under_way; /* commands without a result */
    size_t bytes;
    size_t words;
};

struct redis_client {
    struct redis_front *front;
    struct call *call;
    struct list link;
    uint64_t id;
    bool version3;
    bool ending;          /* nothing more will come */
    bool silent;          /* CLIENT REPLY OFF */
    uint8_t skipped;      /* CLIENT REPLY SKIP: answers to leave out */
    const char *farewell; /* an error, behind which the connection ends; "": it ends without one */

    /* For CLIENT LIST. */
    struct buffer name;
    struct buffer library_name;
    struct buffer library_version;
    const struct redis_command *last_command;
    uint64_t connected_ns;
    uint64_t active_ns;
    bool no_evict;
    bool no_touch;

    struct buffer input;
    size_t input_taken;
    struct resp_scan scan;
    /* Pieces of input so far; and how many of them came before something began that has shown the
     * local state to be up to date. Reads in those need no round of their own. */
    uint64_t arrivals;
    uint64_t confirmed;

    struct redis_request *next; /* parsed, and not begun */
    struct list begun;
    uint32_t begun_count;
    bool resumes;  /* the one that is under way is to be run again */
    uint64_t work; /* spent on the current answer */
    struct redis_multi multi;

    struct list subscriptions;
    struct map subscription_of; /* by the address of its channel */
    uint32_t subscribed;        /* of them, those that it was told of */
    uint32_t subscribed_to[CHANNEL_KINDS];
    struct buffer pushes; /* that have to follow an answer */
};

struct redis_request {
    struct list link;
    struct redis_client *client;
    const struct redis_command *command; /* NULL: there is no such */
    struct request request;
    uint64_t arrival;  /* with which it was whole */
    uint64_t confirms; /* arrivals when it began */
    /* The first thing that was wrong, static. In it %0 to %9 stand for words, %w for `culprit`, %g
     * for `group`, %n for the command's name, %U for the first word in capitals, %* for the first
     * arguments. */
    const char *error;
    struct bytes culprit;
    bool queued;      /* in a transaction, where nothing waits */
    bool blocked;     /* it waits for entries */
    bool unblocked;   /* by CLIENT UNBLOCK; */
    bool interrupted; /* with ERROR, so an empty result becomes an error */
    bool failed;      /* and is answered when those before it are */
    bool unsure;      /* its command may have taken effect, or may still */

    /* For the handlers. */
    uint32_t at;        /* the next word to parse */
    bool variant;       /* entries are shown in the other form: JUSTID, CLAIM */
    uint64_t total;     /* over the rounds of a command that needs several */
    uint32_t ids_count; /* behind IDS */
    struct bytes group; /* XREADGROUP */
    uint64_t wait_ms;   /* BLOCK; 0: none was given */
    uint64_t began_ns;
    struct bytes consumer;         /* XREADGROUP, */
    uint64_t polled_ms;            /* and when it began, by the log's clock */
    uint64_t revision;             /* of the users when the password was compared; 0: it was not */
    struct stream_source *sources; /* XREAD, XREADGROUP; freed with the request */
    uint32_t sources_count;

    size_t size; /* on the wire */
    size_t block_size;
    uint32_t count;
    struct bytes words[]; /* and behind them their bytes */
};

enum redis_flag {
    REDIS_READ = 1 << 0,    /* needs a state that is up to date */
    REDIS_LARGE = 1 << 1,   /* a write that may wait, repeat or answer at length: it goes alone */
    REDIS_ANYBODY = 1 << 2, /* before AUTH */
    REDIS_SUBSCRIBED = 1 << 3,    /* also for subscribers in RESP 2 */
    REDIS_UNQUEUED = 1 << 4,      /* is carried out at once after MULTI */
    REDIS_NO_MULTI = 1 << 5,      /* is refused there */
    REDIS_PUSHED = 1 << 6,        /* its answer is a push */
    REDIS_BEFORE_PUSHES = 1 << 7, /* messages that come meanwhile follow its answer */
    REDIS_FAMILY = 1 << 8,        /* the second word chooses among the rows that follow */
    REDIS_PATTERN = 1 << 9,       /* its arguments are patterns, */
    REDIS_SHARD = 1 << 10,        /* or shard channels */
};

/* What is no write answers at once, or sets `error`, or calls redis_begin and waits. */
typedef void redis_run_fn(struct redis_request *request, struct resp *out);
/* A write makes its command, in the front's arena, or sets `error`; */
typedef void redis_plan_fn(struct redis_request *request, struct command *command);
/* and tells the result, which may be a refusal. */
typedef void redis_tell_fn(struct redis_request *request, const struct result *result,
                           struct resp *out);

struct redis_command {
    const char *name; /* "xadd", "xgroup|create" */
    int arity;        /* words, with the name; negative: at least so many */
    unsigned flags;
    redis_run_fn *run;
    redis_plan_fn *plan;
    redis_tell_fn *tell;
    const char *reply; /* instead of `run`: the same bytes always */
    const char *error; /* instead of `run`: it is unsupported, and aborts a transaction */
};

/* --- client.c: the order of requests ---------------------------------------------------------- */

void redis_request_free(struct redis_request *request);
/* The oldest request that is under way; there is one. */
struct redis_request *redis_oldest(const struct redis_client *client);
/* The request is under way, and is not answered now. Returns what to hand to the replica. */
struct request *redis_begin(struct redis_request *request, request_done_fn done);
/* It has got what it waited for, or an error: it is run once more. */
void redis_again(struct redis_request *request);
/* A `done` that does that. */
void redis_on_waited(struct request *waited, enum status status, const struct result *result);
/* It counts as blocked until it is answered or run again. */
void redis_block(struct redis_request *request);
/* Is the local state new enough for it? If not, it waits for that, or has an error. */
bool redis_fresh(struct redis_request *request);
/* Plans a write and checks what can be checked before the log; false: it has an error. */
bool redis_plan(struct redis_request *request, struct command *ret_command);
/* The front's writer, emptied, in the client's version. */
struct resp *redis_out(struct redis_client *client);
/* Writes the answer of what is no write; or of a write, by what became of it. */
void redis_run(struct redis_request *request);
void redis_tell(struct redis_request *request, enum status status, const struct result *result);
/* Sends what was written, or the error instead. */
void redis_send(struct redis_request *request);
/* That, and the end of a request whose turn it is. */
void redis_finish(struct redis_request *request);
/* Sends what was written as a push. A client that is too far behind is closed. */
void redis_push(struct redis_client *client);

/* --- words.c: arguments and errors. Parsing goes on harmlessly after an error. ---------------- */

extern const char redis_syntax[], redis_arity[], redis_subcommand_syntax[], redis_no_key[],
    redis_no_group[], redis_no_group_for_key[], redis_too_much[], redis_busy[];

/* Returns false, for callers that do. */
bool redis_fail(struct redis_request *request, const char *error);
bool redis_fail_for(struct redis_request *request, const char *error, struct bytes culprit);
/* False, and an error, unless it is NONE. */
bool redis_allowed(struct redis_request *request, enum refusal refusal);
/* The same for OK; `written`: a command of the request may have entered the log. */
bool redis_succeeded(struct redis_request *request, enum status status, bool written);
void redis_write_error(const struct redis_request *request, struct resp *out);
/* Counts work for the answer; false, and an error, if it has become too much. */
bool redis_spend(struct redis_request *request, uint64_t work);
/* Whatever the case of the word; `lower` is in small letters. */
bool word_is(struct bytes word, const char *lower);
/* How many are left to parse; none after an error. */
uint32_t words_left(const struct redis_request *request);
struct bytes word_next(struct redis_request *request);
/* Takes the next word if it is this one and has so many behind it. */
bool word_option(struct redis_request *request, const char *lower, uint32_t behind);
/* `error` for what is no integer; NULL: the usual one. */
int64_t word_integer(struct redis_request *request, const char *error);
/* The same, where less than 0 is as good as 0. */
uint64_t word_count(struct redis_request *request, const char *error);
/* And more than the longest time as good as that. */
uint64_t word_ms(struct redis_request *request, const char *error);
/* `error` for an integer outside the bounds. */
uint64_t word_within(struct redis_request *request, int64_t least, int64_t most, const char *error);
struct stream_id word_as_id(struct redis_request *request, struct bytes word, uint64_t missing_seq);
struct stream_id word_id(struct redis_request *request);
/* One end of an interval, inclusive: also `-`, `+`, and `(` before an id that is left out. */
struct stream_id word_as_bound(struct redis_request *request, struct bytes word, bool upper);
/* So many ids, in the front's arena. */
struct stream_id *word_ids(struct redis_request *request, uint32_t count);

/* --- The commands, by file -------------------------------------------------------------------- */

/* commands.c. Sets `command`, and `error` if there is none or the words do not fit it. */
void redis_look_up(struct redis_request *request);

/* connection.c */
redis_run_fn redis_hello, redis_auth, redis_ping, redis_echo, redis_select, redis_quit, redis_reset,
    redis_hang_up, redis_time, redis_info, redis_wait, redis_command, redis_config_get,
    redis_config_set;
/* Microseconds since 1970, by this machine's clock. */
uint64_t redis_wall_us(void);

/* client_commands.c */
redis_run_fn redis_client_id, redis_client_setname, redis_client_getname, redis_client_setinfo,
    redis_client_reply, redis_client_switch, redis_client_tracking, redis_client_trackinginfo,
    redis_client_info, redis_client_list, redis_client_kill, redis_client_unblock;
/* False, and an error, if the name is not valid. */
bool redis_set_name(struct redis_request *request, struct bytes name);

/* multi.c */
redis_run_fn redis_multi, redis_exec, redis_discard;
/* Keeps the request for EXEC, or gives it an error. */
void multi_queue(struct redis_request *request);
/* How many entries a request may take or claim: the steps of a transaction share one allowance. */
uint32_t multi_share(const struct redis_request *request);
void multi_clear(struct redis_client *client);

/* pubsub.c */
redis_run_fn redis_subscribe, redis_unsubscribe, redis_pubsub_channels, redis_pubsub_numsub,
    redis_pubsub_numpat;
redis_plan_fn redis_publish;
void pubsub_init(struct redis_front *front);
/* Ends all subscriptions of the client, without a word. */
void pubsub_leave(struct redis_client *client);

/* sentinel.c */
redis_run_fn redis_sentinel_address, redis_sentinel_master, redis_sentinel_masters,
    redis_sentinel_sentinels, redis_sentinel_replicas;
/* Tells a subscriber of +switch-master that the member with the id `to` leads. */
void sentinel_announce(struct redis_client *client, uint64_t from, uint64_t to);
#define SENTINEL_CHANNEL "+switch-master"

/* entries.c: writes to streams */
redis_plan_fn redis_xadd, redis_xtrim, redis_xdel, redis_xdelex, redis_xsetid, redis_xcfgset,
    redis_del, redis_flush;
redis_tell_fn redis_tell_added, redis_tell_count, redis_tell_fates, redis_tell_changed;
/* `IDS n id ...`, if that comes next. */
bool word_id_list(struct redis_request *request, const struct stream_id **ids, uint32_t *count);
/* That and KEEPREF, DELREF or ACKED, in any order, and nothing else. */
void word_deletion(struct redis_request *request, struct stream_cut *cut);
/* Was it refused for want of the stream or the group? */
bool redis_missing(const struct result *result);

/* groups.c: writes to groups */
redis_plan_fn redis_xgroup_create, redis_xgroup_setid, redis_xgroup_destroy, redis_xgroup_consumer,
    redis_xack, redis_xackdel, redis_xnack, redis_xclaim, redis_xautoclaim;
redis_tell_fn redis_tell_group, redis_tell_nacked, redis_tell_claimed, redis_tell_autoclaimed;

/* read.c: reading entries */
redis_run_fn redis_xlen, redis_xrange, redis_xread;
redis_plan_fn redis_xreadgroup;
redis_tell_fn redis_tell_taken;
const struct keyspace *redis_streams(const struct redis_request *request);
/* May the client read what has this name? */
enum refusal redis_readable(const struct redis_request *request, struct bytes name);
/* False if there is no such stream; or, with an error, if the client may not read it. */
bool redis_find(struct redis_request *request, struct bytes name, struct stream_info *ret_stream);
/* When the consumer last tried to read or claim, by the log's clock. */
uint64_t redis_seen_ms(const struct redis_request *request, struct bytes stream, struct bytes group,
                       const struct consumer_info *consumer);
void resp_id(struct resp *out, struct stream_id id);
void resp_entry(struct resp *out, const struct stream_entry *entry);

struct redis_range {
    struct stream_id least;
    struct stream_id greatest;
    bool reverse;
    uint64_t count; /* at most */
    size_t bytes;   /* no further entry once the answer has so many; 0: no limit */
};

/* Writes the entries as an array; returns how many. */
uint64_t redis_write_range(struct redis_request *request, const struct stream_info *stream,
                           struct redis_range range, struct resp *out);

/* inspect.c: reading all else */
redis_run_fn redis_xpending, redis_xinfo_stream, redis_xinfo_groups, redis_xinfo_consumers,
    redis_exists, redis_dbsize, redis_type, redis_keys, redis_scan;
/* Writes the name if it matches and the client may read it; returns whether it did. */
bool redis_list_name(struct redis_request *request, struct bytes pattern, struct bytes name,
                     struct resp *out);

#endif
