/* synod.v1.ConsulImport: the keys that `synod import consul` writes and then verifies. It does not
 * need Consul's HTTP listener. */
#include "front/synod/internal.h"
#include "service/consul/read.h"

#define PAGE_BYTES ((size_t)1024 * 1024) /* a page ends with the key that reaches this size */
#define PAGE_KEYS_MAX 4096u

static void call_raise_index(struct call *call, const void *message)
{
    const Synod__V1__RaiseIndexRequest *request = message;
    const struct command command = {.kind = COMMAND_CONSUL_RAISE_INDEX,
                                    .payload = CONSUL_PAYLOAD(.index = request->index)};
    call_submit(call, &command, reply_empty);
}

/* The operations are unconditional, so none can fail by itself. */
static void call_write_keys(struct call *call, const void *message)
{
    const Synod__V1__WriteKeysRequest *request = message;
    struct consul_op ops[CONSUL_OPS_MAX];
    if (!call_require(call, request->n_keys > 0 && request->n_keys <= CONSUL_OPS_MAX,
                      "synod: a WriteKeys request must have from 1 to 128 keys"))
        return;
    for (size_t i = 0; i < request->n_keys; i++) {
        const Synod__V1__ConsulKey *key = request->keys[i];
        ops[i] = (struct consul_op){.verb = key->gone ? CONSUL_DELETE : CONSUL_SET,
                                    .key = message_bytes(key->key),
                                    .value = key->gone ? BYTES_EMPTY : message_bytes(key->value),
                                    .flags = key->flags};
    }
    const struct command command = {
        .kind = COMMAND_CONSUL_KV,
        .payload = CONSUL_PAYLOAD(.ops = ops, .ops_count = (uint32_t)request->n_keys)};
    call_submit(call, &command, reply_empty);
}

static void call_read_keys(struct call *call, const void *message)
{
    const Synod__V1__ReadKeysRequest *request = message;
    Synod__V1__ReadKeysResponse response = SYNOD__V1__READ_KEYS_RESPONSE__INIT;
    struct arena *arena = &call->front->arena;
    struct consul_cursor cursor = consul_entries_after(
        front_machine(call->front), message_bytes(request->prefix), message_bytes(request->after));
    struct consul_entry entry;
    size_t size = 0;
    response.keys = arena_alloc(arena, PAGE_KEYS_MAX * sizeof(Synod__V1__ConsulKey *));
    while (response.n_keys < PAGE_KEYS_MAX && size < PAGE_BYTES &&
           consul_entries_next(&cursor, &entry)) {
        Synod__V1__ConsulKey *key = message_new(arena, &synod__v1__consul_key__descriptor);
        key->key = message_data(entry.key);
        key->value = message_data(entry.value);
        key->flags = entry.flags;
        key->modify_index = entry.modify_index;
        response.keys[response.n_keys++] = key;
        size += entry.key.size + entry.value.size;
    }
    response.more = cursor.more;
    response.raised_index = consul_indexes(front_machine(call->front))->bump;
    response.index =
        consul_prefix_index(front_machine(call->front), message_bytes(request->prefix));
    response.value_bytes_max = call->front->config.editing.consul_bytes_max;
    call_reply(call, &response.base);
}

const struct method consul_import_methods[] = {
    {"RaiseIndex", NULL, ACCESS_ROOT, .fresh = true, .request = call_raise_index},
    {"WriteKeys", NULL, ACCESS_ROOT, .fresh = true, .request = call_write_keys},
    {"ReadKeys", NULL, ACCESS_ROOT, .fresh = true, .request = call_read_keys},
    {0},
};
