/* libsynod as the command line sees it: synod.h, and the transport below for what tasks cannot do,
 * such as asking one particular member, or making load. */
#ifndef SYNOD_CLIENT_CLIENT_H
#define SYNOD_CLIENT_CLIENT_H

#include "client/grpc/grpc.h"

#include <etcd_rpc.pb-c.h>
#include <synod.h>

/* Unlike base's arenas, a pile survives that memory runs out, and remembers it: whoever builds
 * something in one goes on as far as he can, and looks at `failed` once, at the end. */
struct pile { /* all zero: empty */
    struct pile_block *blocks;
    size_t size; /* of all of them */
    bool failed;
};

/* A cluster that tasks are sent to: the configured one, or one that a prefix has moved to. */
struct synod_cluster {
    struct synod *client;
    struct synod_cluster *next;        /* a target comes after its source */
    struct grpc_connection connection; /* CLOSED until the first task */
    size_t tasks;
    bool only_etcd;           /* it does not know synod.v1.Lock */
    bool checked;             /* the connection leads to the right cluster; always true at home */
    struct synod_task *check; /* under way */
    bool logged_in;
    uint64_t logins;
    struct synod_task *login; /* under way */
};

struct synod {
    struct grpc_client grpc;
    struct synod_cluster home;
    struct grpc_endpoint *endpoints;
    size_t endpoints_count;
    uint64_t timeout_ms;
    bool fail_fast;
    bool follows;     /* moved prefixes; false: every task stays at home */
    struct pile pile; /* copies of the config */

    char *user; /* NULL: nobody */
    char *password;

    struct list tasks;    /* the user's */
    struct list orphans;  /* nobody's: they go when they are over */
    struct list runnable; /* to be stepped */
    struct list blocked;  /* to be stepped when the connection or the login has news */
    struct list ready;    /* the user's that have a reply */
    struct list notified; /* for synod_notified */
    struct list leases;   /* the tasks that keep one alive */
    uint64_t turned_ms;

    pthread_mutex_t mutex; /* of all this; recursive, for tasks start their children as users do */
    pthread_cond_t replied;
    pthread_t thread;
    int bell; /* wakes the thread; -1: there is none */
    bool asleep;
    bool closing;
};

/* How long one may sleep who wants to be awake at `until_ms`; -1: for ever. */
int client_sleep_ms(struct synod *client, uint64_t until_ms);
/* Does what there is to do; if there is nothing, it waits for something until then. */
void client_turn(struct synod *client, uint64_t until_ms);
/* The cluster that the task was last sent to. It lives as long as the client. */
struct synod_cluster *client_cluster_of(const struct synod_task *task);
/* Makes a task that has not run yet begin at this cluster, unless either is NULL. Returns it. */
struct synod_task *client_send_to(struct synod_task *task, struct synod_cluster *cluster);
/* May protobuf-c be given this? It would follow messages in messages until the stack is full. */
bool parcel_is_shallow(const ProtobufCMessageDescriptor *type, struct bytes message);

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
