/* The client server. It owns client connections, runs their requests as calls, bounds their memory
 * and authenticates their users. It knows no protocol: transports (connection.h) parse the bytes,
 * and APIs provide the handlers and the error texts.
 *
 * This header is for the code that opens and stops the server. Handlers include call.h.
 *
 * Handlers always run on the core thread, the thread of `front_config.loop`. Additional I/O threads
 * change nothing that a client or a handler can observe. */
#ifndef SYNOD_FRONT_SERVER_SERVER_H
#define SYNOD_FRONT_SERVER_SERVER_H

#include "base/base.h"
#include "front/server/users/token.h"
#include "net/grpc_code.h"
#include "net/net.h"
#include "replica/request.h"
#include "store/store.h"
#include "world/world.h"

#include <uv.h>

struct call;
struct front;
struct monitor;
struct transport;

/* --- Failures --------------------------------------------------------------------------------- */

/* The outcome of a failed call. Every protocol uses gRPC's status codes to classify outcomes, for
 * example in the audit log. */
struct failure {
    enum grpc_code code;
    const char *text; /* copied when a call fails with it */
};

/* The reasons for which the server itself fails a call. */
enum fault {
    FAULT_NO_LEADER,      /* the call requires a leader, and none is known */
    FAULT_BEHIND,         /* the same, but the cause is this member's disk; may be NULL */
    FAULT_STOPPED,        /* the member is shutting down */
    FAULT_DEADLINE,       /* the client's deadline has passed */
    FAULT_OVERLOADED,     /* the connection exceeds its share of the input budget */
    FAULT_UPLOAD_STALLED, /* the rest of the request did not arrive */
    FAULT_UNREAD,         /* the client did not read its response, and the memory was needed */
    FAULTS,
};

/* An API's translation of errors into the codes and texts that its clients expect. */
struct error_texts {
    const struct failure *faults[FAULTS];
    struct failure (*of_status)(enum status status);    /* never called with STATUS_OK */
    struct failure (*of_refusal)(enum refusal refusal); /* never called with REFUSAL_NONE */
};

/* Adjusts the translation of a status, or else of a refusal, for one method. */
typedef void reword_fn(const struct call *call, enum status status, enum refusal refusal,
                       struct failure *failure);

/* --- Methods -----------------------------------------------------------------------------------*/

/* Who may call a method while authentication is enabled. */
enum access {
    ACCESS_ROOT,    /* the default */
    ACCESS_USER,    /* any login, also by a certificate whose name is no user */
    ACCESS_ASKED,   /* depends on the request: the handler or the state machine checks it */
    ACCESS_ANYBODY, /* no authentication */
};

#define FRONT_CALLS_MAX 262144U /* beyond that and the reserve, HTTP/2 resets new streams */

/* The handlers of one kind of call. */
#define METHOD_BURST_MAX 128U

struct method {
    const char *name;
    const char *route; /* a path under which the API also offers the method, or NULL */
    enum access access;
    bool stream; /* more than one message in at least one direction */
    bool duplex; /* more than one message in both directions */
    /* Its small messages arrive in bursts of up to METHOD_BURST_MAX, without a loop iteration or a
     * round trip between the threads for each. The handler may set `busy` only at the last one. */
    bool bursts;
    bool download; /* a stream whose messages are useless unless all of them arrive */
    bool waits;    /* one request, whose response may take arbitrarily long */
    /* The request waits until the local state is linearizable, and is authorized on that state. A
     * partitioned member may not know yet that authentication was enabled. */
    bool fresh;
    bool exempt;    /* its request is admitted even if the input budget is used up */
    bool unlimited; /* rate limits do not apply, which is implied by ACCESS_ROOT */
    bool unfenced;  /* it also serves keys that this cluster refuses to clients (machine/fence.h) */
    /* It also runs while the state is not readable (front_readable), and checks that itself before
     * it reads keys. */
    bool anytime;
    bool diagnostic; /* it also runs on a member that has diverged */
    bool raw;        /* the call is a whole connection; see front_protocol */
    /* A message arrived. A unary call gets at most one. A call that is `busy` gets none. */
    void (*message)(struct call *call, struct bytes message);
    /* For an API that decodes messages: its `message` handler calls this one. */
    void (*request)(struct call *call, const void *message);
    /* Streams: the client sends no more. If NULL, the call then ends successfully. */
    void (*half_closed)(struct call *call);
    /* The following are optional. The first three run only for a call that has a state.
     * The call asked to be woken, or its output has drained. */
    void (*woken)(struct call *call);
    /* The call has ended, for any reason: release what `state` holds. */
    void (*over)(struct call *call);
    /* After `over`, when the stream is closed and stream.delivered is final. */
    void (*gone)(struct call *call);
    /* The client has answered call_ping. */
    void (*alive)(struct call *call);
    /* The fence has changed during a lasting call that has a state. Without this handler, the call
     * fails if its scope has moved. It also runs in place of a message that arrives after that. */
    void (*fenced)(struct call *call);
    const char *old_route; /* a second path, used by older clients */

