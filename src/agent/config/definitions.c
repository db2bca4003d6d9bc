/* Translates the services and checks of a file into request bodies of the HTTP API. It checks keys
 * and types, where the line is known. The agent validates the rest, as for any registration. */
#include "agent/config/translate.h"

#include <string.h>

#define FIELDS_MAX 48
#define DEFINITIONS_MAX 16384U

/* Stores the node's value in object[name]. */
typedef bool convert_fn(const struct translation *t, const struct hcl_node *node, json_t *object,
                        const char *name);

struct field {
    const char *key;  /* in a file; NULL ends a table */
    const char *name; /* in the HTTP API; files may use it too */
    convert_fn *convert;
};

static bool put(json_t *object, const char *name, json_t *value)
{
    json_object_set_new(object, name, allocated(value));
    return true;
}

/* object[name], which is created if it is missing, so that repeated blocks are merged. */
static json_t *child_of(json_t *object, const char *name, json_t *(*create)(void))
{
    if (json_object_get(object, name) == NULL)
        put(object, name, create());
    return json_object_get(object, name);
}

static bool unknown_key(const struct translation *t, const struct hcl_node *block,
                        const struct hcl_node *node, const struct field *fields)
{
    const char *keys[FIELDS_MAX];
    size_t count = 0;
    for (; fields[count].key != NULL; count++)
        keys[count] = fields[count].key;
    const char *near = nearest_name(node->key, keys, count);
    (void)hcl_fail(&t->file, node->line, "unknown key \"%.64s\" in %.64s", node->key, block->key);
    if (hcl_key_is(node->key, "script"))
        text_add(t->file.error, "; use args, a list of the program and its arguments");
    else if (near != NULL)
        text_print(t->file.error, " (did you mean \"%s\"?)", near);
    else if (node->kind == HCL_OBJECT && node == block->first && node->next == NULL)
        text_add(t->file.error, "; this block takes no label, so set its name inside it");
    return false;
}

static bool convert_fields(const struct translation *t, const struct hcl_node *node,
                           const struct field *fields, json_t *object)
{
    bool valid = true;
    for (const struct hcl_node *block = NULL; (block = hcl_next(node, block)) != NULL;) {
        if (!hcl_expect(t, block, HCL_OBJECT))
            return false;
        for (const struct hcl_node *at = block->first; at != NULL; at = at->next) {
            const struct field *f = fields;
            while (f->key != NULL && !hcl_key_is(at->key, f->key) && !hcl_key_is(at->key, f->name))
                f++;
            if (f->key == NULL)
                valid &= unknown_key(t, block, at, fields);
            else if (at->kind != HCL_NULL)
                valid &= f->convert(t, at, object, f->name);
        }
    }
    return valid;
}

/* An object whose keys the user chooses. */
static bool convert_entries(const struct translation *t, const struct hcl_node *node,
                            convert_fn *convert, json_t *object)
{
    for (const struct hcl_node *block = NULL; (block = hcl_next(node, block)) != NULL;) {
        if (!hcl_expect(t, block, HCL_OBJECT))
            return false;
        for (const struct hcl_node *at = block->first; at != NULL; at = at->next) {
            if (!convert(t, at, object, at->key))
                return false;
        }
    }
    return true;
}

/* --- Values ----------------------------------------------------------------------------------- */

static bool as_string(const struct translation *t, const struct hcl_node *node, json_t *object,
                      const char *name)
{
    return hcl_expect(t, node, HCL_SCALAR) && put(object, name, json_string(node->text));
}

static bool as_token(const struct translation *t, const struct hcl_node *node, json_t *object,
                     const char *name)
{
    return hcl_token(t, node) && as_string(t, node, object, name);
}

static bool as_bool(const struct translation *t, const struct hcl_node *node, json_t *object,
                    const char *name)
{
    bool value;
    return hcl_bool(t, node, &value) && put(object, name, json_boolean(value));
}

static bool as_number(const struct translation *t, const struct hcl_node *node, json_t *object,
                      const char *name)
{
    int value;
    return hcl_integer(t, node, 0, UINT16_MAX, &value) && put(object, name, json_integer(value));
}

/* The HTTP API would read a number as nanoseconds. */
static bool as_duration(const struct translation *t, const struct hcl_node *node, json_t *object,
                        const char *name)
{
    if (!duration_parse(node->text, &(int64_t){0}))
        return hcl_fail(&t->file, node->line,
                        "%.64s must be a duration with a unit, such as \"10s\"", node->key);
    return as_string(t, node, object, name);
}

