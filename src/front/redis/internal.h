/* Private declarations of the Redis front end. A front has clients, a client has requests, and a
 * request names a row of the command table. A request's "words" are its command name and arguments.
 * Everything runs on the core thread.
 *
 * Invariant: a client's requests take effect, and are answered, in the order in which it sent them.
 * Several writes may be in flight, because a member's commands keep their order in the log. Any
 * other request starts only when all earlier ones are answered. */
#ifndef SYNOD_FRONT_REDIS_INTERNAL_H
#define SYNOD_FRONT_REDIS_INTERNAL_H

#include "front/redis/front.h"
#include "front/redis/resp.h"
#include "front/redis/sentinel.h"
#include "front/redis/tally.h"
#include "front/server/call.h"
#include "service/stream/local/waiting.h"

/* Clients choose commands by this version. It is the first that has all of ours. */
#define REDIS_VERSION "8.10.0"
/* Trimming with `~` removes whole blocks of this many entries, as Redis does by default. */
#define REDIS_BLOCK 100u
/* The work limit of one reply, in entries read sequentially; and the cost of one search. */
#define REDIS_WORK_MAX 25000u
#define REDIS_WORK_SEARCH 5u
#define REDIS_WORK_NAME 2u /* of listing a stream, a group, a consumer or a pending entry */
/* The rows that one reply may skip. This bounds the time for which it occupies the core thread. */
#define REDIS_SKIPS_MAX 500000u

#define REDIS_CURSORS 64u
#define REDIS_POLLS 1024u
#define REDIS_LIBRARY_MAX 256u /* bytes in the name or version of a client library */

/* For limits where 0 means none. */
static inline uint64_t or_unlimited(uint64_t limit)
{
    return limit == 0 ? UINT64_MAX : limit;
}

/* The stream after which a SCAN continues. */
struct redis_cursor {
    uint64_t number;
    size_t size;
    uint8_t name[STREAM_NAME_MAX];
};

/* A consumer's last XREADGROUP on this member. The log records empty polls only once a second. */
struct redis_poll {
    uint64_t consumer; /* hash of the stream, group and consumer names */
    uint64_t at_ms;    /* replicated time (machine/clock.h) */
};

struct redis_front {
    struct front_protocol protocol;
    struct mem *mem;
    struct front *carrier; /* the client server; NULL before the start and the first client */
    struct resp out;       /* the answer that is being written */
    struct arena arena;    /* commands, until they are submitted */
    uint64_t last_id;
    struct list connections; /* all clients, oldest first */
    struct map client_by_id;
    uint32_t clients;
    uint32_t blocked; /* clients in a blocking read */
    void *channels_by_name;
    struct list channels; /* channels and patterns that have subscribers */
    uint32_t patterns;    /* among them */
    struct tally tally;
    struct sentinel sentinel;
    struct redis_cursor cursors[REDIS_CURSORS];
    struct redis_poll polls[REDIS_POLLS]; /* a cache: a collision replaces the older poll */
};

enum channel_kind {
    CHANNEL_PLAIN,
    CHANNEL_PATTERN,
    CHANNEL_SHARD,
    CHANNEL_KINDS,
};

/* A transaction, from MULTI until the reply to EXEC. */
struct redis_multi {
    struct list steps;
    bool open;        /* requests are queued */
    bool aborted;     /* one of them was refused */
    bool answering;   /* the header of EXEC's reply was written */
    uint8_t database; /* as the queued requests leave it */
    uint32_t count;
    uint32_t large;     /* steps with REDIS_LARGE */
    uint32_t in_flight; /* commands without a result */
    size_t bytes;
    size_t words;
};

struct redis_client {
    struct redis_front *front;
    struct call *call;
    struct list link;
    uint64_t id;
    bool version3;
    uint8_t database;    /* SELECT; streams exist only in 0 */
    bool login_deferred; /* its last login got TRYAGAIN */
    bool ending;         /* the client has half-closed the connection */
    bool silent;         /* CLIENT REPLY OFF */
    uint8_t skipped;     /* CLIENT REPLY SKIP: replies to omit */
    /* Sent as an error before closing; "": close silently; NULL: stay open. */
    const char *closing;

    /* One port serves as sentinel and as data node, so only its use tells what a connection is. */
    bool uses_sentinel;
    bool uses_data;
    bool came_to_master; /* a sentinel may have sent it here */
    bool dismissed;
    struct master_name *master_name; /* the last that it has asked for; or NULL */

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
    /* `arrivals` counts the chunks of input so far. `confirmed` counts those that arrived before
     * the start of a read round (a batched ReadIndex) or write that has since completed. Reads in
     * those chunks need no round of their own. */
    uint64_t arrivals;
    uint64_t confirmed;

