/* libsynod: a C client for keys, watches, leases, locks, barriers and queues, on Synod or etcd.
 *
 * Every operation is a task. Starting a task does not block; synod_wait returns its replies, and
 * synod_end frees it. A read has one reply. A watch has one for each change. A lock has one when it
 * is acquired, and another if it is lost. There are no callbacks.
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
 * All tasks of a client make progress while you wait for any of them, and only then. If you do long
 * work while you hold a lock, a lease or a job, add the client to your event loop (synod_fd) or
 * give it a thread (struct synod_config).
 *
 * When a member fails, tasks continue at the next endpoint. A request is retried only if that
 * cannot apply it twice; otherwise you get SYNOD_UNKNOWN. Tasks are not ordered: wait for a write
 * before you start a task that must follow it, or end the lock that guards it.
 *
 * When a prefix moves to another cluster (synod shard split), tasks wait during the move and then
 * follow it, with the same TLS settings and user. A request with keys in two clusters is
 * SYNOD_REFUSED. Queues and topics do not move.
 *
 * Arguments are copied. Options may be NULL, and zero selects the default of each. A task is NULL
 * if memory ran out or the client is NULL; every function accepts such a task, and its reply is
 * SYNOD_NO_MEMORY. The library has no global state, prints nothing, and leaves signals alone. A
 * client cannot be used in the child of a fork.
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

/* --- Replies: results, and whether the outcome is known --------------------------------------- */

/* A write was applied if its status is SYNOD_OK, and may be applied if it is SYNOD_UNKNOWN. After
 * any other failure it was not applied and never will be. Every status but the first two ends the
 * task, and is returned again by further waits. */
enum synod_status {
    SYNOD_OK,
    SYNOD_PENDING,     /* no reply within the timeout of synod_wait */
    SYNOD_DONE,        /* there are no more replies */
    SYNOD_UNKNOWN,     /* sent but not answered: it may take effect, now or later */
    SYNOD_UNAVAILABLE, /* no member served it in time */
    SYNOD_REFUSED,     /* the cluster rejected the request */
    SYNOD_BUSY,        /* with no_wait: the lock is taken, or there is no job */
    SYNOD_LOST,        /* you no longer hold the lock, lease or job; see also synod_follow */
    SYNOD_COMPACTED,   /* the history that it needs is gone */
    SYNOD_INVALID,     /* an argument is wrong */
    SYNOD_NO_MEMORY,
};

/* A byte string. In a reply, `data` is never NULL and is followed by a zero byte. */
struct synod_bytes {
    const char *data;
    size_t size;
};

/* A key and its value; in a watch, after the change. */
struct synod_pair {
    struct synod_bytes key;
    struct synod_bytes value;
    int64_t create_revision;
    int64_t mod_revision;
    int64_t version;                 /* 1 when it is created, one more with each put */
    int64_t lease;                   /* 0: none */
    bool deleted;                    /* at mod_revision */
    const struct synod_pair *before; /* if the watch requests it; or NULL */
};

struct synod_field {
    struct synod_bytes name;
    struct synod_bytes value;
};

/* An entry of a queue or a topic. */
struct synod_entry {
    const char *id;
    struct synod_bytes body; /* its field's value, if it has just one */
    const struct synod_field *fields;
    size_t fields_count;
    uint64_t deliveries; /* of a job, including this one */
};

