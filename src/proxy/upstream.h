/* A cluster as the proxy sees it: persistent connections to all its members, and the choice of the
 * one that gets the calls.
 *
 * The member in use is probed with linearizable reads. A ping would prove nothing, because a member
 * that is cut off from the others still answers it. */
#ifndef SYNOD_PROXY_UPSTREAM_H
#define SYNOD_PROXY_UPSTREAM_H

#include "proxy/proxy.h"

/* Each has its own connection, so that a backlog in one delays neither of the others. */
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
    SERVER_OLDER_SYNOD, /* without shards */
    SERVER_ETCD,
};

/* Times are those of grpc_client.now_ms. */
struct backend {
    struct upstream *upstream;
    struct grpc_endpoint endpoint;
    char url[320]; /* for logs and metrics */
    struct grpc_connection lanes[LANES];
    enum server_kind kind;
    uint64_t cluster; /* the ID in its last answer; 0: none on this connection */
    bool was_member;  /* it has had the upstream's ID */
    bool reported_down;
    bool reported_foreign;

    struct grpc_call probe;
    uint64_t probed_ms;     /* when the last probe was sent */
    uint64_t answered_ms;   /* when one last succeeded; 0: never */
    uint64_t unanswered_ms; /* when the first was sent that has not succeeded; 0: none */
    uint64_t standby_ms;    /* since when it has answered while the member in use has not; or 0 */
};

struct upstream {
    struct proxy *proxy;
    struct backend *backends;
    size_t backends_count;
    size_t backends_allocated;
    struct backend *active;
    uint64_t cluster; /* the ID that its members must have; 0: not known yet */
    bool named; /* a source has named that ID; otherwise the first member in use has shown it */
    struct list link;
    uint64_t retired_ms; /* when the route left it; 0: it is in use */
};

/* The endpoints must be valid (upstream_check). */
struct upstream *upstream_open(struct proxy *proxy, struct proxy_urls endpoints, uint64_t cluster);
/* False: `error` says what is wrong with the list. */
bool upstream_check(const struct proxy *proxy, struct proxy_urls endpoints, struct text *error);
/* Do these valid endpoints all use TLS, or does the member in use not? */
bool upstream_as_secure(const struct upstream *upstream, struct proxy_urls endpoints);
void upstream_end_streams(struct upstream *upstream, const char *why);
/* Has it no call of a client in progress? */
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
/* Has the member in use answered a probe, or had its time to? */
bool upstream_tried(const struct upstream *upstream);
/* Has the member in use recently answered a linearizable read? */
bool upstream_healthy(const struct upstream *upstream);
/* Why it has not. */
const char *upstream_problem(const struct upstream *upstream);

#endif
