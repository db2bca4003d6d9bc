/* Decodes and validates the services and health checks in a registration, with Consul's defaults
 * and error texts. */
#include "front/consul/definition.h"

#include "front/consul/agent_node.h"
#include "front/consul/encode.h"

#include <ctype.h>

#define INTERVAL_MS_MIN 1000u
#define TIMEOUT_MS_DEFAULT 10000u
#define SCRIPT_TIMEOUT_MS_DEFAULT 30000u
#define DEREGISTER_MS_MIN 60000u
#define PORTS_MAX 64u

/* An agent runs its checks itself, and applies its own address guard. */
static bool is_for_agent(const struct decoder *d)
{
    return d->query == NULL || d->query->agent_node.size > 0;
}

static bool refuse_size(struct decoder *d)
{
    return decode_refuse(d, ERROR_400, consul_errors.of_refusal(REFUSAL_CONSUL_INVALID).text);
}

/* The decoder for fields that earlier releases ignored. An error in one must not keep an agent from
 * starting with its saved registrations, so it then goes to `spare`. */
static struct decoder *unless_restored(struct decoder *d, struct decoder *spare)
{
    *spare = *d;
    return d->restored ? spare : d;
}

/* Ignoring one of these fields would mix the instances of different scopes. */
bool decode_scope(struct decoder *d, json_t *object)
{
    static const char *const fields[] = {"Namespace", "Partition", "PeerName"};
    for (size_t i = 0; i < COUNT_OF(fields) && !d->restored; i++) {
        struct bytes value = json_bytes(decode_find(object, fields[i]));
        if (value.size > 0 && !bytes_is(value, "default"))
            return decode_refuse_with(d, ERROR_501,
                                      "Synod does not implement namespaces, partitions or peering. "
                                      "Remove the field %s.",
                                      bytes_text(fields[i]));
    }
    return true;
}

struct bytes decode_joined(struct decoder *d, const char *before, struct bytes middle,
                           const char *after)
{
    size_t size = strlen(before) + middle.size + strlen(after);
    struct writer w = writer_of(arena_alloc(d->arena, size), size);
    write_bytes(&w, bytes_text(before));
    write_bytes(&w, middle);
    write_bytes(&w, bytes_text(after));
    return writer_bytes(&w);
}

/* Clients send every field, most of them empty. */
static bool is_empty(json_t *value)
{
    if (json_is_object(value)) {
        for (void *at = json_object_iter(value); at != NULL;
             at = json_object_iter_next(value, at)) {
            json_t *field = json_object_iter_value(at);
            if (json_is_true(field) || json_string_length(field) > 0 ||
                json_array_size(field) > 0 || json_object_size(field) > 0 ||
                json_number_value(field) != 0)
                return false;
        }
        return true;
    }
    return !json_is_true(value) && json_string_length(value) == 0 && json_array_size(value) == 0;
}

bool decode_check_list(struct decoder *d, json_t *object, struct check_list *ret_list)
{
    json_t *one = decode_field(d, object, "Check", JSON_OBJECT);
    json_t *many = decode_field(d, object, "Checks", JSON_ARRAY);
    size_t most = json_array_size(many) + 1;
    struct arena *arena = d->arena;
    if (most > CONSUL_CHECKS_MAX)
        return decode_refuse(d, ERROR_413,
                             "A registration may have 255 checks. Register the others separately.");
    *ret_list = (struct check_list){(json_t **)arena_zero(arena, most * sizeof(json_t *)),
                                    arena_zero(arena, most * sizeof(struct consul_check)), 0};
    if (!is_empty(one))
        ret_list->objects[ret_list->count++] = one;
    for (size_t i = 0; i + 1 < most; i++) {
        json_t *check = decode_as(d, json_array_get(many, i), JSON_OBJECT, "Checks");
        if (check != NULL)
            ret_list->objects[ret_list->count++] = check;
    }
    return decode_done(d);
}

struct bytes decode_output(struct decoder *d, json_t *object)
{
    struct bytes output = decode_string(d, object, "Output");
    return bytes_take(&output, CONSUL_OUTPUT_MAX);
}

/* --- Services --------------------------------------------------------------------------------- */

static void add_tagged(struct decoder *d, struct packed *list, struct bytes name,
                       struct bytes address, uint64_t port)
{
    char digits[8];
    snprintf(digits, sizeof digits, "%u", (uint16_t)port);
    packed_add(d, list, name);
    packed_add(d, list, address);
    packed_add(d, list, bytes_text(digits));
}

