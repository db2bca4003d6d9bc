/* The server: what every protocol stands on. It owns the connections of clients, makes calls of
 * what they send, bounds their memory, and knows who they are. This header is for who runs it;
 * call.h is for who answers calls.
 *
 * All of it runs on the loop's thread, which is the core thread; unless it is told to let other
 * threads carry the connections, which changes nothing that a client or a handler could see. */
#ifndef SYNOD_FRONT_SERVER_SERVER_H
#define SYNOD_FRONT_SERVER_SERVER_H

#include "base/base.h"
#include "front/server/users/token.h"
#include "net/grpc_code.h"
#include "net/net.h"
#include "replica/request.h"
#include "store/store.h"
#include "world/world.h"

#include <protobuf-c/protobuf-c.h>
#include <uv.h>

struct call;
struct front;
struct monitor;

/* --- Failures --------------------------------------------------------------------------------- */

/* What a call that was not carried out is answered with. The text is part of the API: clients
 * compare it letter by letter, and look at the code second. */
struct failure {
    enum grpc_code code;
    const char *text; /* is copied when a call fails with it */
};

/* Why the state machine refused. Not for REFUSAL_NONE. */
struct failure failure_of_refusal(enum refusal refusal);
/* Why the replica did not bring a request to an end. Not for STATUS_OK. */
struct failure failure_of_status(enum status status);

extern const struct failure failure_no_leader;
extern const struct failure failure_not_leader;
extern const struct failure failure_stopped;
extern const struct failure failure_deadline;
extern const struct failure failure_too_many_requests;
extern const struct failure failure_upload_stalled;
/* The answer of a write, which stands, is too large; or one was not taken while others waited. */
extern const struct failure failure_answer_lost;
extern const struct failure failure_not_taken;

/* --- Methods -----------------------------------------------------------------------------------*/

/* Who may call a method, while users are asked for who they are. */
enum access {
    ACCESS_ROOT,  /* what the table does not say is for root alone */
    ACCESS_USER,  /* any of them */
    ACCESS_ASKED, /* it depends on what is asked for: its handler asks (access.c), or the machine */
    ACCESS_ANYBODY, /* nobody has to say who he is */
};

struct method {
    const char *name;
    const char *route; /* where it is posted as JSON; NULL: nowhere */
    enum access access;
    bool stream; /* more than one message in at least one direction, */
    bool duplex; /* or in both */
    /* It has one request, and answers when something has happened, however long that takes. */
    bool waits;
    /* Its one message waits until the local state is linearizable. Who may ask is judged on that:
     * a member that was cut off does not know yet whether anybody has to say who he is. */
    bool fresh;
    bool raw; /* not in the table: it is a whole connection of another protocol */
    /* A message arrived. A unary call gets one at most; a call that is `busy` gets none. */
    void (*message)(struct call *call, struct bytes message);
    /* In its place: gets the message decoded, as the type that proto/ names. */
    void (*request)(struct call *call, const void *message);
    /* Streams: the client has said all that it had to say. NULL: the call ends well. */
    void (*half_closed)(struct call *call);
    /* A call with a state asked to be woken, or its output has drained. May be NULL. */
    void (*woken)(struct call *call);
    /* The call is over, for whatever reason: give back what `state` holds. May be NULL. */
    void (*over)(struct call *call);
    /* After `over`, when the stream is closed and stream.delivered is final. May be NULL. */
    void (*gone)(struct call *call);
    /* The client has answered call_ping. */
    void (*alive)(struct call *call);
    const char *old_route; /* as older clients have it */

    /* The server fills in these. */
    const struct grpc_service *service;
    const ProtobufCMethodDescriptor *types;
    uint32_t number; /* by which it is counted, from 1 */
};

/* May a call go on for ever? Then it is not timed, and does not hold up a member that stops. */
static inline bool method_lasts(const struct method *method)
{
    return method->stream || method->waits;
}

static inline bool method_takes_several(const struct method *method)
{
    return method->duplex || method->raw;
}

/* Changes what a status, or else a refusal, is usually answered with. */
typedef void grpc_reword_fn(const struct call *call, enum status status, enum refusal refusal,
                            struct failure *failure);

/* Some or all methods of a service of proto/. */
struct grpc_service {
    const ProtobufCServiceDescriptor *type;
    const struct method *methods; /* the last has no name */
    grpc_reword_fn *reword;       /* may be NULL */
};

