/* The nodes of agents: how they are stored, and the endpoints that list and remove them. */
#include "front/consul/agent_node.h"

#include "front/consul/definition.h"
#include "front/consul/dns/message.h"
#include "front/consul/encode.h"

#define NEVER_MS (UINT64_C(100) * 365 * 24 * 3600 * 1000)
#define DIGEST_MASK ((UINT64_C(1) << 53) - 1) /* exact in every JSON parser */

/* --- Records ---------------------------------------------------------------------------------- */

enum agent_liveness agent_liveness(const struct machine *machine, struct bytes node)
{
    struct consul_check check;
    if (!consul_check(machine, node, bytes_text(CONSUL_AGENT_CHECK), &check) ||
        check.definition.type != CONSUL_CHECK_TTL || check.service_id.size > 0)
        return AGENT_NONE;
    return check.status == CONSUL_CRITICAL ? AGENT_FAILED : AGENT_ALIVE;
}

bool consul_is_liveness(struct bytes check_id)
{
    return bytes_is(check_id, CONSUL_NODE_CHECK) || bytes_is(check_id, CONSUL_AGENT_CHECK);
}

struct bytes agent_shown_output(const struct consul_check *check)
{
    if (!bytes_is(check->id, CONSUL_AGENT_CHECK))
        return check->output;
    return bytes_text(check->status == CONSUL_CRITICAL ? "Agent not live or unreachable"
                                                       : AGENT_ALIVE_OUTPUT);
}

struct consul_definition agent_stored_definition(const struct consul_definition *definition)
{
    static const char *const types[] = {
        [CONSUL_CHECK_SCRIPT] = "script", [CONSUL_CHECK_HTTP] = "http", [CONSUL_CHECK_TCP] = "tcp"};
    bool maintenance = definition->interval_ms == 0;
    if (maintenance || definition->type == CONSUL_CHECK_TTL)
        return (struct consul_definition){.type = definition->type,
                                          .interval_ms = definition->interval_ms};
    return (struct consul_definition){
        .type = CONSUL_CHECK_TTL,
        .interval_ms = NEVER_MS,
        .method = bytes_text(consul_is_grpc(definition) ? "grpc" : types[definition->type])};
}

bool agent_runs_check(const struct consul_definition *stored)
{
    return stored->type == CONSUL_CHECK_TTL && stored->method.size > 0;
}

static uint64_t digest(uint64_t hash, const struct bytes *fields, size_t count)
{
    for (size_t i = 0; i < count; i++)
        hash = hash_bytes(hash, fields[i]);
    return hash & DIGEST_MASK;
}

uint64_t agent_instance_digest(const struct consul_instance *instance)
{
    const struct bytes fields[] = {instance->name, instance->address, instance->meta,
                                   instance->tag_override ? BYTES_EMPTY : instance->tags,
                                   instance->tag_override ? BYTES_EMPTY
                                                          : instance->tagged_addresses};
    uint64_t weights = hash_fold(instance->weight_passing, instance->weight_warning);
    return digest(hash_fold(hash_fold(weights, instance->port), instance->tag_override), fields,
                  COUNT_OF(fields));
}

uint64_t agent_check_digest(const struct consul_check *stored)
{
    const struct bytes fields[] = {stored->name, stored->service_id, stored->notes,
                                   stored->definition.method};
    return digest(stored->definition.interval_ms, fields, COUNT_OF(fields));
}

/* --- Admission -------------------------------------------------------------------------------- */

bool agent_node_admit(struct query *query)
{
    return query->agent_node.size == 0 || query->endpoint->put == agent_node_renew ||
           agent_liveness(query_machine(query), query->agent_node) != AGENT_NONE ||
           query_fail(query, ERROR_500, "The agent's node is not registered yet. Try again.");
}

bool agent_may_write_node(struct query *query, struct bytes name)
{
    struct authority authority = query_authority(query);
    if (name.size == 0)
        return query_fail(query, ERROR_501,
                          "This is a Synod member. Send the request to `synod agent`, or manage "
                          "members with `synod member`.");
    return consul_authorize(&authority, &query->call->who, CONSUL_RESOURCE_NODE, name,
                            PERMISSION_WRITE) == REFUSAL_NONE ||
           query_fail_with(query, ERROR_403,
                           "Permission denied: the token's user needs write permission for "
                           "_consul/node/%s (see `synod role grant`)",
                           consul_folded(query_arena(query), name));
}

