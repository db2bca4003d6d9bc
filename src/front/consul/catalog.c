/* /v1/catalog: lists nodes and services, and registers or removes those of any node. Lists include
 * only what the user may read. */
#include "front/consul/api.h"

#include "front/consul/candidates.h"
#include "front/consul/declaration.h"
#include "front/consul/definition.h"
#include "front/consul/encode.h"
#include "front/consul/selection.h"

/* --- Reading ---------------------------------------------------------------------------------- */

static unsigned get_datacenters(struct query *query, struct json *out)
{
    json_array_begin(out, NULL);
    json_str(out, NULL, bytes_text(query->api->config.datacenter));
    json_array_end(out);
    return 200;
}

static unsigned get_nodes(struct query *query, struct json *out)
{
    struct candidates cursor = candidate_nodes(query);
    json_array_begin(out, NULL);
    for (struct consul_node node; !out->failed && candidate_nodes_next(&cursor, &node);) {
        if (selects_node(query, node.name, &node))
            encode_node(out, query, &node);
    }
    json_array_end(out);
    return 200;
}

static int compare_tags(const void *a, const void *b, const void *context)
{
    (void)context;
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* Writes the service, if any of its instances is selected, with the tags of all that are. */
static void encode_service(struct query *query, struct bytes name, struct json *out)
{
    struct consul_cursor cursor = consul_instances(query_machine(query), name);
    struct consul_node node;
    struct bytes *tags = NULL;
    size_t count = 0;
    bool any = false;
    for (struct consul_instance instance; consul_instances_next(&cursor, &instance);) {
        if (!matches_node(query, instance.node, &node) || !matches_filter(query, &node, &instance))
            continue;
        any = true;
        for (struct bytes tag; consul_list_next(&instance.tags, &tag);) {
            tags = arena_more(query_arena(query), tags, count, sizeof *tags);
            tags[count++] = tag;
        }
    }
    if (!any)
        return;
    if (count > 1)
        sort_stable(tags, arena_alloc(query_arena(query), count * sizeof *tags), count,
                    sizeof *tags, compare_tags, NULL);
    json_key(out, name);
    json_array_begin(out, NULL);
    for (size_t i = 0; i < count; i++) {
        if (i == 0 || !bytes_equal(tags[i], tags[i - 1]))
            json_str(out, NULL, tags[i]);
    }
    json_array_end(out);
}

/* The same if all instances are selected. */
static void encode_whole_service(struct query *query, struct bytes name, struct json *out)
{
    struct directory_cursor tags =
        directory_tags(query->api->directory, query_machine(query), name);
    json_key(out, name);
    json_array_begin(out, NULL);
    for (struct bytes tag; directory_tags_next(&tags, &tag);)
        json_str(out, NULL, tag);
    json_array_end(out);
}

/* A service is spelled as in its first instance. */
static unsigned get_services(struct query *query, struct json *out)
{
    struct directory_cursor names = directory_services(query->api->directory, query_machine(query));
    bool whole = query->node_meta.size == 0 && query->filter == NULL;
    json_object_begin(out, NULL);
    for (struct bytes name; !out->failed && directory_services_next(&names, &name);) {
        struct consul_cursor cursor = consul_instances(query_machine(query), name);
        struct consul_instance first;
        if (consul_instances_next(&cursor, &first) &&
            query_sees(query, CONSUL_RESOURCE_SERVICE, first.name))
            (whole ? encode_whole_service : encode_service)(query, first.name, out);
    }
    json_object_end(out);
    return 200;
}

static unsigned get_service(struct query *query, struct json *out)
{
    struct candidates cursor = candidate_instances(query, query->tags, CONSUL_CRITICAL);
    struct consul_node node;
    json_array_begin(out, NULL);
    for (struct consul_instance instance;
         !out->failed && candidate_instances_next(&cursor, &instance);) {
        if (selects_instance(query, &instance, &node))
            encode_flat_instance(out, query, &node, &instance);
    }
    json_array_end(out);
    return 200;
}

static unsigned encode_node_services(struct query *query, bool by_id, struct json *out)
{
    struct consul_cursor cursor = consul_node_instances(query_machine(query), query->name);
    struct consul_node node;
    if (!query_sees(query, CONSUL_RESOURCE_NODE, query->name) ||
        !consul_node(query_machine(query), query->name, &node)) {
        json_raw(out, NULL, by_id ? "null" : "{\"Node\":null,\"Services\":null}");
        return 200;
    }
    json_object_begin(out, NULL);
    json_key(out, bytes_text("Node"));
    encode_node(out, query, &node);
    json_raw(out, "Services", by_id ? "{" : "[");
    for (struct consul_instance instance;
         !out->failed && consul_instances_next(&cursor, &instance);) {
        if (!query_sees(query, CONSUL_RESOURCE_SERVICE, instance.name))
            continue;
        if (by_id)
            json_key(out, instance.id);
        encode_instance(out, &instance);
    }
    json_raw(out, NULL, by_id ? "}}" : "]}");
    return 200;
}

static unsigned get_node(struct query *query, struct json *out)
{
    return encode_node_services(query, true, out);
}

static unsigned get_node_services(struct query *query, struct json *out)
{
    return encode_node_services(query, false, out);
}

/* --- Writing ---------------------------------------------------------------------------------- */

static bool node_given(struct query *query, struct bytes datacenter, struct bytes node)
{
    if (datacenter.size > 0 && !bytes_is(datacenter, query->api->config.datacenter))
        return query_fail(query, ERROR_500, "No path to datacenter");
    return node.size > 0 || query_fail(query, ERROR_500, "Must provide node");
}

/* Nothing runs such a check. It keeps its status until it is registered again. */
static bool decode_manual_check(struct decoder *d, json_t *object, struct bytes node,
                                struct consul_check *check)
{
    struct bytes own_node = decode_string(d, object, "Node");
    struct bytes status = decode_string(d, object, "Status");
    *check = (struct consul_check){.id = decode_string(d, object, "CheckID"),
                                   .name = decode_string(d, object, "Name"),
                                   .service_id = decode_string(d, object, "ServiceID"),
                                   .notes = decode_string(d, object, "Notes"),
                                   .output = decode_output(d, object),
                                   .status = CONSUL_CRITICAL};
    check->id = check->id.size > 0 ? check->id : check->name;
    check->declaration = decode_declaration(d, object);
    if (!decode_done(d) || !decode_scope(d, object))
        return false;
    if (own_node.size > 0 && !consul_same_name(own_node, node))
        return query_fail_with(d->query, ERROR_500,
                               "The check's Node %q does not match the registration's. Register "
                               "the check with its own node.",
                               own_node);
    if (json_string_length(decode_find(decode_find(object, "Definition"), "SessionName")) > 0)
        return query_fail(d->query, ERROR_501,
                          "Synod does not implement checks with SessionName. Use a TTL check.");
    if (check->id.size == 0)
        return query_fail(d->query, ERROR_500, "Must provide CheckID or Name");
    return status.size == 0 || consul_health_parse(status, &check->status) ||
           query_fail(d->query, ERROR_400,
                      "Status for checks must 'passing', 'warning', 'critical'");
}

/* A registration moves the indexes if it changes a check's definition, but not for a new output or
 * a new spelling of the node. A manual check has no timeout, so that field holds a hash of both. */
static void stamp_definition(struct consul_check *check, struct bytes node)
{
    uint64_t hash = hash_bytes(hash_bytes(0, node), check->output);
    check->definition.timeout_ms = 1 + hash % (CONSUL_DURATION_MS_MAX - 1);
}

static void put_register(struct query *query, struct decoder *d)
{
    json_t *root = decode_root(d, JSON_OBJECT);
    json_t *service = decode_field(d, root, "Service", JSON_OBJECT);
    struct bytes datacenter = decode_string(d, root, "Datacenter");
    struct consul_node node = {.name = decode_string(d, root, "Node"),
                               .id = decode_string(d, root, "ID"),
                               .address = decode_string(d, root, "Address"),
                               .tagged_addresses = decode_map(d, root, "TaggedAddresses"),
                               .meta = decode_map(d, root, "NodeMeta")};
    struct consul_instance instance;
    struct consul_command command = {.node = &node,
                                     .keeps_node = decode_bool(d, root, "SkipNodeUpdate"),
                                     .instance = service != NULL ? &instance : NULL};
    enum command_kind kind = COMMAND_CONSUL_REGISTER;
    struct check_list list;
    if (!decode_check_list(d, root, &list) || !decode_scope(d, root) ||
        !node_given(query, datacenter, node.name))
        return;
    if (node.address.size == 0 && !command.keeps_node) {
        (void)query_fail(query, ERROR_500, "Must provide address if SkipNodeUpdate is not set");
        return;
    }
    if (service != NULL && !decode_instance(d, service, "Service", &instance))
        return;
    for (uint32_t i = 0; i < list.count; i++) {
        if (!decode_manual_check(d, list.objects[i], node.name, &list.checks[i]))
            return;
        stamp_definition(&list.checks[i], node.name);
        if (list.checks[i].declaration.size > 0)
            kind = COMMAND_CONSUL_REGISTER_DECLARED;
    }
    command.checks = list.checks;
    command.checks_count = list.count;
    query_submit(query, kind, &command, respond_success);
}

static void put_deregister(struct query *query, struct decoder *d)
{
    json_t *root = decode_root(d, JSON_OBJECT);
    struct bytes datacenter = decode_string(d, root, "Datacenter");
    struct consul_command command = {.node_name = decode_string(d, root, "Node"),
                                     .service_id = decode_string(d, root, "ServiceID"),
                                     .id = decode_string(d, root, "CheckID")};
    if (command.service_id.size > 0)
        command.id = BYTES_EMPTY;
    if (decode_scope(d, root) && decode_done(d) && node_given(query, datacenter, command.node_name))
        query_submit(query, COMMAND_CONSUL_DEREGISTER, &command, respond_success);
}

const struct endpoint consul_catalog_endpoints[] = {
    {"catalog/datacenters", .get = get_datacenters, .local = true, .early = true,
     .anonymous = true},
    {"catalog/nodes", .get = get_nodes, SELECTION(CONSUL_TOPIC_NODES)},
    {"catalog/services", .get = get_services, SELECTION(CONSUL_TOPIC_SERVICES)},
    {"catalog/service/", "Missing service name", get_service, SELECTION(CONSUL_TOPIC_SERVICE)},
    {"catalog/node/", "Missing node name", get_node, SELECTION(CONSUL_TOPIC_NODE)},
    {"catalog/node-services/", "Missing node name", get_node_services,
     SELECTION(CONSUL_TOPIC_NODE)},
    {"catalog/register", .put = put_register},
    {"catalog/deregister", .put = put_deregister},
    {0},
};
