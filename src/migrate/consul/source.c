/* Reads keys from a running Consul over its HTTP API, and retries transient failures. Consul cannot
 * list keys in pages, so the names come in one response. The values are read by transactions, which
 * also reach keys that no URL can name, such as those with "//". */
#include "migrate/consul/source.h"

#include "base/json_text.h"
#include "net/base64.h"

#include <jansson.h>

#define ATTEMPTS 4u    /* of a request whose response is truncated */
#define PAUSE_MS 200u  /* before the second attempt; it doubles until the attempt ATTEMPTS */
#define AWAY_MS 60000u /* how long a source may be unreachable or without a leader */
#define REQUEST_BYTES ((size_t)64 * 1024) /* a transaction ends with the key that reaches this */
#define KEY_TOO_LONG                                                                               \
    "the key %.*s... has %zu bytes, and Synod's limit is %u: rename or delete it at the source"
#define MANAGEMENT_POLICY "00000000-0000-0000-0000-000000000001"

static bool going(const struct source *source)
{
    return source->import->code == EXIT_CODE_OK;
}

/* --- Requests --------------------------------------------------------------------------------- */

/* A request with a body is a PUT. The reply is valid until the next request. */
static const struct http_reply *send_once(struct source *source, const char *path,
                                          struct bytes name, const char *query, struct bytes body)
{
    const char *datacenter = options_string(source->import->options, "datacenter");
    struct buffer target;
    buffer_init(&target, session_mem(), INT32_MAX);
    buffer_text(&target, path);
    buffer_percent_encode(&target, name, "-./_");
    buffer_text(&target, query);
    buffer_text(&target, datacenter[0] != '\0' ? "&dc=" : "");
    buffer_percent_encode(&target, bytes_text(datacenter), "-./_");
    const struct http_client_request request = {.method = bytes_text(body.size > 0 ? "PUT" : "GET"),
                                                .target = buffer_bytes(&target),
                                                .fields = bytes_text(source->fields),
                                                .body = body};
    const struct http_reply *reply =
        http_client_fetch(&source->client, &request, source->import->session->timeout_ms);
    buffer_release(&target);
    struct bytes filtered;
    source->filtered |= http_reply_field(reply, "x-consul-results-filtered-by-acls", &filtered) &&
                        bytes_is(filtered, "true");
    return reply;
}

/* 0 unless the response is complete. */
static unsigned status_of(const struct http_reply *reply)
{
    return reply->outcome == HTTP_OUTCOME_OK ? reply->status : 0;
}

/* Pauses and returns true if the request should be sent again. `attempt` counts from 1. */
static bool retries(struct source *source, const struct http_reply *reply, unsigned attempt)
{
    bool away = (status_of(reply) >= 500 && status_of(reply) != 501) || status_of(reply) == 429 ||
                reply->outcome == HTTP_OUTCOME_NO_REPLY;
    if (attempt == 1)
        source->failed_ns = uv_hrtime();
    bool again = away ? uv_hrtime() - source->failed_ns < AWAY_MS * MILLISECOND
                      : reply->outcome == HTTP_OUTCOME_TRUNCATED && attempt < ATTEMPTS;
    if (!again || !source->answered)
        return false;
    if (attempt == ATTEMPTS)
        print_safely(stderr, "synod import: %s is unavailable; waiting up to %u s for it\n",
                     source->name, AWAY_MS / 1000);
    uv_sleep(PAUSE_MS << (min_u64(attempt, ATTEMPTS) - 1));
    return true;
}

static const struct http_reply *get(struct source *source, const char *path, struct bytes name,
                                    const char *query)
{
    const struct http_reply *reply;
    unsigned attempt = 0;
    do
        reply = send_once(source, path, name, query, BYTES_EMPTY);
    while (retries(source, reply, ++attempt));
    return reply;
}

static void fail_foreign(const struct source *source, const char *sign)
{
    import_fail(source->import, EXIT_CODE_FAILED,
                "%s does not respond like Consul's HTTP API (%s): check the port, and http:// or "
                "https://",
                source->name, sign);
}

static void fail_status(const struct source *source, const struct http_reply *reply)
{
    unsigned status = reply->status;
    struct bytes rest = buffer_bytes(&reply->body);
    struct bytes line = bytes_cut(&rest, '\n');
    const char *remedy =
        status == 401 || status == 403 ? "set CONSUL_HTTP_TOKEN or --source-token-file to a token "
                                         "that can list and read the keys"
        : (status >= 500 && status != 501) || status == 429
            ? "check the source's health, and --datacenter if you set it"
        : status / 100 == 3 && source->prefix.size > 0
            ? "redirects are not followed; --prefix cannot contain //, /./ or /../"
            : "check that this is Consul's HTTP API: the port, and http:// or https://";
    import_fail(source->import, EXIT_CODE_FAILED, "%s responded with status %u (%.*s): %s",
                source->name, status, QUOTED(line), remedy);
}