    /* Set when the method is registered. */
    const char *service;
    const void *schema; /* the API's description of the messages */
    reword_fn *reword;  /* may be NULL */
    uint32_t number;    /* its row in the statistics, from 1 */
};

/* Can a call last indefinitely? Then it is not timed, and it does not delay a shutdown. */
static inline bool method_lasts(const struct method *method)
{
    return method->stream || method->waits;
}

static inline bool method_takes_several(const struct method *method)
{
    return method->duplex || method->raw;
}

/* --- Protocols and APIs ------------------------------------------------------------------------*/

/* Initializes the method of a protocol that has no transports of its own. */
#define RAW_METHOD .access = ACCESS_ASKED, .stream = true, .raw = true, .anytime = true

/* What a listener speaks. */
struct front_protocol {
    /* `method.name` is the URL scheme, to which TLS adds an "s". */
    struct method method;
    /* The transports to try on a new connection, in order, terminated by NULL. Without this list,
     * each connection is one call of `method`, whose messages are the bytes as they arrive. */
    const struct transport *const *transports;
    const struct error_texts *errors; /* NULL: those of the front's API */
    uint8_t first_byte;               /* identifies its clients on the shared port */
    bool pooled;                      /* clients may connect long before their first request */
    bool counts;               /* without TLS, the call begins on accept, with an empty message */
    bool certificate_optional; /* TLS clients without a certificate are admitted */
    bool record_per_packet;    /* with TLS, a record ends after each length-prefixed packet */
    /* Appends the protocol's metrics, if it has a listener. May be NULL. */
    void (*metrics)(struct front_protocol *protocol, struct front *front, struct buffer *out);
    uint64_t accepted;            /* connections ever; core only */
    _Atomic uint32_t connections; /* that are open */
};

/* What is served on the listeners that name no protocol. */
struct front_api {
    const struct error_texts *errors;
    /* Sets front->clients and front->monitoring, and returns front->api_state. */
    void *(*open)(struct front *front);
    void (*metrics)(struct front *front, struct buffer *out);
    void (*free)(struct front *front);
    /* Does the method only report status, health or metrics? Needed for `status_urls_count`. */
    bool (*is_status)(const struct method *method);
};

/* --- The server --------------------------------------------------------------------------------*/

/* Which changes are written to the audit log. */
enum audit_mode {
    AUDIT_NONE,
    AUDIT_ADMIN, /* logins and administrative requests */
    AUDIT_ALL,
};

/* The settings of ZooKeeper's and Consul's APIs that also bind the dashboard. */
struct front_editing {
    uint64_t znode_bytes_max;  /* 0: no limit of its own */
    uint64_t consul_bytes_max; /* likewise */
    bool hard_quotas;
    bool skip_acls;
};

