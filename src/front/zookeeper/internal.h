/* What the files of this folder share. Order, sessions and watches are the replica's
 * (service/znode/local/znodes.h); here bytes become its calls, and its callbacks become bytes.
 *
 *     client.c    a connection: packets, its session, when the next packet is taken
 *     requests.c  from a packet to reads or operations
 *     answers.c   from what they gave to a packet
 *     auth.c      who the client is
 *     sasl.c      SASL requests; sasl.h lists the mechanisms
 *     servers.c   /zookeeper/config, and reconfig
 *     ensemble.c  from a list of servers to membership changes
 *     server_lines.c  compares zoo.cfg with the membership
 *     admin/      four-letter words, the admin server's commands, metrics
 *     admin_http.c  the admin server's connections
 *
 * The front keeps no requests (README.md). What an answer needs is in its tag; a packet
 * that has to wait stays at the head of the input, and is read again. */
#ifndef SYNOD_FRONT_ZOOKEEPER_INTERNAL_H
#define SYNOD_FRONT_ZOOKEEPER_INTERNAL_H

#include "base/unicode.h"
#include "front/http/pages.h"
#include "front/server/call.h"
#include "front/zookeeper/front.h"
#include "net/net.h"
#include "service/znode/jute.h"
#include "service/znode/local/znodes.h"

#define ZK_LENGTH_SIZE 4u /* in front of each packet */
#define ZK_ANSWER_BYTES_MAX ((size_t)32 * 1024 * 1024)
#define ZK_AUTH_REQUIRED ((enum znode_error)(-124)) /* an error of the front end only */

/* Of a connection, or of all, since an operator last reset it. */
struct zk_traffic {
    uint64_t received; /* packets */
    uint64_t sent;
    uint64_t timed; /* requests: of each connection one at a time, by the loop's clock */
    uint64_t total_ms;
    uint64_t least_ms;
    uint64_t most_ms;
    uint64_t last_ms;
};

struct zk_front {
    struct front_protocol protocol;
    struct http_router admin;
    struct zookeeper_config config;
    struct mem *mem;
    struct front *carrier; /* NULL before the start and the first client */
    struct list clients;
    struct map hosts;   /* by the hash of an address: how many are from there */
    struct arena arena; /* for one packet */
    struct buffer out;  /* the packet that is being made */
    uint64_t warn_ms;   /* nothing is logged about clients before */
    struct request announce;
    struct timer announce_timer;
    struct zk_traffic traffic;
    uint64_t started_ns;
};

enum zk_state {
    ZK_NEW,     /* its first packet asks for a session */
    ZK_OPEN,    /* the next packet may be taken, */
    ZK_ALONE,   /* when all before it are answered, */
    ZK_WAITING, /* or after zk_wake */
};

/* How far the packet at the head of the input has got. Zero for each new one. */
struct zk_progress {
    uint32_t step;
    enum znode_error error; /* of the last step */
    uint64_t revision;      /* auth: of the users, when the password was looked up */
    size_t offset;          /* setWatches: of the next path, */
    uint32_t left;          /* and how many its list still has */
};

struct zk_client {
    struct list link;
    struct zk_front *front;
    struct call *call;
    struct znode_client znode;
    enum zk_state state;
    struct timer timer;   /* for its first packet */
    bool ending;          /* no more input comes */
    bool knows_read_only; /* old libraries neither send that byte nor take it */
    bool linearizable;

    struct buffer input;
    struct zk_progress progress;
    uint32_t outstanding;  /* requests that the replica has not answered; */
    uint64_t expected;     /* about the bytes that reads have asked for since there was none */
    struct buffer audited; /* the paths of outstanding writes, if they go to the audit log */

    struct znode_id *ids;   /* znode.ids */
    size_t ids_bytes;       /* they travel with each write */
    unsigned schemes;       /* of its identities: enum sasl_scheme */
    struct zk_login *login; /* a SASL exchange in progress */
    bool sasl_ended;        /* one has succeeded or failed */

    /* For operators. Times are the loop's. */
    struct zk_traffic traffic;
    uint64_t since_ms;
    uint64_t timed_tag; /* the request that is being timed, */
    uint64_t timed_ms;  /* since then; 0: none */
    struct {
        enum jute_opcode opcode;
        int32_t xid;
        uint64_t zxid;
        uint64_t at_ms;
    } last; /* answer */
};

