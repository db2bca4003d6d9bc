/* The etcd front: etcd's version 3 API for its own clients, gRPC over HTTP/2, with the HTTP/1.1
 * pages (health, version, metrics) on the same port. It turns calls into the replica's requests and
 * results into etcd's messages, codes and texts; it decides nothing.
 *
 * All of it runs on the loop's thread, which is the core thread; unless it is told to let other
 * threads carry the connections, which changes nothing that a client or a handler could see. */
#ifndef SYNOD_FRONT_ETCD_FRONT_H
#define SYNOD_FRONT_ETCD_FRONT_H

#include "front/etcd/method.h"
#include "net/tls.h"
#include "replica/request.h"
#include "world/world.h"

#include <uv.h>

/* The version of etcd's API that this front speaks, as clients ask for it. */
#define ETCD_API_VERSION "3.6.0"

struct etcd_front;
struct jwt;
struct monitor;

/* Which changes of clients are noted in the log. */
enum audit_mode {
    AUDIT_NONE,
    AUDIT_ADMIN, /* all but those of keys and leases */
    AUDIT_ALL,
};

/* Another protocol, whose connections this front carries (raw.h). */
struct front_protocol {
    struct method method; /* its name is the scheme of the protocol's URLs; with an "s", in TLS */
    uint8_t first_byte;   /* by which its clients are known on a port that is shared */
    bool pooled;          /* they connect long before they have something to say */
    bool counts; /* its connections: without TLS a call begins at once, with an empty message */
    /* Appends its metrics, if it has a listener. May be NULL. */
    void (*metrics)(struct front_protocol *protocol, struct etcd_front *front, struct buffer *out);
};

struct etcd_front_config {
    uv_loop_t *loop;
    struct world *world; /* for log lines; may be NULL */
    struct replica *replica;
    struct monitor *monitor; /* for the status; may be NULL */
    struct mem *mem;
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
    struct mem
        threads_mem; /* template of an allocator for them: its functions are for any thread */
};

/* Listens on every URL. On failure `error` says which address and why. */
enum status etcd_front_open(const struct etcd_front_config *config, struct text *error,
                            struct etcd_front **ret_front) MUST_CHECK;
/* No new connections and calls: every connection gets a GOAWAY without an error, streams end. What
 * was submitted is still answered. */
void etcd_front_stop(struct etcd_front *front);
/* Ends everything now; frees the front when the loop has let go of it, then calls `closed`. */
void etcd_front_close(struct etcd_front *front, void (*closed)(void *owner), void *owner);
/* The port that the listener of a URL got (for URLs with port 0). */
uint16_t etcd_front_port(const struct etcd_front *front, uint32_t index);

struct etcd_front_stats {
    uint64_t connections;          /* open now */
    uint64_t connections_accepted; /* since the start */
    uint64_t connections_refused;  /* there were too many */
    uint64_t connections_abused;   /* closed for flooding */
    uint64_t calls;                /* under way now */
    uint64_t watches;              /* open now */
    uint64_t calls_finished;
    uint64_t calls_failed; /* of those, with another code than 0 */
    uint64_t bytes_received;
    uint64_t bytes_sent;
    uint64_t input_bytes; /* held now of requests that still arrive, or wait */
    uint64_t held_bytes;  /* by calls whose answers wait for their clients */
    uint64_t calls_cut;   /* for what they held, since the start */
};

void etcd_front_stats(const struct etcd_front *front, struct etcd_front_stats *ret_stats);

#endif
