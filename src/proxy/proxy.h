/* The proxy: serves etcd's API, and forwards each call to one member of one cluster. It stores
 * nothing. See README.md. */
#ifndef SYNOD_PROXY_PROXY_H
#define SYNOD_PROXY_PROXY_H

#include "client/grpc/grpc.h"
#include "world/log.h"

#include <uv.h>

#define PROXY_ENDPOINTS_MAX 32U
#define PROXY_URLS_MAX 16U

struct proxy_urls {
    const char *const *of;
    size_t count;
};

/* Everything that it points to is borrowed until the proxy has stopped. */
struct proxy_config {
    uv_loop_t *loop;
    struct log *log;
    struct proxy_urls endpoints; /* the members of the cluster */
    struct proxy_urls etcd; /* --from-etcd: gets the calls until its import is done; may be empty */
    struct proxy_urls target; /* --to: has received the prefix, or will; may be empty */
    struct net_tls_config endpoints_tls;
    /* The proxy follows this key prefix when it moves to another cluster. If it is empty, the proxy
     * follows only a move of all keys. */
    struct bytes prefix;
    struct proxy_urls listen;
    struct proxy_urls listen_metrics;
    struct proxy_urls advertised;
    struct proxy_urls hosts;           /* further names that browsers may use */
    struct net_tls_config clients_tls; /* without a certificate: no TLS */
    uint64_t request_bytes_max;
    uint32_t streams_max;           /* of one client connection */
    uint64_t keepalive_interval_ms; /* as in front_config */
    uint64_t keepalive_timeout_ms;
    uint32_t connections_max;
    uint64_t input_bytes_max;
    uint64_t output_bytes_max;
};

struct proxy;

/* Listens, and begins to connect. On failure, `error` has the cause, and the status is INVALID if
 * the settings are malformed. Call proxy_stop in either case. */
enum status proxy_open(const struct proxy_config *config, struct text *error,
                       struct proxy **ret_proxy) MUST_CHECK;
/* Stops accepting calls, waits a few seconds for those in progress, and frees the proxy. The loop
 * then has no handle of it left. */
void proxy_stop(struct proxy *proxy);

#endif
