/* The internals of libsynod that the command line uses besides synod.h: the client's state, and the
 * gRPC transport for what tasks cannot do, such as querying one particular member or generating
 * load. */
#ifndef SYNOD_CLIENT_CLIENT_H
#define SYNOD_CLIENT_CLIENT_H

#include "client/grpc/grpc.h"

#include <etcd_rpc.pb-c.h>
#include <synod.h>

/* A memory pool: an arena that, unlike base's, does not abort when memory runs out. It sets
 * `failed`, so a caller can build a whole structure and check once, at the end. */
struct pool { /* all zero: empty */
    struct pool_block *blocks;
    size_t size; /* of all blocks */
    bool failed;
};

/* The state of failover.c. */
struct failover {
    uint64_t stall_ms; /* a request that takes longer is slow; 0: no probes and no barrier */
    uint64_t wanted_until_ms;
    bool holding; /* writes wait in `blocked` */
    struct grpc_timer timer;

    /* Of the current connection. */
    bool confirmed;    /* its member has shown that it has a quorum */
    bool cannot_serve; /* it has failed to */
    bool diverged;     /* it refuses everything, and "no leader" would hide why */
    bool leaderless;
    uint64_t leaderless_ms; /* since when */
    struct grpc_call probe;
    struct grpc_call barrier;

    enum {
        SEARCH_ASKING,
        SEARCH_NEXT,    /* the scout's member has no leader either */
        SEARCH_FOUND,   /* it has one */
        SEARCH_DECIDED, /* and the current member still has none */
    } search;
    struct grpc_connection scout;
    struct grpc_call scout_probe;
    struct grpc_connection former; /* open until the calls that cannot move have ended */
};

/* A cluster that tasks are sent to: the configured one, or one that a prefix has moved to. */
struct synod_cluster {
    struct synod *client;
    struct synod_cluster *next;        /* a target comes after its source */
    struct grpc_connection connection; /* CLOSED until the first task */
    struct failover failover;
    size_t tasks;
    bool only_etcd;           /* the server lacks synod.v1.Lock */
    bool checked;             /* the connection leads to the right cluster; always true at home */
    struct synod_task *check; /* that check, while it is in progress */
    bool logged_in;
    uint64_t logins;
    struct synod_task *login; /* in progress; or NULL */
};

#define CLIENT_TIMEOUT_MS 5000
#define CLIENT_QUEUES_MAX 1024

struct synod {
    struct grpc_client grpc;
    struct synod_cluster home;
    struct grpc_endpoint *endpoints;
    size_t endpoints_count;
    uint64_t timeout_ms;
    bool timeout_adapts; /* it is the default, which follows the distance */
    bool fail_fast;
    bool leaves_full; /* a write that a member refuses for lack of space goes to the next one */
    bool follows;     /* moved prefixes; false: every task stays at home */
    struct pool pool; /* copies of the config */

    /* Called before the first write to each cluster that a prefix has moved to; or NULL. */
    void (*on_moved_write)(void *owner, struct bytes prefix, uint64_t cluster,
                           const char *endpoints);
    void *owner;

    char *user; /* NULL: no login */
    char *password;

    uint64_t queues[CLIENT_QUEUES_MAX]; /* a ring: hashes of the names of synod_make_queue */
    uint64_t queues_made;

    struct list tasks;    /* the user's */
    struct list orphans;  /* without an owner: freed when they end */
    struct list runnable; /* to be stepped */
    struct list blocked;  /* waiting for a connection or a login */
    struct list ready;    /* the user's that have a reply */
    struct list notified; /* for synod_notified */
    struct list leases;   /* the tasks that keep one alive */
    struct list stalled;  /* streams that have broken and not resumed yet, the oldest first */
    uint64_t retries;     /* of any task; after one, another server may answer */
    uint64_t polled_ms;
    uint64_t renewed_ms; /* when one of those was last granted or renewed; 0: never */

    pthread_mutex_t mutex; /* guards all fields; recursive, as tasks start children by the API */
    pthread_cond_t replied;
    pthread_t thread;
    int wake_fd;       /* wakes the thread; -1: there is none */
    int thread_epoll;  /* what the thread sleeps on */
    uint64_t wakes_ms; /* when it wakes by itself */
    bool asleep;
    bool closing;

    bool driven;                         /* a thread that waits for a reply runs the loop */
    const struct synod_task *driven_for; /* NULL: for any task */
    bool driver_asleep;
    int driver_fd; /* wakes that thread */
};

/* The poll timeout for a caller that must wake by `until_ms`; -1: none. */
int client_sleep_ms(struct synod *client, uint64_t until_ms);
/* Runs one loop iteration. If there is no work, it first waits for some until `until_ms`. */
void client_run_once(struct synod *client, uint64_t until_ms);
/* Waits as synod_wait does, but leaves the reply in the task. */
void client_await(struct synod_task *task, int timeout_ms);
/* Starts a task and calls client_await, without waking the background thread in between. With a
 * timeout of 0, it only sends the request. */
struct synod_task *client_start_and_await(struct synod *client,
                                          struct synod_task *(*start)(const void *argument),
                                          const void *argument, int timeout_ms);
/* The part of synod_outage_ms in which no endpoint has accepted a connection. */
int64_t client_unreachable_ms(struct synod *client, struct synod_error *ret_error);
/* The cluster that the task was last sent to. It lives as long as the client. */
struct synod_cluster *client_cluster_of(const struct synod_task *task);
/* Makes a task that has not run yet begin at this cluster, unless either is NULL. Returns it. */
struct synod_task *client_send_to(struct synod_task *task, struct synod_cluster *cluster);
/* Replaces the timeout of further tasks, which then no longer follows the distance. */
void client_fix_timeout(struct synod *client, uint64_t timeout_ms);
/* Sends further tasks to these endpoints, which are borrowed, after a new login. The caller must
 * have no task left. */
void client_use_endpoints(struct synod *client, const struct grpc_endpoint *endpoints,
                          size_t count);
/* Removes the task's deadline, so that it retries through an outage of any length. A client that
 * has never reached a member keeps it: its endpoints may be wrong. Accepts NULL; returns the
 * task. */
struct synod_task *client_persist(struct synod_task *task);
/* "HOST pid N", the default name of a lock's holder and of a consumer. */
struct process_name {
    char text[96];
};
struct process_name client_process_name(void);
/* Checks a message's nesting depth. protobuf-c recurses without limit and would overflow the
 * stack. */
bool message_is_shallow(const ProtobufCMessageDescriptor *type, struct bytes message);

static inline ProtobufCBinaryData to_wire(struct synod_bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size,
                                 (uint8_t *)(uintptr_t)(bytes.size > 0 ? bytes.data : "")};
}

static inline struct synod_bytes from_wire(ProtobufCBinaryData data)
{
    return (struct synod_bytes){data.len > 0 ? (const char *)data.data : "", data.len};
}

#endif