    struct redis_request *next; /* parsed, but not started */
    struct list begun;
    uint32_t begun_count;
    bool resumes;   /* the request in flight must run again */
    uint64_t work;  /* spent on the current answer */
    uint64_t skips; /* likewise */
    struct redis_multi multi;
    struct rate_delay delay;
    struct stream_gate gate; /* of its XREADGROUP */

    struct list subscriptions;
    struct list noticed;        /* those that receive a sentinel's notices */
    struct map subscription_of; /* by the address of its channel */
    uint32_t subscribed;        /* subscriptions that were confirmed to the client */
    uint32_t subscribed_to[CHANNEL_KINDS];
    struct buffer pushes; /* messages that must follow a pending reply */
};

struct redis_request {
    struct list link;
    struct redis_client *client;
    const struct redis_command *command; /* NULL: unknown command */
    struct request request;
    uint64_t arrival;  /* the chunk of input that completed it */
    uint64_t confirms; /* the client's `arrivals` when it started */
    /* The first error, a static string. In it, %0 to %9 stand for words, %w for `culprit`, %g for
     * `group`, %n for the command's name, %U for the first word in upper case, and %* for the first
     * arguments. */
    const char *error;
    struct bytes culprit;
    bool queued;      /* in a transaction, where nothing blocks */
    bool blocked;     /* it waits for entries */
    bool unblocked;   /* by CLIENT UNBLOCK */
    bool interrupted; /* unblocked with ERROR, so an empty result becomes an error */
    bool failed;      /* its error waits for the replies to earlier requests */
    bool hangs_up;    /* the connection closes in place of its reply */
    bool postponed;   /* it waits for the output budget, and then starts again */
    bool unsure;      /* its command may have taken effect, or may still */

    /* For the handlers. */
    uint32_t at;        /* the next word to parse */
    bool variant;       /* the reply has the form for JUSTID or CLAIM */
    uint64_t total;     /* summed over the rounds of a command that needs several */
    uint32_t ids_count; /* after IDS */
    struct bytes group; /* XREADGROUP */
    uint64_t wait_ms;   /* BLOCK; 0: none was given */
    uint64_t began_ns;
    struct bytes consumer;         /* XREADGROUP */
    uint64_t polled_ms;            /* when the XREADGROUP began, by the log clock */
    uint64_t revision;             /* the users' revision at the password check; 0: none */
    struct stream_source *sources; /* XREAD, XREADGROUP; freed with the request */
    uint32_t sources_count;

    struct meter meter;
    size_t size; /* on the wire */
    size_t block_size;
    uint32_t count;
    struct bytes words[]; /* followed by their bytes */
};

enum redis_flag {
    REDIS_READ = 1 << 0,    /* needs a state that is up to date */
    REDIS_LARGE = 1 << 1,   /* a write that may block, repeat or have a long reply; it runs alone */
    REDIS_NO_AUTH = 1 << 2, /* allowed before AUTH */
    REDIS_SUBSCRIBED = 1 << 3,    /* also allowed for subscribers in RESP2 */
    REDIS_UNQUEUED = 1 << 4,      /* runs at once after MULTI */
    REDIS_NO_MULTI = 1 << 5,      /* refused after MULTI */
    REDIS_PUSHED = 1 << 6,        /* its answer is a push */
    REDIS_BEFORE_PUSHES = 1 << 7, /* the messages that it publishes follow its reply */
    REDIS_FAMILY = 1 << 8,        /* it has subcommands, in the rows that follow */
    REDIS_PATTERN = 1 << 9,       /* its arguments are patterns */
    REDIS_SHARD = 1 << 10,        /* its arguments are shard channels */
    REDIS_FREES = 1 << 11, /* a write that only releases or deletes, so no rate limit delays it */
};

/* Runs a command that is not a write. It replies at once, sets `error`, or calls redis_begin and
 * waits. */
typedef void redis_run_fn(struct redis_request *request, struct resp *out);
/* Builds the replicated command of a write in the front's arena, or sets `error`. */
typedef void redis_plan_fn(struct redis_request *request, struct command *command);
/* Writes the reply to a write from its result, which may be a refusal. */
typedef void redis_emit_fn(struct redis_request *request, const struct result *result,
                           struct resp *out);