static bool as_strings(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    json_t *list = child_of(object, name, json_array);
    for (const struct hcl_node *at = NULL; (at = hcl_next(node, at)) != NULL;) {
        if (!hcl_expect(t, at, HCL_SCALAR))
            return false;
        json_array_append_new(list, json_string(at->text));
    }
    return true;
}

static bool as_map(const struct translation *t, const struct hcl_node *node, json_t *object,
                   const char *name)
{
    return hcl_map(t, node, child_of(object, name, json_object));
}

static bool as_headers(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    return convert_entries(t, node, as_strings, child_of(object, name, json_object));
}

static bool as_ignored(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    (void)object;
    hcl_warn_ignored(t, node, name);
    return true;
}

/* --- Checks ----------------------------------------------------------------------------------- */

static const struct field check_fields[FIELDS_MAX] = {
    {"id", "CheckID", as_string},
    {"name", "Name", as_string},
    {"notes", "Notes", as_string},
    {"service_id", "ServiceID", as_string},
    {"token", "Token", as_token},
    {"status", "Status", as_string},
    {"args", "Args", as_strings},
    {"script_args", "Args", as_strings},
    {"http", "HTTP", as_string},
    {"header", "Header", as_headers},
    {"method", "Method", as_string},
    {"body", "Body", as_string},
    {"disable_redirects", "DisableRedirects", as_bool},
    {"tcp", "TCP", as_string},
    {"tcp_use_tls", "TCPUseTLS", as_bool},
    {"grpc", "GRPC", as_string},
    {"grpc_use_tls", "GRPCUseTLS", as_bool},
    {"tls_server_name", "TLSServerName", as_string},
    {"tls_skip_verify", "TLSSkipVerify", as_bool},
    {"interval", "Interval", as_duration},
    {"timeout", "Timeout", as_duration},
    {"ttl", "TTL", as_duration},
    {"deregister_critical_service_after", "DeregisterCriticalServiceAfter", as_duration},
    {"success_before_passing", "SuccessBeforePassing", as_number},
    {"failures_before_critical", "FailuresBeforeCritical", as_number},
    {"udp", "UDP", as_string},
    {"h2ping", "H2PING", as_string},
    {"h2ping_use_tls", "H2PingUseTLS", as_bool},
    {"os_service", "OSService", as_string},
    {"docker_container_id", "DockerContainerID", as_string},
    {"shell", "Shell", as_string},
    {"alias_node", "AliasNode", as_string},
    {"alias_service", "AliasService", as_string},
    {"failures_before_warning", "FailuresBeforeWarning", as_number},
    {"output_max_size", "output_max_size", as_ignored},
    {"namespace", "namespace", as_ignored},
    {"partition", "partition", as_ignored},
};

/* A service's checks use the service's token, as in Consul. */
static bool as_checks(const struct translation *t, const struct hcl_node *node, json_t *object,
                      const char *name)
{
    for (const struct hcl_node *at = NULL; (at = hcl_next(node, at)) != NULL;) {
        json_t *check = allocated(json_object());
        bool valid = hcl_expect(t, at, HCL_OBJECT) && convert_fields(t, at, check_fields, check);
        json_object_del(check, "Token");
        if (json_object_size(check) > 0)
            json_array_append(child_of(object, name, json_array), check);
        json_decref(check);
        if (!valid)
            return false;
    }
    return true;
}

/* Outside a service, the HTTP API calls a check's ID "ID", and requires a name. */
static void finish_check(json_t *check)
{
    json_t *id = json_object_get(check, "CheckID");
    if (id == NULL)
        return;
    json_object_set(check, "ID", id);
    if (json_string_length(json_object_get(check, "Name")) == 0)
        json_object_set(check, "Name", id);
    json_object_del(check, "CheckID");
}

/* --- Services --------------------------------------------------------------------------------- */

static json_t *default_weights(void)
{
    return json_pack("{sisi}", "Passing", 1, "Warning", 1);
}

static bool as_weights(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    static const struct field fields[] = {
        {"passing", "Passing", as_number}, {"warning", "Warning", as_number}, {0}};
    return convert_fields(t, node, fields, child_of(object, name, default_weights));
}

