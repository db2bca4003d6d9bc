/* Helpers that the key commands share with each other, and with import and bench. */
#ifndef SYNOD_CLI_KEYS_KEYS_H
#define SYNOD_CLI_KEYS_KEYS_H

#include "cli/cli.h"

/* Which keys the arguments name: KEY alone, KEY RANGE_END, or KEY with --prefix or --from-key. */
struct range {
    ProtobufCBinaryData key;
    ProtobufCBinaryData end;
    uint8_t space[4096]; /* where a prefix's end is kept */
};

/* The flags --prefix and --from-key, for the tables of a command. */
extern const struct option range_flags[];
/* All keys that begin with `prefix`, which is borrowed. */
enum exit_code range_of_prefix(const struct options *options, const char *prefix,
                               struct range *ret_range);
/* Fills the range from the first two arguments. */
enum exit_code range_read(const struct options *options, struct range *ret_range);

/* --- Watching, revision by revision ------------------------------------------------------------*/

/* All events of one revision, borrowed. A call without events means that none are pending.
 * Returning false ends the watch. */
typedef bool (*watcher_events_fn)(void *owner, const struct synod_pair *events, size_t count);

/* Watches until `on_events` returns false or SIGINT or SIGTERM arrives, and returns EXIT_CODE_OK;
 * any other code after a message. Leaves in options->revision the first revision that `on_events`
 * has not accepted. */
enum exit_code watcher_run(struct session *session, const struct range *range,
                           struct synod_watch_options *options, watcher_events_fn on_events,
                           void *owner);
/* The parts of that, for session_follow. The owner of watcher_hand_on is a struct watcher. */
struct watcher {
    int64_t *next;
    watcher_events_fn on_events;
    void *owner;
};
struct synod_task *watcher_start(struct session *session, const struct range *range,
                                 const struct synod_watch_options *options);
bool watcher_hand_on(void *owner, const struct synod_reply *reply);
/* The pair as a protobuf message, which borrows from it. */
Mvccpb__KeyValue kv_of(const struct synod_pair *pair);

/* --- Revisions and the time of day: --as-of and --commit-wait ----------------------------------*/

extern const struct rpc_method rpc_moment;
extern const struct option as_of_flags[];
extern const struct option commit_wait_flags[];

/* The time of --as-of, in milliseconds since 1970; or a usage error. */
enum exit_code as_of_parse(const struct options *options, int64_t *ret_ms);

/* What the cluster knows about the time of --as-of. */
struct as_of {
    int64_t time_ms;
    int64_t revision;
    /* The revisions that may have been current then. They differ only if a clock was wrong. */
    int64_t earliest;
    int64_t latest;
    int64_t compacted;       /* 0: never, or unknown */
    int64_t member_ahead_ms; /* of this machine's clock; 0: unknown */
};

/* Asks for the revision that --as-of means. Failures are printed, here and below. */
enum exit_code as_of_ask(struct session *session, const struct options *options,
                         struct as_of *ret_as_of);
/* The same for a read: it only warns of a wrong clock. */
enum exit_code revision_as_of(struct session *session, const struct options *options,
                              int64_t *ret_revision);
/* session_call for a write, whose response begins with a header; then waits, with --commit-wait. */
enum exit_code write_and_wait(struct session *session, const struct options *options,
                              const struct rpc_method *method, const ProtobufCMessage *request);

/* --- Transactions as text, in the language of `synod help txn` ---------------------------------*/

struct txn_text {
    Etcdserverpb__TxnRequest request; /* valid after txn_text_parse */
    size_t line;                      /* of the error, from 1 */
    char error[200];
    struct arena arena; /* of the messages */
};

/* Parses text of `size` bytes, which is changed and must stay until the release. False with line
 * and error set. Release in either case. */
bool txn_text_parse(struct txn_text *txn, char *text, size_t size);
void txn_text_release(struct txn_text *txn);

/* --- Copying from one cluster to another -------------------------------------------------------*/

/* As session_open, for the cluster that the first argument names, by the flags SIDE-cacert, -cert,
 * -key, -user and -password. The credentials for --endpoints are never sent to it. `name` is for
 * messages, and borrowed. */
enum exit_code copying_open(struct session *session, const struct options *options,
                            const char *side, const char *name);
/* Raises the session's response limit from 64 MiB to 1 GiB. A copy cannot ask for less: etcd sends
 * a lagging watch 1,000 revisions at once, whatever their size. */
void copying_any_size(struct session *session);
/* A copy in the arena, as a field of a message. */
ProtobufCBinaryData copying_keep(struct arena *arena, struct bytes bytes);

/* If a rate limit has refused the session's last call, pauses and returns true. */
bool waited_for_rate_limit(const struct session *session);
/* session_try, repeated while a rate limit refuses it. */
enum exit_code try_patiently(struct session *session, const struct rpc_method *method,
                             const ProtobufCMessage *request);

/* Tell the user that the command waits for its source, and that it has stopped waiting. */
void source_report_away(const struct session *source, const char *reason);
void source_report_back(const struct session *source);
/* A restored etcd never answers a call with a token from after its backup. */
void source_forget_login(struct session *source);
/* session_try for a read, repeated while a source that was reached before is away. */
enum exit_code source_try(struct session *source, const struct rpc_method *method,
                          const ProtobufCMessage *request);

/* The keys of a range at one revision, in order, read a page at a time. */
struct pages {
    struct session *session;
    enum exit_code *code;
    const struct rpc_method *method;    /* KV.Range, unless the caller sets another */
    bool quiet;                         /* the caller prints a failure */
    bool patient;                       /* it waits for rate limits */
    bool of_source;                     /* it waits as source_try does */
    Etcdserverpb__RangeRequest request; /* its revision is known after the first pages_next */
    Etcdserverpb__RangeResponse *page;
    size_t taken;
};

/* Revision 0: the current one. Borrows the range. Reads only while `*code` is EXIT_CODE_OK, and
 * sets it after the message of a failure. */
struct pages pages_of(struct session *session, const struct range *range, int64_t revision,
                      enum exit_code *code);
/* Borrowed until the next call; NULL at the end, or after a failure. */
const Mvccpb__KeyValue *pages_next(struct pages *pages);
void pages_release(struct pages *pages);

#endif