/* Each function says which of the fields from `count` on it fills. */
struct synod_reply {
    enum synod_status status;
    int grpc_code;       /* a failure's gRPC code, if any: 7 is "permission denied" */
    const char *message; /* a failure's description; never NULL */
    int64_t revision;    /* of the store when the request was answered */
    uint64_t cluster_id; /* of the member that answered */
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

/* A failure that outlives its task. Functions that fill one also accept NULL. */
struct synod_error {
    enum synod_status status;
    int grpc_code;
    char message[400];
};

/* Borrows the bytes of a string, without its terminating zero. */
struct synod_bytes synod_text(const char *text);

/* --- Clients: connecting to a cluster --------------------------------------------------------- */

struct synod;
struct synod_task;

/*
 * `endpoints` is a comma-separated list of members: host, host:port, or URLs with http, https, unix
 * or unixs. An endpoint without a scheme uses TLS if `cacert` or `cert` is given. A host name is
 * resolved for each connection, on a short-lived thread even without `thread`; numeric addresses
 * need none. Each address of a name, up to 16, counts as an endpoint.
 *
 * Without `thread`, one thread at a time may use a client and its tasks. With it, any thread may,
 * but each task belongs to one thread at a time, and the caller of synod_any must own all tasks.
 */
struct synod_config {
    const char *endpoints; /* NULL: 127.0.0.1:2379 */
    const char *cacert;    /* PEM file of trusted CAs; NULL: the system's */
    const char *cert;      /* PEM files of the client certificate */
    const char *key;       /* and its key; reloaded when they change */
    const char *user;      /* NAME or NAME:PASSWORD; logs in whenever needed */
    const char *password;
    uint32_t timeout_ms; /* of a request, including retries; 0: 5000, more if members are distant */
    bool fail_fast;      /* give up sooner, when each endpoint has failed once */
    bool insecure;       /* skip verification of the server's certificate */
    bool thread;         /* run the client in a background thread */
};

/* The configuration from SYNOD_ENDPOINTS, SYNOD_CACERT, SYNOD_CERT, SYNOD_KEY, SYNOD_USER,
 * SYNOD_PASSWORD and SYNOD_TIMEOUT (such as 500ms or 1m), or else from etcdctl's variables. */
struct synod_config synod_environment(void);

/* Creates a client, which connects with its first task. A NULL config means synod_environment().
 * Returns NULL if the config is invalid, or memory or descriptors are exhausted. Files, host names
 * and passwords are not checked yet: synod_connect reports errors in those. */
struct synod *synod_open(const struct synod_config *config, struct synod_error *ret_error);

/* Ends all tasks, waits up to the timeout for what they held to be released, and frees the
 * client. */
void synod_close(struct synod *client);

/* Replies once a member is reached and the user has logged in. Other tasks do not require it. */
struct synod_task *synod_connect(struct synod *client);

/* For how many milliseconds an outage has lasted, and why; 0 if there is none. In an outage, the
 * client cannot connect, or a watch, follower or observer cannot resume. That happens when its
 * member is cut off from the others, which the member notices after 3 election timeouts.
 * Watches and followers never give up by themselves once they have begun. Nor does a wait for a
 * lock, a job, a leader or a deletion, unless the client has never reached a member. */
int64_t synod_outage_ms(struct synod *client, struct synod_error *ret_error);

/* Does a failure with this code and message mean that the credentials are missing or wrong? */
bool synod_is_login_failure(int grpc_code, const char *message);

/* --- Tasks: waiting for replies, blocking or in an event loop --------------------------------- */

enum {
    SYNOD_FOREVER = -1
};

/* The task's next reply, never NULL. It is valid until you take another SYNOD_OK from this task, or
 * end it. A timeout of 0 does not block. Signals do not interrupt it. */
const struct synod_reply *synod_wait(struct synod_task *task, int timeout_ms);

/* Returns a task that has a reply for synod_wait, in round-robin order; NULL on timeout. It cannot
 * report a task that is NULL, so check for those when you start them. */
struct synod_task *synod_any(struct synod *client, int timeout_ms);

/* Frees a task and its replies, without waiting, and releases its lock, lease or job. A write that
 * has had no reply may or may not be applied. */
void synod_end(struct synod_task *task);

/*
 * Waits for one reply and ends the task. Use it when you need only the status.
 *
 *     synod_finish(synod_put(db, key, value, 0), &error)
 */
enum synod_status synod_finish(struct synod_task *task, struct synod_error *ret_error);

/* A user pointer attached to the task; initially NULL. */
void synod_set_context(struct synod_task *task, void *context);
void *synod_context(const struct synod_task *task);

/*
 * For an event loop, and a client without a thread. Sleep until the descriptor is readable
 * (level-triggered), but at most for the timeout (-1: no limit). The descriptor never changes;
 * query the timeout before each sleep. Then take the replies. A busy watch can keep this loop
 * going; you may leave it at any time, and the next timeout is 0.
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

/* One key; or the range from `key` up to but excluding `end`; or all keys with the prefix `key`. */
struct synod_keys {
    struct synod_bytes key;
    struct synod_bytes end; /* one zero byte: no end */
    bool prefix;
};

/* Build synod_keys from a string, which is borrowed. The prefix "" is all keys; NULL is none. */
struct synod_keys synod_key(const char *key);
struct synod_keys synod_prefix(const char *prefix);

/* All keys. To delete them you must use this, so that an empty variable deletes nothing: a deletion
 * of the prefix "", or of the range from "" with no end, is SYNOD_INVALID. */
struct synod_keys synod_all_keys(void);

struct synod_get_options {
    int64_t revision; /* read at this revision; 0: the latest */
    int64_t limit;    /* 0: none; but no answer may exceed 64 MiB */
    bool keys_only;
    bool count_only;
    bool stale; /* read the member's local state (serializable) */
};

/* Replies with `count` `pairs` in key order. `total` counts the keys regardless of the limit. */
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

/* A condition on all these keys. The revisions, version and lease of a missing key are 0. */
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
    int64_t revision; /* the first revision to report; 0: future changes only */
    bool existing;    /* instead: the first reply has the keys as they are now */
    bool before;      /* fill `before` of each pair */
    bool no_puts;
    bool no_deletions;
};

