/* Private declarations of the ZooKeeper front end. Request order, sessions and watches belong to
 * the service (service/znode/local/znodes.h). This folder turns packets into its calls, and its
 * callbacks into packets.
 *
 *   client.c        connections: framing, the session handshake, backpressure
 *   requests.c      decodes packets into reads or operations
 *   answers.c       encodes their results
 *   auth.c          the client's identities
 *   sasl.c          SASL requests; sasl.h lists the mechanisms
 *   servers.c       /zookeeper/config, and reconfig
 *   ensemble.c      from a list of servers to membership changes
 *   server_lines.c  compares zoo.cfg with the membership
 *   admin/          four-letter words, the admin server's commands, metrics
 *   admin_http.c    the admin server's connections
 *
 * The front end stores no requests (README.md). What a reply needs is in the request's tag. A
 * packet that has to wait stays at the front of the input, and is parsed again later. */
#ifndef SYNOD_FRONT_ZOOKEEPER_INTERNAL_H
#define SYNOD_FRONT_ZOOKEEPER_INTERNAL_H

#include "base/unicode.h"
#include "front/pages/pages.h"
#include "front/server/call.h"
#include "front/zookeeper/front.h"
#include "net/net.h"
#include "service/znode/jute.h"
#include "service/znode/local/znodes.h"

#define ZK_LENGTH_SIZE 4u  /* in front of each packet */
#define ZK_CONNECT_MS 5000 /* for the first packet of a connection */
#define ZK_ANSWER_BYTES_MAX ((size_t)32 * 1024 * 1024)
#define ZK_AUTH_REQUIRED ((enum znode_error)(-124)) /* an error of the front end only */

/* Statistics of one connection or of all, since an operator last reset them. */
struct zk_traffic {
    uint64_t received; /* packets */
    uint64_t sent;
    uint64_t timed; /* sampled requests: one at a time per connection, by the loop's clock */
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
    struct front *carrier; /* the client server; NULL before the start and the first client */
    struct list clients;
    struct map hosts;   /* connection counts, by the hash of the client's address */
    struct arena arena; /* for one packet */
    struct buffer out;  /* the packet that is being built */
    uint64_t warn_ms;   /* no client warning is logged before this time */
    struct request announce;
    struct timer announce_timer;
    struct zk_traffic traffic;
    uint64_t started_ns;
    bool needs_import; /* see zookeeper_front_require_import */
    bool has_tree;     /* with replaces_data: it has served the imported tree */
    bool ready;        /* the member has caught up with a leader for the first time */
};

enum zk_state {
    ZK_NEW,     /* its first packet must be a connect request */
    ZK_OPEN,    /* the next packet may be processed */
    ZK_ALONE,   /* the next packet waits until all earlier ones are answered */
    ZK_WAITING, /* the next packet waits for zk_wake */
};

/* The progress of the packet at the front of the input. Zeroed for each new packet. */
struct zk_progress {
    uint32_t step;
    enum znode_error error; /* of the last step */
    uint64_t revision;      /* auth: the users' revision when the password was looked up */
    size_t offset;          /* setWatches: the offset of the next path */
    uint32_t left;          /* setWatches: the paths left in the current list */
};

struct zk_client {
    struct list link;
    struct zk_front *front;
    struct call *call;
    struct znode_client znode;
    enum zk_state state;
    struct timer timer;   /* the timeout for its first packet; later see `pinging` */
    bool ending;          /* the client has half-closed the connection */
    bool knows_read_only; /* old libraries neither send nor accept the readOnly byte */
    bool linearizable;

    struct buffer input;
    struct zk_progress progress;
    uint32_t outstanding;  /* requests that the replica has not answered */
    uint64_t expected;     /* estimated bytes of replies since `outstanding` was 0 */
    struct buffer audited; /* the paths of outstanding writes, if they go to the audit log */

    struct rate_delay delay;
    uint64_t backlog;   /* the input that the transport held at the last check during a delay */
    uint64_t delivered; /* the connection's progress at the last check */
    bool heard;         /* it has sent something since that check */
    bool pinging;       /* `timer` is set for such a check */