struct zk_packet {
    struct zk_client *client;
    int32_t xid;
    enum jute_opcode opcode;
    size_t size;
    struct reader body;
};

/* A znode_request's tag. */
union zk_tag {
    struct {
        int32_t xid;
        signed int opcode : 8;  /* JUTE_ERROR: it gets no answer */
        unsigned int held : 24; /* bytes for which it counts until then */
    };
    uint64_t bits;
};

static inline struct machine *zk_machine(const struct zk_front *front)
{
    return replica_machine(front->carrier->replica);
}

static inline const char *zk_remote(const struct zk_client *client)
{
    return client->call->stream.session->remote;
}

/* What the audit log calls an outcome. */
static inline enum grpc_code zk_audit_code(enum znode_error error)
{
    if (error == ZNODE_OK)
        return GRPC_OK;
    return error == ZNODE_NO_AUTH ? GRPC_PERMISSION_DENIED : GRPC_FAILED_PRECONDITION;
}

/* client.c */
/* Hands a request to the replica, and sees to its answer. */
void zk_ask(const struct zk_packet *packet, struct znode_request *request);
/* Is all before this packet answered? If not, it is taken again when that is so. */
bool zk_alone(struct zk_client *client);
/* Ends ZK_WAITING. */
void zk_wake(struct zk_client *client);
/* Sends front->out, whose length it fills in. */
void zk_send(struct zk_client *client);
/* Logs a warning about a client. The front logs at most one per second. */
void zk_warn(struct zk_client *client, const char *message, const char *reason);

/* requests.c. Here and below, who takes a packet returns false to be given it again. */
bool zk_take(struct zk_packet *packet);

/* answers.c */
/* Begins front->out: a packet, or one with the header of an answer. */
struct buffer *zk_begin(struct zk_front *front);
struct buffer *zk_begin_answer(struct zk_front *front, int32_t xid, uint64_t zxid,
                               enum znode_error error);
/* Makes front->out. */
void zk_write_answer(struct zk_front *front, const struct znode_answer *answer);
/* As getData has it. */
void zk_write_node(struct buffer *out, const struct znode *node);
/* Takes a packet by answering it with an error, in its turn. */
bool zk_refuse(const struct zk_packet *packet, enum znode_error error);

/* auth.c */
/* Gives it the identities of its address and its certificate. */
void zk_auth_init(struct zk_client *client);
void zk_auth_release(struct zk_client *client);
bool zk_take_auth(struct zk_packet *packet);
bool zk_take_who_am_i(struct zk_packet *packet);
/* What stands before the first colon; all, if there is none. */
struct bytes zk_user_of(struct bytes id);
/* False: the connection has too many identities. */
bool zk_auth_add_sasl(struct zk_client *client, struct bytes name, bool super);
/* Rewrites the `sasl` entries of an operation's ACL to their stored form, in front->arena. */
void zk_store_sasl_acl(struct zk_front *front, struct znode_op *op);
/* A stored identity as clients see it. */
struct znode_id zk_shown_id(struct znode_id stored);
/* Answers a request of a client that lacks a required scheme, and closes the connection. */
void zk_refuse_unauthenticated(const struct zk_packet *packet);

/* sasl.c */
bool zk_take_sasl(struct zk_packet *packet);
void zk_sasl_release(struct zk_client *client);

/* servers.c */
void zk_servers_init(struct zk_front *front);
bool zk_take_reconfig(struct zk_packet *packet);

/* ensemble.c. Where the others reach a member. False: not by TCP, or it is no member. Uses
 * front->arena. */
bool zk_peer_address(struct zk_front *front, uint64_t id, struct net_address *ret_address);

/* admin/commands.c, admin/metrics.c */
/* Does a connection's input begin with a four-letter word? Then it is answered, and closed. */
bool zk_take_word(struct zk_client *client, struct bytes input);
void zk_write_metrics(struct front_protocol *protocol, struct front *carrier, struct buffer *out);
/* The command's JSON document; for an unknown name, one with an error. */
void zk_write_command(struct zk_front *front, struct bytes name, struct buffer *out);
/* An HTML link to each command, below `prefix`. */
void zk_write_links(struct bytes prefix, struct buffer *out);
/* Sends `out` and closes the connection. Releases `out` and resets front->arena. */
void zk_answer_last(struct zk_front *front, struct call *call, struct buffer *out);

#endif