/* Replies once when the watch has started, and then with `count` changed `pairs`: whole revisions,
 * none repeated and none skipped, even if members fail. You have seen all changes up to `revision`;
 * a reply may report only that progress. If you fall 4 MiB behind, the rest waits at the cluster.
 * The watch ends with SYNOD_COMPACTED if the history that it needs is gone: start again with
 * `existing`. */
struct synod_task *synod_watch(struct synod *client, struct synod_keys keys,
                               const struct synod_watch_options *options);

/* Replies once the key is missing, or its create revision differs from this one (0: any
 * matches). */
struct synod_task *synod_await_deletion(struct synod *client, struct synod_bytes key,
                                        int64_t create_revision);

/* --- Leases: keys that expire with their owner ------------------------------------------------ */

/*
 * Grants a lease (0: of 10 seconds), replies with `lease` and `ttl_s`, and keeps it alive until the
 * task is ended, which revokes it. A second reply is a failure: SYNOD_LOST if the lease is gone,
 * SYNOD_UNAVAILABLE if no member has answered for the TTL plus the timeout. Unlike a lock's
 * failure, that comes after the keys may have expired: use synod_held_ms to know earlier.
 *
 * A lease lives in one cluster. It follows a moved prefix if all keys that this client has attached
 * to it are under that prefix. If only other clients' keys have moved, it is SYNOD_LOST. After a
 * move, attach its first key through this client: other clients cannot bring it to the target.
 */
struct synod_task *synod_lease(struct synod *client, int64_t ttl_s);

/* Keeps an existing lease alive, and never revokes it. Replies as synod_lease does, but after each
 * renewal, unless the last reply is still unread. */
struct synod_task *synod_keep_alive(struct synod *client, int64_t lease);

/* For how many milliseconds a lease, a lock or a job cannot expire, by the local clock. A tenth of
 * its TTL is reserved for clock drift, and for you to stop. 0: it may have expired. */
int64_t synod_held_ms(struct synod_task *task);

/* Like synod_end, but returns a new task that replies once the lock, lease or job is released. */
struct synod_task *synod_release(struct synod_task *task);

/* --- Locks: one holder, or one leader --------------------------------------------------------- */

struct synod_lock_options {
    struct synod_bytes value; /* identifies the holder to other clients; NULL data: "HOST pid N" */
    int64_t ttl_s;            /* the lock expires this long after a crash; 0: 10 */
    uint32_t permits;         /* semaphore size; UINT32_MAX: a read lock. Not on etcd */
    bool no_wait;             /* SYNOD_BUSY if it is taken */
};

