/* The checks, conversions and error texts of synod.v1.Stream. Its handlers are in stream_*.c. */
#include "front/synod/streams.h"

#define TXN_COMPARE 1u /* a protobuf field number */

const struct keyspace *call_streams(const struct call *call)
{
    return machine_keyspace(front_machine(call->front), KEYSPACE_STREAMS);
}

bool call_stream_name(struct call *call, ProtobufCBinaryData name)
{
    if (call->meter.key_size == 0) /* a request names its stream before its group */
        meter_key(call, &call->meter, LOAD_REDIS, message_bytes(name));
    return call_require(call, name.len > 0 && name.len <= STREAM_NAME_MAX,
                        "synod: streams and groups need names, of at most 1024 bytes");
}

bool call_stream_id(struct call *call, const char *text, struct stream_id *ret_id)
{
    *ret_id = STREAM_ID_ZERO;
    return call_require(call, text[0] == '\0' || stream_id_parse(bytes_text(text), 0, ret_id),
                        "synod: an entry ID must be two numbers, like 1700000000000-0");
}

char *message_stream_id(struct arena *arena, struct stream_id id)
{
    struct text text = text_of(arena_alloc(arena, STREAM_ID_TEXT_SIZE), STREAM_ID_TEXT_SIZE);
    stream_id_text(&text, id);
    return text.data;
}

/* The failure of a write says whether anything may have been changed. */
void stream_reword(const struct call *call, enum status status, enum refusal refusal,
                   struct failure *failure)
{
    if (refusal == REFUSAL_TOO_MANY_OPS)
        failure->text = "synod: a stream may have at most 16384 groups: delete some; a request may "
                        "have at most 4096 entries or IDs, 256 streams, and --max-txn-ops "
                        "operations: send fewer at a time";
    else if (refusal == REFUSAL_IS_QUEUE)
        *failure =
            (struct failure){GRPC_FAILED_PRECONDITION,
                             "synod: this stream is a queue, not a topic, so nothing was changed: "
                             "check the name, or use `synod queue` or a call for queues"};
    else if (refusal == REFUSAL_IS_TOPIC)
        *failure =
            (struct failure){GRPC_FAILED_PRECONDITION,
                             "synod: this stream is a topic, not a queue, so nothing was changed: "
                             "check the name, or use `synod topic` or a call for topics"};
    else if (call->written && (status == STATUS_TIMEOUT || status == STATUS_STOPPED))
        *failure = (struct failure){GRPC_UNKNOWN, GRPC_OUTCOME_UNKNOWN
                                    ": the write may have been applied, or may be applied later"};
    else if (call->written && status == STATUS_NO_LEADER)
        failure->text = "synod: no leader; nothing was changed: try another member";
    else if (call->written && status == STATUS_NO_SPACE)
        failure->text = "synod: the disk is full, or stream entries have reached 75% of the quota: "
                        "run synod status to see which, and free disk space or remove entries";
}

Synod__V1__Entry *message_entry(struct arena *arena, const struct stream_entry *entry)
{
    struct reader r = reader_of(entry->fields.encoded);
    Synod__V1__Entry *into = message_new(arena, &synod__v1__entry__descriptor);
    into->id = message_stream_id(arena, entry->id);
    into->n_fields = entry->fields.pairs;
    into->fields = message_list(arena, &synod__v1__field__descriptor, into->n_fields);
    for (size_t i = 0; i < into->n_fields; i++) {
        into->fields[i]->name = message_data(stream_fields_read(&r));
        into->fields[i]->value = message_data(stream_fields_read(&r));
    }
    return into;
}

void *decode_with_txn(struct call *call, struct bytes message, uint64_t number,
                      struct command *ret_txn)
{
    struct front *front = call->front;
    struct writer rest = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct writer txn = writer_of(arena_alloc(&front->arena, message.size), message.size);
    struct reader r = reader_of(message);
    struct wire_field seen;
    bool found = false;
    *ret_txn = (struct command){.txn = {0}};
    for (const uint8_t *at = r.at; field_next(&r, &seen); at = r.at) {
        /* protobuf-c would read the low bits of a number that no field can have. */
        r.failed |=
            seen.number > INT32_MAX >> 2 || (seen.number == number && seen.wire != WIRE_BYTES);
        found |= seen.number == number;
        if (seen.number != number) {
            write_bytes(&rest, bytes_of(at, (size_t)(r.at - at)));
        } else if (number == FIELD_TXN) {
            write_bytes(&txn, seen.content);
        } else {
            write_varint(&txn, TXN_COMPARE << 3 | WIRE_BYTES);
            write_sized(&txn, seen.content);
        }
    }
    enum status status = r.failed ? STATUS_INVALID : STATUS_OK;
    if (status == STATUS_OK && found)
        status = convert_txn(writer_bytes(&txn), front->config.txn_ops_max, &front->arena, ret_txn);
    return call_understands(call, status) ? call_decode(call, writer_bytes(&rest)) : NULL;
}

bool call_few_enough(struct call *call, size_t count)
{
    return call_require(call, count <= STREAM_ITEMS_MAX, "synod: at most 4096 entries at once");
}

char *message_job_error(struct arena *arena, struct bytes error)
{
    size_t capacity = min_u64(error.size, STREAM_ERROR_MAX) + 1;
    struct text text = text_of(arena_alloc(arena, capacity), capacity);
    while (error.size > 0) {
        size_t size = error.data[0] != 0 ? utf8_size(error) : 0;
        struct bytes character = bytes_take(&error, max_u64(size, 1));
        if (text.size + character.size >= capacity)
            break;
        text_bytes(&text, size > 0 ? character : bytes_text("?"));
    }
    return text.data;
}