static const char *what_to_check(const struct http_client *client)
{
    if (client->error == UV_EPROTO)
        return "the URL (http:// or https://), --source-cacert and the source's other TLS flags";
    return "the URL, the network and the source's health";
}

static void fail_request(const struct source *source, const struct http_reply *reply)
{
    const struct http_client *client = &source->client;
    if (reply->outcome == HTTP_OUTCOME_OK)
        fail_status(source, reply);
    else if (reply->outcome == HTTP_OUTCOME_MALFORMED)
        fail_foreign(source, "the response is not valid HTTP/1.1");
    else if (reply->outcome == HTTP_OUTCOME_TOO_LARGE)
        import_fail(source->import, EXIT_CODE_FAILED,
                    "%s: the response is larger than %zu MiB: import in parts, with --prefix",
                    source->name, SOURCE_BODY_MAX >> 20);
    else
        import_fail(source->import, EXIT_CODE_UNREACHABLE, "cannot read from %s: %s%s: check %s",
                    source->name, reply->received > 0 ? "truncated response: " : "",
                    client->error == UV_ETIMEDOUT ? "no answer within --timeout" : client->why,
                    what_to_check(client));
}

/* --- JSON ------------------------------------------------------------------------------------- */

/* NULL if it is malformed. */
static json_t *parse(const struct http_reply *reply)
{
    struct bytes body = buffer_bytes(&reply->body);
    json_error_t error;
    if (body.size == 0)
        return NULL;
    json_t *root = json_loadb((const char *)body.data, body.size, JSON_ALLOW_NUL, &error);
    if (root != NULL || json_error_code(&error) != json_error_numeric_overflow)
        return root;
    struct arena arena;
    arena_init(&arena, session_mem());
    body = quote_long_integers(&arena, body);
    root = json_loadb((const char *)body.data, body.size, JSON_ALLOW_NUL, &error);
    arena_release(&arena);
    return root;
}

/* Empty unless it is a string. */
static struct bytes string_of(const json_t *value)
{
    return bytes_of(json_string_value(value), json_string_length(value));
}

static bool number_of(const json_t *value, uint64_t *ret_number)
{
    if (!json_is_integer(value))
        return unquote_long_integer(string_of(value), ret_number);
    *ret_number = (uint64_t)json_integer_value(value);
    return json_integer_value(value) >= 0;
}

static bool value_of(const json_t *value, struct arena *arena, struct bytes *ret_value)
{
    struct bytes text = string_of(value);
    *ret_value = BYTES_EMPTY;
    if (text.size == 0)
        return json_is_null(value) || json_is_string(value);
    struct buffer data = buffer_over(arena_alloc(arena, text.size), text.size);
    bool valid = base64_decode(text, BASE64_STANDARD, &data);
    *ret_value = buffer_bytes(&data);
    return valid;
}

/* --- Names ------------------------------------------------------------------------------------ */

static void take_name(struct source *source, struct bytes key, struct keyspace *names)
{
    struct bytes known;
    if (key.size == 0 || !bytes_begin(key, source->prefix))
        fail_foreign(source, "its list has an entry that is no key under the prefix");
    else if (key.size > CONSUL_KEY_MAX && !source->answered)
        check_finding(source->import, FINDING_PROBLEM, "key_size", KEY_TOO_LONG, QUOTED(key),
                      key.size, CONSUL_KEY_MAX);
    else if (key.size > CONSUL_KEY_MAX)
        import_fail(source->import, EXIT_CODE_FAILED, KEY_TOO_LONG, QUOTED(key), key.size,
                    CONSUL_KEY_MAX);
    else if (keyspace_get(names, key, &known)) /* they differ only in what JSON cannot show */
        import_fail(source->import, EXIT_CODE_FAILED, SOURCE_NOT_UTF8, QUOTED(key));
    else
        keyspace_put(names, key, BYTES_EMPTY);
}

static bool take_index(const struct http_reply *reply, uint64_t *ret_index)
{
    struct bytes field;
    (void)http_reply_field(reply, "x-consul-index", &field);
    struct reader digits = reader_of(field);
    *ret_index = read_digits(&digits, 10, UINT64_MAX);
    return reader_done(&digits);
}

