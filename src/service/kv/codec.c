/* Operations to and from bytes (doc/formats/command.md). Transactions nest only so deep. */
#include "service/kv/operation.h"

enum put_flag {
    PUT_IGNORE_VALUE = 1,
    PUT_IGNORE_LEASE = 2,
    PUT_WANT_PREVIOUS = 4,
    PUT_LEASED = 8,
};

enum range_flag {
    RANGE_KEYS_ONLY = 1,
    RANGE_COUNT_ONLY = 2,
    RANGE_SERIALIZABLE = 4,
};

/* The least bytes that one compare, and one operation with its length, take. */
#define COMPARE_SIZE_MIN 5u
#define OPERATION_SIZE_MIN 6u

static void encode_put(struct buffer *buffer, const struct put *put)
{
    unsigned flags =
        (put->ignore_value ? PUT_IGNORE_VALUE : 0u) | (put->ignore_lease ? PUT_IGNORE_LEASE : 0u) |
        (put->want_previous ? PUT_WANT_PREVIOUS : 0u) | (put->lease != 0 ? PUT_LEASED : 0u);
    buffer_u8(buffer, (uint8_t)flags);
    if (put->lease != 0)
        buffer_u64(buffer, (uint64_t)put->lease);
    buffer_sized(buffer, put->key);
    buffer_sized(buffer, put->value);
}

static void encode_range_keys(struct buffer *buffer, const struct key_range *range)
{
    buffer_sized(buffer, range->key);
    buffer_sized(buffer, range->end);
}

static void encode_range(struct buffer *buffer, const struct range_query *query)
{
    unsigned flags = (query->keys_only ? RANGE_KEYS_ONLY : 0u) |
                     (query->count_only ? RANGE_COUNT_ONLY : 0u) |
                     (query->serializable ? RANGE_SERIALIZABLE : 0u);
    buffer_u8(buffer, (uint8_t)flags);
    encode_range_keys(buffer, &query->range);
    encode_i64(buffer, query->revision);
    encode_i64(buffer, query->limit);
    buffer_varint(buffer, (uint32_t)query->order);
    buffer_varint(buffer, (uint32_t)query->target);
    encode_i64(buffer, query->min_mod_revision);
    encode_i64(buffer, query->max_mod_revision);
    encode_i64(buffer, query->min_create_revision);
    encode_i64(buffer, query->max_create_revision);
}

static void encode_compare(struct buffer *buffer, const struct compare *compare)
{
    buffer_varint(buffer, (uint32_t)compare->result);
    buffer_varint(buffer, (uint32_t)compare->target);
    encode_range_keys(buffer, &compare->range);
    if (compare->target == COMPARE_VALUE)
        buffer_sized(buffer, compare->value);
    else
        encode_i64(buffer, compare->number);
}

static void encode_txn(struct buffer *buffer, const struct txn *txn)
{
    buffer_varint(buffer, txn->compares_count);
    buffer_varint(buffer, txn->success_count);
    buffer_varint(buffer, txn->failure_count);
    for (uint32_t i = 0; i < txn->compares_count; i++)
        encode_compare(buffer, &txn->compares[i]);
    for (uint32_t i = 0; i < txn->success_count; i++)
        command_encode(buffer, &txn->success[i]);
    for (uint32_t i = 0; i < txn->failure_count; i++)
        command_encode(buffer, &txn->failure[i]);
}

void operation_encode(struct buffer *buffer, const struct command *command)
{
    if (command->kind == COMMAND_PUT) {
        encode_put(buffer, &command->put);
    } else if (command->kind == COMMAND_DELETE) {
        buffer_u8(buffer, command->delete.want_previous);
        encode_range_keys(buffer, &command->delete.range);
    } else if (command->kind == COMMAND_RANGE) {
        encode_range(buffer, &command->range);
    } else {
        encode_txn(buffer, &command->txn);
    }
}

