/* Summaries of the Consul service's state, for the dashboard, `synod status` and the metrics. */
#ifndef SYNOD_SERVICE_CONSUL_CENSUS_H
#define SYNOD_SERVICE_CONSUL_CENSUS_H

#include "service/consul/read.h"

struct consul_counts {
    uint64_t instances[CONSUL_CRITICAL + 1]; /* by health */
    uint64_t locks_without_expiry;           /* held by sessions that cannot expire */
};

/* Counts in short steps, so that a large catalog never delays requests. It begins zeroed. A pass
 * that overlaps changes may be slightly off, and is followed by another. */
struct consul_census {
    struct consul_counts counts; /* of the last complete pass */
    struct consul_counts partial;
    uint64_t index;    /* the index of the latest change when the last pass began */
    uint64_t position; /* among all sessions, followed by all instances; 0: between passes */
};

/* Visits at most 500 records. Does nothing if the counts are current. */
void consul_census_step(struct consul_census *census, const struct machine *machine);

/* Returns whether the session can expire: it has a TTL, or a health check that is not manual. A
 * manual check keeps the status with which it was registered. */
bool consul_session_expires(const struct machine *machine, const struct consul_session *session);
/* Returns how many keys it holds, and the first of them. Takes logarithmic time. */
uint64_t consul_session_locks(const struct machine *machine, struct bytes uuid,
                              struct bytes *ret_first);
/* The first entry whose key is at least `from`. False: there is none. */
bool consul_entry_from(const struct machine *machine, struct bytes from,
                       struct consul_entry *ret_entry);
/* How many keys have this prefix, which ends with a slash. Takes logarithmic time. */
uint64_t consul_entries_count(const struct machine *machine, struct bytes folder);
/* The instances or nodes whose service or node name begins with the prefix, ignoring case. */
struct consul_cursor consul_instances_with_prefix(const struct machine *machine,
                                                  struct bytes prefix);
struct consul_cursor consul_nodes_with_prefix(const struct machine *machine, struct bytes prefix);

#endif
