/* Tasks from within: what the files of libsynod share (src/client/README.md).
 *
 * A task has one request at a time, which request.c sees through logins and failures of members,
 * and a queue of replies. It may have children, whose replies it takes as a user would.
 *
 * Invariants: callbacks of the transport only note what has happened; all else happens in
 * task_step, so nothing is freed under anybody's feet. Telling of a failure takes no memory. */
#ifndef SYNOD_CLIENT_TASK_H
#define SYNOD_CLIENT_TASK_H

#include "client/client.h"

#define TASK_UNREAD_MAX ((size_t)4 << 20)
#define TASK_HOLD_MS_MAX (INT64_C(1) << 44) /* more than any lease has; sums do not overflow */

/* Zeroed, and with one more zero byte behind it; or NULL. */
void *pile_array(struct pile *pile, size_t count, size_t size);
/* `bytes`, and `tail` behind them; empty if it fails. */
ProtobufCBinaryData pile_join(struct pile *pile, struct synod_bytes bytes, const char *tail);
void pile_release(struct pile *pile);

/* One reply with all that it points to, in a pile that is freed at once. */
struct parcel {
    struct synod_reply reply;
    const void *response; /* the message, decoded */
    struct pile pile;
    struct list link;
};

/* Decodes a message, and fills in what its header says; without a type it becomes reply.bytes.
 * NULL: it is malformed, or there is no memory. */
struct parcel *parcel_decode(const ProtobufCMessageDescriptor *type, struct bytes message);
/* Harmless with NULL. */
void parcel_free(struct parcel *parcel);

/* Besides enum synod_call_flags. */
enum {
    METHOD_STAYS_OPEN = 16, /* the server would take the end of the request for that of the call */
    METHOD_UNKNOWN_REFUSES = 32, /* gRPC's code Unknown is how it says no */
};

struct task_method {
    const char *path;                           /* NULL: done as soon as it could be sent */
    const ProtobufCMessageDescriptor *response; /* NULL: not decoded */
    unsigned flags;
    /* An answer, which is freed unless it is handed on. NULL: that is the one reply. */
    void (*hear)(struct synod_task *task, struct parcel *parcel);
    /* Of a stream that can go on where it broke: asks for that. */
    void (*resume)(struct synod_task *task);
    /* May be NULL. True: it has dealt with this refusal. */
    bool (*refused)(struct synod_task *task, const struct grpc_status *status);
};

enum request_state {
    REQUEST_NONE,
    REQUEST_UNSENT,
    REQUEST_SENT,
    REQUEST_ENDED
};

/* The longest prefix that contains a set of keys, cut to the 256 bytes that a shard's may have. */
struct reach {
    bool known; /* false: the set is empty */
    size_t size;
    uint8_t prefix[256];
};

static inline struct bytes reach_bytes(const struct reach *reach)
{
    return bytes_of(reach->prefix, reach->size);
}

/* The first member of what each kind of task has. */
struct synod_task {
    struct synod *client;
    struct synod_task *parent;
    struct list children;
    struct list sibling; /* among those, the user's tasks, or the orphans */
    struct list run;     /* in runnable or blocked */
    struct list ready;
    struct list notified;
    int notify_fd; /* -1: no notification was asked for */
    struct grpc_timer timer;
    struct pile pile; /* copies of its arguments */
    void *context;
    bool orphan;
    bool errand; /* the client's own: a login, or a question about a route */

    /* Set by its kind; all may stay zero. */
    void (*step)(struct synod_task *task);                    /* whenever anything has happened, */
    uint64_t alarm_ms;                                        /* and at this time */
    struct synod_task *(*give_back)(struct synod_task *task); /* set while it holds something */
    uint64_t held_until_ms;
    uint64_t deadline_ms; /* 0: the timeout, from its first step; GRPC_NEVER: it lasts */
    uint64_t attempt_ms;  /* so long one member has, if there are others */
    bool patient;         /* in spite of fail_fast */

    /* request.c */
    const struct task_method *method;
    enum request_state state;
    struct grpc_call call;
    struct list heard; /* parcels that have just come */
    uint64_t sent_ms;  /* no later than the last try left */
    uint64_t retry_ms;
    uint64_t epoch;    /* of the connection, at the last try */
    uint64_t login;    /* which one it was made under */
    size_t corrupt;    /* refusals in a row by members that have diverged */
    size_t tries;      /* that have failed, */
    size_t expired;    /* and those for their token */
    size_t leaderless; /* or for want of a leader */
    bool in_doubt;     /* one of them may have changed something */
    bool answered;

    /* route.c */
    struct synod_cluster *cluster;
    struct reach reach;        /* of its request; of a lease: of the keys attached to it */
    struct grpc_buffer parked; /* the request, while the task asks where its keys went */
    const struct task_method *parked_method; /* NULL: nothing is parked */
    struct list lease_link;                  /* in the client's leases */

    /* task.c */
    struct list replies;
    size_t unread;        /* bytes of them */
    struct parcel *taken; /* the last that was handed out */
    struct parcel *kept;  /* to be handed on later */
    bool over;
    bool told;              /* of its failure */
    struct synod_reply end; /* what follows the replies once it is over */
    char message[256];
};

/* --- client.c -------------------------------------------------------------------------------- */
/* Around all that touches a client. */
void client_enter(struct synod *client);
void client_leave(struct synod *client);
/* Of zeroed memory. The token is kept at `*token`. */
void cluster_init(struct synod_cluster *cluster, struct synod *client, char **token);
/* They are borrowed. Not while the connection is CONNECTING or READY. */
void cluster_set_endpoints(struct synod_cluster *cluster, const struct grpc_endpoint *endpoints,
                           size_t count);