static void decode_put(struct decoder *d, struct put *put)
{
    uint8_t flags =
        decode_flags(d, PUT_IGNORE_VALUE | PUT_IGNORE_LEASE | PUT_WANT_PREVIOUS | PUT_LEASED);
    put->ignore_value = (flags & PUT_IGNORE_VALUE) != 0;
    put->ignore_lease = (flags & PUT_IGNORE_LEASE) != 0;
    put->want_previous = (flags & PUT_WANT_PREVIOUS) != 0;
    if (flags & PUT_LEASED) {
        put->lease = (int64_t)read_u64(&d->r);
        d->r.failed |= put->lease == 0;
    }
    put->key = read_sized(&d->r);
    put->value = read_sized(&d->r);
    d->r.failed |= put->key.size > COMMAND_BYTES_MAX || put->value.size > COMMAND_BYTES_MAX;
}

static void decode_range_keys(struct decoder *d, struct key_range *range)
{
    range->key = read_sized(&d->r);
    range->end = read_sized(&d->r);
}

static void decode_range(struct decoder *d, struct range_query *query)
{
    uint8_t flags = decode_flags(d, RANGE_KEYS_ONLY | RANGE_COUNT_ONLY | RANGE_SERIALIZABLE);
    query->keys_only = (flags & RANGE_KEYS_ONLY) != 0;
    query->count_only = (flags & RANGE_COUNT_ONLY) != 0;
    query->serializable = (flags & RANGE_SERIALIZABLE) != 0;
    decode_range_keys(d, &query->range);
    query->revision = decode_i64(d);
    query->limit = decode_i64(d);
    query->order = (enum sort_order)decode_u32(d);
    query->target = (enum sort_target)decode_u32(d);
    query->min_mod_revision = decode_i64(d);
    query->max_mod_revision = decode_i64(d);
    query->min_create_revision = decode_i64(d);
    query->max_create_revision = decode_i64(d);
}

static void decode_compare(struct decoder *d, struct compare *compare)
{
    *compare = (struct compare){0};
    compare->result = (enum compare_result)decode_u32(d);
    compare->target = (enum compare_target)decode_u32(d);
    decode_range_keys(d, &compare->range);
    if (compare->target == COMPARE_VALUE)
        compare->value = read_sized(&d->r);
    else
        compare->number = decode_i64(d);
}

static const struct command *decode_operations(struct decoder *d, uint32_t count)
{
    struct command *commands = arena_alloc(d->arena, count * sizeof *commands);
    for (uint32_t i = 0; i < count && !d->r.failed; i++) {
        uint32_t size = read_u32(&d->r);
        if (size > reader_left(&d->r)) {
            d->r.failed = true;
            break;
        }
        struct decoder inner = {reader_of(read_bytes(&d->r, size)), d->arena, d->depth + 1, false};
        commands[i] = (struct command){.kind = (enum command_kind)read_u16(&inner.r)};
        operation_decode(&inner, &commands[i]);
        d->r.failed |= !reader_done(&inner.r);
        d->unsupported |= inner.unsupported;
    }
    return commands;
}

static void decode_txn(struct decoder *d, struct txn *txn)
{
    if (d->depth >= COMMAND_TXN_DEPTH_MAX) {
        d->r.failed = true;
        return;
    }
    txn->compares_count = decode_count(d, COMPARE_SIZE_MIN);
    txn->success_count = decode_count(d, OPERATION_SIZE_MIN);
    txn->failure_count = decode_count(d, OPERATION_SIZE_MIN);
    struct compare *compares = arena_alloc(d->arena, txn->compares_count * sizeof *compares);
    for (uint32_t i = 0; i < txn->compares_count && !d->r.failed; i++)
        decode_compare(d, &compares[i]);
    txn->compares = compares;
    txn->success = decode_operations(d, txn->success_count);
    txn->failure = decode_operations(d, txn->failure_count);
}

void operation_decode(struct decoder *d, struct command *command)
{
    if (command->kind == COMMAND_PUT) {
        decode_put(d, &command->put);
    } else if (command->kind == COMMAND_DELETE) {
        command->delete.want_previous = decode_flags(d, 1) != 0;
        decode_range_keys(d, &command->delete.range);
    } else if (command->kind == COMMAND_RANGE) {
        decode_range(d, &command->range);
    } else if (command->kind == COMMAND_TXN) {
        decode_txn(d, &command->txn);
    } else if (command->kind != 0) {
        d->unsupported = true;
        d->r.failed = true;
    }
}