/* Adds the named ports to `list`. The default one becomes the instance's port. */
static void decode_ports(struct decoder *d, json_t *object, struct consul_instance *instance,
                         struct packed *list)
{
    json_t *ports = decode_field(d, object, "Ports", JSON_ARRAY);
    struct bytes names[PORTS_MAX];
    size_t defaults = 0;
    if (json_array_size(ports) > PORTS_MAX) {
        decode_fail(d, "Ports", "may have 64 items");
        return;
    }
    for (size_t i = 0; i < json_array_size(ports); i++) {
        json_t *one = decode_as(d, json_array_get(ports, i), JSON_OBJECT, "each of Ports");
        uint32_t port = (uint32_t)decode_number(d, one, "Port", UINT16_MAX);
        bool is_default = decode_bool(d, one, "Default");
        const char *prefix = is_default ? CONSUL_TAGGED_DEFAULT_PORT : CONSUL_TAGGED_PORT;
        names[i] = decode_string(d, one, "Name");
        if (!consul_name_valid(names[i], CONSUL_NAME_MAX) || port == 0) {
            decode_fail(d, "each of Ports", "needs a Name of up to 512 bytes, and a Port above 0");
            return;
        }
        for (size_t j = 0; j < i; j++) {
            if (bytes_equal(names[i], names[j]))
                decode_fail(d, "each of Ports", "needs a different Name");
        }
        if (is_default && defaults++ == 0 && instance->port == 0)
            instance->port = port;
        else if (is_default && defaults == 1 && instance->port != port)
            decode_fail(d, "Port", "differs from the default of Ports; omit it");
        add_tagged(d, list, decode_joined(d, prefix, names[i], ""), BYTES_EMPTY, port);
    }
    if (json_array_size(ports) > 0 && defaults != 1)
        decode_fail(d, "exactly one of Ports", "must have Default set to true");
}

/* The tagged addresses that stand for Ports and SocketPath (encode.h). */
static struct packed decode_listeners(struct decoder *d, json_t *object,
                                      struct consul_instance *instance)
{
    struct packed list = {0};
    struct bytes path = decode_string(d, object, "SocketPath");
    if (path.size > CONSUL_NAME_MAX)
        decode_fail(d, "SocketPath", "may have 512 bytes");
    else if (path.size > 0)
        add_tagged(d, &list, bytes_text(CONSUL_TAGGED_SOCKET), path, 0);
    decode_ports(d, object, instance, &list);
    return list;
}

/* Consul's agent adds the service's own IP address under two names. */
static struct bytes decode_tagged(struct decoder *d, json_t *object, bool agent,
                                  struct consul_instance *instance)
{
    static const char *const implied[2][2] = {{"lan_ipv6", "wan_ipv6"}, {"lan_ipv4", "wan_ipv4"}};
    json_t *map = decode_field(d, object, "TaggedAddresses", JSON_OBJECT);
    struct packed list =
        decode_listeners(unless_restored(d, &(struct decoder){0}), object, instance);
    bool has_listeners = list.bytes.size > 0;
    struct consul_ip ip;
    for (const char **name = decode_names(d, map); *name != NULL; name++) {
        json_t *one = decode_as(d, json_object_get(map, *name), JSON_OBJECT, "TaggedAddresses");
        if (has_listeners && bytes_begin(bytes_text(*name), bytes_text(CONSUL_TAGGED_PREFIX)))
            continue; /* Ports and SocketPath replace it */
        add_tagged(d, &list, bytes_text(*name), decode_string(d, one, "Address"),
                   decode_number(d, one, "Port", UINT16_MAX));
    }
    for (size_t i = 0; i < 2 && agent && consul_ip_parse(instance->address, &ip); i++) {
        const char *name = implied[consul_ip_is_v4(&ip)][i];
        if (json_object_get(map, name) == NULL)
            add_tagged(d, &list, bytes_text(name), instance->address, instance->port);
    }
    return list.bytes;
}

static bool uses_mesh(struct decoder *d, json_t *object)
{
    json_t *connect = decode_field(d, object, "Connect", JSON_OBJECT);
    struct bytes kind = decode_string(d, object, "Kind");
    return (kind.size > 0 && !bytes_is(kind, "typical")) || decode_bool(d, connect, "Native") ||
           decode_field(d, connect, "SidecarService", JSON_OBJECT) != NULL;
}

