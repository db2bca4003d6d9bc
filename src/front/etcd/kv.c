/* etcd's KV service, except Range (range.c). Writes become replicated commands. Read-only
 * transactions run here on the local state, once the replica has confirmed that it is fresh
 * enough. */
#include "front/etcd/handler.h"

/* --- Put, DeleteRange, Compact ----------------------------------------------------------------*/

#define HEADER_TAG ((1U << 3) | 2U) /* PutResponse.header */
#define HEADER_FIELDS 4U

/* The usual response to a put is only a header. Encoding it here saves 5% of the put's
 * instructions. False: it is too large, and nothing was sent. */
static bool reply_header(struct call *call, int64_t revision)
{
    struct replica_header own = replica_header(call->front->replica);
    const uint64_t fields[HEADER_FIELDS] = {own.cluster, own.member, (uint64_t)revision, own.term};
    uint8_t message[2 + HEADER_FIELDS * (1 + VARINT_SIZE_MAX)];
    size_t size = 2;
    for (uint32_t i = 0; i < HEADER_FIELDS; i++) {
        if (fields[i] == 0)
            continue;
        message[size++] = (uint8_t)((i + 1) << 3);
        size += store_varint(message + size, fields[i]);
    }
    message[0] = HEADER_TAG;
    message[1] = (uint8_t)(size - 2);
    if (size > response_bytes_max(call->front))
        return false;
    uint8_t *at = call_extend_message(call, size);
    if (at != NULL) {
        (void)bytes_copy(at, bytes_of(message, size));
        call_push(call);
    }
    call_finish(call);
    return true;
}

static void reply_result(struct call *call, const struct result *result)
{
    if (call->finished)
        return;
    bool bare = result->kind == COMMAND_PUT && !result->put.has_previous;
    if (!bare || !reply_header(call, result->revision))
        reply_at(call, message_result(&call->front->arena, result), result->revision);
}

/* A request that is waiting. Its message follows, and is decoded again when it runs. */
struct waiting {
    size_t size;
    uint8_t message[];
};

static void keep_message(struct call *call, struct bytes message)
{
    struct waiting *wait = call_state(call, sizeof *wait + message.size);
    wait->size = bytes_copy(wait->message, message).size;
}

static void write_again(struct call *call)
{
    const struct waiting *wait = call->state;
    call_method(call)->message(call, bytes_of(wait->message, wait->size));
}

static void submit_write(struct call *call, const struct command *command, struct bytes message)
{
    if (call_submit_within_budget(call, command, reply_result))
        return;
    if (call->state == NULL)
        keep_message(call, message);
    call->again = write_again;
}

static void call_put(struct call *call, struct bytes message)
{
    struct command command;
    if (call_understands(call, convert_put(message, &command)))
        submit_write(call, &command, message);
}

static void call_delete_range(struct call *call, struct bytes message)
{
    struct command command;
    if (call_understands(call, convert_delete(message, &command)))
        submit_write(call, &command, message);
}

/* `physical` asks to wait until the old versions are removed. Here no new read sees them once the
 * command is applied, and only their memory is freed later, in slices. */
static void call_compact(struct call *call, const void *message)
{
    const Etcdserverpb__CompactionRequest *request = message;
    struct command command = {.kind = COMMAND_COMPACT,
                              .payload = COMPACT_PAYLOAD(.revision = request->revision)};
    /* Before the first compaction, etcd accepts revision 0, which removes nothing. */
    if (request->revision != 0 || store_compacted(front_store(call->front)) > 0)
        call_submit(call, &command, reply_done);
    else if (call_may_submit(call, &command) && call_passes(call, access_command(call, &command)))
        reply_now(call,
                  message_new(&call->front->arena, &etcdserverpb__compaction_response__descriptor));
}

/* --- Txn --------------------------------------------------------------------------------------*/

static bool txn_decode(struct call *call, struct bytes message, struct command *ret_command)
{
    struct front *front = call->front;
    return call_understands(
        call, convert_txn(message, front->config.txn_ops_max, &front->arena, ret_command));
}

/* Runs it on the local state, like a range. False: its response waits for the output budget. */
static bool txn_read(struct call *call, const struct command *command)
{
    struct front *front = call->front;
    struct result result = {.refusal = access_command(call, command)};
    if (result.refusal == REFUSAL_NONE)
        result.refusal = call_fence_command(call, command);
    if (result.refusal == REFUSAL_NONE && !rates_admit(call))
        return true;
    if (result.refusal == REFUSAL_NONE)
        machine_txn_read(front_machine(front), &command->txn, &front->arena,
                         response_bytes_max(front), &result);
    ProtobufCMessage *reply =
        result.refusal == REFUSAL_NONE ? message_result(&front->arena, &result) : NULL;
    if (reply != NULL && !call_await_budget(call, protobuf_c_message_get_packed_size(reply)))
        return false;
    if (read_stands(call, command_txn_serializable(&command->txn)) &&
        call_passes(call, result.refusal))
        reply_at(call, reply, result.revision);
    return true;
}

static void txn_ready(struct call *call)
{
    const struct waiting *wait = call->state;
    struct command command;
    if (txn_decode(call, bytes_of(wait->message, wait->size), &command) &&
        !txn_read(call, &command))
        call->again = txn_ready;
}

static void call_txn(struct call *call, struct bytes message)
{
    struct command command;
    if (!txn_decode(call, message, &command))
        return;
    if (!command_txn_read_only(&command.txn)) {
        submit_write(call, &command, message);
        return;
    }
    if (!call_passes(call, command_check(&command, call->front->config.txn_ops_max)) ||
        !call_passes(call, call_check_corrupt(call)))
        return;
    meter_command(call, &command);
    keep_message(call, message);
    when_readable(call, command_txn_serializable(&command.txn),
                  replica_covers_txn(call->front->replica, &command.txn), txn_ready);
}

#define TOO_MUCH "grpc: trying to send message larger than max; "

/* The catalog's advice is for a range. */
void kv_reword(const struct call *call, enum status status, enum refusal refusal,
               struct failure *failure)
{
    const struct method *method = call_method(call);
    if (status != STATUS_OK || refusal != REFUSAL_READS_TOO_MUCH)
        return;
    if (method->message == call_put)
        failure->text =
            TOO_MUCH "nothing was written: put without prev_kv, and read the previous value first";
    else if (method->message == call_delete_range)
        failure->text = TOO_MUCH "nothing was deleted: delete without the previous values "
                                 "(prev_kv), or a smaller range at a time";
    else if (method->message == call_txn)
        failure->text =
            TOO_MUCH "nothing was changed: leave out prev_kv, give the transaction's ranges a "
                     "limit, compare fewer keys, or read outside the transaction";
}

const struct method kv_methods[] = {
    {"Put", "/v3/kv/put", ACCESS_ASKED, .message = call_put},
    {"Txn", "/v3/kv/txn", ACCESS_ASKED, .message = call_txn},
    {"DeleteRange", "/v3/kv/deleterange", ACCESS_ASKED, .message = call_delete_range},
    {"Compact", "/v3/kv/compaction", ACCESS_ASKED, .unlimited = true, .fresh = true,
     .request = call_compact},
    {0},
};