bool agent_query_is_fresh(struct query *query)
{
    return call_read_holds(query->call) && call_require_store(query->call) && query_identify(query);
}

/* --- Other requests --------------------------------------------------------------------------- */

/* The local state is recent enough: this member has applied the agent's last renewal and writes. */
unsigned agent_node_contents(struct query *query, struct json *out)
{
    const struct machine *machine = query_machine(query);
    struct consul_cursor instances = consul_node_instances(machine, query->agent_node);
    struct consul_cursor checks = consul_checks(machine, query->agent_node);
    if (!agent_may_write_node(query, query->agent_node))
        return 0;
    json_object_begin(out, NULL);
    json_u64(out, "Index", consul_node_index(machine, query->agent_node));
    json_u64(out, "RestoreIndex", consul_indexes(machine)->bump);
    json_object_begin(out, "Services");
    for (struct consul_instance instance; consul_instances_next(&instances, &instance);) {
        json_key(out, instance.id);
        json_object_begin(out, NULL);
        json_u64(out, "Digest", agent_instance_digest(&instance));
        if (query_sees(query, CONSUL_RESOURCE_SERVICE, instance.name))
            json_str(out, "Name", instance.name);
        json_object_end(out);
    }
    json_raw(out, NULL, "},\"Checks\":{");
    for (struct consul_check check; consul_checks_next(&checks, &check);) {
        if (bytes_is(check.id, CONSUL_AGENT_CHECK))
            continue;
        json_key(out, check.id);
        json_object_begin(out, NULL);
        json_u64(out, "Digest", agent_check_digest(&check));
        json_str(out, "ServiceID", check.service_id);
        json_u64(out, "Status", check.status);
        json_u64(out, "Index", check.modify_index);
        json_object_end(out);
    }
    json_raw(out, NULL, "}}");
    return 200;
}

/* What the token may read of the agent's own state. The agent asks on behalf of a caller, but that
 * caller could ask too, so the names of forbidden services are not in the response. */
unsigned agent_node_permissions(struct query *query, struct json *out)
{
    struct consul_cursor instances = consul_node_instances(query_machine(query), query->agent_node);
    json_object_begin(out, NULL);
    json_bool(out, "AuthEnabled", front_users(query->call->front)->enabled);
    json_bool(out, "Agent", query_may_use_agent(query, PERMISSION_READ));
    json_bool(out, "Node", query_sees(query, CONSUL_RESOURCE_NODE, query->agent_node));
    json_object_begin(out, "Services");
    for (struct consul_instance instance; consul_instances_next(&instances, &instance);) {
        if (!query_sees(query, CONSUL_RESOURCE_SERVICE, instance.name))
            continue;
        json_key(out, instance.name);
        json_bool(out, NULL, true);
    }
    json_raw(out, NULL, "}}");
    return 200;
}

/* May the user remove and fail the node's services without a permission for them? */
static bool owns_node(struct query *query)
{
    struct authority authority = query_authority(query);
    return query->agent_node.size > 0 &&
           consul_authorize(&authority, &query->call->who, CONSUL_RESOURCE_NODE, query->agent_node,
                            PERMISSION_WRITE) == REFUSAL_NONE;
}

/* These two take IDs as parameters, because a path cannot have one such as a URL. */
void agent_node_report(struct query *query, struct decoder *body)
{
    json_t *root = decode_root(body, JSON_OBJECT);
    struct consul_command command = {.node_name = query->agent_node,
                                     .output = decode_output(body, root)};
    (void)query_value(query, "check", &command.id);
    if (!consul_health_parse(decode_string(body, root, "Status"), &command.status))
        decode_fail(body, "Status", "must be passing, warning or critical");
    bool by_node = command.status == CONSUL_CRITICAL && owns_node(query);
    if (decode_done(body))
        query_submit(query, by_node ? COMMAND_CONSUL_CHECK_FAIL : COMMAND_CONSUL_CHECK_UPDATE,
                     &command, respond_empty);
}

