/* /v1/kv: one key, or the keys under a prefix. */
#include "front/consul/api.h"

#include "front/consul/decode.h"
#include "front/consul/encode.h"

#define PARAMETERS_MAX 64u /* that an error text repeats */

/* --- Reading ---------------------------------------------------------------------------------- */

static bool prepare(struct query *query)
{
    query->wait.prefix = query_has(query, "recurse") || query_has(query, "keys");
    return query->wait.prefix || query->name.size > 0 ||
           query_fail(query, ERROR_400, "Missing key name");
}

/* Lists are filtered instead. */
static bool admits(struct query *query)
{
    return query->wait.prefix || query_sees(query, CONSUL_RESOURCE_KEY, query->name) ||
           query_deny(query);
}

/* An emptied prefix is like one that never had keys, so it wakes for the nearest keys. In Consul
 * that holds at once if a shorter prefix was deleted, and otherwise when the tombstones expire.
 * Synod's tombstones record neither the deleted prefix nor a time. */
static uint64_t index_of(const struct query *query)
{
    const struct machine *machine = query_machine(query);
    if (query->wait.prefix && !consul_entries(machine, query->name).more)
        return consul_indexes(machine)->keys;
    return query->wait.prefix ? directory_prefix_index(query->api->directory, machine, query->name)
                              : consul_key_index(machine, query->name);
}

/* The key up to the end of the first separator after the prefix. */
static struct bytes cut_at(struct bytes key, size_t prefix_size, struct bytes separator)
{
    const uint8_t *found = separator.size == 0
                               ? NULL
                               : memmem(key.data + prefix_size, key.size - prefix_size,
                                        separator.data, separator.size);
    return found == NULL ? key : bytes_of(key.data, (size_t)(found - key.data) + separator.size);
}

/* The entries under the prefix that follow all keys in the folder. */
static struct consul_cursor skip_folder(const struct query *query, struct bytes folder)
{
    uint8_t last[CONSUL_KEY_MAX];
    memset(last, UINT8_MAX, sizeof last);
    (void)bytes_copy(last, folder);
    return consul_entries_after(query_machine(query), query->name, bytes_of(last, sizeof last));
}

static unsigned get_prefix(struct query *query, struct json *out)
{
    struct consul_cursor cursor = consul_entries(query_machine(query), query->name);
    bool names = query_has(query, "keys");
    struct bytes separator;
    struct bytes last = BYTES_EMPTY;
    if (!query_value(query, "seperator", &separator)) /* Consul's first spelling */
        (void)query_value(query, "separator", &separator);
    json_array_begin(out, NULL);
    for (struct consul_entry entry; !out->failed && consul_entries_next(&cursor, &entry);) {
        struct bytes name = names ? cut_at(entry.key, query->name.size, separator) : entry.key;
        bool listed = bytes_equal(name, last);
        if (listed)
            cursor = skip_folder(query, name);
        if (listed || !query_sees(query, CONSUL_RESOURCE_KEY, entry.key))
            continue;
        if (names)
            json_str(out, NULL, name);
        else
            encode_entry(out, &entry);
        last = name;
    }
    json_array_end(out);
    if (last.size > 0 || (names && query->name.size == 0))
        return 200;
    buffer_clear(out->out);
    return 404;
}

static unsigned get(struct query *query, struct json *out)
{
    struct consul_entry entry;
    if (query->wait.prefix)
        return get_prefix(query, out);
    if (!consul_entry(query_machine(query), query->name, &entry))
        return 404;
    query->plain_text = query_has(query, "raw");
    if (query->plain_text) {
        buffer_append(out->out, entry.value);
        return 200;
    }
    json_array_begin(out, NULL);
    encode_entry(out, &entry);
    json_array_end(out);
    return 200;
}

/* --- Writing ---------------------------------------------------------------------------------- */

static struct bytes name_of(struct bytes parameter)
{
    return bytes_cut(&parameter, '=');
}

static int compare_parameters(const void *a, const void *b, const void *context)
{
    (void)context;
    return bytes_compare(name_of(*(const struct bytes *)a), name_of(*(const struct bytes *)b));
}