/* --- task.c ---------------------------------------------------------------------------------- */
/* A zeroed task of this size. Unless that is NULL, the client is entered until task_start. */
void *task_new(struct synod *client, size_t size);
struct synod_task *task_start(struct synod_task *task);
/* Both, for a task that is one request (without a method: none); or that has failed already. */
struct synod_task *task_once(struct synod *client, const struct task_method *method,
                             const ProtobufCMessage *request);
struct synod_task *task_invalid(struct synod *client, const char *why);
/* Returns the child, which now goes with its parent and wakes it. NULL makes the parent fail. */
struct synod_task *task_adopt(struct synod_task *parent, struct synod_task *child);
/* Nobody waits for it any more, but it goes on. Harmless with NULL, as is task_free. */
void task_orphan(struct synod_task *task);
void task_free(struct synod_task *task);
void task_schedule(struct synod_task *task);
void task_step(struct synod_task *task);
/* Hands on a reply; the last one; or keeps it for later. */
void task_reply(struct synod_task *task, struct parcel *parcel);
void task_conclude(struct synod_task *task, struct parcel *parcel);
void task_keep(struct synod_task *task, struct parcel *parcel);
/* Concludes with a reply that says no more than that. */
void task_succeed(struct synod_task *task);
/* It is over, and so are its children. The first end counts. */
void task_end(struct synod_task *task, enum synod_status status, int grpc_code, const char *why);
/* Sends the notification that synod_notify asked for, if any. */
void task_notify(struct synod_task *task);
/* Its next reply; NULL: there is none yet. */
const struct synod_reply *task_take(struct synod_task *task);

static inline uint64_t task_now(const struct synod_task *task)
{
    return task->client->grpc.now_ms;
}

/* --- request.c ------------------------------------------------------------------------------- */
void task_request_init(struct synod_task *task);
/* Takes the place of the request before. A NULL message is one that there was no memory for. */
void task_ask(struct synod_task *task, const struct task_method *method,
              const ProtobufCMessage *request);
void task_hang_up(struct synod_task *task);
/* Sends the request again, or resumes the stream. */
void task_again(struct synod_task *task);
/* As if the cluster had refused the request. */
void task_refuse(struct synod_task *task, int code, const char *why);
/* An answer makes no sense: as if the member had failed. */
void task_malformed(struct synod_task *task);
/* The token may be too old. True: the request is sent again with a new one. */
bool task_log_in_again(struct synod_task *task);
/* The halves of a step: what has come, and what is to go. */
void task_receive(struct synod_task *task);
void task_send(struct synod_task *task);

/* --- reach.c --------------------------------------------------------------------------------- */
/* Adds the keys that begin with a prefix; or those of a lock. */
void reach_add(struct reach *reach, struct bytes prefix);
void reach_add_line(struct reach *reach, struct bytes name);
/* Not known if the method has no keys, or the request is malformed. `on_lease` may be NULL, and is
 * called for each lease that the request attaches a key to. */
struct reach reach_of(const char *path, struct bytes request,
                      void (*on_lease)(void *owner, int64_t id), void *owner);

/* --- route.c --------------------------------------------------------------------------------- */
#define ROUTE_SPANS                                                                                \
    GRPC_PREFIX_MOVED_HEAD ": the keys or the lease of this request are in more than one "         \
                           "cluster; send one request for each (see `synod shard list`)"

/* Where the known routes lead from a cluster. */
struct synod_cluster *route_owner(struct synod_cluster *from, const struct reach *reach);
/* The task's next request goes to this cluster. */
void route_move(struct synod_task *task, struct synod_cluster *to);
/* Chooses the cluster for an unsent request. False: it waits for its lease, or was refused. */
bool route_choose(struct synod_task *task);
/* The task's keys may have moved. True: the request is sent to their owner, or else refused with a
 * text that begins with GRPC_PREFIX_MOVED_HEAD. */
bool route_follow(struct synod_task *task);
/* Starts `cluster->check`, unless it is under way. False: there is no memory. */
bool route_check(struct synod_cluster *cluster);
/* If the task's cluster is an unreachable target, asks its source whether it has new endpoints. */
void route_refresh(struct synod_task *task);
/* After all connections are closed. */
void route_release(struct synod *client);

/* --- lease.c --------------------------------------------------------------------------------- */
/* Are the request's leases renewed at the task's cluster, as far as this client keeps them? If not,
 * they are brought there while the task waits, or the task is refused. */
bool leases_admit(struct synod_task *task, struct bytes request);

/* --- keys.c ---------------------------------------------------------------------------------- */
struct txn_task {
    struct synod_task task;
    size_t then_count;
    size_t otherwise_count;
};

extern const struct task_method task_range;
/* Has it the results that the user will count on? */
bool txn_answers(const Etcdserverpb__TxnResponse *response, const struct txn_task *txn);
/* These borrow from their arguments, and put what else they need on the pile. */
Etcdserverpb__RangeRequest keys_to_wire(struct pile *pile, struct synod_keys keys,
                                        const struct synod_get_options *options);
Etcdserverpb__TxnRequest txn_to_wire(struct pile *pile, const struct synod_transaction *txn);
/* NULL, or what is wrong with it. */
const char *txn_problem(const struct synod_transaction *txn);
struct synod_pair pair_from_wire(const Mvccpb__KeyValue *kv);
void pairs_from_wire(struct pile *pile, Mvccpb__KeyValue *const *kvs, size_t count,
                     struct synod_reply *reply);
void txn_from_wire(struct pile *pile, const Etcdserverpb__TxnResponse *response,
                   struct synod_reply *reply);

#endif
