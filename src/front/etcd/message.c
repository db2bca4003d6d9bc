/* Converts results into etcd's protobuf messages, and sends them with their response headers. */
#include "front/etcd/handler.h"

Mvccpb__KeyValue **message_kvs(struct arena *arena, const struct kv *kvs, size_t count)
{
    Mvccpb__KeyValue **pointers = arena_alloc(arena, count * sizeof(void *));
    Mvccpb__KeyValue *messages = arena_alloc(arena, count * sizeof *messages);
    for (size_t i = 0; i < count; i++) {
        message_kv(&messages[i], &kvs[i]);
        pointers[i] = &messages[i];
    }
    return pointers;
}

/* --- Headers -----------------------------------------------------------------------------------*/

/* In every answer that has one, it is the first field. */
static Etcdserverpb__ResponseHeader **header_of(ProtobufCMessage *message)
{
    const ProtobufCFieldDescriptor *first = message->descriptor->fields;
    ensure(first->descriptor == &etcdserverpb__response_header__descriptor);
    return (void *)((uint8_t *)message + first->offset);
}

ProtobufCMessage *with_header(struct call *call, ProtobufCMessage *message, int64_t revision)
{
    struct replica_header own = replica_header(call->front->replica);
    Etcdserverpb__ResponseHeader *header = &etcd_of(call->front)->header;
    header->cluster_id = own.cluster;
    header->member_id = own.member;
    header->raft_term = own.term;
    header->revision = revision;
    *header_of(message) = header;
    return message;
}

void send_at(struct call *call, ProtobufCMessage *message, int64_t revision)
{
    call_send(call, with_header(call, message, revision), BYTES_EMPTY);
}

void reply_at(struct call *call, ProtobufCMessage *message, int64_t revision)
{
    call_reply(call, with_header(call, message, revision));
}

void reply_now(struct call *call, ProtobufCMessage *message)
{
    reply_at(call, message, revision_now(call));
}

void reply_done(struct call *call, const struct result *result)
{
    (void)result;
    reply_now(call, message_new(&call->front->arena, method_types(call_method(call))->output));
}

/* --- Results -----------------------------------------------------------------------------------*/

/* Fills in whichever of the ResponseOp's four messages matches the result. */
static ProtobufCMessage *operation_fill(struct arena *arena, const struct result *result,
                                        Etcdserverpb__ResponseOp *op)
{
    switch (result->kind) {
    case COMMAND_RANGE:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
        op->response_range = message_new(arena, &etcdserverpb__range_response__descriptor);
        op->response_range->n_kvs = result->range.kvs_count;
        op->response_range->kvs = message_kvs(arena, result->range.kvs, result->range.kvs_count);
        op->response_range->more = result->range.more;
        op->response_range->count = result->range.count;
        return &op->response_range->base;
    case COMMAND_PUT:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT;
        op->response_put = message_new(arena, &etcdserverpb__put_response__descriptor);
        if (result->put.has_previous)
            op->response_put->prev_kv = message_kvs(arena, &result->put.previous, 1)[0];
        return &op->response_put->base;
    case COMMAND_DELETE:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE;
        Etcdserverpb__DeleteRangeResponse *reply = op->response_delete_range =
            message_new(arena, &etcdserverpb__delete_range_response__descriptor);
        reply->deleted = result->delete.deleted;
        reply->n_prev_kvs = result->delete.previous != NULL ? result->delete.previous_count : 0;
        reply->prev_kvs = message_kvs(arena, result->delete.previous, reply->n_prev_kvs);
        return &reply->base;
    default:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN;
        op->response_txn = message_txn(arena, result);
        return &op->response_txn->base;
    }
}

Etcdserverpb__TxnResponse *message_txn(struct arena *arena, const struct result *result)
{
    Etcdserverpb__TxnResponse *txn = message_new(arena, &etcdserverpb__txn_response__descriptor);
    txn->succeeded = result->txn.succeeded;
    txn->n_responses = result->txn.count;
    txn->responses = message_list(arena, &etcdserverpb__response_op__descriptor, txn->n_responses);
    for (size_t i = 0; i < txn->n_responses; i++) {
        const struct result *inner = &result->txn.operations[i];
        /* Inside a transaction a header has the revision and nothing else; it is never absent. */
        Etcdserverpb__ResponseHeader *header =
            message_new(arena, &etcdserverpb__response_header__descriptor);
        header->revision = inner->kind == COMMAND_TXN ? 0 : inner->revision;
        *header_of(operation_fill(arena, inner, txn->responses[i])) = header;
    }
    return txn;
}

ProtobufCMessage *message_result(struct arena *arena, const struct result *result)
{
    Etcdserverpb__ResponseOp unused;
    return operation_fill(arena, result, &unused);
}
