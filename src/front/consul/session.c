/* /v1/session: creates, renews, destroys and lists Consul's sessions, which hold locks on keys. */
#include "front/consul/api.h"

#include "front/consul/agent_node.h"
#include "front/consul/decode.h"
#include "front/consul/encode.h"

#include <openssl/rand.h>

#define TTL_MAX_NS (86400 * SECOND)
#define LOCK_DELAY_DEFAULT_NS (15 * SECOND)
#define LOCK_DELAY_SECONDS_BELOW 1000 /* a smaller number means seconds, as in Consul */

static struct bytes query_uuid(const struct query *query)
{
    return bytes_of(query->uuid, sizeof query->uuid);
}

static bool parse_id(struct query *query)
{
    query->wait.name = query_uuid(query);
    if (consul_uuid_parse(query->name, query->uuid))
        return true;
    struct buffer text = query_buffer(query);
    explain_malformed_session(&text, query->name);
    return query_fail_buffer(query, ERROR_500, &text);
}

/* --- Creating --------------------------------------------------------------------------------- */

static bool check_ttl(struct query *query, struct consul_session *session)
{
    uint64_t least = query->api->config.session_ttl_min_ns;
    char storage[384];
    struct text text = text_of(storage, sizeof storage);
    int64_t ns = 0;
    if (session->ttl.size > 0 && !consul_parse_duration(session->ttl, &ns)) {
        text_add(&text, "Session TTL '");
        text_bytes(&text, session->ttl);
        text_add(&text, "' invalid: ");
        explain_duration(&text, session->ttl);
    } else if (ns != 0 && (ns < (int64_t)least || ns > (int64_t)TTL_MAX_NS)) {
        text_print(&text, "Invalid Session TTL '%" PRId64 "', must be between [%gs=24h0m0s]", ns,
                   (double)least / (double)SECOND);
    }
    session->ttl_ms = ((uint64_t)ns + MILLISECOND - 1) / MILLISECOND;
    return text.size == 0 || query_fail_with(query, ERROR_500, "%s", bytes_text(storage));
}

static uint64_t decode_lock_delay(struct decoder *d, json_t *root)
{
    int64_t ns = decode_duration(d, root, "LockDelay", LOCK_DELAY_DEFAULT_NS);
    if (ns < 0)
        return 0;
    return ns < LOCK_DELAY_SECONDS_BELOW ? (uint64_t)ns * SECOND : (uint64_t)ns;
}

static bool list_has(struct bytes list, struct bytes wanted)
{
    for (struct bytes item; consul_list_next(&list, &item);) {
        if (bytes_equal(item, wanted))
            return true;
    }
    return false;
}

/* Naming either list, even an empty one, replaces the default. */
static struct bytes decode_node_checks(struct decoder *d, json_t *root, struct bytes node)
{
    bool has_agent = agent_liveness(query_machine(d->query), node) != AGENT_NONE;
    struct bytes liveness = bytes_text(has_agent ? CONSUL_AGENT_CHECK : CONSUL_NODE_CHECK);
    struct bytes lists[] = {decode_list(d, root, "NodeChecks"), decode_list(d, root, "Checks")};
    struct packed checks = {0};
    size_t count = 0;
    if (decode_find(root, "NodeChecks") == NULL && decode_find(root, "Checks") == NULL)
        packed_add(d, &checks, liveness);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        for (struct bytes id; consul_list_next(&lists[i], &id) && ++count <= CONSUL_CHECKS_MAX;) {
            id = bytes_is(id, CONSUL_NODE_CHECK) ? liveness : id;
            if (!list_has(checks.bytes, id))
                packed_add(d, &checks, id);
        }
    }
    if (count > CONSUL_CHECKS_MAX)
        decode_fail(d, "NodeChecks", "may name 256 checks");
    return checks.bytes;
}

static struct bytes decode_service_checks(struct decoder *d, json_t *root)
{
    json_t *array = decode_field(d, root, "ServiceChecks", JSON_ARRAY);
    struct packed checks = {0};
    for (size_t i = 0; i < json_array_size(array); i++) {
        json_t *check = decode_as(d, json_array_get(array, i), JSON_OBJECT, "ServiceChecks");
        packed_add(d, &checks, decode_string(d, check, "ID"));
    }
    return checks.bytes;
}

static void on_created(struct query *query, const struct consul_result *result)
{
    char id[CONSUL_UUID_TEXT];
    struct buffer out = query_buffer(query);
    struct json json = json_into(&out);
    json_object_begin(&json, NULL);
    json_str(&json, "ID", consul_uuid_format(result->subject.data, id));
    json_object_end(&json);
    query_respond(query, 200, &out);
}

