/* Iterates over the records that a read may select, in the order of the catalog. The directory
 * omits most others, but the caller still tests each record with selection.h. */
#ifndef SYNOD_FRONT_CONSUL_CANDIDATES_H
#define SYNOD_FRONT_CONSUL_CANDIDATES_H

#include "front/consul/api.h"

/* Valid until the handler returns. Each `_next` function returns false at the end. */
struct candidates {
    const struct query *query;
    struct consul_cursor rows;
    struct directory_cursor indexed; /* nodes or checks, which follow `rows` */
    struct consul_instance *found;   /* these come first */
    size_t found_count;
};

/* The instances of the query's service that may match `tags`, a list, and its ?node-meta. */
struct candidates candidate_instances(const struct query *query, struct bytes tags,
                                      enum consul_health worst);
bool candidate_instances_next(struct candidates *c, struct consul_instance *ret_instance);
struct candidates candidate_nodes(const struct query *query);
bool candidate_nodes_next(struct candidates *c, struct consul_node *ret_node);
/* `node` is empty for all nodes, and `state` is "any" or a status. */
struct candidates candidate_checks(const struct query *query, struct bytes node,
                                   struct bytes state);
bool candidate_checks_next(struct candidates *c, struct consul_check *ret_check);

#endif
