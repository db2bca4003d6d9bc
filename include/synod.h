/* libsynod: keys, watches, leases, locks, elections and queues, from Synod or from etcd.
 *
 * Whatever you ask for is a task. Starting one does not wait; synod_wait gives you its replies, and
 * synod_end frees it. A read has one reply; a watch has one for each change; a lock has one when it
 * is yours, and another if it is lost. There are no callbacks.
 *
 *     struct synod *db = synod_open(NULL, NULL);
 *     struct synod_task *get = synod_get(db, synod_key("greeting"), NULL);
 *     const struct synod_reply *reply = synod_wait(get, SYNOD_FOREVER);
 *     if (reply->status != SYNOD_OK)
 *         puts(reply->message);
 *     else if (reply->count == 1)
 *         puts(reply->pairs[0].value.data);
 *     synod_end(get);
 *     synod_close(db);
 *
 * All tasks of a client go on while you wait for any of them, and only then. If you do other things
 * for long while you hold a lock, a lease or a job, put the client into your event loop (synod_fd)
 * or give it a thread (struct synod_config).
 *
 * When a member fails, tasks go on at the next. A request is sent again only if that cannot apply
 * it twice; otherwise you get SYNOD_UNKNOWN. Tasks keep no order among themselves: wait for a write
 * before you start what must follow it, or end the lock that guards it.
 *
 * When a prefix moves to another cluster (synod shard split), tasks wait during the move and then
 * follow it, with the same TLS settings and user. A request with keys in two clusters is
 * SYNOD_REFUSED. Queues and topics do not move.
 *
 * Arguments are copied. Options may be NULL, and zero is the default of each. A task that there was
 * no memory for is NULL, as are all tasks of a NULL client; every function takes that, and its
 * reply is SYNOD_NO_MEMORY. The library has no global state, prints nothing, and leaves signals
 * alone. A client is of no use in the child of a fork.
 *
 *     cc program.c $(pkg-config --cflags --libs synod)
 */