static void create(struct query *query, struct decoder *d)
{
    json_t *root = d->body.size > 0 ? decode_root(d, JSON_OBJECT) : NULL;
    json_t *node = decode_field(d, root, "Node", JSON_STRING);
    struct bytes behavior = decode_string(d, root, "Behavior");
    struct caller caller;
    const struct consul_node *own = query_caller(query, &caller);
    struct consul_node named = {.name = node != NULL ? json_bytes(node) : own->name};
    bool agent = query->agent_node.size == 0 && consul_same_name(named.name, own->name);
    struct consul_session session = {.id = query_uuid(query),
                                     .name = decode_string(d, root, "Name"),
                                     .ttl = decode_string(d, root, "TTL"),
                                     .node_checks = decode_node_checks(d, root, named.name),
                                     .service_checks = decode_service_checks(d, root),
                                     .lock_delay_ns = decode_lock_delay(d, root),
                                     .deletes = bytes_is(behavior, "delete")};
    if (!decode_done(d))
        return;
    if (node != NULL && named.name.size == 0)
        (void)query_fail(query, ERROR_500, "Must provide Node");
    else if (behavior.size > 0 && !session.deletes && !bytes_is(behavior, "release"))
        (void)query_fail_with(query, ERROR_500, "Invalid Behavior setting '%s'", behavior);
    else if (RAND_bytes(query->uuid, sizeof query->uuid) != 1)
        (void)query_fail(query, ERROR_500, "The member cannot generate a random session ID");
    else if (check_ttl(query, &session))
        query_submit(query, COMMAND_CONSUL_SESSION_CREATE,
                     &(struct consul_command){
                         .node = agent ? own : &named, .agent = agent, .session = &session},
                     on_created);
}

/* --- Renewing and destroying ------------------------------------------------------------------ */

static void on_renewed(struct query *query, const struct consul_result *result)
{
    struct consul_session session;
    struct buffer out = query_buffer(query);
    struct json json = json_into(&out);
    ensure(consul_session(query_machine(query), result->subject, &session));
    json_array_begin(&json, NULL);
    encode_session(&json, &session);
    json_array_end(&json);
    query_respond(query, 200, &out);
}

static void renew(struct query *query, struct decoder *d)
{
    (void)d;
    if (query_read_options(query) && parse_id(query))
        query_submit(query, COMMAND_CONSUL_SESSION_RENEW,
                     &(struct consul_command){.id = query_uuid(query)}, on_renewed);
}

static void destroy(struct query *query, struct decoder *d)
{
    (void)d;
    if (parse_id(query))
        query_submit(query, COMMAND_CONSUL_SESSION_DESTROY,
                     &(struct consul_command){.id = query_uuid(query)}, respond_success);
}

/* --- Reading ---------------------------------------------------------------------------------- */

static uint64_t index_of(const struct query *query)
{
    return consul_indexes(query_machine(query))->sessions;
}

static bool await_any(struct query *query)
{
    query->wait.name = BYTES_EMPTY;
    query->wait.prefix = true;
    return true;
}

static void encode_if_visible(struct query *query, const struct consul_session *session,
                              struct json *out)
{
    struct authority authority = query_authority(query);
    if (consul_authorize_session(&authority, &query->call->who, session, PERMISSION_READ) ==
        REFUSAL_NONE)
        encode_session(out, session);
}

static unsigned get_one(struct query *query, struct json *out)
{
    struct consul_session session;
    json_array_begin(out, NULL);
    if (consul_session(query_machine(query), query_uuid(query), &session))
        encode_if_visible(query, &session, out);
    json_array_end(out);
    return 200;
}

static unsigned get_list(struct query *query, struct json *out)
{
    struct consul_cursor cursor = consul_sessions(query_machine(query), query->name);
    json_array_begin(out, NULL);
    for (struct consul_session session; !out->failed && consul_sessions_next(&cursor, &session);)
        encode_if_visible(query, &session, out);
    json_array_end(out);
    return 200;
}

#define BLOCKING .index = index_of, .topic = CONSUL_TOPIC_SESSION

const struct endpoint consul_session_endpoints[] = {
    {"session/create", .put = create},
    {"session/renew/", "Missing session", .put = renew},
    {"session/destroy/", "Missing session", .put = destroy},
    {"session/info/", "Missing session", .get = get_one, .prepare = parse_id, BLOCKING},
    {"session/node/", "Missing node name", .get = get_list, .prepare = await_any, BLOCKING},
    {"session/list", .get = get_list, .prepare = await_any, BLOCKING},
    {0},
};
