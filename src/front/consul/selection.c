/* Filters and indexes that reads of the catalog and of health share. */
#include "front/consul/selection.h"

#define FILTERS_MAX 32u

static size_t count_of(const struct query *query, const char *name)
{
    size_t count = 0;
    for (struct bytes rest = query->parameters, value; http_query_next(&rest, name, &value);)
        count++;
    return count;
}

bool selection_prepare(struct query *query)
{
    struct bytes filter;
    enum consul_topic topic = query->wait.topic;
    if (topic != CONSUL_TOPIC_SERVICE && topic != CONSUL_TOPIC_NODE)
        query->wait.name = BYTES_EMPTY;
    if (count_of(query, "tag") + count_of(query, "node-meta") > FILTERS_MAX)
        return query_fail(query, ERROR_400, "A request may have 32 ?tag and ?node-meta parameters");
    return !query_value(query, "filter", &filter) || filter.size == 0 ||
           query_fail(query, ERROR_501,
                      "Synod does not implement ?filter expressions. Use ?tag, ?passing or "
                      "?node-meta, or filter the result in the client.");
}

static bool map_has(struct bytes map, struct bytes name, struct bytes wanted)
{
    for (struct bytes key, value; consul_list_next(&map, &key) && consul_list_next(&map, &value);) {
        if (bytes_equal(key, name))
            return bytes_equal(value, wanted);
    }
    return false;
}

/* A parameter is decoded again for each record, so it uses the arena of one step. */
static bool next_value(const struct query *query, struct bytes *rest, const char *name,
                       struct bytes *ret_value)
{
    struct arena *slice = &query->call->front->slice;
    arena_reset(slice);
    return http_query_value(slice, rest, name, ret_value);
}

bool matches_node(const struct query *query, struct bytes name, struct consul_node *ret_node)
{
    struct bytes rest = query->parameters;
    if (!consul_node(query_machine(query), name, ret_node))
        return false;
    for (struct bytes pair; next_value(query, &rest, "node-meta", &pair);) {
        struct bytes key = bytes_cut(&pair, ':');
        if (!map_has(ret_node->meta, key, pair))
            return false;
    }
    return true;
}

bool selects_node(const struct query *query, struct bytes name, struct consul_node *ret_node)
{
    return query_sees(query, CONSUL_RESOURCE_NODE, name) && matches_node(query, name, ret_node);
}

bool selects_instance(const struct query *query, const struct consul_instance *instance,
                      struct consul_node *ret_node)
{
    struct bytes rest = query->parameters;
    for (struct bytes tag; next_value(query, &rest, "tag", &tag);) {
        if (!consul_list_has(instance->tags, tag))
            return false;
    }
    return query_sees(query, CONSUL_RESOURCE_SERVICE, instance->name) &&
           selects_node(query, instance->node, ret_node);
}

uint64_t selection_index(const struct query *query)
{
    const struct machine *machine = query_machine(query);
    switch (query->wait.topic) {
    case CONSUL_TOPIC_SERVICE:
        return consul_service_index(machine, query->name);
    case CONSUL_TOPIC_NODE:
        return consul_node_index(machine, query->name);
    case CONSUL_TOPIC_NODES:
        return consul_indexes(machine)->nodes;
    case CONSUL_TOPIC_SERVICES:
        return consul_indexes(machine)->services;
    default:
        return consul_indexes(machine)->checks;
    }
}