struct redis_command {
    const char *name; /* "xadd", "xgroup|create" */
    int arity;        /* words, including the name; negative: at least that many */
    unsigned flags;
    redis_run_fn *run;
    redis_plan_fn *plan;
    redis_emit_fn *emit;
    const char *reply; /* instead of `run`: a constant reply */
    const char *error; /* instead of `run`: it is unsupported, and aborts a transaction */
};

/* --- client.c: the order of requests ---------------------------------------------------------- */

void redis_request_free(struct redis_request *request);
/* The oldest request in flight. There must be one. */
struct redis_request *redis_oldest(const struct redis_client *client);
/* Marks the request as in flight, to be answered later. Returns the request to pass to the
 * replica. */
struct request *redis_begin(struct redis_request *request, request_done_fn done);
/* Runs the request again, because its wait has ended or failed. */
void redis_again(struct redis_request *request);
/* A `done` callback that calls redis_again. */
void redis_on_waited(struct request *waited, enum status status, const struct result *result);
/* It counts as blocked until it is answered or run again. */
void redis_block(struct redis_request *request);
/* Returns whether the local state is recent enough for a linearizable read. If not, the request
 * waits for a read round, or has an error. */
bool redis_fresh(struct redis_request *request);
/* Builds a write's command and runs the checks that precede the log. Returns false on an error. */
bool redis_plan(struct redis_request *request, struct command *ret_command);
/* The estimated size of the entries in the reply to a write. */
uint64_t redis_expected_size(const struct redis_request *request, const struct command *command);
/* Makes XREAD parse its streams again when it next runs. */
void redis_drop_sources(struct redis_request *request);
/* The front's output writer, emptied and set to the client's RESP version. */
struct resp *redis_out(struct redis_client *client);
/* The first writes the reply to a command that is not a write. The second writes the reply to a
 * write, from its outcome. */
void redis_run(struct redis_request *request);
void redis_emit(struct redis_request *request, enum status status, const struct result *result);
/* Sends what was written, or the error instead. */
void redis_send(struct redis_request *request);
/* Sends the reply and frees the request. All earlier requests must have been answered. */
void redis_finish(struct redis_request *request);
/* Sends what was written as a push. A client that is too far behind is closed. Its first `own`
 * bytes may differ between the clients that get the rest. */
void redis_push(struct redis_client *client, struct bytes payload, size_t own);
/* Closes the connection once the requests in flight are answered. A blocking read is answered only
 * if it has entries. */
void redis_dismiss(struct redis_client *client);

/* --- words.c: arguments and errors. Parsing continues harmlessly after an error. -------------- */

extern const char redis_syntax[], redis_arity[], redis_subcommand_syntax[], redis_no_key[],
    redis_no_group[], redis_no_group_for_key[], redis_busy[];

/* These record the request's first error, and always return false. */
bool redis_fail(struct redis_request *request, const char *error);
bool redis_fail_for(struct redis_request *request, const char *error, struct bytes culprit);
/* Returns true for REFUSAL_NONE. Otherwise sets the error and returns false. */
bool redis_allowed(struct redis_request *request, enum refusal refusal);
/* The same for STATUS_OK. `written`: a command of the request may have entered the log. */
bool redis_succeeded(struct redis_request *request, enum status status, bool written);
void redis_write_error(const struct redis_request *request, struct resp *out);
/* Charges work to the current reply. Beyond the limit, sets an error and returns false. */
bool redis_spend(struct redis_request *request, uint64_t work);
/* Fails the request, with a remedy that its command has. */
void redis_fail_too_large(struct redis_request *request);
/* Compares ignoring case. `lower` must be in lower case. */
bool word_is(struct bytes word, const char *lower);
/* The number of words left to parse; 0 after an error. */
uint32_t words_left(const struct redis_request *request);
struct bytes word_next(struct redis_request *request);
/* Consumes the next word if it matches and at least `behind` words follow it. */
bool word_option(struct redis_request *request, const char *lower, uint32_t after);
/* Sets `error` if the word is not an integer; NULL: Redis's usual error. */
int64_t word_integer(struct redis_request *request, const char *error);
/* The same, but a negative number becomes 0. */
uint64_t word_count(struct redis_request *request, const char *error);
/* Like word_count, and capped at STREAM_MS_MAX. */
uint64_t word_ms(struct redis_request *request, const char *error);
/* Sets `error` if the integer is outside the bounds. */
uint64_t word_within(struct redis_request *request, int64_t least, int64_t most, const char *error);
struct stream_id word_as_id(struct redis_request *request, struct bytes word, uint64_t missing_seq);
struct stream_id word_id(struct redis_request *request);
/* One end of an interval, returned as inclusive. Also accepts `-`, `+`, and `(` before an excluded
 * id. */