/* Joins the lock's wait queue, under a lease of its own; compatible with etcdctl lock and Go's
 * clients. Replies when the lock is acquired, with a `token` that grows from holder to holder, its
 * key as `bytes`, `lease` and `ttl_s`. You hold it until you end the task, or until a second reply,
 * which is a failure: stop at once then. If the client is cut off, that reply is SYNOD_LOST, and
 * comes before the lease can have expired. If the lock is lost before you have taken the first
 * reply, you get only the failure. All keys that begin with the name and a slash form the wait
 * queue: store nothing else there. A waiter whose lease expires in an outage joins the queue again,
 * at its end. */
struct synod_task *synod_lock(struct synod *client, struct synod_bytes name,
                              const struct synod_lock_options *options);

/* Fencing: a paused process cannot notice that it has lost a lock. Guard writes with this
 * comparison, which is true exactly as long as the lock is held. It borrows from the lock's
 * reply. */
struct synod_compare synod_fence(const struct synod_reply *held);

/* An election is a lock whose value others read. This changes the value of a lock that you hold,
 * and replies whether it `succeeded`: it does not if the lock is gone. */
struct synod_task *synod_proclaim(struct synod *client, const struct synod_reply *held,
                                  struct synod_bytes value);

/* Reads the leader: `count` is 0 or 1, and the create revision in `pairs` is its token. */
struct synod_task *synod_leader(struct synod *client, struct synod_bytes name);

/* Replies like synod_leader once there is a leader, and whenever the leader or its value changes.
 * It never goes back to an earlier leader, but may skip some. */
struct synod_task *synod_observe(struct synod *client, struct synod_bytes name);

/* --- Barriers: parties that wait for each other (etcd refuses these) -------------------------- */

struct synod_arrive_options {
    struct synod_bytes party; /* arrivals under the same name count once; empty: a unique name */
    int64_t phase;            /* 0: 1 */
    int64_t ttl_s;            /* the arrival counts for this long after a crash; 0: 10 */
};

/*
 * Arrives in a phase of a barrier, under a lease of its own, and replies once `parties` have
 * arrived. `gap` means that the phase was open before: the party is late, or the barrier is left
 * from an earlier run. Deleting the key `name` resets the barrier to phase 1; a party that still
 * waits gets SYNOD_LOST, at the latest when the new run passes its phase. A party whose lease
 * expires in an outage arrives again.
 *
 * Ending the task withdraws the party. The phase may open just before that, so use synod_release to
 * give up: its reply says whether the party has `succeeded` in passing.
 */
struct synod_task *synod_arrive(struct synod *client, struct synod_bytes name, uint32_t parties,
                                const struct synod_arrive_options *options);

/* --- Queues: jobs for one, and topics for all (etcd refuses these) ---------------------------- */

/* Queues and topics are streams. A queue deletes its entries once they are settled, and a topic
 * keeps them. */

/* Creates a queue, unless the name is in use. For the last 1,024 such names, this client's
 * synod_publish then acts as synod_push, so a deleted queue does not come back as a topic. */
struct synod_task *synod_make_queue(struct synod *client, struct synod_bytes name);

struct synod_publish_options {
    int64_t delay_ms;             /* the entry is invisible for this long */
    struct synod_bytes repeat_id; /* deduplication ID; empty: a random one */
};

/* Adds an entry, and creates a topic if the name is unused. Retries within the stream's repeat
 * window (100 seconds by default) do not add it twice. Replies with its ID as `bytes`, which are
 * empty if it is delayed. */
struct synod_task *synod_publish(struct synod *client, struct synod_bytes name,
                                 struct synod_bytes body,
                                 const struct synod_publish_options *options);

/* Like synod_publish, but creates a queue if the name is unused. */
struct synod_task *synod_push(struct synod *client, struct synod_bytes name,
                              struct synod_bytes body, const struct synod_publish_options *options);

enum {
    SYNOD_BATCH_MAX = 4096
};

