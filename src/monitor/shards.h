/* Reports the key prefixes that this cluster has moved to, or received from, another cluster, for
 * /status.json and the metrics. */
#ifndef SYNOD_MONITOR_SHARDS_H
#define SYNOD_MONITOR_SHARDS_H

#include "machine/machine.h"

struct json_t;

/* The field `shards`, as a new reference. NULL: the cluster is neither a source nor a target. */
struct json_t *shards_document(struct machine *machine);

#endif
