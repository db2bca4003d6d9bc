/* /v1/health: service instances with their checks, and checks by service, node or status. Lists
 * include only what the user may read. */
#include "front/consul/api.h"

#include "front/consul/candidates.h"
#include "front/consul/encode.h"
#include "front/consul/selection.h"

/* False: the value is invalid. */
static bool read_passing(const struct query *query, bool *ret_passing)
{
    struct bytes value;
    *ret_passing = query_value(query, "passing", &value);
    return value.size == 0 || consul_parse_bool(value, ret_passing);
}

static bool prepare_service(struct query *query)
{
    bool passing;
    return read_passing(query, &passing)
               ? selection_prepare(query)
               : query_fail(query, ERROR_400, "Invalid value for ?passing");
}

static unsigned get_service(struct query *query, struct json *out)
{
    const struct machine *machine = query_machine(query);
    struct consul_node node;
    bool passing;
    (void)read_passing(query, &passing);
    struct candidates cursor =
        candidate_instances(query, query->tags, passing ? CONSUL_PASSING : CONSUL_CRITICAL);
    json_array_begin(out, NULL);
    for (struct consul_instance instance;
         !out->failed && candidate_instances_next(&cursor, &instance);) {
        if (!selects_instance(query, &instance, &node) ||
            (passing && consul_instance_health(machine, &instance) != CONSUL_PASSING))
            continue;
        json_object_begin(out, NULL);
        json_key(out, bytes_text("Node"));
        encode_node(out, query, &node);
        json_key(out, bytes_text("Service"));
        encode_instance(out, &instance);
        json_array_begin(out, "Checks");
        encode_checks(out, query, consul_instance_checks(machine, node.name, BYTES_EMPTY));
        encode_checks(out, query, consul_instance_checks(machine, node.name, instance.id));
        json_raw(out, NULL, "]}");
    }
    json_array_end(out);
    return 200;
}

static unsigned get_service_checks(struct query *query, struct json *out)
{
    const struct machine *machine = query_machine(query);
    struct candidates cursor = candidate_instances(query, BYTES_EMPTY, CONSUL_CRITICAL);
    struct consul_node node;
    json_array_begin(out, NULL);
    for (struct consul_instance instance;
         !out->failed && candidate_instances_next(&cursor, &instance);) {
        if (query_sees(query, CONSUL_RESOURCE_SERVICE, instance.name) &&
            selects_node(query, instance.node, &node))
            encode_checks(out, query, consul_instance_checks(machine, node.name, instance.id));
    }
    json_array_end(out);
    return 200;
}

/* `node` is empty for all nodes, and `state` is "any" or a status. */
static unsigned encode_selected(struct query *query, struct bytes node_name, struct bytes state,
                                struct json *out)
{
    struct candidates cursor = candidate_checks(query, node_name, state);
    struct consul_node node;
    json_array_begin(out, NULL);
    for (struct consul_check check; !out->failed && candidate_checks_next(&cursor, &check);) {
        if ((bytes_is(state, "any") || bytes_is(state, consul_health_names[check.status])) &&
            query_sees_check(query, &check) && selects_node(query, check.node, &node))
            encode_check(out, query, &check);
    }
    json_array_end(out);
    return 200;
}

static unsigned get_node(struct query *query, struct json *out)
{
    return encode_selected(query, query->name, bytes_text("any"), out);
}

static unsigned get_state(struct query *query, struct json *out)
{
    return encode_selected(query, BYTES_EMPTY, query->name, out);
}

const struct endpoint consul_health_endpoints[] = {
    {"health/service/", "Missing service name", get_service, .prepare = prepare_service,
     .index = selection_index, .topic = CONSUL_TOPIC_SERVICE},
    {"health/checks/", "Missing service name", get_service_checks, SELECTION(CONSUL_TOPIC_SERVICE)},
    {"health/node/", "Missing node name", get_node, SELECTION(CONSUL_TOPIC_NODE)},
    {"health/state/", "Missing check state", get_state, SELECTION(CONSUL_TOPIC_CHECKS)},
    {0},
};