/* Entries for one stream. They must fit into one request, which has 1.5 MiB by default. */
struct synod_batch {
    struct synod_bytes name;
    const struct synod_bytes *bodies;
    size_t count;                         /* 1 to SYNOD_BATCH_MAX */
    const struct synod_bytes *repeat_ids; /* one for each body; NULL: random ones */
    int64_t delay_ms;
    const struct synod_compare *when; /* guards, such as synod_fence: all must hold */
    size_t when_count;
    const char *if_last; /* the stream's last ID must be this ("": it never had one); NULL: any */
    bool queue;          /* an unused name becomes a queue, not a topic */
};

/* Adds all entries or none. Replies with `count` `entries`, of which only `id` is set, and with the
 * last of those IDs as `bytes`. A guard that does not hold is SYNOD_REFUSED with the gRPC code 10.
 * Another last ID than `if_last` is SYNOD_BUSY. `gap` means that it was retried: a frozen proxy
 * may still have a copy, which only a guard stops after the repeat window. */
struct synod_task *synod_append(struct synod *client, const struct synod_batch *batch);

struct synod_take_options {
    const char *group;    /* each group gets each job; NULL: "workers" */
    const char *consumer; /* a name for display; NULL: "HOST pid N" */
    bool no_wait;         /* SYNOD_BUSY if there is no job */
};

/* Waits for a job, and replies with it as the only one of `entries`, and with a `token`. Its
 * visibility timeout is extended until you settle it or end the task. A second reply is a failure,
 * as for a lock. It does not wait for the queue to be created: an unused name is SYNOD_REFUSED.
 * If you end the task before you have taken its reply, a job that is on its way is given back, and
 * that delivery does not count. */
struct synod_task *synod_take(struct synod *client, struct synod_bytes name,
                              const struct synod_take_options *options);

/* Like synod_take, but SYNOD_BUSY if no job comes within `wait_ms`. If no member answers, the reply
 * is SYNOD_UNAVAILABLE, at the latest after `wait_ms` plus the client's timeout. */
struct synod_task *synod_take_within(struct synod *client, struct synod_bytes name, int64_t wait_ms,
                                     const struct synod_take_options *options);

/* Limits the run time of a job that you have received to `run_ms` from now (0: no limit). After
 * that, its second reply is SYNOD_LOST, and the attempt fails with an error that says so. The job
 * is redelivered after `retry_ms`, but no sooner than a tenth of its visibility timeout, which is
 * your time to stop. */
void synod_limit_job(struct synod_task *job, int64_t run_ms, int64_t retry_ms);

enum synod_outcome {
    SYNOD_JOB_DONE,
    SYNOD_JOB_RETRY,
    SYNOD_JOB_DEAD,
    SYNOD_JOB_UNSTARTED, /* like SYNOD_JOB_RETRY, but this delivery does not count */
};

struct synod_settle_options {
    int64_t retry_ms;                            /* delay before it is redelivered */
    const struct synod_transaction *transaction; /* runs in the same step, or not at all */
};

/* Ends a job's task and returns a new one, which replies once the job is settled, with the fields
 * of synod_txn. SYNOD_LOST: another worker has the job, and nothing was changed. SYNOD_REFUSED,
 * such as for an error in the transaction: the job is redelivered after its visibility timeout. */
struct synod_task *synod_settle(struct synod_task *job, enum synod_outcome outcome,
                                const struct synod_settle_options *options);

struct synod_settlement {
    enum synod_outcome outcome;
    int64_t retry_ms;
    const struct synod_transaction *transaction;
    const char *error; /* why the attempt failed, or NULL; its beginning is stored with the job */
    const struct synod_batch *next; /* added in the same step; at most 16, without conditions */
    size_t next_count;
};

/* Like synod_settle, with an error text or the next jobs. */
struct synod_task *synod_settle_with(struct synod_task *job,
                                     const struct synod_settlement *settlement);

/* Follows a topic after the ID `after` ("": from its start; NULL: from now on), as a watch follows
 * keys. Replies with `count` `entries`, and with the ID from which to resume as `bytes`. `gap`
 * means that earlier entries were removed before you could read them, by a trim or a deletion.
 * It ends with SYNOD_LOST if a restore or recovery of the cluster took back entries that you have
 * read: rebuild your state, and follow from there. */
struct synod_task *synod_follow(struct synod *client, struct synod_bytes name, const char *after);

