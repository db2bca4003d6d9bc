/* The direct clients of a key prefix (direct.h). It sees the keys that the fence is asked about. */
#include "front/server/call.h"

#define OBSERVE_MS 10000U

struct direct_clients *direct_clients_of(struct front *front)
{
    if (front->direct == NULL) {
        front->direct = mem_zero(front->mem, sizeof *front->direct);
        list_init(&front->direct->leases.all);
    }
    return front->direct;
}

void direct_observe(struct front *front, struct bytes prefix)
{
    struct direct_clients *direct = direct_clients_of(front);
    direct->until_ms = uv_now(front->loop) + OBSERVE_MS;
    direct->count = 0;
    direct->prefix_size = bytes_copy(direct->prefix, prefix).size;
    front->fence_digest++; /* so that open watches ask the fence again */
}

void direct_note_range(const struct call *call, const struct key_range *range)
{
    struct direct_clients *direct = call->front->direct;
    struct bytes prefix = bytes_of(direct->prefix, direct->prefix_size);
    if (uv_now(call->front->loop) >= direct->until_ms || direct->count == DIRECT_CLIENTS_MAX ||
        bytes_begin(buffer_bytes(&call->stream.scope), prefix) || !fence_overlaps(range, prefix))
        return;
    struct load_name *host = &direct->clients[direct->count].host;
    struct load_name *user = &direct->clients[direct->count].user;
    load_name_set(host, bytes_text(call->stream.session->remote));
    load_name_set(user, call_user(call));
    for (uint32_t i = 0; i < direct->count; i++) {
        if (bytes_equal(load_name_bytes(&direct->clients[i].host), load_name_bytes(host)) &&
            bytes_equal(load_name_bytes(&direct->clients[i].user), load_name_bytes(user)))
            return;
    }
    direct->count++;
}

void direct_note_command(const struct call *call, const struct command *command)
{
    struct command storage;
    if (uv_now(call->front->loop) >= call->front->direct->until_ms)
        return;
    const struct command *op = command_operation(command, &storage);
    if (op == NULL)
        return;
    if (op->kind == COMMAND_PUT)
        direct_note_range(call, &(struct key_range){.key = op->put.key});
    else if (op->kind == COMMAND_DELETE)
        direct_note_range(call, &op->delete.range);
    else if (op->kind == COMMAND_RANGE)
        direct_note_range(call, &op->range.range);
    for (uint32_t i = 0; op->kind == COMMAND_TXN && i < op->txn.compares_count; i++)
        direct_note_range(call, &op->txn.compares[i].range);
    for (uint32_t i = 0; op->kind == COMMAND_TXN && i < txn_size(&op->txn); i++)
        direct_note_command(call, txn_at(&op->txn, i));
}

void direct_free(struct front *front)
{
    if (front->direct == NULL)
        return;
    lease_uses_release(front, &front->direct->leases);
    mem_free(front->mem, front->direct, sizeof *front->direct);
}
