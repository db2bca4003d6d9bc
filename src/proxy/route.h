/* The route: which cluster gets the proxy's calls. A proxy serves one key prefix. When that prefix
 * is moved from one cluster (the source) to another (the target), the route follows it. It also
 * switches from an etcd to the cluster that has imported it.
 *
 * It learns this in *rounds*. Each asks `cluster` where the prefix is, with one linearizable
 * Shard/Locate, so the answer holds for every call that arrived before the round began.
 *
 * A restored source may have forgotten the move. So with --to, the route also asks the target
 * (target.h), and the source gets no call until the target has answered. */
#ifndef SYNOD_PROXY_ROUTE_H
#define SYNOD_PROXY_ROUTE_H

#include "proxy/source.h"
#include "proxy/target.h"

#define ROUTE_PROOF_MAX 64

struct route {
    struct proxy *proxy;
    struct upstream *cluster;
    struct upstream *etcd; /* gets the calls until `cluster` has taken over; or NULL */
    struct list retired;   /* upstreams that are finishing their calls */
    struct list sources;   /* clusters that the prefix has left */
    struct target_query target;
    uint64_t changes; /* how often the calls have switched to another cluster */

    /* `cluster` is the target of a move, and has not yet confirmed that it serves the prefix. */
    bool arriving;
    bool unconfirmed; /* `cluster` has given up the prefix, but names no target */
    /* Both are about `cluster` since the proxy last had no connection to it, as during a restore.
     */
    bool source_connected;
    bool source_never_restored;
    bool warned; /* the current problem has been logged */
    /* The source's proof that it has committed the move, and the values that the proof covers. The
     * proxy presents them to the target, in case the command that drove the move has died. */
    struct activation {
        int64_t revision;
        bool has_compaction_key;
        size_t proof_size;
        uint8_t proof[ROUTE_PROOF_MAX];
    } activation;

    /* The leases that were granted or renewed at etcd, which the next round reports to `cluster`.
     * The import refuses to switch while any other lease is renewed there. */
    struct buffer etcd_leases; /* int64_t */
    size_t reported_bytes;     /* of those, in the last round */

    struct grpc_call call;
    struct buffer response;
    bool answered;   /* `response` is that of a call that has succeeded, and is not yet handled */
    bool activating; /* the next call is Shard/Activate */
    uint64_t rounds_begun;
    uint64_t rounds_done;
    uint64_t rounds_wanted;
    uint64_t begun_ms;
    uint64_t retry_ms; /* after a failure, no round begins before this time */
    uint64_t hurry_ms; /* until then, rounds follow each other closely */
};

/* The endpoints in the proxy's settings must be valid. */
void route_open(struct route *route, struct proxy *proxy);
void route_close(struct route *route);
/* Handles the last answer, maintains the upstreams, and begins a round if one is due. Must not be
 * called from a callback of the gRPC client. */
void route_maintain(struct route *route);
/* The cluster that gets the calls. */
struct upstream *route_upstream(const struct route *route);
/* Requests a round that begins after now. Returns the value that `rounds_done` will then reach. */
uint64_t route_ask(struct route *route);
/* A grant or renewal is forwarded. Does nothing unless it goes to etcd. */
void route_note_lease(struct route *route, int64_t lease);
/* A write was refused because a move is about to finish. Makes rounds frequent for a while. */
void route_hurry(struct route *route);
/* Must calls wait, because the owner of the prefix is not known? */
bool route_holds_calls(const struct route *route);
/* The error for a call whose keys have moved, although the route has stayed. */
const char *route_why_not_followed(const struct route *route);
/* Why calls cannot be served at present; NULL if they can. */
const char *route_problem(const struct route *route);

#endif