bool decode_instance(struct decoder *d, json_t *object, const char *name_field,
                     struct consul_instance *ret_instance)
{
    bool agent = strcmp(name_field, "Name") == 0;
    json_t *weights = decode_field(d, object, "Weights", JSON_OBJECT);
    struct consul_instance instance = {
        .id = decode_string(d, object, "ID"),
        .name = decode_string(d, object, name_field),
        .address = decode_string(d, object, "Address"),
        .tags = decode_list(d, object, "Tags"),
        .meta = decode_map(d, object, "Meta"),
        .port = (uint32_t)decode_number(d, object, "Port", UINT16_MAX),
        .weight_passing = (uint32_t)decode_number(d, weights, "Passing", UINT16_MAX),
        .weight_warning = (uint32_t)decode_number(d, weights, "Warning", UINT16_MAX),
        .tag_override = decode_bool(d, object, "EnableTagOverride")};
    struct consul_ip ip;
    bool mesh = uses_mesh(d, object);
    instance.tagged_addresses = decode_tagged(d, object, agent, &instance);
    instance.id = instance.id.size > 0 ? instance.id : instance.name;
    if (weights == NULL || (!agent && is_empty(weights))) /* Go's catalog client sends zeros */
        instance.weight_passing = instance.weight_warning = 1;
    *ret_instance = instance;
    if (!decode_done(d) || !decode_scope(d, object))
        return false;
    if (instance.name.size == 0)
        return agent ? decode_refuse(d, ERROR_400, "Missing service name")
                     : decode_refuse(d, ERROR_500, "Must provide service name with ID");
    if (consul_ip_parse(instance.address, &ip) && consul_ip_is_unspecified(&ip))
        return decode_refuse(d, agent ? ERROR_400 : ERROR_500, "Invalid service address");
    if (!consul_instance_valid(&instance))
        return refuse_size(d);
    if (instance.weight_passing == 0)
        return decode_refuse(d, ERROR_400, "Invalid Weights: Passing must be greater than 0");
    return !mesh ||
           decode_refuse(d, ERROR_501,
                         "Synod does not implement Consul's service mesh (Connect). Register "
                         "the service without Kind and Connect.");
}

/* --- Checks ----------------------------------------------------------------------------------- */

static uint64_t decode_ms(struct decoder *d, json_t *object, const char *name)
{
    int64_t ns = decode_duration(d, object, name, 0);
    return ns > 0 ? ((uint64_t)ns + MILLISECOND - 1) / MILLISECOND : 0;
}

/* Starts the list of headers with FailuresBeforeWarning (target.h), if that has an effect. */
static struct packed decode_warning(struct decoder *d, json_t *object, uint32_t failures)
{
    struct packed list = {0};
    char digits[24];
    uint64_t warning = decode_number(unless_restored(d, &(struct decoder){0}), object,
                                     "FailuresBeforeWarning", UINT32_MAX);
    if (warning > 0 && warning < failures) {
        snprintf(digits, sizeof digits, "%" PRIu64, warning);
        packed_add(d, &list, bytes_text(CONSUL_WARNING_HEADER));
        packed_add(d, &list, bytes_text(digits));
    }
    return list;
}

static struct bytes decode_headers(struct decoder *d, json_t *object, struct packed list)
{
    json_t *map = decode_field(d, object, "Header", JSON_OBJECT);
    if (decode_bool(d, object, "DisableRedirects")) {
        packed_add(d, &list, bytes_text(CONSUL_PROBE_HEADER));
        packed_add(d, &list, bytes_text(CONSUL_NO_REDIRECTS));
    }
    for (const char **name = decode_names(d, map); *name != NULL; name++) {
        json_t *values = decode_as(d, json_object_get(map, *name), JSON_ARRAY, "each Header");
        for (size_t i = 0; i < json_array_size(values) && list.bytes.size <= CONSUL_TEXT_MAX; i++) {
            packed_add(d, &list, bytes_text(*name));
            packed_add(d, &list,
                       json_bytes(decode_as(d, json_array_get(values, i), JSON_STRING, "Header")));
        }
    }
    return list.bytes;
}

static bool is_http_token(struct bytes text)
{
    for (size_t i = 0; i < text.size; i++) {
        uint8_t c = text.data[i];
        if (!isalnum(c) && (c == 0 || strchr("!#$%&'*+-.^_`|~", c) == NULL))
            return false;
    }
    return text.size > 0;
}

/* A line break would let a client write its own request. */
static bool request_valid(const struct consul_definition *definition)
{
    struct bytes rest = definition->headers;
    bool valid = definition->method.size == 0 || is_http_token(definition->method);
    for (struct bytes name, value;
         consul_list_next(&rest, &name) && consul_list_next(&rest, &value);) {
        valid &= is_http_token(name);
        for (size_t i = 0; i < value.size; i++)
            valid &= value.data[i] >= ' ' || value.data[i] == '\t';
    }
    return valid;
}