#ifndef SYNOD_H
#define SYNOD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __cplusplus
extern "C" {
#endif
#pragma GCC visibility push(default)

/* --- Replies: what tasks tell, and whether the outcome is known ------------------------------- */

/* A write was done if it says SYNOD_OK, and may be if SYNOD_UNKNOWN. After any other failure it was
 * not done and never will be. All but the first two end a task, and come again if you ask again. */
enum synod_status {
    SYNOD_OK,
    SYNOD_PENDING,     /* no reply within the time that you gave synod_wait */
    SYNOD_DONE,        /* you have had all replies */
    SYNOD_UNKNOWN,     /* sent and not answered: it may be done, now or later */
    SYNOD_UNAVAILABLE, /* no member served it in time */
    SYNOD_REFUSED,     /* the cluster said no */
    SYNOD_BUSY,        /* you would not wait: the lock is taken, or there is no job */
    SYNOD_LOST,        /* the lock, lease or job is not yours any more */
    SYNOD_COMPACTED,   /* the history that it needs is gone */
    SYNOD_INVALID,     /* an argument is wrong */
    SYNOD_NO_MEMORY,
};

/* Any bytes. Those in replies are never NULL, and a zero byte follows them. */
struct synod_bytes {
    const char *data;
    size_t size;
};

/* A key as it is or, in a watch, as it has become. */
struct synod_pair {
    struct synod_bytes key;
    struct synod_bytes value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;                 /* 1 when it is created, one more with each put */
    int64_t lease;                   /* 0: none */
    bool deleted;                    /* at mod_revision */
    const struct synod_pair *before; /* if the watch asks for that; or NULL */
};

struct synod_field {
    struct synod_bytes name;
    struct synod_bytes value;
};

/* An entry of a queue or a topic. */
struct synod_entry {
    const char *id;
    struct synod_bytes body; /* the value of its field, if it has just one */
    const struct synod_field *fields;
    size_t fields_count;
    uint64_t deliveries; /* of a job, with this one */
};

/* Each function says which of the fields from `count` on it fills. */
struct synod_reply {
    enum synod_status status;
    int grpc_code;       /* of a failure, if it has one: 7 is "permission denied" */
    const char *message; /* of a failure, for people; never NULL */
    int64_t revision;    /* of the store when it was answered, */
    uint64_t cluster_id; /* and by whom */
    uint64_t member_id;
    uint64_t term;
    size_t count; /* of pairs, entries or results; 0 unless it is SYNOD_OK */
    const struct synod_pair *pairs;
    const struct synod_entry *entries;
    const struct synod_reply *results;
    struct synod_bytes bytes;
    int64_t total;
    int64_t token;
    int64_t lease;
    int64_t ttl_s;
    bool succeeded;
    bool gap;
};

/* A failure that outlives its task. Functions that fill one take NULL too. */
struct synod_error {
    enum synod_status status;
    int grpc_code;
    char message[400];
};

/* The bytes of a string, without its end; borrowed. */
struct synod_bytes synod_text(const char *text);

/* --- Clients: a cluster, and the way to it ---------------------------------------------------- */

struct synod;
struct synod_task;

/* `endpoints` are members, with commas between them: host, host:port, or URLs with http, https,
 * unix or unixs. One without a scheme speaks TLS if `cacert` or `cert` is given. A name is looked
 * up whenever it is dialled, which blocks unless there is a `thread`, and so can delay the news of
 * a loss; numbers never do. Each address of a name, up to 16, counts as an endpoint.
 *
 * Without `thread`, one thread at a time may use a client and its tasks. With it any may, but each
 * task belongs to one at a time, and synod_any to who owns them all. */
struct synod_config {
    const char *endpoints; /* NULL: 127.0.0.1:2379 */
    const char *cacert;    /* PEM file of trusted authorities; NULL: the system's */
    const char *cert;      /* PEM files of our own certificate, */
    const char *key;       /* and its key; read again when they change */
    const char *user;      /* NAME or NAME:PASSWORD; logs in whenever needed */
    const char *password;
    uint32_t timeout_ms; /* of a request, with all its tries; 0: 5000 */
    bool fail_fast;      /* give up sooner, when each endpoint has failed once */
    bool insecure;       /* believe any certificate */
    bool thread;         /* work in a thread of its own */
};

/* What SYNOD_ENDPOINTS, SYNOD_CACERT, SYNOD_CERT, SYNOD_KEY, SYNOD_USER, SYNOD_PASSWORD and
 * SYNOD_TIMEOUT (as 500ms or 1m) say, or else etcdctl's variables. */
struct synod_config synod_environment(void);

/* Makes a client; a NULL config is synod_environment(). It connects with its first task. Returns
 * NULL if the config is wrong, or memory or descriptors are used up. Files, names and passwords
 * are not looked at yet: synod_connect tells of those. */
struct synod *synod_open(const struct synod_config *config, struct synod_error *ret_error);

/* Ends all tasks, waits at most the timeout until what they held is given back, and frees it. */
void synod_close(struct synod *client);

/* One reply, when a member is reached and the user has logged in. Other tasks do not need it. */
struct synod_task *synod_connect(struct synod *client);

/* For how many milliseconds it has tried in vain to connect, and why; 0 if it is connected. Tasks
 * that last, like watches, never give up by themselves once they have begun. */
int64_t synod_outage_ms(struct synod *client, struct synod_error *ret_error);

/* --- Tasks: waiting for replies, blocking or in an event loop --------------------------------- */

enum {
    SYNOD_FOREVER = -1
};

/* The task's next reply, never NULL. It is valid until you take another SYNOD_OK from this task, or
 * end it. A timeout of 0 does not block. Signals do not interrupt it. */
const struct synod_reply *synod_wait(struct synod_task *task, int timeout_ms);

/* A task that has a reply for synod_wait, each in its turn; NULL if none has within the time.
 * It cannot tell of a task that is NULL: check those that you wait for only here. */
struct synod_task *synod_any(struct synod *client, int timeout_ms);

/* Frees a task and its replies, without waiting. Its lock, lease or job is given back. A write that
 * has had no reply may be done or not. */
void synod_end(struct synod_task *task);

/* Waits for one reply, and ends the task: for when the status is all that you want.
 *
 *     synod_finish(synod_put(db, key, value, 0), &error)
 */
enum synod_status synod_finish(struct synod_task *task, struct synod_error *ret_error);

/* A pointer of yours that goes with a task; NULL at first. */
void synod_set_context(struct synod_task *task, void *context);
void *synod_context(const struct synod_task *task);

/* For an event loop, and a client without a thread. Sleep until the descriptor, which never
 * changes, is readable (level-triggered), but at most for the timeout (-1: no limit), which you ask
 * for before each sleep. Then take what has come. A busy watch can keep this loop going; you may
 * leave it at any time, and the next timeout is 0.
 *
 *     while ((task = synod_any(db, 0)) != NULL)
 *         handle(task, synod_wait(task, 0));
 */
int synod_fd(const struct synod *client);
int synod_timeout_ms(struct synod *client);

/* For an event loop, and a client with a thread. synod_notify asks for one notification: as soon as
 * synod_wait has a reply for the task, the library adds 1 to `event_fd`, which is your eventfd(2),
 * and synod_notified returns the task once. It returns NULL if no notification is left. Neither
 * blocks. Ending a task cancels its notification; keep the descriptor open until then. */
void synod_notify(struct synod_task *task, int event_fd);
struct synod_task *synod_notified(struct synod *client);

/* --- Keys: reading, writing, transactions ----------------------------------------------------- */

/* One key; or all from `key` up to but without `end`; or all that begin with `key`. */
struct synod_keys {
    struct synod_bytes key;
    struct synod_bytes end; /* one zero byte: no end */
    bool prefix;
};

/* The same of strings, which are borrowed. The prefix "" is all keys; NULL is none. */
struct synod_keys synod_key(const char *key);
struct synod_keys synod_prefix(const char *prefix);

struct synod_get_options {
    int64_t revision; /* as they were then; 0: now */
    int64_t limit;    /* 0: none; but no answer may exceed 64 MiB */
    bool keys_only;
    bool count_only;
    bool stale; /* what the member has, without asking the others */
};

/* Replies with `count` `pairs` in the order of their keys, and their `total` without the limit. */
struct synod_task *synod_get(struct synod *client, struct synod_keys keys,
                             const struct synod_get_options *options);

/* Sets a key. It is deleted when the lease ends, unless that is 0. */
struct synod_task *synod_put(struct synod *client, struct synod_bytes key, struct synod_bytes value,
                             int64_t lease);

/* Replies with the `total` of the keys that were deleted. */
struct synod_task *synod_delete(struct synod *client, struct synod_keys keys);

enum synod_target {
    SYNOD_IF_VERSION,
    SYNOD_IF_CREATE_REVISION,
    SYNOD_IF_MOD_REVISION,
    SYNOD_IF_VALUE,
    SYNOD_IF_LEASE,
};
enum synod_relation {
    SYNOD_EQUAL,
    SYNOD_GREATER,
    SYNOD_LESS,
    SYNOD_NOT_EQUAL
};

/* Something that must hold of all these keys. The numbers of a missing key are 0. */
struct synod_compare {
    struct synod_keys keys;
    enum synod_target target;
    enum synod_relation relation;
    int64_t number;
    struct synod_bytes value; /* instead, for SYNOD_IF_VALUE */
};

enum synod_verb {
    SYNOD_GET,
    SYNOD_PUT,
    SYNOD_DELETE
};

struct synod_operation {
    enum synod_verb verb;
    struct synod_keys keys;
    struct synod_bytes value; /* of a put, */
    int64_t lease;            /* and its lease */
    struct synod_get_options get;
};

struct synod_transaction {
    const struct synod_compare *when;
    size_t when_count;
    const struct synod_operation *then;
    size_t then_count;
    const struct synod_operation *otherwise;
    size_t otherwise_count;
};

/* Compares and acts in one step. Replies whether all comparisons `succeeded`, and with `count`
 * `results`, one for each operation that was run. */
struct synod_task *synod_txn(struct synod *client, const struct synod_transaction *transaction);

/* --- Watches: every change, once and in order ------------------------------------------------- */

struct synod_watch_options {
    int64_t revision; /* the first that you want; 0: what comes from now on */
    bool existing;    /* instead: the first reply has the keys as they are now */
    bool before;      /* fill `before` of each pair */
    bool no_puts;
    bool no_deletions;
};

/* Replies once when it has begun, and then with `count` `pairs` that have changed: whole revisions,
 * none twice and none left out, whichever members fail. `revision` says up to which you have seen
 * all; a reply may say only that. If you fall 4 MiB behind, the rest waits at the cluster. It ends
 * with SYNOD_COMPACTED if that no longer has what you need: start again with `existing`. */
struct synod_task *synod_watch(struct synod *client, struct synod_keys keys,
                               const struct synod_watch_options *options);

/* One reply, as soon as the key is missing, or has another create revision than this (0: any). */
struct synod_task *synod_await_deletion(struct synod *client, struct synod_bytes key,
                                        int64_t create_revision);

/* --- Leases: keys that go when their owner does ----------------------------------------------- */

/* Makes a lease (0: of 10 seconds), replies with `lease` and `ttl_s`, and keeps it alive until the
 * task is ended, which revokes it. A second reply is a failure: SYNOD_LOST if the lease is gone,
 * SYNOD_UNAVAILABLE if nobody has answered for its time and the timeout. Unlike a lock's, that
 * comes after its keys may have gone: synod_held_ms tells before.
 *
 * A lease lives in one cluster. It follows a moved prefix if all keys that this client has attached
 * to it are under that prefix. If only other clients' keys have moved, it is SYNOD_LOST. After a
 * move, attach its first key through this client: other clients cannot bring it to the target. */
struct synod_task *synod_lease(struct synod *client, int64_t ttl_s);

/* Keeps a lease alive that exists, and never revokes it. Replies as synod_lease does, but after
 * each renewal, unless the last reply is still unread. */
struct synod_task *synod_keep_alive(struct synod *client, int64_t lease);

/* For how many milliseconds a lease, a lock or a job cannot run out, by this machine's clock; a
 * tenth of its time is kept back for drift, and for you to stop. 0: do not count on it. */
int64_t synod_held_ms(struct synod_task *task);

/* As synod_end, but returns a new task, whose reply tells that what it held is given back. */
struct synod_task *synod_release(struct synod_task *task);

/* --- Locks: one holder, or one leader --------------------------------------------------------- */

struct synod_lock_options {
    struct synod_bytes value; /* for others to read: who we are */
    int64_t ttl_s;            /* so long after our death the next one holds; 0: 10 */
    uint32_t permits;         /* hold as one of so many; UINT32_MAX: as a reader. Not on etcd */
    bool no_wait;             /* SYNOD_BUSY if it is taken */
};

/* Stands in line, with etcdctl lock and Go's clients, under a lease of its own. Replies when the
 * lock is yours, with a `token` that grows from holder to holder, its key as `bytes`, `lease` and
 * `ttl_s`. You hold it until you end the task, or until a second reply, which is a failure: stop at
 * once then. If we are cut off, that is SYNOD_LOST, and comes before the lease can have run out.
 * If it is lost before you have taken the first reply, you get only the failure. All keys that
 * begin with the name and a slash are its line: keep nothing else there. */
struct synod_task *synod_lock(struct synod *client, struct synod_bytes name,
                              const struct synod_lock_options *options);

/* A process that freezes hears of no loss. This comparison, which borrows from a lock's reply,
 * makes that harmless: it holds exactly as long as the lock does. */
struct synod_compare synod_fence(const struct synod_reply *held);

/* An election is a lock whose value others read. This changes the value of a lock that you hold,
 * and replies whether it `succeeded`: it does not if the lock is gone. */
struct synod_task *synod_proclaim(struct synod *client, const struct synod_reply *held,
                                  struct synod_bytes value);

/* Who leads: `count` is 0 or 1, and the create revision in `pairs` is its token. */
struct synod_task *synod_leader(struct synod *client, struct synod_bytes name);

/* The same as soon as somebody leads, and whenever the leader or its value changes. It never goes
 * back to an earlier one, but may skip some. */
struct synod_task *synod_observe(struct synod *client, struct synod_bytes name);

/* --- Queues: jobs for one, and topics for all (etcd refuses these) ---------------------------- */

/* Makes a queue, unless the name is in use: its entries go when they are settled. What is published
 * to a name that is not in use makes a topic, which keeps them. */
struct synod_task *synod_make_queue(struct synod *client, struct synod_bytes name);

struct synod_publish_options {
    int64_t delay_ms;             /* nobody sees it before */
    struct synod_bytes repeat_id; /* a second entry with it is not added; empty: drawn */
};

/* Adds an entry, once however often it has to be sent within the stream's repeat window (100
 * seconds, unless set). Replies with its id as `bytes`, which are empty if it is delayed. */
struct synod_task *synod_publish(struct synod *client, struct synod_bytes name,
                                 struct synod_bytes body,
                                 const struct synod_publish_options *options);

struct synod_take_options {
    const char *group;    /* each group gets each job; NULL: "workers" */
    const char *consumer; /* for people; NULL: the name of this machine */
    bool no_wait;         /* SYNOD_BUSY if there is no job */
};

/* Waits for a job, and replies with it as the one of `entries`, and with a `token`. Its hold is
 * extended until you settle it or end the task. A second reply is a failure, as of a lock. It does
 * not wait for the queue to be made: a name that is not in use is SYNOD_REFUSED. */
struct synod_task *synod_take(struct synod *client, struct synod_bytes name,
                              const struct synod_take_options *options);

enum synod_outcome {
    SYNOD_JOB_DONE,
    SYNOD_JOB_RETRY,
    SYNOD_JOB_DEAD
};

struct synod_settle_options {
    int64_t retry_ms;                            /* nobody gets it again before */
    const struct synod_transaction *transaction; /* runs in the same step, or not at all */
};

/* Ends the task of a job and returns a new one, whose reply tells that the job is settled, and what
 * synod_txn would. SYNOD_LOST: somebody else has got the job, and nothing was done.
 * SYNOD_REFUSED, as for a fault in the transaction: the job returns when its hold is over. */
struct synod_task *synod_settle(struct synod_task *job, enum synod_outcome outcome,
                                const struct synod_settle_options *options);

/* Reads a topic behind the id `after` ("": from its start; NULL: from now on) as a watch reads
 * keys. Replies with `count` `entries`, and as `bytes` the id from which to go on. `gap`: some
 * before these were removed before you could read them. */
struct synod_task *synod_follow(struct synod *client, struct synod_bytes name, const char *after);

/* --- Calls: any other method of the cluster --------------------------------------------------- */

enum synod_call_flags {
    SYNOD_CALL_READS = 1,      /* it changes nothing */
    SYNOD_CALL_REPEATABLE = 2, /* twice is as good as once */
    SYNOD_CALL_WAITS = 4,      /* no timeout, once it has reached a member */
    SYNOD_CALL_STREAMS = 8,    /* many replies, each within the timeout; 64 MiB may be unread */
};

/* Calls a method, like "/etcdserverpb.Cluster/MemberList". The request, and the `bytes` of the
 * reply, are messages of Protocol Buffers. KV's Range, Put, DeleteRange and Txn follow a moved
 * prefix, as do Lock/Acquire and Barrier/Arrive. A call without keys goes to the configured
 * cluster.
 */
struct synod_task *synod_call(struct synod *client, const char *path, struct synod_bytes request,
                              unsigned flags);

#pragma GCC visibility pop
#ifdef __cplusplus
}
#endif

#endif