    struct znode_id *ids;   /* znode.ids */
    size_t ids_bytes;       /* their size, which every write carries */
    unsigned schemes;       /* of its identities: enum sasl_scheme */
    struct zk_login *login; /* a SASL exchange in progress */
    bool sasl_ended;        /* one has succeeded or failed */

    /* Statistics for admin commands. Times are those of the event loop. */
    struct zk_traffic traffic;
    uint64_t since_ms;
    uint64_t timed_tag; /* the request that is being timed */
    struct meter timed; /* its meter */
    uint64_t timed_ms;  /* when it began; 0: none */
    struct {
        enum jute_opcode opcode;
        int32_t xid;
        uint64_t zxid;
        uint64_t at_ms;
    } last; /* the last reply */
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
        unsigned int held : 24; /* bytes of the input budget that it holds until then */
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

/* The audit log's status code for an error. */
static inline enum grpc_code zk_audit_code(enum znode_error error)
{
    if (error == ZNODE_OK)
        return GRPC_OK;
    return error == ZNODE_NO_AUTH ? GRPC_PERMISSION_DENIED : GRPC_FAILED_PRECONDITION;
}

/* client.c */
/* Counts a request. False: a rate limit or the output budget delays it, and the packet is
 * processed again later. */
bool zk_pace(const struct zk_packet *packet, const struct znode_request *request);
/* Submits a request to the replica. The reply is sent when it completes. */
void zk_ask(const struct zk_packet *packet, struct znode_request *request);
/* Returns whether all earlier requests are answered. If not, the packet is processed again once
 * they are. */
bool zk_alone(struct zk_client *client);
/* Ends ZK_WAITING. */
void zk_wake(struct zk_client *client);
/* Sends front->out, whose length it fills in. */
void zk_send(struct zk_client *client);
/* Logs a warning about a client. The front logs at most one per second. */
void zk_warn(struct zk_client *client, const char *message, const char *reason);

/* requests.c. This and the zk_take_ functions below return false if the packet must be processed
 * again later. */
bool zk_take(struct zk_packet *packet);

/* answers.c */
/* Starts a packet in front->out: an empty one, or one with a reply header. */
struct buffer *zk_begin(struct zk_front *front);
struct buffer *zk_begin_answer(struct zk_front *front, int32_t xid, uint64_t zxid,
                               enum znode_error error);
/* Encodes the reply into front->out. */
void zk_write_answer(struct zk_front *front, const struct znode_answer *answer);
/* Encodes data and Stat, as in the reply to getData. */
void zk_write_node(struct buffer *out, const struct znode *node);
/* Answers a packet with an error, after all earlier requests. Returns like zk_take. */
bool zk_refuse(const struct zk_packet *packet, enum znode_error error);

/* auth.c */
/* Gives a new client the identities of its address and its certificate. */
void zk_auth_init(struct zk_client *client);
void zk_auth_release(struct zk_client *client);
bool zk_take_auth(struct zk_packet *packet);
bool zk_take_who_am_i(struct zk_packet *packet);
/* The part before the first colon, or everything if there is none. */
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
/* Whether clients see no server list, as with a standalone ZooKeeper. */
bool zk_hides_servers(const struct zk_front *front);
/* True while clients are refused, because ZooKeeper's data has not been imported. */
bool zk_awaits_import(struct zk_front *front);
/* The node as clients see it. */
struct znode zk_shown_node(const struct zk_front *front, struct bytes path, struct znode node);
bool zk_take_reconfig(struct zk_packet *packet);

/* ensemble.c. The peer address of a member. Returns false if it is not a TCP address, or there is
 * no such member. Uses front->arena. */
bool zk_peer_address(struct zk_front *front, uint64_t id, struct net_address *ret_address);

/* admin/commands.c, admin/metrics.c */
/* If the input begins with a four-letter word, answers it, closes the connection and returns
 * true. */
bool zk_take_word(struct zk_client *client, struct bytes input);
void zk_write_metrics(struct front_protocol *protocol, struct front *carrier, struct buffer *out);
/* The command's JSON document; for an unknown name, one with an error. */
void zk_write_command(struct zk_front *front, struct bytes name, struct buffer *out);
/* An HTML link to each command, below `prefix`. */
void zk_write_links(struct bytes prefix, struct buffer *out);

#endif
