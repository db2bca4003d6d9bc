/* JSON for the records of the Consul service. */
#include "front/consul/encode.h"

#include <openssl/evp.h>

const char *const consul_health_names[CONSUL_CRITICAL + 1] = {"passing", "warning", "critical"};

bool consul_health_parse(struct bytes name, enum consul_health *ret_health)
{
    for (unsigned health = 0; health <= CONSUL_CRITICAL; health++) {
        *ret_health = health;
        if (bytes_is(name, consul_health_names[health]))
            return true;
    }
    return false;
}

/* --- Values ----------------------------------------------------------------------------------- */

void encode_raw(struct buffer *out, const char *json)
{
    uint8_t last = out->size > 0 ? out->data[out->size - 1] : '[';
    if (last != '[' && last != '{' && last != ':')
        buffer_u8(out, ',');
    buffer_text(out, json);
}

void encode_name(struct buffer *out, struct bytes name)
{
    encode_string(out, NULL, name);
    buffer_u8(out, ':');
}

static void begin_field(struct buffer *out, const char *name)
{
    encode_raw(out, name != NULL ? "\"" : "");
    if (name == NULL)
        return;
    buffer_text(out, name);
    buffer_text(out, "\":");
}

void encode_string(struct buffer *out, const char *name, struct bytes value)
{
    begin_field(out, name);
    json_quoted(out, value);
}

void encode_number(struct buffer *out, const char *name, uint64_t value)
{
    char digits[24];
    struct text text = text_of(digits, sizeof digits);
    text_u64(&text, value);
    begin_field(out, name);
    buffer_append(out, bytes_of(digits, text.size));
}

void encode_bool(struct buffer *out, const char *name, bool value)
{
    begin_field(out, name);
    buffer_text(out, value ? "true" : "false");
}

static void encode_uuid(struct buffer *out, const char *name, struct bytes uuid)
{
    char text[CONSUL_UUID_TEXT];
    encode_string(out, name, consul_uuid_format(uuid.data, text));
}

static void encode_list(struct buffer *out, const char *name, struct bytes list)
{
    begin_field(out, name);
    buffer_u8(out, '[');
    for (struct bytes item; consul_list_next(&list, &item);)
        encode_string(out, NULL, item);
    buffer_u8(out, ']');
}

/* Consul writes some empty maps as null. */
static void encode_map(struct buffer *out, const char *name, struct bytes map, const char *empty)
{
    begin_field(out, name);
    if (map.size == 0) {
        buffer_text(out, empty);
        return;
    }
    buffer_u8(out, '{');
    for (struct bytes key, value; consul_list_next(&map, &key) && consul_list_next(&map, &value);) {
        encode_name(out, key);
        encode_string(out, NULL, value);
    }
    buffer_u8(out, '}');
}

static void end_record(struct buffer *out, uint64_t create_index, uint64_t modify_index)
{
    encode_number(out, "CreateIndex", create_index);
    encode_number(out, "ModifyIndex", modify_index);
    buffer_u8(out, '}');
}

static void new_line(struct buffer *out, unsigned depth)
{
    buffer_u8(out, '\n');
    while (depth-- > 0)
        buffer_text(out, "    ");
}

void encode_indented(struct buffer *out, struct bytes json)
{
    unsigned depth = 0;
    bool quoted = false;
    bool opened = false; /* the previous character began an array or an object */
    for (size_t i = 0; i < json.size; i++) {
        uint8_t c = json.data[i];
        bool closes = !quoted && (c == ']' || c == '}');
        depth -= closes;
        if (opened != closes)
            new_line(out, depth);
        buffer_u8(out, c);
        opened = !quoted && (c == '[' || c == '{');
        depth += opened;
        if (quoted && c == '\\' && i + 1 < json.size)
            buffer_u8(out, json.data[++i]);
        else if (c == '"')
            quoted = !quoted;
        else if (!quoted && c == ',')
            new_line(out, depth);
        else if (!quoted && c == ':')
            buffer_u8(out, ' ');
    }
    buffer_u8(out, '\n');
}