static bool as_address(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    static const struct field fields[] = {
        {"address", "Address", as_string}, {"port", "Port", as_number}, {0}};
    return convert_fields(t, node, fields, child_of(object, name, json_object));
}

static bool as_addresses(const struct translation *t, const struct hcl_node *node, json_t *object,
                         const char *name)
{
    return convert_entries(t, node, as_address, child_of(object, name, json_object));
}

static bool as_ports(const struct translation *t, const struct hcl_node *node, json_t *object,
                     const char *name)
{
    static const struct field fields[] = {{"name", "Name", as_string},
                                          {"port", "Port", as_number},
                                          {"default", "Default", as_bool},
                                          {0}};
    for (const struct hcl_node *at = NULL; (at = hcl_next(node, at)) != NULL;) {
        json_t *port = allocated(json_object());
        json_array_append_new(child_of(object, name, json_array), port);
        if (!convert_fields(t, at, fields, port))
            return false;
    }
    return true;
}

/* The agent refuses the service mesh, so the contents of its blocks do not matter. */
static bool as_mesh(const struct translation *t, const struct hcl_node *node, json_t *object,
                    const char *name)
{
    (void)t;
    (void)node;
    return put(object, name, json_object());
}

static bool as_connect(const struct translation *t, const struct hcl_node *node, json_t *object,
                       const char *name)
{
    static const struct field fields[] = {
        {"native", "Native", as_bool}, {"sidecar_service", "SidecarService", as_mesh}, {0}};
    return convert_fields(t, node, fields, child_of(object, name, json_object));
}

static const struct field service_fields[FIELDS_MAX] = {
    {"id", "ID", as_string},
    {"name", "Name", as_string},
    {"tags", "Tags", as_strings},
    {"address", "Address", as_string},
    {"port", "Port", as_number},
    {"ports", "Ports", as_ports},
    {"meta", "Meta", as_map},
    {"tagged_addresses", "TaggedAddresses", as_addresses},
    {"weights", "Weights", as_weights},
    {"enable_tag_override", "EnableTagOverride", as_bool},
    {"token", "Token", as_token},
    {"check", "Check", as_checks},
    {"checks", "Checks", as_checks},
    {"kind", "Kind", as_string},
    {"connect", "Connect", as_connect},
    {"proxy", "proxy", as_ignored},
    {"socket_path", "SocketPath", as_string},
    {"locality", "locality", as_ignored},
    {"namespace", "namespace", as_ignored},
    {"partition", "partition", as_ignored},
};

/* Consul numbers `check` after `checks` in a file, but before them in a request. */
static void finish_service(json_t *service)
{
    json_t *last = json_object_get(service, "Check");
    if (last != NULL)
        json_array_extend(child_of(service, "Checks", json_array), last);
    json_object_del(service, "Check");
}

static bool add_definitions(const struct translation *t, const struct hcl_node *node, bool service)
{
    bool valid = true;
    for (const struct hcl_node *at = NULL; (at = hcl_next(node, at)) != NULL;) {
        json_t *entry = allocated(json_pack("{so}", "Source", hcl_source(t, at)));
        json_t *body = child_of(entry, service ? "Service" : "Check", json_object);
        json_array_append_new(t->files->definitions, entry);
        if (json_array_size(t->files->definitions) > DEFINITIONS_MAX)
            return hcl_fail(&t->file, at->line, "the files define more than %u services and checks",
                            DEFINITIONS_MAX);
        if (!hcl_expect(t, at, HCL_OBJECT) ||
            !convert_fields(t, at, service ? service_fields : check_fields, body)) {
            valid = false;
            continue;
        }
        if (json_string_length(json_object_get(body, "Token")) > 0)
            json_object_set(entry, "Token", json_object_get(body, "Token"));
        json_object_del(body, "Token");
        if (service)
            finish_service(body);
        else
            finish_check(body);
    }
    return valid;
}

bool translate_definitions(const struct translation *t, const struct hcl_node *root)
{
    static const char *const keys[] = {"services", "service", "checks", "check"};
    bool valid = true;
    for (size_t i = 0; i < COUNT_OF(keys); i++) {
        for (const struct hcl_node *at = root->first; at != NULL; at = at->next) {
            if (hcl_key_is(at->key, keys[i]))
                valid &= add_definitions(t, at, keys[i][0] == 's');
        }
    }
    return valid;
}
