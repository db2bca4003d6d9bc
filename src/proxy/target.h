/* The cluster in --to, while the proxy does not use it yet. The proxy keeps asking it whether it
 * has received the prefix, because a source that was restored to before the move would never say
 * so. */
#ifndef SYNOD_PROXY_TARGET_H
#define SYNOD_PROXY_TARGET_H

#include "proxy/upstream.h"

enum target_answer {
    TARGET_UNKNOWN,
    TARGET_LACKS_PREFIX, /* or is still receiving it */
    TARGET_HAS_PREFIX,
};

struct target_query {
    struct upstream *upstream; /* NULL: there is no --to, or the query has ended */
    enum target_answer answer; /* the last one since target_ask_again */
    size_t prefix_size; /* of the prefix that it has, with which the proxy's own prefix begins */
    struct grpc_call call;
    uint64_t asked_ms;
    uint64_t awaited_ms; /* since when an answer is due; 0: none is */
    bool reported_silent;
};

/* The endpoints in the proxy's settings must be valid. */
void target_open(struct target_query *query, struct proxy *proxy);
/* Sends the question if it is due. The query must be open. */
void target_maintain(struct target_query *query);
/* Discards the answer, and the question in flight. */
void target_ask_again(struct target_query *query);
/* Has it failed to answer for a second? */
bool target_is_silent(const struct target_query *query);
/* Is the query open, and has its cluster shown this ID? */
bool target_is_cluster(const struct target_query *query, uint64_t cluster);
/* Ends the query, and gives its connections to the caller. */
struct upstream *target_take(struct target_query *query);
/* Harmless on a zeroed or ended query. Must not be called from a callback of the gRPC client. */
void target_close(struct target_query *query);

#endif
