/* Chooses the shortest way to the records of a read: the catalog's own order, or the directory. */
#include "front/consul/candidates.h"

#include "front/consul/encode.h"

#include <ctype.h>

/* Finding and sorting a record through the directory costs about as much as reading this many. */
#define LOOKUP_COST 4u

/* The nodes with the rarest pair of ?node-meta. Returns their number; UINT64_MAX without a pair. */
static uint64_t rarest_nodes(const struct query *query, struct directory_cursor *ret_nodes)
{
    uint64_t fewest = UINT64_MAX;
    for (struct bytes rest = query->node_meta, pair; consul_list_next(&rest, &pair);) {
        struct bytes key = bytes_cut(&pair, ':');
        struct directory_cursor nodes =
            directory_nodes(query->api->directory, query_machine(query), key, pair);
        if (nodes.end - nodes.rank < fewest) {
            fewest = nodes.end - nodes.rank;
            *ret_nodes = nodes;
        }
    }
    return fewest;
}

static struct directory_matches find(const struct query *query, struct bytes tag,
                                     enum consul_health worst)
{
    return directory_find(query->api->directory, query_machine(query),
                          &(struct directory_search){query->name, tag, worst, ADDRESS_ANY});
}

static int compare_instances(const void *left, const void *right, const void *context)
{
    const struct consul_instance *a = left;
    const struct consul_instance *b = right;
    (void)context;
    for (size_t i = 0; i < a->node.size && i < b->node.size; i++) {
        int difference = tolower(a->node.data[i]) - tolower(b->node.data[i]);
        if (difference != 0)
            return difference;
    }
    if (a->node.size != b->node.size)
        return a->node.size < b->node.size ? -1 : 1;
    return bytes_compare(a->id, b->id);
}

static void collect(struct candidates *c, const struct directory_matches *matches)
{
    size_t size = (size_t)matches->count * sizeof *c->found;
    c->found = arena_alloc(query_arena(c->query), size);
    for (uint64_t i = 0; i < matches->count; i++)
        c->found_count += directory_match(matches, i, &c->found[c->found_count]);
    if (c->found_count > 1)
        sort_stable(c->found, arena_alloc(query_arena(c->query), size), c->found_count,
                    sizeof *c->found, compare_instances, NULL);
}

struct candidates candidate_instances(const struct query *query, struct bytes tags,
                                      enum consul_health worst)
{
    struct candidates c = {query, .rows = consul_instances(query_machine(query), query->name)};
    if (tags.size == 0 && query->node_meta.size == 0 && worst == CONSUL_CRITICAL)
        return c;
    struct directory_cursor nodes = {0};
    struct directory_matches rarest = find(query, BYTES_EMPTY, worst);
    for (struct bytes tag; consul_list_next(&tags, &tag);) {
        struct directory_matches matches = find(query, tag, worst);
        rarest = matches.count < rarest.count ? matches : rarest;
    }
    uint64_t fewest = min_u64(rarest_nodes(query, &nodes), rarest.count);
    if (fewest * LOOKUP_COST > find(query, BYTES_EMPTY, CONSUL_CRITICAL).count)
        return c;
    c.rows.more = false;
    if (fewest < rarest.count)
        c.indexed = nodes;
    else
        collect(&c, &rarest);
    return c;
}

bool candidate_instances_next(struct candidates *c, struct consul_instance *ret_instance)
{
    if (c->found_count > 0) {
        c->found_count--;
        *ret_instance = *c->found++;
        return true;
    }
    for (struct bytes node; !consul_instances_next(&c->rows, ret_instance);) {
        if (!directory_nodes_next(&c->indexed, &node))
            return false;
        c->rows = consul_instances_on(query_machine(c->query), c->query->name, node);
    }
    return true;
}

struct candidates candidate_nodes(const struct query *query)
{
    struct candidates c = {.query = query};
    if (rarest_nodes(query, &c.indexed) == UINT64_MAX)
        c.rows = consul_nodes(query_machine(query));
    return c;
}

bool candidate_nodes_next(struct candidates *c, struct consul_node *ret_node)
{
    struct bytes name;
    return consul_nodes_next(&c->rows, ret_node) ||
           (directory_nodes_next(&c->indexed, &name) &&
            consul_node(query_machine(c->query), name, ret_node));
}

struct candidates candidate_checks(const struct query *query, struct bytes node, struct bytes state)
{
    struct candidates c = {.query = query};
    enum consul_health status;
    if (node.size > 0 || bytes_is(state, "any"))
        c.rows = consul_checks(query_machine(query), node);
    else if (consul_health_parse(state, &status))
        c.indexed = directory_checks(query->api->directory, query_machine(query), status);
    return c;
}

bool candidate_checks_next(struct candidates *c, struct consul_check *ret_check)
{
    return consul_checks_next(&c->rows, ret_check) || directory_checks_next(&c->indexed, ret_check);
}