struct stream_id word_as_bound(struct redis_request *request, struct bytes word, bool upper);
/* Parses `count` ids into the front's arena. */
struct stream_id *word_ids(struct redis_request *request, uint32_t count);

/* --- The commands, by file -------------------------------------------------------------------- */

/* commands.c. Sets `command`, or `error` if the command is unknown or has the wrong arity. */
void redis_look_up(struct redis_request *request);

/* connection.c */
redis_run_fn redis_hello, redis_auth, redis_ping, redis_echo, redis_select, redis_quit, redis_reset,
    redis_hang_up, redis_time, redis_info, redis_wait, redis_command, redis_config_get,
    redis_config_set;
/* The database that a SELECT names; `otherwise` if it is not valid. Sets no error. */
uint8_t redis_selected(struct redis_request *request, uint8_t otherwise);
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
/* Sends a sentinel's notice to the client's subscriptions that match it. */
void pubsub_notify(struct redis_client *client, const char *channel, const char *payload);
/* Ends all subscriptions of the client, without confirmations. */
void pubsub_leave(struct redis_client *client);

/* sentinel.c */
redis_run_fn redis_sentinel_address, redis_sentinel_master, redis_sentinel_masters,
    redis_sentinel_sentinels, redis_sentinel_replicas, redis_sentinel_myid, redis_sentinel_ckquorum;

/* entries.c: writes to streams */
redis_plan_fn redis_xadd, redis_xtrim, redis_xdel, redis_xdelex, redis_xsetid, redis_xcfgset,
    redis_del, redis_flush;
redis_emit_fn redis_emit_added, redis_emit_count, redis_emit_fates, redis_emit_changed;
/* `IDS n id ...`, if that comes next. */
bool word_id_list(struct redis_request *request, const struct stream_id **ids, uint32_t *count);
/* An id list and optionally KEEPREF, DELREF or ACKED, in any order, and nothing else. */
void word_deletion(struct redis_request *request, struct stream_cut *cut);
/* Returns whether it was refused because the stream or the group does not exist. */
bool redis_missing(const struct result *result);

/* expiry.c */
redis_plan_fn redis_expire;
redis_emit_fn redis_emit_expired;
redis_run_fn redis_ttl;

/* groups.c: writes to groups */
redis_plan_fn redis_xgroup_create, redis_xgroup_setid, redis_xgroup_destroy, redis_xgroup_consumer,
    redis_xack, redis_xackdel, redis_xnack, redis_xclaim, redis_xautoclaim;
redis_emit_fn redis_emit_group, redis_emit_nacked, redis_emit_claimed, redis_emit_autoclaimed;

/* read.c: reading entries */
redis_run_fn redis_xlen, redis_xrange, redis_xread;
redis_plan_fn redis_xreadgroup;
redis_emit_fn redis_emit_taken;
const struct keyspace *redis_streams(const struct redis_request *request);
/* Checks that the client may read the stream or channel of this name. */
enum refusal redis_readable(const struct redis_request *request, struct bytes name);
/* False if there is no such stream; or, with an error, if the client may not read it. */
bool redis_find(struct redis_request *request, struct bytes name, struct stream_info *ret_stream);
/* When the consumer last tried to read or claim, by the log clock. */
uint64_t redis_seen_ms(const struct redis_request *request, struct bytes stream, struct bytes group,
                       const struct consumer_info *consumer);
void resp_id(struct resp *out, struct stream_id id);
void resp_entry(struct resp *out, const struct stream_entry *entry);

struct redis_range {
    struct stream_id least;
    struct stream_id greatest;
    bool reverse;
    uint64_t count; /* at most */
    size_t bytes;   /* stop once the reply has this many; 0: no limit */
};

/* Writes the entries as an array; returns how many. */
uint64_t redis_write_range(struct redis_request *request, const struct stream_info *stream,
                           struct redis_range range, struct resp *out);

/* inspect.c: all other reads */
redis_run_fn redis_xpending, redis_xinfo_stream, redis_xinfo_groups, redis_xinfo_consumers,
    redis_exists, redis_dbsize, redis_type, redis_keys, redis_scan;
/* Writes the name if it matches and the client may read it; returns whether it did. */
bool redis_list_name(struct redis_request *request, struct bytes pattern, struct bytes name,
                     struct resp *out);

#endif
