/* Protobuf messages of a call, on the core thread: decoding requests and framing responses. */
#include "front/grpc/http2.h"

/* --- Requests ---------------------------------------------------------------------------------*/

bool rpc_decompress(struct call *call, struct bytes compressed, struct buffer *message)
{
    enum status status = gzip_decompress(compressed, message);
    if (status == STATUS_TOO_LARGE) {
        char why[96];
        snprintf(why, sizeof why, "grpc: received message after decompression larger than max %zu",
                 message->limit);
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED, why);
    } else if (status != STATUS_OK) {
        call_fail_text(call, GRPC_INTERNAL,
                       "grpc: failed to decompress the message: invalid gzip data");
    }
    return status == STATUS_OK;
}

bool call_understands(struct call *call, enum status decoded)
{
    if (decoded == STATUS_TOO_LARGE)
        call_refuse(call, REFUSAL_TOO_MANY_OPS);
    else if (decoded != STATUS_OK)
        call_fail_text(call, GRPC_INTERNAL,
                       "grpc: error unmarshalling request: the message is malformed");
    return decoded == STATUS_OK;
}

/* A decoded name or password would end at the NUL, and so become a different one. */
static bool has_text_with_nul(const ProtobufCMessageDescriptor *descriptor, struct bytes message)
{
    struct reader r = reader_of(message);
    struct wire_field seen;
    while (field_next(&r, &seen)) {
        const ProtobufCFieldDescriptor *field =
            protobuf_c_message_descriptor_get_field(descriptor, (unsigned)seen.number);
        if (field != NULL && field->type == PROTOBUF_C_TYPE_STRING && seen.content.size > 0 &&
            memchr(seen.content.data, 0, seen.content.size) != NULL)
            return true;
    }
    return false;
}

void *call_decode(struct call *call, struct bytes message)
{
    const ProtobufCMessageDescriptor *descriptor = method_types(call_method(call))->input;
    if (has_text_with_nul(descriptor, message)) {
        call_fail_text(call, GRPC_INVALID_ARGUMENT,
                       "synod: a name or password contains a NUL byte");
        return NULL;
    }
    void *decoded = message_unpack(&call->front->arena, descriptor, message);
    (void)call_understands(call, decoded != NULL ? STATUS_OK : STATUS_INVALID);
    return decoded;
}

/* --- Responses --------------------------------------------------------------------------------*/

uint8_t *call_extend_message(struct call *call, size_t size)
{
    uint8_t *at = call_extend(call, FRAMING_HEADER_SIZE + size);
    if (at == NULL)
        return NULL;
    framing_header_store(at, (uint32_t)size);
    io_count(&call->front->core, call_method(call), METHOD_SENT, 1);
    return at + FRAMING_HEADER_SIZE;
}

/* `packed` is the encoded size of the message. */
static void call_pack(struct call *call, const ProtobufCMessage *message, size_t packed,
                      struct bytes fields)
{
    uint8_t *at = call_extend_message(call, packed + fields.size);
    if (at == NULL)
        return;
    (void)protobuf_c_message_pack(message, at);
    (void)bytes_copy(at + packed, fields);
    call_push(call);
}

bool call_begin_message(struct call *call, uint64_t size)
{
    if (size > INT32_MAX)
        call_refuse(call, REFUSAL_READS_TOO_MUCH);
    uint8_t *at = call_extend(call, FRAMING_HEADER_SIZE);
    if (at == NULL)
        return false;
    framing_header_store(at, (uint32_t)size);
    io_count(&call->front->core, call_method(call), METHOD_SENT, 1);
    call_push(call);
    return true;
}

void call_send(struct call *call, const ProtobufCMessage *message, struct bytes fields)
{
    if (call->finished)
        return;
    size_t packed = protobuf_c_message_get_packed_size(message);
    if (!call_would_share(call, fields.size)) {
        call_pack(call, message, packed, fields);
        return;
    }
    /* The message differs between calls, and the fields may not. */
    uint8_t *at = call_begin_message(call, packed + fields.size) ? call_extend(call, packed) : NULL;
    if (at == NULL)
        return;
    (void)protobuf_c_message_pack(message, at);
    call_push(call);
    call_write(call, fields);
}

void call_reply(struct call *call, const ProtobufCMessage *message)
{
    if (call->finished)
        return;
    size_t size = protobuf_c_message_get_packed_size(message);
    /* The size of a read was bounded while it was read. */
    if (call->written && size > response_bytes_max(call->front))
        call_fail(call, failure_response_lost);
    else
        call_pack(call, message, size, BYTES_EMPTY);
    call_finish(call);
}

bool call_report_age(struct call *call)
{
    uint64_t age;
    char buffer[24];
    struct text text = text_of(buffer, sizeof buffer);
    if (call->finished || !replica_age(call->front->replica, &age))
        return false;
    text_u64(&text, (age + MILLISECOND - 1) / MILLISECOND);
    call_metadata(call, bytes_of(buffer, text.size));
    return true;
}