/* A linearizable read of at most `limit` entries (0: no limit) after the ID `after` ("" or NULL:
 * from the start). Its one reply is like that of synod_follow. It may be shorter than the limit, so
 * only an empty reply means that there are no more. An unused name is SYNOD_REFUSED with the gRPC
 * code 5. */
struct synod_task *synod_read(struct synod *client, struct synod_bytes name, const char *after,
                              uint32_t limit);

/* Removes the entries of a queue or a topic up to and including the ID `upto`, for all groups and
 * even if they are held. NULL purges the stream of all that it has now. Replies with the `total`
 * that were removed, which is 0 for an unused name. */
struct synod_task *synod_trim(struct synod *client, struct synod_bytes name, const char *upto);

/* The same with guards, which are checked for every 1,000 entries. One that does not hold is
 * SYNOD_REFUSED with the gRPC code 10. */
struct synod_task *synod_trim_if(struct synod *client, struct synod_bytes name, const char *upto,
                                 const struct synod_compare *when, size_t when_count);

/* Deletes a stream with its groups. Replies with a `total` of 1, or 0 if the name is unused. */
struct synod_task *synod_delete_stream(struct synod *client, struct synod_bytes name);

enum synod_kind {
    SYNOD_ANY_STREAM,
    SYNOD_QUEUE, /* or a dead-letter stream */
    SYNOD_TOPIC,
};

/* synod_trim_if and synod_delete_stream for only one kind of stream. Prefer these, because a wrong
 * name then removes nothing: a stream of the other kind is SYNOD_REFUSED with the gRPC code 9. */
struct synod_task *synod_trim_as(struct synod *client, enum synod_kind kind,
                                 struct synod_bytes name, const char *upto,
                                 const struct synod_compare *when, size_t when_count);
struct synod_task *synod_delete_as(struct synod *client, enum synod_kind kind,
                                   struct synod_bytes name);

struct synod_describe_options {
    const char *group;        /* whose jobs are counted; NULL: "workers" */
    bool prefix;              /* all streams that begin with the name, in order, at most 100 */
    struct synod_bytes after; /* with `prefix`: the last name of the page before */
};

/* A linearizable read of a stream's state. Replies with a `count` of streams, which is 0 for an
 * unused name. With `prefix`, only an empty reply means that there are no more. `total` estimates
 * how many bytes can still be published within the quota; 0: that is not known. */
struct synod_task *synod_describe(struct synod *client, struct synod_bytes name,
                                  const struct synod_describe_options *options);

struct synod_stream {
    struct synod_bytes name;
    const char *last_id; /* of the last entry that was ever added; "0-0": none */
    bool queue;
    uint64_t length; /* entries that are kept, */
    uint64_t size;   /* and their bytes */
    uint64_t delayed;
    uint64_t waiting; /* for the group's workers */
    uint64_t held;    /* by a worker, or until their retry */
    uint64_t dead;
};

/* A stream in a reply of synod_describe, which it borrows from; NULL if there is no such stream. */
const struct synod_stream *synod_stream_at(const struct synod_reply *reply, size_t index);

/* --- Calls: any other method of the cluster --------------------------------------------------- */

enum synod_call_flags {
    SYNOD_CALL_READS = 1,      /* it changes nothing */
    SYNOD_CALL_REPEATABLE = 2, /* it is idempotent */
    SYNOD_CALL_WAITS = 4,      /* no timeout, once it has reached a member */
    SYNOD_CALL_STREAMS = 8,    /* many replies, each within the timeout; 64 MiB may be unread */
};

/* Calls a method, like "/etcdserverpb.Cluster/MemberList". The request, and the `bytes` of the
 * reply, are encoded Protocol Buffers messages. KV's Range, Put, DeleteRange and Txn follow a moved
 * prefix, as do Lock/Acquire and Barrier/Arrive. A call without keys goes to the configured
 * cluster. */
struct synod_task *synod_call(struct synod *client, const char *path, struct synod_bytes request,
                              unsigned flags);

#pragma GCC visibility pop
#ifdef __cplusplus
}
#endif

#endif