/* What is served over gRPC and as JSON; all else is UNIMPLEMENTED, in the words of grpc-go. */
struct front_api {
    const struct grpc_service *services; /* the last has no type */
    void *(*open)(struct front *front);  /* returns front->api_state */
    void (*metrics)(struct front *front, struct buffer *out);
    void (*free)(struct front *front);
};

/* --- The server --------------------------------------------------------------------------------*/

/* The version of etcd's API that this front speaks, as clients ask for it. */
#define ETCD_API_VERSION "3.6.0"

/* Which changes of clients are noted in the log. */
enum audit_mode {
    AUDIT_NONE,
    AUDIT_ADMIN, /* all but those of keys and leases */
    AUDIT_ALL,
};

/* What the method of every front_protocol has. */
#define RAW_METHOD .access = ACCESS_ASKED, .stream = true, .raw = true

/* Another protocol, whose connections this front carries. */
struct front_protocol {
    struct method method; /* its name is the scheme of the protocol's URLs; with an "s", in TLS */
    uint8_t first_byte;   /* by which its clients are known on a port that is shared */
    bool pooled;          /* they connect long before they have something to say */
    bool counts; /* its connections: without TLS a call begins at once, with an empty message */
    /* Appends its metrics, if it has a listener. May be NULL. */
    void (*metrics)(struct front_protocol *protocol, struct front *front, struct buffer *out);
};

struct front_config {
    uv_loop_t *loop;
    struct world *world; /* for log lines; may be NULL */
    struct replica *replica;
    struct monitor *monitor; /* for the status; may be NULL */
    struct mem *mem;
    const struct front_api *api; /* may be NULL */
    /* The dashboard may act under the host names of the advertised URLs, and under `hosts`. */
    const char *const *client_urls;
    uint32_t client_urls_count;
    const char *const *hosts;
    size_t hosts_count;
    /* http://host:port, host an address or localhost; or unix:///path. At the same address https
     * may be spoken too. */
    const char *const *listen_urls;
    uint32_t listen_urls_count;
    uint32_t pages_urls_count; /* the last so many of them show health and metrics, and no API */
    /* For each URL the protocol that alone is spoken there, or NULL; the array may be NULL. */
    struct front_protocol *const *listen_protocols;
    struct front_protocol *shared_protocol; /* is spoken beside gRPC; may be NULL */
    struct net_tls *tls;                    /* for https; borrowed; NULL: none */
    const struct net_tls *members_tls;      /* only to tell when its certificate ends; or NULL */
    /* Zero means the default that is named. */
    uint64_t request_bytes_max;    /* of a write; 1.5 MiB */
    uint32_t txn_ops_max;          /* 128 */
    uint32_t streams_max;          /* calls at once on a connection; 65536 */
    uint32_t connections_max;      /* 16384 */
    uint64_t progress_interval_ns; /* between notifications to idle watches; 10 minutes */
    uint64_t leaderless_ns_max;    /* ends calls that require a leader; 3 seconds */
    uint64_t input_bytes_max;      /* of requests that still arrive, or wait, in all; 256 MiB */
    uint64_t upload_stall_ms; /* an unfinished request expires after this silence; 15 seconds */
    /* Of answers that wait for clients, in all; a sixteenth of the replica's quota, but at least 16
     * MiB and at most 256. */
    uint64_t output_bytes_max;
    uint64_t token_ttl_s;  /* of a token that is not used; 300 */
    const struct jwt *jwt; /* makes and takes tokens; NULL: simple ones */
    enum audit_mode audit;
    bool no_gateway;      /* no JSON over HTTP/1.1 */
    uint32_t bcrypt_cost; /* of new passwords: each more doubles the work; 10 */
    /* Connections of clients are carried by so many threads besides the core's; 0: by that one. */
    uint32_t threads;
    struct mem threads_mem; /* a template: its functions are for any thread */
};

/* Listens on every URL. On failure `error` says which address and why. */
enum status front_open(const struct front_config *config, struct text *error,
                       struct front **ret_front) MUST_CHECK;
/* No new connections and calls: every connection gets a GOAWAY without an error, streams end. What
 * was submitted is still answered. */
void front_stop(struct front *front);
/* Ends everything now; frees the front when the loop has let go of it, then calls `closed`. */
void front_close(struct front *front, void (*closed)(void *owner), void *owner);

#endif
