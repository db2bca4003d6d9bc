/* /v1/txn: several operations on keys, atomically. */
#include "front/consul/api.h"

#include "front/consul/decode.h"
#include "front/consul/encode.h"

#define RESULT_OVERHEAD 192U /* the JSON of an entry, without its key and value */

struct transaction {
    struct consul_op ops[CONSUL_OPS_MAX];
    uint32_t count;
    bool writes;
};

static struct consul_op decode_op(struct decoder *d, json_t *object)
{
    struct bytes verb = decode_string(d, object, "Verb");
    struct consul_op op = {.key = decode_string(d, object, "Key"),
                           .value = decode_base64(d, object, "Value"),
                           .session = decode_string(d, object, "Session"),
                           .flags = decode_number(d, object, "Flags", UINT64_MAX),
                           .index = decode_number(d, object, "Index", UINT64_MAX)};
    while (op.verb < CONSUL_UNKNOWN && !bytes_is(verb, consul_verb_names[op.verb]))
        op.verb++;
    if (op.verb > CONSUL_UNLOCK)
        op.value = op.verb == CONSUL_UNKNOWN ? verb : BYTES_EMPTY;
    return op;
}

/* False: the call has failed. */
static bool decode_transaction(struct decoder *d, struct transaction *txn)
{
    static const char *const catalog[] = {"Node", "Service", "Check", "Session"};
    json_t *array = decode_root(d, JSON_ARRAY);
    size_t size = json_array_size(array);
    bool of_catalog = false;
    txn->count = 0;
    txn->writes = false;
    for (size_t i = 0; i < size && i < CONSUL_OPS_MAX; i++) {
        json_t *element = decode_as(d, json_array_get(array, i), JSON_OBJECT, "an operation");
        json_t *op = decode_field(d, element, "KV", JSON_OBJECT);
        for (size_t k = 0; k < COUNT_OF(catalog); k++)
            of_catalog |= decode_field(d, element, catalog[k], JSON_OBJECT) != NULL;
        if (op == NULL)
            continue;
        txn->ops[txn->count] = decode_op(d, op);
        txn->writes |= txn->ops[txn->count++].verb < CONSUL_GET;
    }
    if (!decode_ok(d, "Failed to parse body: "))
        return false;
    if (size > CONSUL_OPS_MAX) {
        char text[96];
        snprintf(text, sizeof text, "Transaction contains too many operations (%zu > %u)", size,
                 CONSUL_OPS_MAX);
        return query_fail(d->query, ERROR_413, text);
    }
    return !of_catalog ||
           query_fail(d->query, ERROR_501,
                      "Synod implements only KV operations in transactions. Use /v1/catalog or "
                      "/v1/session for the others.");
}

/* --- Results ---------------------------------------------------------------------------------- */

static void encode_error(struct json *out, uint32_t index, struct bytes what)
{
    /* The first error also opens the response. */
    json_raw(out, NULL, out->comma ? "{" : "{\"Results\":null,\"Errors\":[{");
    json_u64(out, "OpIndex", index);
    json_str(out, "What", what);
    json_object_end(out);
}

/* Writes the errors that Consul finds before it runs anything. False: there are some. */
static bool precheck(struct query *query, const struct transaction *txn, struct json *out)
{
    struct authority authority = query_authority(query);
    for (uint32_t i = 0; i < txn->count; i++) {
        const struct consul_op *op = &txn->ops[i];
        if (op->key.size == 0 && op->verb != CONSUL_DELETE_TREE)
            encode_error(out, i, bytes_text("Must provide key"));
        else if (consul_authorize_op(&authority, &query->call->who, op) != REFUSAL_NONE)
            encode_error(out, i, bytes_text("Permission denied"));
    }
    json_raw(out, NULL, out->comma ? "]" : "");
    return !out->comma; /* nothing was written */
}

/* Returns the status. The object stays open. */
static unsigned encode_result(struct query *query, const struct consul_result *result,
                              struct json *out)
{
    if (result->failures_count > 0) {
        struct buffer what = query_buffer(query);
        for (uint32_t i = 0; i < result->failures_count; i++) {
            buffer_clear(&what);
            explain_failure(&what, &result->failures[i]);
            encode_error(out, result->failures[i].op_index, buffer_bytes(&what));
        }
        buffer_release(&what);
        json_array_end(out);
        return 409;
    }
    json_raw(out, NULL, "{\"Results\":[");
    for (uint32_t i = 0; i < result->entries_count; i++) {
        json_object_begin(out, NULL);
        json_key(out, bytes_text("KV"));
        encode_entry(out, &result->entries[i]);
        json_object_end(out);
    }
    json_raw(out, NULL, "],\"Errors\":null");
    return 200;
}