struct front_config {
    uv_loop_t *loop;
    /* Writes a log line; may be NULL. */
    void (*log)(void *owner, enum log_level level, const char *message, const char *fields);
    void *log_owner;
    struct replica *replica; /* NULL in a proxy, whose methods must all be ACCESS_ASKED */
    struct monitor *monitor; /* for the status document; may be NULL */
    struct mem *mem;
    const struct front_api *api; /* may be NULL if every listener names its protocol */
    /* The dashboard may send requests under the host names of these URLs, and under `hosts`. */
    const char *const *client_urls;
    uint32_t client_urls_count;
    const char *const *hosts;
    size_t hosts_count;
    struct front_editing editing;
    bool exposes_protected_znodes; /* to every client of the API, even without authentication */
    /* Of the data directory's Unix socket. Empty: other processes cannot use it. NULL: no socket.
     */
    const char *socket_url;
    /* SCHEME://HOST:PORT, where HOST is an address or localhost; or unix:///path. One address may
     * be listed both with and without TLS. */
    const char *const *listen_urls;
    uint32_t listen_urls_count;
    uint32_t pages_urls_count; /* this many URLs at the end serve only health and metrics */
    /* While authentication is disabled, this many URLs at the start serve only the API's status
     * methods. Other calls fail there with PERMISSION_DENIED and `status_refusal`. */
    uint32_t status_urls_count;
    const char *status_refusal;
    /* For each URL its protocol, or NULL for the API. The array itself may be NULL. */
    struct front_protocol *const *listen_protocols;
    struct front_protocol *shared_protocol; /* also accepted on the API's listeners; may be NULL */
    const struct front_protocol *consul_protocol; /* may be NULL */
    struct net_tls *tls;                          /* borrowed; NULL: no TLS */
    struct net_tls *members_tls; /* only to report the certificate's expiry; or NULL */
    /* Zero selects the default, which ends each comment. */
    uint64_t request_bytes_max;     /* of a write; 1.5 MiB */
    uint32_t txn_ops_max;           /* 128 */
    uint32_t streams_max;           /* concurrent calls on a connection; 65536 */
    uint32_t connections_max;       /* 16384 */
    uint64_t progress_interval_ns;  /* between notifications to idle watches; 10 minutes */
    uint64_t leaderless_ns_max;     /* until calls that require a leader fail; 3 seconds */
    uint64_t input_bytes_max;       /* the input budget; 256 MiB */
    uint64_t upload_stall_ms;       /* an unfinished request expires after this silence; 15 s */
    uint64_t output_bytes_max;      /* the output budget; 1/16 of the quota, from 16 to 256 MiB */
    uint64_t unread_bytes_max;      /* on the I/O threads; 96 MiB plus 4 output budgets */
    uint64_t keepalive_interval_ms; /* a silent HTTP/2 client is pinged after this; 2 hours */
    uint64_t keepalive_timeout_ms;  /* and dropped after this much more silence; 20 s */
    uint64_t token_ttl_s;           /* of an unused token; 300 */
    const struct jwt *jwt;          /* NULL: simple tokens */
    const char *root_hash;          /* of root's first password; may be NULL */
    enum audit_mode audit;
    bool no_fair_admission;     /* writes enter the log in the order of their arrival */
    bool no_gateway;            /* disables the API's JSON gateway */
    uint32_t bcrypt_cost;       /* of new passwords; 10 */
    uint64_t password_cache_ms; /* how long an accepted password is remembered; 0: not at all */
    uint32_t threads;           /* I/O threads besides the core thread */
    struct mem threads_mem;     /* a template for their allocators; must be thread-safe */
};

/* Listens on every URL. On failure, `error` names the address and the cause. The caller closes the
 * front end in either case, and keeps the replica open until that is done. */
enum status front_open(const struct front_config *config, struct text *error,
                       struct front **ret_front) MUST_CHECK;

enum front_hit {
    FRONT_HIT_RATE,
    FRONT_HIT_SPACE,
    FRONT_HIT_CONNECTIONS,
    FRONT_HIT_CALLS,
    FRONT_HIT_WATCHES, /* also subscriptions and blocking queries */
};

/* A bit for each kind of limit that has refused or delayed a request since the last call. */
uint32_t front_take_hits(struct front *front);
/* Begins a graceful shutdown: accepts no new connections or calls, and ends streams. Requests that
 * were submitted are still answered. */
void front_stop(struct front *front);
/* Closes every connection now. Frees the front once the loop has released it, then calls `closed`.
 */
void front_close(struct front *front, void (*closed)(void *owner), void *owner);

#endif