void agent_node_deregister(struct query *query, struct decoder *body)
{
    struct consul_command command = {.node_name = query->agent_node};
    (void)body;
    (void)query_value(query, "service", &command.service_id);
    (void)query_value(query, "check", &command.id);
    if (command.service_id.size == 0 && command.id.size == 0)
        (void)query_fail(query, ERROR_400, "Missing service or check ID");
    else if (owns_node(query))
        query_submit(query, COMMAND_CONSUL_EVICT, &command, respond_empty);
    else
        query_submit(query, COMMAND_CONSUL_DEREGISTER, &command, respond_empty);
}

void agent_node_leave(struct query *query, struct decoder *body)
{
    (void)body;
    if (agent_may_write_node(query, query->agent_node))
        query_submit(query, COMMAND_CONSUL_DEREGISTER,
                     &(struct consul_command){.node_name = query->agent_node}, respond_empty);
}

/* Removing a live node would free the locks of programs that still run. */
static void force_leave_when_fresh(struct call *call)
{
    struct query *query = call->state;
    if (!agent_query_is_fresh(query) || !agent_may_write_node(query, query->name))
        return;
    enum agent_liveness liveness = agent_liveness(query_machine(query), query->name);
    if (liveness == AGENT_FAILED)
        query_submit(query, COMMAND_CONSUL_DEREGISTER,
                     &(struct consul_command){.node_name = query->name}, respond_empty);
    else
        (void)query_fail_with(
            query, ERROR_500,
            liveness == AGENT_ALIVE
                ? "The agent of node %q is alive. Run `consul leave` there, or "
                  "wait until the node has failed."
                : "agent: No node found with name '%s' among the agents. To remove a member, use "
                  "`synod member remove`.",
            query->name);
}

void agent_node_force_leave(struct query *query, struct decoder *body)
{
    (void)body;
    call_when_fresh(query->call, force_leave_when_fresh);
}

/* The agent asks whether its caller may make it reload. */
void agent_node_reload(struct query *query, struct decoder *body)
{
    (void)body;
    if ((query->agent_node.size > 0 && query_may_use_agent(query, PERMISSION_WRITE)) ||
        agent_may_write_node(query, query->agent_node))
        respond_empty(query, NULL);
}

static uint32_t ttl_of(struct bytes digits)
{
    struct reader r = reader_of(digits);
    uint64_t ttl = read_digits(&r, 10, INT32_MAX);
    return reader_done(&r) ? (uint32_t)ttl : 0;
}

static struct dns_options dns_options_of(struct query *query)
{
    struct arena *arena = query_arena(query);
    struct dns_options options = {.only_passing = query_has(query, "passing"),
                                  .truncate = query_has(query, "truncate")};
    struct dns_service_ttl *ttls = NULL;
    struct bytes value;
    (void)query_value(query, "node-ttl", &value);
    options.node_ttl = ttl_of(value);
    (void)query_value(query, "negative-ttl", &value);
    options.negative_ttl = ttl_of(value);
    for (struct bytes rest = query->parameters;
         options.service_ttls_count < DNS_LABELS_MAX &&
         http_query_value(arena, &rest, "service-ttl", &value);) {
        uint32_t ttl = ttl_of(bytes_cut(&value, ':'));
        ttls = arena_more(arena, ttls, options.service_ttls_count, sizeof *ttls);
        ttls[options.service_ttls_count++] = (struct dns_service_ttl){value, ttl};
    }
    options.service_ttls = ttls;
    return options;
}

void agent_node_dns(struct query *query, struct decoder *body)
{
    if (!consul_dns_serves(query->api->dns)) {
        call_fault(query->call, FAULT_NO_LEADER); /* unlike SERVFAIL, it moves the agent on */
        return;
    }
    const struct dns_options options = dns_options_of(query);
    struct bytes response = consul_dns_answer(query->api->dns, body->body, query_has(query, "tcp"),
                                              query->call->who.name, &options);
    http_respond(query->call,
                 &(struct http_response){200, "application/dns-message", NULL, response});
}