/* --- Keys and sessions ------------------------------------------------------------------------ */

static void encode_value(struct buffer *out, struct bytes value)
{
    encode_raw(out, value.size > 0 ? "\"Value\":\"" : "\"Value\":null");
    size_t size = (value.size + 2) / 3 * 4;
    uint8_t *at = value.size > 0 ? buffer_extend(out, size + 1) : NULL;
    if (at == NULL)
        return;
    (void)EVP_EncodeBlock(at, value.data, (int)value.size);
    at[size] = '"';
}

void encode_entry(struct buffer *out, const struct consul_entry *entry)
{
    encode_raw(out, "{");
    encode_number(out, "LockIndex", entry->lock_index);
    encode_string(out, "Key", entry->key);
    encode_number(out, "Flags", entry->flags);
    encode_value(out, entry->value);
    if (entry->session.size > 0)
        encode_uuid(out, "Session", entry->session);
    end_record(out, entry->create_index, entry->modify_index);
}

void encode_session(struct buffer *out, const struct consul_session *session)
{
    struct bytes checks = session->service_checks;
    encode_raw(out, "{");
    encode_uuid(out, "ID", session->id);
    encode_string(out, "Name", session->name);
    encode_string(out, "Node", session->node);
    encode_number(out, "LockDelay", session->lock_delay_ns);
    encode_string(out, "Behavior", bytes_text(session->deletes ? "delete" : "release"));
    encode_string(out, "TTL", session->ttl);
    encode_list(out, "NodeChecks", session->node_checks);
    encode_raw(out, checks.size > 0 ? "\"ServiceChecks\":[" : "\"ServiceChecks\":null");
    for (struct bytes id; consul_list_next(&checks, &id);) {
        encode_raw(out, "{");
        encode_string(out, "ID", id);
        buffer_text(out, ",\"Namespace\":\"\"}");
    }
    buffer_text(out, session->service_checks.size > 0 ? "]" : "");
    end_record(out, session->create_index, session->create_index);
}

/* --- The catalog ------------------------------------------------------------------------------ */

static void begin_node(struct buffer *out, const struct query *query,
                       const struct consul_node *node, const char *meta_name)
{
    encode_raw(out, "{");
    encode_string(out, "ID", node->id);
    encode_string(out, "Node", node->name);
    encode_string(out, "Address", node->address);
    encode_string(out, "Datacenter", bytes_text(query->api->config.datacenter));
    encode_map(out, "TaggedAddresses", node->tagged_addresses, node->external ? "null" : "{}");
    encode_map(out, meta_name, node->meta, node->external ? "null" : "{}");
}

void encode_node(struct buffer *out, const struct query *query, const struct consul_node *node)
{
    begin_node(out, query, node, "Meta");
    end_record(out, node->create_index, node->modify_index);
}

static void encode_tagged(struct buffer *out, const char *field, struct bytes list)
{
    struct bytes name;
    struct bytes address;
    struct bytes port;
    if (list.size == 0)
        return;
    begin_field(out, field);
    buffer_u8(out, '{');
    while (consul_list_next(&list, &name) && consul_list_next(&list, &address) &&
           consul_list_next(&list, &port)) {
        struct reader digits = reader_of(port);
        encode_name(out, name);
        buffer_u8(out, '{');
        encode_string(out, "Address", address);
        encode_number(out, "Port", read_digits(&digits, 10, UINT16_MAX));
        buffer_u8(out, '}');
    }
    buffer_u8(out, '}');
}

static void encode_weights(struct buffer *out, const char *name,
                           const struct consul_instance *instance)
{
    begin_field(out, name);
    buffer_u8(out, '{');
    encode_number(out, "Passing", instance->weight_passing);
    encode_number(out, "Warning", instance->weight_warning);
    buffer_u8(out, '}');
}

