/* The KV service but for Range (range.c). Writes become commands; transactions that only read are
 * done here, over the local state, once the replica says that it is fresh enough. */
#include "front/etcd/convert.h"
#include "front/etcd/handlers.h"
#include "front/etcd/message.h"
#include "front/server/call.h"

#include <synod_import.pb-c.h>

/* --- Put, DeleteRange, Compact ----------------------------------------------------------------*/

static void on_put(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    struct front *front = call->front;
    Etcdserverpb__PutResponse reply;
    arena_reset(&front->reply);
    convert_put_result(result, &front->reply, &reply);
    Etcdserverpb__ResponseHeader header = message_header(front, result->revision);
    reply.header = &header;
    call_reply(call, &reply.base);
}

void call_put(struct call *call, struct bytes message)
{
    struct command command;
    if (call_understands(call, convert_put(message, &command)))
        call_submit(call, &command, on_put);
}

static void on_delete(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    struct front *front = call->front;
    Etcdserverpb__DeleteRangeResponse reply;
    arena_reset(&front->reply);
    convert_delete_result(result, &front->reply, &reply);
    Etcdserverpb__ResponseHeader header = message_header(front, result->revision);
    reply.header = &header;
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

void call_delete_range(struct call *call, struct bytes message)
{
    struct command command;
    if (call_understands(call, convert_delete(message, &command)))
        call_submit(call, &command, on_delete);
}

static void on_compacted(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    Etcdserverpb__CompactionResponse reply = ETCDSERVERPB__COMPACTION_RESPONSE__INIT;
    Etcdserverpb__ResponseHeader header = message_header_now(call->front);
    reply.header = &header;
    call_reply(call, &reply.base);
}

/* `physical` asks to wait until the old versions are gone. Here they are gone for every reader when
 * the command is applied; only their memory comes back in slices. */
void call_compact(struct call *call, struct bytes message)
{
    const Etcdserverpb__CompactionRequest *request =
        call_decode(call, &etcdserverpb__compaction_request__descriptor, message);
    if (request == NULL)
        return;
    struct command command = {.kind = COMMAND_COMPACT, .compact = {.revision = request->revision}};
    call_submit(call, &command, on_compacted);
}

/* --- Txn --------------------------------------------------------------------------------------*/

static void txn_reply(struct call *call, const struct result *result)
{
    struct front *front = call->front;
    Etcdserverpb__TxnResponse reply;
    convert_txn_result(result, &front->reply, &reply);
    Etcdserverpb__ResponseHeader header = message_header(front, result->revision);
    reply.header = &header;
    call_reply(call, &reply.base);
    arena_reset(&front->reply);
}

static void on_txn(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    if (call == NULL)
        return;
    arena_reset(&call->front->reply);
    txn_reply(call, result);
}

/* A transaction that only reads; its message follows, and is decoded when its turn has come. */
struct txn_wait {
    bool ready; /* the local state is fresh enough */
    size_t size;
    uint8_t message[];
};

static bool txn_decode(struct call *call, struct bytes message, struct command *ret_command)
{
    struct front *front = call->front;
    return call_understands(
        call, convert_txn(message, front->config.txn_ops_max, &front->arena, ret_command));
}

/* It is done over the local state, as a range is. */
static void txn_read(struct call *call, const struct command *command)
{
    struct front *front = call->front;
    struct result result = {.refusal = access_command(call, command)};
    arena_reset(&front->reply);
    if (result.refusal == REFUSAL_NONE)
        machine_txn_read(replica_machine(front->replica), &command->txn, &front->reply,
                         answer_bytes_max(front), &result);
    if (!call_read_holds(call))
        return;
    call_has_read(call, command_txn_serializable(&command->txn));
    if (result.refusal != REFUSAL_NONE)
        call_refuse(call, result.refusal);
    else
        txn_reply(call, &result);
}

/* At the end of the turn: these answers may be large, and many that come at once take turns. */
void call_txn_woken(struct call *call)
{
    struct front *front = call->front;
    struct txn_wait *wait = call->state;
    struct command command;
    if (wait == NULL || !wait->ready)
        return;
    wait->ready = false;
    front->arena_users++;
    if (txn_decode(call, bytes_of(wait->message, wait->size), &command))
        txn_read(call, &command);
    if (--front->arena_users == 0)
        arena_reset(&front->arena);
}

static void txn_ready(struct call *call)
{
    struct txn_wait *wait = call->state;
    wait->ready = true;
    call_wake(call);
}

static void on_txn_read(struct request *request, enum status status, const struct result *result)
{
    (void)result;
    struct call *call = call_done(request, status);
    if (call != NULL)
        txn_ready(call);
}

static void txn_keep(struct call *call, struct bytes message)
{
    struct txn_wait *wait = call_state(call, sizeof *wait + message.size);
    wait->size = message.size;
    if (message.size > 0)
        memcpy(wait->message, message.data, message.size);
}

void call_txn(struct call *call, struct bytes message)
{
    struct command command;
    if (!txn_decode(call, message, &command))
        return;
    if (!command_txn_read_only(&command.txn)) {
        call_submit(call, &command, on_txn);
        return;
    }
    enum refusal refusal = command_check(&command, call->front->config.txn_ops_max);
    if (refusal == REFUSAL_NONE)
        refusal = call_standing(call);
    if (refusal != REFUSAL_NONE) {
        call_refuse(call, refusal);
        return;
    }
    txn_keep(call, message);
    if (!command_txn_serializable(&command.txn))
        call_read(call, on_txn_read);
    else if (call_recent(call))
        txn_ready(call);
    else
        call_read_recent(call, on_txn_read);
}

/* --- Import.Copy ----------------------------------------------------------------------------- */

static void on_copied(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_written(request, status, result);
    Synod__V1__CopyResponse response = SYNOD__V1__COPY_RESPONSE__INIT;
    if (call != NULL)
        call_reply(call, &response.base);
}

void call_copy(struct call *call, struct bytes message)
{
    const Synod__V1__CopyRequest *request =
        call_decode(call, &synod__v1__copy_request__descriptor, message);
    if (request == NULL)
        return;
    struct arena *arena = &call->front->arena;
    struct kv *changes = arena_alloc(arena, request->n_changes * sizeof *changes);
    struct lease_info *leases = arena_alloc(arena, request->n_leases * sizeof *leases);
    for (size_t i = 0; i < request->n_changes; i++) {
        const Mvccpb__KeyValue *kv = request->changes[i];
        changes[i] = (struct kv){message_bytes(kv->key),
                                 message_bytes(kv->value),
                                 kv->create_revision,
                                 kv->mod_revision,
                                 kv->version,
                                 kv->lease};
    }
    for (size_t i = 0; i < request->n_leases; i++)
        leases[i] =
            (struct lease_info){.id = request->leases[i]->id, .ttl = request->leases[i]->ttl};
    const struct command command = {.kind = COMMAND_COPY,
                                    .copy = {.after = request->after,
                                             .upto = request->upto,
                                             .without_past = request->without_past,
                                             .changes = changes,
                                             .changes_count = (uint32_t)request->n_changes,
                                             .leases = leases,
                                             .leases_count = (uint32_t)request->n_leases}};
    call_submit(call, &command, on_copied);
}
