/* A cluster as the proxy sees it: persistent connections to all its members, and the choice of the
 * one that gets the calls.
 *
 * The member in use is probed with linearizable reads. A ping would prove nothing, because a member
 * that is cut off from the others still answers it. */
#ifndef SYNOD_PROXY_UPSTREAM_H
#define SYNOD_PROXY_UPSTREAM_H

#include "proxy/proxy.h"

#define BACKENDS_MAX 48U
#define STREAM_LANES_MAX 64U

/* Each has its own connection, so that a backlog in one delays neither of the others. Streams get
 * further connections when they reach the member's limit for one. */
enum lane {
    LANE_PROBES,
    LANE_CALLS,
    LANE_STREAMS,
    LANES,
};

/* What a member runs. That decides how it is probed. */
enum server_kind {
    SERVER_UNKNOWN,
    SERVER_SYNOD,
    SERVER_ETCD,
};

/* An endpoint as the operator has listed it. */
struct listed_endpoint {
    struct grpc_endpoint endpoint;
    char url[320]; /* for logs and metrics */
    bool is_name;
    bool unresolved;   /* the last lookup has failed */
    int lookup;        /* in progress; -1: none */
    uint64_t asked_ms; /* when the last one began */
};

/* One address of a listed endpoint. Times are those of grpc_client.now_ms. */
struct backend {
    struct upstream *upstream;
    struct listed_endpoint *listed;
    struct grpc_endpoint endpoint;
    struct grpc_connection lanes[LANE_STREAMS + STREAM_LANES_MAX];
    size_t lanes_count; /* that are open; 0: it has no address yet */
    enum server_kind kind;
    uint64_t cluster; /* the ID in its last answer; 0: none on this connection */
    bool was_member;  /* it has had the upstream's ID */
    bool disk_full;   /* by its last answer */
    bool was_connected;
    bool reported_down;
    bool reported_foreign;

    struct grpc_call probe;
    uint64_t probed_ms;     /* when the last probe was sent */
    uint64_t answered_ms;   /* when one last succeeded; 0: never */
    uint64_t unanswered_ms; /* when the oldest unanswered probe was sent; 0: none */
    uint64_t standby_ms;    /* since when it has answered while the member in use has not; or 0 */
    uint64_t usual_ms;      /* the usual time of a probe */

    struct grpc_call ping; /* see nearest.c */
    uint64_t pinged_ms;
    uint64_t distance_ms; /* the usual time of a ping, plus 1; 0: unknown */
    uint64_t nearer_ms;   /* since when it has been nearer than the member in use; 0: it is not */
};

struct upstream {
    struct proxy *proxy;
    struct listed_endpoint listed[PROXY_ENDPOINTS_MAX];
    size_t listed_count;
    struct backend *backends[BACKENDS_MAX]; /* in the order of preference */
    size_t backends_count;
    bool reported_full;
    struct backend *active;
    uint64_t suspect_ms; /* when it was last lost or late */
    uint64_t cluster;    /* the ID that its members must have; 0: not known yet */
    bool named; /* a source has named that ID; otherwise the first member in use has shown it */
    struct list link;
    uint64_t retired_ms; /* when the route left it; 0: it is in use */
};

/* The endpoints must be valid (upstream_check). */
struct upstream *upstream_open(struct proxy *proxy, struct proxy_urls endpoints, uint64_t cluster);
/* False: `error` says what is wrong with the list. */
bool upstream_check(const struct proxy *proxy, struct proxy_urls endpoints, struct text *error);
/* Returns false if the member in use has TLS and one of these valid endpoints does not. */
bool upstream_as_secure(const struct upstream *upstream, struct proxy_urls endpoints);
void upstream_end_streams(struct upstream *upstream, const char *why);
/* Returns whether it has no client call in progress. */
bool upstream_idle(const struct upstream *upstream);
/* Ends its calls with UNAVAILABLE. Must not be called from a callback of the gRPC client. */
void upstream_close(struct upstream *upstream);
/* Drops all connections, and dials again. */
void upstream_reconnect(struct upstream *upstream, const char *why);
/* Sends the probes that are due, and changes the member in use if necessary. */
void upstream_maintain(struct upstream *upstream);
/* The member has shown that it has a quorum: by a probe, or by a client's write. */
void backend_answered(struct backend *backend);
/* The connection on which to start a call now; NULL: there is none. */
struct grpc_connection *upstream_lane(struct upstream *upstream, enum lane lane);
/* Returns whether the member in use has as many streams as it and STREAM_LANES_MAX allow. */
bool upstream_streams_full(const struct upstream *upstream);
/* Returns whether the member in use has answered a probe, is lost, or is late. */
bool upstream_tried(const struct upstream *upstream);
/* Is any member connected, and usable? */
bool upstream_connected(const struct upstream *upstream);
/* Has the member in use recently answered a linearizable read? */
bool upstream_healthy(const struct upstream *upstream);
/* Why it is not healthy. */
const char *upstream_problem(const struct upstream *upstream);

/* How many backends of this endpoint pass the test; all do if it is NULL. */
size_t upstream_count(const struct upstream *upstream, const struct listed_endpoint *listed,
                      bool (*test)(const struct backend *backend));

/* nearest.c */
void nearest_init(struct backend *backend);
/* Measures the distances. Returns a much nearer member that has been healthy for a while, or NULL.
 */
struct backend *nearest_find(struct upstream *upstream);

/* Follows a time that drops at once, and rises slowly. */
static inline uint64_t usual_time(uint64_t usual_ms, uint64_t took_ms)
{
    return usual_ms == 0 ? took_ms + 1 : min_u64(took_ms + 1, usual_ms + usual_ms / 16 + 1);
}

/* For names.c and nearest.c. */
bool backend_usable(const struct backend *backend);
/* Has it recently answered a linearizable read? */
bool backend_healthy(const struct backend *backend);
bool upstream_is_proxy(const struct proxy *proxy, const char *endpoint);
/* There must be capacity. The backend has no connections until backend_connect. */
struct backend *backend_insert(struct upstream *upstream, struct listed_endpoint *listed,
                               size_t index);
void backend_connect(struct backend *backend);
void backend_remove(struct upstream *upstream, size_t index);
bool backend_idle(const struct backend *backend);
/* Is it disconnected, foreign, or late with an answer? */
bool backend_failing(const struct backend *backend);
void backend_log(const struct backend *backend, enum log_level level, const char *message,
                 const char *reason);

#endif