/* Only IP addresses are checked here. A host name is checked each time that it is resolved. */
static bool target_allowed(struct decoder *d, struct consul_check *check)
{
    struct consul_definition *definition = &check->definition;
    struct consul_target target;
    struct consul_ip ip;
    char storage[1024];
    struct text why = text_of(storage, sizeof storage);
    const char *problem = consul_target_parse(definition, &target);
    if (problem != NULL)
        return decode_refuse_with(
            d, ERROR_400,
            definition->type == CONSUL_CHECK_HTTP ? "Invalid check: bad URL in HTTP: %s"
            : consul_is_grpc(definition)          ? "Invalid check: bad HOST:PORT in GRPC: %s"
                                                  : "Invalid check: bad HOST:PORT in TCP: %s",
            bytes_text(problem));
    if (!request_valid(definition))
        return decode_refuse(d, ERROR_400, "Invalid check: Method or Header is not valid in HTTP");
    const char *host = target.address.host;
    if (is_for_agent(d) ||
        !consul_ip_parse(bytes_text(strcmp(host, "localhost") == 0 ? "127.0.0.1" : host), &ip))
        return true;
    definition->pinned = consul_ip_is_loopback(&ip);
    if (consul_guard_allows(&d->query->api->guard, definition, &ip) ||
        (definition->pinned && consul_probers(query_machine(d->query), check).first != 0))
        return true;
    consul_guard_explain(&d->query->api->guard, definition, host, &why);
    return decode_refuse_with(d, ERROR_400, "Invalid check: %s", bytes_text(storage));
}

static bool type_supported(struct decoder *d, json_t *object)
{
    static const char *const fields[] = {"Args",      "ScriptArgs",   "Script", "DockerContainerID",
                                         "AliasNode", "AliasService", "H2PING", "UDP",
                                         "OSService", "TCPUseTLS"};
    const size_t script_fields = 2;
    for (size_t i = is_for_agent(d) ? script_fields : 0; i < COUNT_OF(fields); i++) {
        if (!is_empty(decode_find(object, fields[i])))
            return decode_refuse_with(
                d, ERROR_501,
                "Synod does not implement checks with %s. Use a TTL, HTTP, TCP or gRPC check.",
                bytes_text(fields[i]));
    }
    return true;
}

/* target.h explains how a gRPC check is stored. */
static void store_as_grpc(struct decoder *d, json_t *object, struct bytes address,
                          struct consul_definition *definition)
{
    struct bytes scheme = bytes_text(decode_bool(d, object, "GRPCUseTLS") ? "grpcs://" : "grpc://");
    size_t size = scheme.size + address.size;
    struct writer w = writer_of(arena_alloc(d->arena, size), size);
    write_bytes(&w, scheme);
    write_bytes(&w, address);
    definition->target = writer_bytes(&w);
    definition->failures |= CONSUL_GRPC_FAILURES_OFFSET;
}

static void decode_probe(struct decoder *d, json_t *object, struct consul_definition *definition)
{
    struct bytes url = decode_string(d, object, "HTTP");
    struct bytes address = decode_string(d, object, "TCP");
    struct bytes grpc = decode_string(d, object, "GRPC");
    uint64_t timeout_ms = decode_ms(d, object, "Timeout");
    struct bytes script =
        decode_list(d, object, is_empty(decode_find(object, "Args")) ? "ScriptArgs" : "Args");
    if (url.size == 0 && address.size == 0 && grpc.size == 0 && script.size == 0)
        return;
    definition->timeout_ms = timeout_ms > 0    ? timeout_ms
                             : script.size > 0 ? SCRIPT_TIMEOUT_MS_DEFAULT
                                               : TIMEOUT_MS_DEFAULT;
    definition->successes = (uint32_t)decode_number(d, object, "SuccessBeforePassing", UINT32_MAX);
    definition->failures = (uint32_t)decode_number(d, object, "FailuresBeforeCritical", UINT32_MAX);
    struct packed headers = decode_warning(d, object, definition->failures);
    if (script.size > 0) {
        definition->headers = headers.bytes;
        definition->type = CONSUL_CHECK_SCRIPT;
        definition->body = script;
        return;
    }
    definition->type = url.size > 0 ? CONSUL_CHECK_HTTP : CONSUL_CHECK_TCP;
    definition->target = url.size > 0 ? url : address;
    definition->method = decode_string(d, object, "Method");
    definition->headers = decode_headers(d, object, headers);
    definition->body = decode_string(d, object, "Body");
    definition->server_name = decode_string(d, object, "TLSServerName");
    definition->skip_verify = decode_bool(d, object, "TLSSkipVerify");
    if (definition->target.size == 0)
        store_as_grpc(d, object, grpc, definition);
}

