/* Finds a service or check ID on the nodes of other callers (elsewhere.h). Clients that shared one
 * Consul agent expect to reach each other's IDs, but here each address is a node of its own. */
#include "front/consul/elsewhere.h"

bool caller_has_id(const struct query *query, enum id_kind kind, struct bytes id)
{
    struct caller caller;
    struct consul_instance instance;
    struct consul_check check;
    struct bytes node = query_caller(query, &caller)->name;
    return kind == ID_OF_CHECK ? consul_check(query_machine(query), node, id, &check)
                               : consul_instance(query_machine(query), node, id, &instance);
}

static bool sees_id(const struct query *query, struct bytes node, enum id_kind kind,
                    struct bytes id)
{
    struct consul_instance instance;
    struct consul_check check;
    if (kind == ID_OF_CHECK)
        return consul_check(query_machine(query), node, id, &check) &&
               query_sees_check(query, &check);
    return consul_instance(query_machine(query), node, id, &instance) &&
           query_sees(query, CONSUL_RESOURCE_SERVICE, instance.name);
}

/* Synod maintains the records of members, and every node's `serfHealth`. */
static bool find_owner(const struct query *query, enum id_kind kind, struct bytes id,
                       struct consul_node *ret_node)
{
    if (query->agent_node.size > 0 || (kind == ID_OF_CHECK && bytes_is(id, CONSUL_NODE_CHECK)) ||
        caller_has_id(query, kind, id))
        return false;
    const struct machine *machine = query_machine(query);
    struct directory_cursor nodes = directory_nodes_with_id(query->api->directory, machine, id);
    for (struct bytes name; directory_nodes_next(&nodes, &name);) {
        if (consul_node(machine, name, ret_node) && ret_node->member == 0 &&
            sees_id(query, name, kind, id))
            return true;
    }
    return false;
}

bool id_is_elsewhere(const struct query *query, enum id_kind kind, struct bytes id)
{
    struct consul_node owner;
    return find_owner(query, kind, id, &owner);
}

bool query_fail_unknown(struct query *query, enum grpc_code code, const char *format,
                        enum id_kind kind, struct bytes id)
{
    struct buffer text = query_buffer(query);
    struct consul_node owner;
    struct caller caller;
    consul_format(&text, format, id);
    if (!bytes_begin(bytes_text(query->endpoint->path), bytes_text("agent/")) ||
        !find_owner(query, kind, id, &owner))
        return query_fail_buffer(query, code, &text);
    if (query_sees(query, CONSUL_RESOURCE_NODE, owner.name))
        consul_format(&text, ". The ID is registered on node %q", owner.name);
    else
        buffer_text(&text, ". The ID is registered on another node");
    consul_format(&text,
                  ", but this client is node %q. Send the request from the address or with the "
                  "certificate that registered it, or remove it with /v1/catalog/deregister.",
                  query_caller(query, &caller)->name);
    return query_fail_buffer(query, code, &text);
}