/* Consul gives that index for a key that does not exist. */
uint64_t source_last_index(struct source *source)
{
    uint64_t index;
    if (!going(source))
        return 0;
    const struct http_reply *reply =
        get(source, "/v1/kv/", source->prefix, "synod-import-probe?consistent");
    if (status_of(reply) != 200 && status_of(reply) != 404)
        fail_request(source, reply);
    return status_of(reply) == 404 && take_index(reply, &index) ? index : 0;
}

uint64_t source_list(struct source *source, struct keyspace *ret_names)
{
    uint64_t index;
    if (!going(source))
        return 0;
    const struct http_reply *reply = get(source, "/v1/kv/", source->prefix, "?keys&consistent");
    if (status_of(reply) != 200 && status_of(reply) != 404) {
        fail_request(source, reply);
        return 0;
    }
    json_t *list = reply->status == 200 ? parse(reply) : json_array();
    if (!take_index(reply, &index))
        fail_foreign(source, "there is no X-Consul-Index");
    else if (!json_is_array(list))
        fail_foreign(source, "its list of keys is malformed or truncated");
    for (size_t i = 0; going(source) && i < json_array_size(list); i++)
        take_name(source, string_of(json_array_get(list, i)), ret_names);
    json_decref(list);
    source->answered = true;
    return index;
}

/* --- Values ----------------------------------------------------------------------------------- */

/* The operations of a transaction. Each reads the key of an entry. */
struct batch {
    struct consul_entry *entries[SOURCE_BATCH_MAX];
    size_t count;
};

static struct bytes encode_batch(const struct batch *batch, struct arena *arena)
{
    size_t capacity = 4;
    for (size_t i = 0; i < batch->count; i++)
        capacity += 64 + 6 * batch->entries[i]->key.size; /* an escape has 6 bytes */
    struct text text = text_of(arena_alloc(arena, capacity), capacity);
    for (size_t i = 0; i < batch->count; i++) {
        text_add(&text, i == 0 ? "[" : ",");
        text_add(&text, "{\"KV\":{\"Verb\":\"get\",\"Key\":");
        text_json(&text, batch->entries[i]->key);
        text_add(&text, "}}");
    }
    text_add(&text, "]");
    return bytes_of(text.data, text.size);
}

/* Results are in the order of the operations, but ACLs may have removed some. */
static bool take_results(const struct batch *batch, const json_t *results, struct arena *arena)
{
    size_t next = 0;
    for (size_t i = 0; i < json_array_size(results); i++) {
        const json_t *found = json_object_get(json_array_get(results, i), "KV");
        struct bytes key = string_of(json_object_get(found, "Key"));
        while (next < batch->count && !bytes_equal(batch->entries[next]->key, key))
            next++;
        if (next == batch->count)
            return false;
        struct consul_entry *entry = batch->entries[next++];
        entry->session = arena_copy(arena, string_of(json_object_get(found, "Session")));
        if (!value_of(json_object_get(found, "Value"), arena, &entry->value) ||
            !number_of(json_object_get(found, "Flags"), &entry->flags) ||
            !number_of(json_object_get(found, "ModifyIndex"), &entry->modify_index))
            return false;
    }
    return json_is_array(results) || json_is_null(results);
}

/* Removes the operations that failed, so that the others can run. False: none is named. */
static bool drop_failed(struct batch *batch, const json_t *errors)
{
    size_t before = batch->count;
    for (size_t i = 0; i < json_array_size(errors); i++) {
        uint64_t index;
        if (number_of(json_object_get(json_array_get(errors, i), "OpIndex"), &index) &&
            index < before)
            batch->entries[index] = NULL;
    }
    batch->count = 0;
    for (size_t i = 0; i < before; i++) {
        if (batch->entries[i] != NULL)
            batch->entries[batch->count++] = batch->entries[i];
    }
    return batch->count < before;
}

/* False: it failed, and a smaller batch may succeed. */
static bool run_batch(struct source *source, struct batch *batch, struct arena *arena)
{
    for (unsigned attempt = 0; going(source) && batch->count > 0;) {
        const struct http_reply *reply =
            send_once(source, "/v1/txn", BYTES_EMPTY, "?consistent", encode_batch(batch, arena));
        unsigned status = status_of(reply);
        if (status == 200 || status == 409) {
            json_t *root = parse(reply);
            if (status == 200 ? !take_results(batch, json_object_get(root, "Results"), arena)
                              : !drop_failed(batch, json_object_get(root, "Errors")))
                fail_foreign(source, "the result of a transaction is malformed or truncated");
            json_decref(root);
            batch->count = status == 200 ? 0 : batch->count;
        } else if (batch->count > 1 && (reply->outcome == HTTP_OUTCOME_TOO_LARGE || status == 413 ||
                                        status == 429 || status >= 500)) {
            return false;
        } else if (!retries(source, reply, ++attempt)) {
            fail_request(source, reply);
        }
    }
    return true;
}