/* Fills in the definition, the notes and the status. `bad_status` is the error for the latter. */
static bool decode_check(struct decoder *d, json_t *object, const struct consul_node *caller,
                         const char *bad_status, struct consul_check *check)
{
    struct consul_definition *definition = &check->definition;
    struct bytes status = decode_string(d, object, "Status");
    uint64_t ttl_ms = decode_ms(d, object, "TTL");
    uint64_t interval_ms = decode_ms(d, object, "Interval");
    uint64_t deregister_ms = decode_ms(d, object, "DeregisterCriticalServiceAfter");
    *definition = (struct consul_definition){
        .type = CONSUL_CHECK_TTL,
        .deregister_ms = deregister_ms > 0 ? max_u64(deregister_ms, DEREGISTER_MS_MIN) : 0};
    decode_probe(d, object, definition);
    bool probed = definition->type != CONSUL_CHECK_TTL;
    definition->interval_ms = probed ? max_u64(interval_ms, INTERVAL_MS_MIN) : ttl_ms;
    definition->origin = probed ? caller->address : BYTES_EMPTY;
    check->notes = decode_string(d, object, "Notes");
    check->status = CONSUL_CRITICAL;
    check->keeps_status = true;
    if (!decode_done(d) || !type_supported(d, object) || !decode_scope(d, object))
        return false;
    if (interval_ms > 0 && ttl_ms > 0)
        return decode_refuse(d, ERROR_400,
                             "Invalid check: Interval and TTL cannot both be specified");
    if (probed && interval_ms == 0)
        return decode_refuse(d, ERROR_400,
                             "Invalid check: Interval must be > 0 for Script, HTTP, or TCP checks");
    if (!probed && ttl_ms == 0)
        return decode_refuse(d, ERROR_400, "Invalid check: TTL must be > 0 for TTL checks");
    if (status.size > 0 && !consul_health_parse(status, &check->status))
        return decode_refuse(d, ERROR_400, bad_status);
    if (is_for_agent(d) ? consul_is_liveness(check->id) : bytes_is(check->id, CONSUL_AGENT_CHECK))
        return decode_refuse_with(d, ERROR_400, CONSUL_RESERVED_ERROR, check->id);
    return (definition->target.size == 0 || target_allowed(d, check)) &&
           (consul_check_valid(check) || refuse_size(d));
}

/* --- Registrations ---------------------------------------------------------------------------- */

bool decode_service_registration(struct decoder *d, json_t *root, const struct consul_node *caller,
                                 struct consul_instance *ret_instance, struct check_list *ret_list)
{
    if (!decode_check_list(d, root, ret_list) || !decode_instance(d, root, "Name", ret_instance))
        return false;
    for (uint32_t i = 0; i < ret_list->count; i++) {
        struct consul_check *check = &ret_list->checks[i];
        json_t *object = ret_list->objects[i];
        char suffix[16] = "";
        if (ret_list->count > 1)
            snprintf(suffix, sizeof suffix, ":%u", i + 1);
        check->id = decode_string(d, object, "CheckID");
        check->name = decode_string(d, object, "Name");
        check->service_id = ret_instance->id;
        if (check->id.size == 0)
            check->id = decode_joined(d, "service:", ret_instance->id, suffix);
        if (check->name.size == 0)
            check->name = decode_joined(d, "Service '", ret_instance->name, "' check");
        if (!decode_check(d, object, caller,
                          "Status for checks must 'passing', 'warning', 'critical'", check))
            return false;
    }
    return true;
}

bool decode_check_registration(struct decoder *d, json_t *root, const struct consul_node *caller,
                               struct consul_check *ret_check)
{
    *ret_check = (struct consul_check){.id = decode_string(d, root, "ID"),
                                       .name = decode_string(d, root, "Name"),
                                       .service_id = decode_string(d, root, "ServiceID")};
    ret_check->id = ret_check->id.size > 0 ? ret_check->id : ret_check->name;
    if (!decode_done(d))
        return false;
    if (ret_check->name.size == 0)
        return decode_refuse(d, ERROR_400, "Missing check name");
    return decode_check(d, root, caller, "Bad check status", ret_check);
}
