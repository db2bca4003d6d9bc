/* Reads and changes single Consul keys, and destroys sessions, for the dashboard and undo. */
#include "front/synod/internal.h"
#include "service/consul/read.h"

static bool consul_in_use(struct call *call)
{
    if (consul_indexes(front_machine(call->front))->latest == 0)
        call_fail_text(call, GRPC_FAILED_PRECONDITION,
                       "synod: this cluster does not serve Consul's API: see --listen-consul-urls");
    return !call->finished;
}

static void call_get_key(struct call *call, const void *message)
{
    const Synod__V1__GetConsulKeyRequest *request = message;
    Synod__V1__ConsulKeyDetails reply = SYNOD__V1__CONSUL_KEY_DETAILS__INIT;
    const struct authority authority = {.users = front_users(call->front)};
    struct bytes key = message_bytes(request->key);
    const struct machine *machine = front_machine(call->front);
    struct consul_entry entry = {0};
    char session[CONSUL_UUID_TEXT];
    if (!call_passes(call, consul_authorize(&authority, &call->who, CONSUL_RESOURCE_KEY, key,
                                            PERMISSION_READ)))
        return;
    if (!consul_entry(machine, key, &entry) && !request->allow_missing) {
        call_fail_text(call, GRPC_NOT_FOUND, "synod: the key does not exist");
        return;
    }
    reply.value = message_data(entry.value);
    reply.flags = entry.flags;
    reply.create_index = entry.create_index;
    reply.modify_index = entry.modify_index;
    reply.lock_index = entry.lock_index;
    reply.delete_index = consul_delete_index(machine, key);
    reply.forgotten_index = consul_indexes(machine)->floor;
    reply.latest_index = consul_indexes(machine)->latest;
    if (entry.session.size > 0)
        reply.session =
            arena_string(&call->front->arena, consul_uuid_format(entry.session.data, session));
    call_reply(call, &reply.base);
}

static void on_changed(struct call *call, const struct result *result)
{
    if (CONSUL_RESULT(result)->failures_count > 0)
        call_fail_text(call, GRPC_ABORTED,
                       "synod: the key has another index: read it again and retry");
    else
        reply_empty(call, result);
}

static void call_write_key(struct call *call, const void *message)
{
    static const enum consul_verb verbs[] = {CONSUL_CAS, CONSUL_DELETE_CAS, CONSUL_DELETE_TREE};
    const Synod__V1__WriteConsulKeyRequest *request = message;
    uint64_t size_max = call->front->config.editing.consul_bytes_max;
    if (!consul_in_use(call) ||
        !call_require(call, (size_t)request->verb < COUNT_OF(verbs),
                      "synod: the verb must be SET, DELETE or DELETE_TREE") ||
        !call_require(call, request->key.len > 0, "synod: the key must not be empty") ||
        !call_require(call, size_max == 0 || request->value.len <= size_max,
                      "synod: the value is larger than --consul-max-value-bytes"))
        return;
    const struct consul_op op = {.verb = verbs[request->verb],
                                 .key = message_bytes(request->key),
                                 .value = message_bytes(request->value),
                                 .flags = request->flags,
                                 .index = request->index};
    const struct command command = {.kind = COMMAND_CONSUL_KV,
                                    .payload = CONSUL_PAYLOAD(.ops = &op, .ops_count = 1)};
    call->meter.exempt =
        op.verb == CONSUL_DELETE || op.verb == CONSUL_DELETE_CAS || op.verb == CONSUL_DELETE_TREE;
    call_submit(call, &command, on_changed);
}

static void call_destroy_session(struct call *call, const void *message)
{
    const Synod__V1__DestroyConsulSessionRequest *request = message;
    uint8_t id[CONSUL_UUID_SIZE];
    if (!consul_in_use(call) || !call_require(call, consul_uuid_parse(bytes_text(request->id), id),
                                              "synod: the ID of a session is a UUID"))
        return;
    const struct command command = {.kind = COMMAND_CONSUL_SESSION_DESTROY,
                                    .payload = CONSUL_PAYLOAD(.id = bytes_of(id, sizeof id))};
    call_submit(call, &command, on_changed);
}

const struct method consul_editor_methods[] = {
    {"GetKey", "/synod/v1/consul/get-key", ACCESS_USER, .fresh = true, .request = call_get_key},
    {"WriteKey", "/synod/v1/consul/write-key", ACCESS_USER, .fresh = true,
     .request = call_write_key},
    {"DestroySession", "/synod/v1/consul/destroy-session", ACCESS_USER, .fresh = true,
     .unlimited = true, .request = call_destroy_session},
    {0},
};