/* Like Consul, repeats the parameters in sorted order. The token is left out. */
static void fail_conflict(struct query *query)
{
    struct bytes parameters[PARAMETERS_MAX];
    struct bytes scratch[PARAMETERS_MAX];
    size_t count = 0;
    for (struct bytes rest = query->parameters; rest.size > 0 && count < PARAMETERS_MAX;) {
        parameters[count] = bytes_cut(&rest, '&');
        count += parameters[count].size > 0 && !bytes_is(name_of(parameters[count]), "token");
    }
    sort_stable(parameters, scratch, count, sizeof *parameters, compare_parameters, NULL);
    struct buffer text = query_buffer(query);
    for (size_t i = 0; i < count; i++) {
        consul_format(&text, i == 0 ? "Conflicting flags: %s" : "&%s", parameters[i]);
        buffer_text(&text, name_of(parameters[i]).size == parameters[i].size ? "=" : "");
    }
    (void)query_fail_buffer(query, ERROR_400, &text);
}

static bool read_number(struct query *query, const char *name, uint64_t *ret_number)
{
    struct bytes value;
    if (!query_value(query, name, &value))
        return true;
    struct reader r = reader_of(value);
    *ret_number = read_digits(&r, 10, UINT64_MAX);
    if (reader_done(&r))
        return true;
    size_t digits = 0;
    while (digits < value.size && value.data[digits] >= '0' && value.data[digits] <= '9')
        digits++;
    return query_fail_with(query, ERROR_500,
                           digits > 0 && digits == value.size
                               ? "strconv.ParseUint: parsing %q: value out of range"
                               : "strconv.ParseUint: parsing %q: invalid syntax",
                           value);
}

/* A bad session is an error. Any other failure is the answer "false". */
static void on_applied(struct query *query, const struct consul_result *result)
{
    if (result->failures_count == 0 || result->failures[0].cause < CONSUL_CAUSE_SESSION_EMPTY) {
        respond_success(query, result);
        return;
    }
    struct buffer text = query_buffer(query);
    explain_failure(&text, &result->failures[0]);
    (void)query_fail_buffer(query, ERROR_500, &text);
}

static void submit(struct query *query, const struct consul_op *op)
{
    query_submit(query, COMMAND_CONSUL_KV, &(struct consul_command){.ops = op, .ops_count = 1},
                 on_applied);
}

static void put(struct query *query, struct decoder *body)
{
    struct consul_op op = {.verb = CONSUL_SET, .key = query->name, .value = body->body};
    struct bytes released;
    bool compares = query_has(query, "cas");
    bool acquires = query_value(query, "acquire", &op.session);
    bool releases = query_value(query, "release", &released);
    if (!query_read_options(query))
        return;
    op.verb = compares   ? CONSUL_CAS
              : acquires ? CONSUL_LOCK
              : releases ? CONSUL_UNLOCK
                         : CONSUL_SET;
    op.session = releases ? released : op.session;
    if (op.key.size == 0)
        (void)query_fail(query, ERROR_400, "Missing key name");
    else if (compares + acquires + releases > 1)
        fail_conflict(query);
    else if (!read_number(query, "flags", &op.flags) || !read_number(query, "cas", &op.index))
        return;
    else if (op.value.size > query->api->config.value_bytes_max)
        (void)query_fail_size(query, op.value.size);
    else
        submit(query, &op);
}

static void delete_keys(struct query *query, struct decoder *body)
{
    bool recurses = query_has(query, "recurse");
    bool compares = query_has(query, "cas");
    struct consul_op op = {.key = query->name};
    (void)body;
    if (!query_read_options(query))
        return;
    op.verb = recurses ? CONSUL_DELETE_TREE : compares ? CONSUL_DELETE_CAS : CONSUL_DELETE;
    if (recurses && compares)
        fail_conflict(query);
    else if (!recurses && op.key.size == 0)
        (void)query_fail(query, ERROR_400, "Missing key name");
    else if (read_number(query, "cas", &op.index))
        submit(query, &op);
}

const struct endpoint consul_kv_endpoints[] = {
    {"kv/", .get = get, .put = put, .delete = delete_keys, .prepare = prepare, .admits = admits,
     .index = index_of, .topic = CONSUL_TOPIC_KEY},
    {0},
};
