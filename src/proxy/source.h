/* A cluster from which the proxy has followed its prefix. If that cluster goes back to before the
 * move, the prefix has two owners, and only a proxy sees both. So the proxy keeps asking it. */
#ifndef SYNOD_PROXY_SOURCE_H
#define SYNOD_PROXY_SOURCE_H

#include "proxy/upstream.h"

#include <synod_shard.pb-c.h>

/* Adds the cluster that the route is leaving because of this move. */
void sources_add(struct list *sources, const struct upstream *left,
                 const Synod__V1__ShardRecord *move);
/* Sends the queries that are due. */
void sources_maintain(struct list *sources);
/* Has one of them recently answered that it serves the prefix? */
bool sources_serve(const struct list *sources);
/* Must not be called from a callback of the gRPC client. */
void sources_close(struct list *sources);

#endif