size_t source_read(struct source *source, const struct bytes *keys, size_t count,
                   struct arena *arena, struct consul_entry *ret_entries)
{
    for (;;) {
        struct batch batch = {.count = 0};
        size_t taken = 0;
        for (size_t size = 0; taken < min_u64(count, source->batch_max) && size < REQUEST_BYTES;
             taken++) {
            ret_entries[taken] = (struct consul_entry){.key = keys[taken]};
            batch.entries[batch.count++] = &ret_entries[taken];
            size += keys[taken].size;
        }
        if (run_batch(source, &batch, arena)) {
            source->batch_max += source->batch_max < SOURCE_BATCH_MAX;
            return going(source) ? taken : 0;
        }
        source->batch_max = (uint32_t)taken / 2;
    }
}

/* --- ACLs ------------------------------------------------------------------------------------- */

bool source_shows_all(struct source *source)
{
    const struct http_reply *reply = get(source, "/v1/acl/token/self", BYTES_EMPTY, "?consistent");
    source->acls = source->filtered || status_of(reply) != 401 ||
                   !bytes_begin(buffer_bytes(&reply->body), bytes_text("ACL support disabled"));
    if (source->filtered || status_of(reply) != 200)
        return !source->acls;
    json_t *token = parse(reply);
    const json_t *policies = json_object_get(token, "Policies");
    bool manages = false;
    for (size_t i = 0; i < json_array_size(policies); i++)
        manages |= bytes_is(string_of(json_object_get(json_array_get(policies, i), "ID")),
                            MANAGEMENT_POLICY);
    json_decref(token);
    return manages;
}

/* --- What stays behind ------------------------------------------------------------------------ */

/* NULL if the source lacks this API, or after a finding. */
static json_t *get_list(struct source *source, const char *path, enum risk risk)
{
    bool filtered = source->filtered; /* it is about keys */
    if (!going(source))
        return NULL;
    const struct http_reply *reply =
        send_once(source, path, BYTES_EMPTY, "?consistent", BYTES_EMPTY);
    unsigned status = status_of(reply);
    json_t *list = status == 200 ? parse(reply) : NULL;
    source->filtered = filtered;
    if (list == NULL && status != 404 && status != 501)
        check_risk(source->import, risk,
                   "%s could not be read, so external services or prepared queries may stay "
                   "behind unnoticed: check the source's health, and use a management token",
                   path);
    return list;
}

/* A node is external if it has no agent, which would report a serfHealth. */
static void check_external_nodes(struct source *source)
{
    json_t *checks = get_list(source, "/v1/health/state/any", RISK_EXTERNAL_SERVICES);
    json_t *nodes =
        checks != NULL ? get_list(source, "/v1/catalog/nodes", RISK_EXTERNAL_SERVICES) : NULL;
    struct keyspace *agents = keyspace_new(session_mem());
    struct bytes example = BYTES_EMPTY;
    uint64_t count = 0;
    for (size_t i = 0; i < json_array_size(checks); i++) {
        const json_t *check = json_array_get(checks, i);
        if (bytes_is(string_of(json_object_get(check, "CheckID")), "serfHealth"))
            keyspace_put(agents, string_of(json_object_get(check, "Node")), BYTES_EMPTY);
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        struct bytes name = string_of(json_object_get(json_array_get(nodes, i), "Node"));
        if (name.size > 0 && !keyspace_get(agents, name, &(struct bytes){0}) && count++ == 0)
            example = name;
    }
    if (count > 0)
        check_risk(source->import, RISK_EXTERNAL_SERVICES,
                   "external services are not copied, and no agent registers them again "
                   "(%" PRIu64
                   " node%s, such as %s): register them in this cluster after the import, with PUT "
                   "/v1/catalog/register",
                   count, count == 1 ? "" : "s", check_name(example).text);
    keyspace_free(agents);
    json_decref(nodes);
    json_decref(checks);
}

void source_check_leftovers(struct source *source)
{
    if (source->prefix.size > 0)
        return;
    check_external_nodes(source);
    json_t *queries = get_list(source, "/v1/query", RISK_PREPARED_QUERIES);
    if (json_array_size(queries) > 0)
        check_risk(source->import, RISK_PREPARED_QUERIES,
                   "Synod has no prepared queries, and the source has %zu: change their clients "
                   "to look up the service itself",
                   json_array_size(queries));
    json_decref(queries);
}
