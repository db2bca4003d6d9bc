/* Refuses calls for keys that have moved, or are moving, to another cluster. The replicated record
 * of those prefixes is the fence (machine/fence.h). A call from a proxy is also checked by its
 * scope, the prefix that the proxy serves. Open streams are checked again when the fence
 * changes. */
#include "front/server/call.h"

/* A call that names a marked lease also touches the prefix of that mark. */
enum refusal call_fence_scope(const struct call *call, bool writes)
{
    const struct front *front = call->front;
    bool bound = call->stream.scoped || call->stream.foreign_lease != 0;
    if (!bound || front->replica == NULL || call_method(call)->unfenced)
        return REFUSAL_NONE;
    enum refusal refusal = fence_mark(front_machine(front), call->stream.foreign_lease, writes);
    if (refusal != REFUSAL_NONE || !call->stream.scoped)
        return refusal;
    return fence_scope(front_machine(front), buffer_bytes(&call->stream.scope), writes);
}

enum refusal call_fence_range(const struct call *call, const struct key_range *range)
{
    enum refusal refusal = call_fence_scope(call, false);
    if (refusal != REFUSAL_NONE || call_method(call)->unfenced)
        return refusal;
    if (call->front->direct != NULL)
        direct_note_range(call, range);
    return fence_read(front_machine(call->front), range);
}

enum refusal call_fence_command(struct call *call, const struct command *command)
{
    struct front *front = call->front;
    call->stream.foreign_lease =
        fence_foreign_lease(command, buffer_bytes(&call->stream.scope), &front->arena);
    if (front->direct != NULL)
        direct_note_command(call, command);
    if (!fence_active(front_machine(front)))
        return REFUSAL_NONE;
    bool writes = command->kind != COMMAND_TXN || !command_txn_read_only(&command->txn);
    enum refusal refusal = call_fence_scope(call, writes);
    if (refusal == REFUSAL_NONE)
        refusal = fence_command(front_machine(front), command, &front->arena);
    return refusal;
}

void front_check_fence(struct front *front)
{
    uint64_t digest = front->replica != NULL ? fence_digest(front_machine(front)) : 0;
    if (digest == front->fence_digest)
        return;
    front->fence_digest = digest;
    list_each (at, &front->lasting) {
        struct call *call = container_of(at, struct call, lasting);
        if (call->finished)
            continue;
        if (call_method(call)->fenced != NULL && call->state != NULL)
            call_method(call)->fenced(call);
        else if (!call->written)
            (void)call_passes(call, call_fence_scope(call, false));
    }
}
