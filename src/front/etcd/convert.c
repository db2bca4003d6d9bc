/* Decodes etcd's most frequent requests into commands, in place and without protobuf-c. The result
 * points into the message. A small message that would expand to a large structure is rejected
 * before that structure is allocated. */
#include "front/etcd/handler.h"
#include "protobuf/fields.h"

/* The memory limit for one decoded transaction, unless --max-txn-ops needs more without nesting. */
#define UNFOLDED_BYTES_MAX ((size_t)32 * 1024 * 1024)

/* --- Requests ---------------------------------------------------------------------------------*/

enum status convert_range(struct bytes message, struct range_query *ret_query)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct range_query, range.key)},
        [2] = {KIND_BYTES, offsetof(struct range_query, range.end)},
        [3] = {KIND_I64, offsetof(struct range_query, limit)},
        [4] = {KIND_I64, offsetof(struct range_query, revision)},
        [5] = {KIND_ENUM, offsetof(struct range_query, order)},
        [6] = {KIND_ENUM, offsetof(struct range_query, target)},
        [7] = {KIND_BOOL, offsetof(struct range_query, serializable)},
        [8] = {KIND_BOOL, offsetof(struct range_query, keys_only)},
        [9] = {KIND_BOOL, offsetof(struct range_query, count_only)},
        [10] = {KIND_I64, offsetof(struct range_query, min_mod_revision)},
        [11] = {KIND_I64, offsetof(struct range_query, max_mod_revision)},
        [12] = {KIND_I64, offsetof(struct range_query, min_create_revision)},
        [13] = {KIND_I64, offsetof(struct range_query, max_create_revision)},
    };
    *ret_query = (struct range_query){.limit = 0};
    return fields_read(message, fields, COUNT_OF(fields), ret_query);
}

enum status convert_put(struct bytes message, struct command *ret_command)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct put, key)},
        [2] = {KIND_BYTES, offsetof(struct put, value)},
        [3] = {KIND_I64, offsetof(struct put, lease)},
        [4] = {KIND_BOOL, offsetof(struct put, want_previous)},
        [5] = {KIND_BOOL, offsetof(struct put, ignore_value)},
        [6] = {KIND_BOOL, offsetof(struct put, ignore_lease)},
    };
    *ret_command = (struct command){.kind = COMMAND_PUT};
    return fields_read(message, fields, COUNT_OF(fields), &ret_command->put);
}

enum status convert_delete(struct bytes message, struct command *ret_command)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct command, delete.range.key)},
        [2] = {KIND_BYTES, offsetof(struct command, delete.range.end)},
        [3] = {KIND_BOOL, offsetof(struct command, delete.want_previous)},
    };
    *ret_command = (struct command){.kind = COMMAND_DELETE};
    return fields_read(message, fields, COUNT_OF(fields), ret_command);
}

/* --- Transactions -----------------------------------------------------------------------------*/

struct unfolding {
    struct arena *arena;
    size_t left; /* bytes that it may still allocate */
    uint32_t ops_max;
};

/* The numbers of the fields of a TxnRequest, and of a RequestOp. */
enum {
    TXN_COMPARE = 1,
    TXN_SUCCESS,
    TXN_FAILURE,
    TXN_FIELDS
};
enum {
    OPERATION_RANGE = 1,
    OPERATION_PUT,
    OPERATION_DELETE,
    OPERATION_TXN
};

/* A comparison that names one target but carries the value of another compares with zero. Unknown
 * targets and operators are passed on for the transaction to interpret. */
static enum status compare_read(struct bytes message, struct compare *ret)
{
    struct seen {
        struct compare compare;
        int64_t numbers[COMPARE_LEASE + 1];
    };
    static const struct field fields[] = {
        [1] = {KIND_ENUM, offsetof(struct seen, compare.result)},
        [2] = {KIND_ENUM, offsetof(struct seen, compare.target)},
        [3] = {KIND_BYTES, offsetof(struct seen, compare.range.key)},
        [4] = {KIND_I64, offsetof(struct seen, numbers[COMPARE_VERSION])},
        [5] = {KIND_I64, offsetof(struct seen, numbers[COMPARE_CREATE])},
        [6] = {KIND_I64, offsetof(struct seen, numbers[COMPARE_MOD])},
        [7] = {KIND_BYTES, offsetof(struct seen, compare.value)},
        [8] = {KIND_I64, offsetof(struct seen, numbers[COMPARE_LEASE])},
        [64] = {KIND_BYTES, offsetof(struct seen, compare.range.end)},
    };
    struct seen seen = {.numbers = {0}};
    enum status status = fields_read(message, fields, COUNT_OF(fields), &seen);
    *ret = seen.compare;
    if (ret->target <= COMPARE_LEASE)
        ret->number = seen.numbers[ret->target];
    return status;
}