static void begin_instance(struct buffer *out, const struct consul_instance *instance,
                           const char *empty_meta)
{
    encode_raw(out, "{");
    encode_string(out, "ID", instance->id);
    encode_string(out, "Service", instance->name);
    encode_list(out, "Tags", instance->tags);
    encode_string(out, "Address", instance->address);
    encode_tagged(out, "TaggedAddresses", instance->tagged_addresses);
    encode_map(out, "Meta", instance->meta, empty_meta);
    encode_number(out, "Port", instance->port);
    encode_weights(out, "Weights", instance);
    encode_bool(out, "EnableTagOverride", instance->tag_override);
}

/* Some clients dereference Proxy and Connect without a check. */
void encode_instance(struct buffer *out, const struct consul_instance *instance)
{
    begin_instance(out, instance, "null");
    encode_raw(out, "\"Proxy\":{\"MeshGateway\":{},\"Expose\":{}},\"Connect\":{}");
    end_record(out, instance->create_index, instance->modify_index);
}

void encode_agent_instance(struct buffer *out, const struct consul_instance *instance,
                           bool with_hash)
{
    begin_instance(out, instance, "{}");
    if (with_hash)
        buffer_print(out, ",\"ContentHash\":\"%" PRIu64 "\"", instance->modify_index);
    buffer_u8(out, '}');
}

void encode_flat_instance(struct buffer *out, const struct query *query,
                          const struct consul_node *node, const struct consul_instance *instance)
{
    begin_node(out, query, node, "NodeMeta");
    encode_string(out, "ServiceKind", BYTES_EMPTY);
    encode_string(out, "ServiceID", instance->id);
    encode_string(out, "ServiceName", instance->name);
    encode_list(out, "ServiceTags", instance->tags);
    encode_string(out, "ServiceAddress", instance->address);
    encode_tagged(out, "ServiceTaggedAddresses", instance->tagged_addresses);
    encode_weights(out, "ServiceWeights", instance);
    encode_map(out, "ServiceMeta", instance->meta, "{}");
    encode_number(out, "ServicePort", instance->port);
    encode_bool(out, "ServiceEnableTagOverride", instance->tag_override);
    encode_raw(out, "\"ServiceProxy\":{\"MeshGateway\":{},\"Expose\":{}},\"ServiceConnect\":{}");
    end_record(out, instance->create_index, instance->modify_index);
}

static const char *type_name(const struct consul_check *check)
{
    static const char *const names[] = {"", "ttl", "http", "tcp"};
    if (bytes_is(check->id, CONSUL_NODE_CHECK))
        return "";
    if (bytes_is(check->id, CONSUL_NODE_MAINTENANCE) ||
        bytes_begin(check->id, bytes_text(CONSUL_SERVICE_MAINTENANCE)))
        return "maintenance";
    return names[check->definition.type];
}

/* The definition is not shown, as in Consul. Its URL and headers may have secrets. */
void encode_check(struct buffer *out, const struct query *query, const struct consul_check *check)
{
    struct consul_instance instance;
    (void)consul_instance(query_machine(query), check->node, check->service_id, &instance);
    encode_raw(out, "{");
    encode_string(out, "Node", check->node);
    encode_string(out, "CheckID", check->id);
    encode_string(out, "Name", check->name);
    encode_string(out, "Status", bytes_text(consul_health_names[check->status]));
    encode_string(out, "Notes", check->notes);
    encode_string(out, "Output", check->output);
    encode_string(out, "ServiceID", check->service_id);
    encode_string(out, "ServiceName", instance.name);
    encode_list(out, "ServiceTags", instance.tags);
    encode_string(out, "Type", bytes_text(type_name(check)));
    encode_raw(out, "\"Definition\":{}");
    end_record(out, check->create_index, check->modify_index);
}

void encode_checks(struct buffer *out, const struct query *query, struct consul_cursor checks)
{
    for (struct consul_check check; !out->failed && consul_checks_next(&checks, &check);)
        encode_check(out, query, &check);
}