/* --- Running ---------------------------------------------------------------------------------- */

static unsigned run_reads(struct query *query, const struct transaction *txn, struct json *out)
{
    struct consul_command command = {.ops = txn->ops, .ops_count = txn->count};
    struct consul_result result;
    if (!precheck(query, txn, out))
        return 409;
    if (!call_passes(query->call,
                     consul_read_ops(query_machine(query), &command, query_arena(query), &result)))
        return 0;
    return encode_result(query, &result, out);
}

/* The body is decoded again, because only its bytes are kept while the read waits. */
static unsigned get(struct query *query, struct json *out)
{
    struct decoder decoder = decoder_of(query, query->body);
    struct transaction txn;
    unsigned status = decode_transaction(&decoder, &txn) ? run_reads(query, &txn, out) : 0;
    decoder_release(&decoder);
    json_u64(out, "Index", 0);
    json_u64(out, "LastContact", query_last_contact_ms(query) * MILLISECOND);
    json_bool(out, "KnownLeader", query_knows_leader(query));
    json_raw(out, NULL, "\"ConsistencyLevel\":\"\"}");
    return status;
}

static void on_applied(struct query *query, const struct consul_result *result)
{
    struct buffer out = query_buffer(query);
    struct json json = json_into(&out);
    unsigned status = encode_result(query, result, &json);
    json_object_end(&json);
    query_respond(query, status, &out);
}

static uint64_t result_size(struct bytes key, struct bytes value)
{
    return RESULT_OVERHEAD + key.size + value.size * 4 / 3;
}

/* Estimates the response from the local state. A transaction may read what it or a competing one
 * writes, so one that reads also expects its own size. */
static uint64_t response_size(const struct query *query, const struct transaction *txn)
{
    const struct machine *machine = query_machine(query);
    uint64_t size = 0;
    bool reads = false;
    for (const struct consul_op *op = txn->ops; op < txn->ops + txn->count; op++) {
        struct consul_entry entry;
        bool gets = op->verb == CONSUL_GET || op->verb == CONSUL_GET_OR_EMPTY;
        bool found = gets && consul_entry(machine, op->key, &entry);
        size += result_size(op->key, found ? entry.value : BYTES_EMPTY);
        reads |= gets || op->verb == CONSUL_GET_TREE;
        if (op->verb != CONSUL_GET_TREE)
            continue;
        struct consul_cursor cursor = consul_entries(machine, op->key);
        while (size <= CONSUL_RESULTS_MAX && consul_entries_next(&cursor, &entry))
            size += result_size(entry.key, entry.value);
    }
    return size + (reads ? query->body.size : 0);
}

static void put_again(struct call *call)
{
    struct query *query = call->state;
    if (!query_identify(query))
        return;
    struct decoder decoder = decoder_of(query, query->body);
    query->endpoint->put(query, &decoder);
    decoder_release(&decoder);
}

/* Waiting for the output budget reveals something about the data, so permissions come first. */
static void put(struct query *query, struct decoder *body)
{
    struct transaction txn;
    if (body->body.size > query->api->config.value_bytes_max) {
        (void)query_fail_size(query, body->body.size);
        return;
    }
    if (!decode_transaction(body, &txn))
        return;
    if (txn.count > 0)
        meter_key(query->call, &query->call->meter, LOAD_CONSUL, txn.ops[0].key);
    if (!txn.writes) {
        if (query_read_options(query))
            query_read(query);
        return;
    }
    struct buffer errors = query_buffer(query);
    struct json json = json_into(&errors);
    if (precheck(query, &txn, &json)) {
        buffer_release(&errors);
        if (!call_reserve(query->call, response_size(query, &txn))) {
            query->call->again = put_again;
            return;
        }
        query_submit(query, COMMAND_CONSUL_KV,
                     &(struct consul_command){.ops = txn.ops, .ops_count = txn.count}, on_applied);
        return;
    }
    json_object_end(&json);
    query_respond(query, 409, &errors);
}

const struct endpoint consul_txn_endpoints[] = {
    {"txn", .get = get, .put = put, .reads_by_put = true},
    {0},
};
