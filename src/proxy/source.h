/* A cluster from which the proxy has followed its prefix. If that cluster goes back to before the
 * move, the prefix has two owners, and only a proxy sees both. So the proxy keeps asking it. */
#ifndef SYNOD_PROXY_SOURCE_H
#define SYNOD_PROXY_SOURCE_H

#include "proxy/upstream.h"

/* Adds the cluster that the route is leaving, because `prefix` has moved to `target`. */
void sources_add(struct list *sources, const struct upstream *left, struct bytes prefix,
                 const struct upstream *target);
/* Sends the queries that are due. */
void sources_maintain(struct list *sources);
/* Has one of them recently answered that it serves the prefix? */
bool sources_serve(const struct list *sources);
/* Must not be called from a callback of the gRPC client. */
void sources_close(struct list *sources);

#endif
