/* What the files of the proxy share. Everything runs on the loop's thread. */
#ifndef SYNOD_PROXY_INTERNAL_H
#define SYNOD_PROXY_INTERNAL_H

#include "front/grpc/grpc.h"
#include "front/http/router.h"
#include "proxy/route.h"

#define PROXY_TICK_FAST_MS 5 /* while a move is about to finish */

/* How a method is forwarded. */
enum forwarding {
    FORWARD_NEVER,
    FORWARD_READ,        /* may be repeated until a part of the response has been passed on */
    FORWARD_ONCE,        /* repeated only if no member can have acted on it */
    FORWARD_TXN,         /* one of those two, depending on its operations */
    FORWARD_LOGIN,       /* a read that needs no user */
    FORWARD_MEMBER_LIST, /* a read whose response names the proxy */
};

struct forwarded_method {
    enum forwarding forwarding;
    bool writes_keys; /* unless it is a read */
    const char *path;
};

struct proxy_counts {
    uint64_t requests;
    uint64_t retries;
    uint64_t failovers;
    uint64_t in_doubt;
    uint64_t stalled;
};

struct proxy {
    struct proxy_config config;
    struct mem *mem;
    struct front *front;
    struct net_tls *clients_tls;
    const char *listen_urls[2 * PROXY_URLS_MAX];
    struct forwarded_method methods[METHODS_MAX + 1]; /* by method.number */
    struct grpc_client client;
    char certificate_name[256];           /* the common name that it presents to members */
    char scope[2 * FENCE_PREFIX_MAX + 1]; /* its prefix in hexadecimal */
    struct route route;
    bool routing; /* the route is open */

    struct list waiting; /* relays without a member, or that wait for the route */
    struct list blocked; /* relays whose clients have not taken their output */
    size_t lent;         /* of the output budget, to enlarge relays' windows */
    bool changed;        /* waiting relays should try again */
    struct proxy_counts counts;
    uint64_t swept_ms;
    uint64_t warned_ms;

    uv_poll_t poll;
    uv_prepare_t prepare;
    uv_timer_t tick;
    uint32_t handles;
    uint64_t stop_ms; /* when a shutdown no longer waits; 0: it is running */
};

static inline struct proxy *proxy_of(const struct front *front)
{
    return front->config.log_owner;
}

static inline uint64_t proxy_now(const struct proxy *proxy)
{
    return proxy->client.now_ms;
}

/* proxy.c */
void proxy_log(struct proxy *proxy, enum log_level level, const char *message, const char *fields);

/* methods.c */
extern const struct front_api proxy_api;

/* names.c */
/* Applies the lookups that have finished, and starts those that are due. */
void names_maintain(struct upstream *upstream);
void names_close(struct upstream *upstream);

/* pages.c */
extern const struct http_route proxy_page_routes[];
void proxy_metrics_write(struct front *front, struct buffer *out);

/* relay.c: the handlers of every forwarded method. */
void relay_message(struct call *call, struct bytes message);
void relay_half_closed(struct call *call);
void relay_woken(struct call *call);
void relay_over(struct call *call);
/* Starts the waiting relays that have a member now, and fails those that have waited too long. */
void relays_resume(struct proxy *proxy);
/* Ends relays whose clients do not read, before they delay others. Called twice a second. */
void relays_sweep(struct proxy *proxy);

/* messages.c */
/* Does the encoded TxnRequest contain only ranges? */
bool txn_request_reads_only(struct bytes message);
/* The ID in an encoded LeaseKeepAliveRequest; 0 if it has none. */
int64_t lease_of_renewal(struct bytes message);
/* The same for the bytes of a LeaseGrantResponse, which begin with gRPC's frame header. */
int64_t lease_of_grant(struct bytes response);
/* Answers with the encoded MemberListResponse, in which the proxy replaces all client URLs. */
void member_list_forward(struct call *call, struct bytes message);

/* identity.c */
/* Reads `certificate_name` from the current certificate. */
void identity_refresh(struct proxy *proxy);
/* The header that tells a member who the call's user is. It has no name if none is needed. */
struct grpc_field identity_field(const struct call *call, enum server_kind kind);
/* The error for the client, given the member's. */
struct failure identity_failure(const struct call *call, const struct grpc_status *status);

#endif