static enum status txn_read(struct unfolding *u, struct bytes message, uint32_t depth,
                            struct command *ret);

/* An operation that is none of the four stays a command of kind 0. */
static enum status operation_read(struct unfolding *u, struct bytes message, uint32_t depth,
                                  struct command *ret)
{
    struct reader r = reader_of(message);
    struct wire_field seen;
    enum status status = STATUS_OK;
    *ret = (struct command){.kind = 0};
    while (status == STATUS_OK && field_next(&r, &seen)) {
        if (seen.number == OPERATION_RANGE) {
            *ret = (struct command){.kind = COMMAND_RANGE};
            status = convert_range(seen.content, &ret->range);
        } else if (seen.number == OPERATION_PUT) {
            status = convert_put(seen.content, ret);
        } else if (seen.number == OPERATION_DELETE) {
            status = convert_delete(seen.content, ret);
        } else if (seen.number == OPERATION_TXN) {
            status = txn_read(u, seen.content, depth + 1, ret);
        }
    }
    return r.failed ? STATUS_INVALID : status;
}

/* Counts the elements of each list, so that each array is allocated once. */
static enum status txn_count(const struct unfolding *u, struct bytes message,
                             uint32_t counts[TXN_FIELDS])
{
    struct reader r = reader_of(message);
    struct wire_field seen;
    while (field_next(&r, &seen)) {
        if (seen.number < TXN_COMPARE || seen.number >= TXN_FIELDS)
            continue;
        if (seen.wire != WIRE_BYTES)
            return STATUS_INVALID;
        if (++counts[seen.number] > u->ops_max)
            return STATUS_TOO_LARGE;
    }
    return r.failed ? STATUS_INVALID : STATUS_OK;
}

static enum status txn_read(struct unfolding *u, struct bytes message, uint32_t depth,
                            struct command *ret)
{
    uint32_t counts[TXN_FIELDS] = {0};
    enum status status =
        depth > COMMAND_TXN_DEPTH_MAX ? STATUS_TOO_LARGE : txn_count(u, message, counts);
    if (status != STATUS_OK)
        return status;
    size_t operations = (size_t)counts[TXN_SUCCESS] + counts[TXN_FAILURE];
    size_t size = counts[TXN_COMPARE] * sizeof(struct compare) + operations * sizeof *ret;
    if (size > u->left)
        return STATUS_TOO_LARGE;
    u->left -= size;
    struct compare *compares = arena_alloc(u->arena, counts[TXN_COMPARE] * sizeof *compares);
    struct command *lists[TXN_FIELDS];
    for (size_t i = TXN_SUCCESS; i < TXN_FIELDS; i++)
        lists[i] = arena_alloc(u->arena, counts[i] * sizeof *lists[i]);
    *ret = (struct command){.kind = COMMAND_TXN,
                            .txn = {compares, counts[TXN_COMPARE], lists[TXN_SUCCESS],
                                    counts[TXN_SUCCESS], lists[TXN_FAILURE], counts[TXN_FAILURE]}};
    struct reader r = reader_of(message);
    struct wire_field seen;
    while (status == STATUS_OK && field_next(&r, &seen)) {
        if (seen.number == TXN_COMPARE)
            status = compare_read(seen.content, compares++);
        else if (seen.number == TXN_SUCCESS || seen.number == TXN_FAILURE)
            status = operation_read(u, seen.content, depth, lists[seen.number]++);
    }
    return status;
}

enum status convert_txn(struct bytes message, uint32_t ops_max, struct arena *arena,
                        struct command *ret_command)
{
    size_t flat = (size_t)ops_max * (sizeof(struct compare) + 2 * sizeof(struct command));
    struct unfolding u = {
        .arena = arena, .left = (size_t)max_u64(UNFOLDED_BYTES_MAX, flat), .ops_max = ops_max};
    return txn_read(&u, message, 1, ret_command);
}
