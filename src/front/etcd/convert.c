/* Requests into commands, results into answers. A request is read where it lies, without the
 * library: what comes out points into the message, and a few bytes that stand for a large structure
 * are noticed before anything is made of them. */
#include "front/etcd/convert.h"
#include "front/server/call.h"

/* Of all that one transaction is unfolded to. */
#define UNFOLDED_BYTES_MAX ((size_t)32 * 1024 * 1024)

/* --- Fields -----------------------------------------------------------------------------------*/

/* What a field becomes. */
enum kind {
    KIND_UNKNOWN, /* it is passed over */
    KIND_BYTES,
    KIND_I64,
    KIND_ENUM,
    KIND_BOOL,
};

/* Where a message's field goes; they stand under their numbers. */
struct field {
    enum kind kind;
    size_t offset;
};

static enum status fields_read(struct bytes message, const struct field *fields, size_t count,
                               void *into)
{
    struct reader r = reader_of(message);
    struct field_seen seen;
    while (field_next(&r, &seen)) {
        if (seen.number >= count || fields[seen.number].kind == KIND_UNKNOWN)
            continue;
        enum kind kind = fields[seen.number].kind;
        void *at = (uint8_t *)into + fields[seen.number].offset;
        r.failed = seen.wire != (kind == KIND_BYTES ? WIRE_BYTES : WIRE_VARINT);
        if (kind == KIND_BYTES)
            *(struct bytes *)at = seen.content;
        else if (kind == KIND_I64)
            *(int64_t *)at = (int64_t)seen.value;
        else if (kind == KIND_ENUM)
            *(uint32_t *)at = (uint32_t)seen.value;
        else
            *(bool *)at = seen.value != 0;
    }
    return r.failed ? STATUS_INVALID : STATUS_OK;
}

#define COUNT(fields) (sizeof(fields) / sizeof(fields)[0])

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
    return fields_read(message, fields, COUNT(fields), ret_query);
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
    return fields_read(message, fields, COUNT(fields), &ret_command->put);
}

enum status convert_delete(struct bytes message, struct command *ret_command)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct command, delete.range.key)},
        [2] = {KIND_BYTES, offsetof(struct command, delete.range.end)},
        [3] = {KIND_BOOL, offsetof(struct command, delete.want_previous)},
    };
    *ret_command = (struct command){.kind = COMMAND_DELETE};
    return fields_read(message, fields, COUNT(fields), ret_command);
}

/* --- What is kept ------------------------------------------------------------------------------*/

enum status convert_kv(struct bytes message, struct kv *ret_kv)
{
    static const struct field fields[] = {
        [1] = {KIND_BYTES, offsetof(struct kv, key)},
        [2] = {KIND_I64, offsetof(struct kv, create_revision)},
        [3] = {KIND_I64, offsetof(struct kv, mod_revision)},
        [4] = {KIND_I64, offsetof(struct kv, version)},
        [5] = {KIND_BYTES, offsetof(struct kv, value)},
        [6] = {KIND_I64, offsetof(struct kv, lease)},
    };
    *ret_kv = (struct kv){.lease = 0};
    return fields_read(message, fields, COUNT(fields), ret_kv);
}

enum status convert_lease(struct bytes message, struct lease_info *ret_lease)
{
    static const struct field fields[] = {
        [1] = {KIND_I64, offsetof(struct lease_info, id)},
        [2] = {KIND_I64, offsetof(struct lease_info, ttl)},
    };
    *ret_lease = (struct lease_info){.id = 0};
    return fields_read(message, fields, COUNT(fields), ret_lease);
}

/* --- Transactions -----------------------------------------------------------------------------*/

struct unfolding {
    struct arena *arena;
    size_t left; /* bytes that it may still take */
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

/* A comparison that names a target but carries the value of another compares with zero. Targets and
 * operators that are not known are passed on: what they mean is the transaction's business. */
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
    enum status status = fields_read(message, fields, COUNT(fields), &seen);
    *ret = seen.compare;
    if (ret->target <= COMPARE_LEASE)
        ret->number = seen.numbers[ret->target];
    return status;
}

static enum status txn_read(struct unfolding *u, struct bytes message, uint32_t depth,
                            struct command *ret);

/* What is none of the four stays a command of kind 0. */
static enum status operation_read(struct unfolding *u, struct bytes message, uint32_t depth,
                                  struct command *ret)
{
    struct reader r = reader_of(message);
    struct field_seen seen;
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

/* How long the lists are, so that each gets its place at once. */
static enum status txn_count(const struct unfolding *u, struct bytes message,
                             uint32_t counts[TXN_FIELDS])
{
    struct reader r = reader_of(message);
    struct field_seen seen;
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
    struct field_seen seen;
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
    struct unfolding u = {.arena = arena, .left = UNFOLDED_BYTES_MAX, .ops_max = ops_max};
    return txn_read(&u, message, 1, ret_command);
}

/* --- Results ----------------------------------------------------------------------------------*/

void convert_range_result(const struct range_result *result, struct arena *arena,
                          Etcdserverpb__RangeResponse *ret_reply)
{
    etcdserverpb__range_response__init(ret_reply);
    ret_reply->n_kvs = result->kvs_count;
    ret_reply->kvs = message_kvs(arena, result->kvs, result->kvs_count);
    ret_reply->more = result->more;
    ret_reply->count = result->count;
}

void convert_put_result(const struct result *result, struct arena *arena,
                        Etcdserverpb__PutResponse *ret_reply)
{
    etcdserverpb__put_response__init(ret_reply);
    if (!result->put.has_previous)
        return;
    ret_reply->prev_kv = arena_alloc(arena, sizeof *ret_reply->prev_kv);
    message_kv(ret_reply->prev_kv, &result->put.previous);
}

void convert_delete_result(const struct result *result, struct arena *arena,
                           Etcdserverpb__DeleteRangeResponse *ret_reply)
{
    etcdserverpb__delete_range_response__init(ret_reply);
    ret_reply->deleted = result->delete.deleted;
    if (result->delete.previous == NULL)
        return;
    ret_reply->n_prev_kvs = result->delete.previous_count;
    ret_reply->prev_kvs =
        message_kvs(arena, result->delete.previous, result->delete.previous_count);
}

/* Inside a transaction a header has the revision and nothing else; it is never absent. */
static Etcdserverpb__ResponseHeader *inner_header(struct arena *arena, int64_t revision)
{
    Etcdserverpb__ResponseHeader *header = arena_alloc(arena, sizeof *header);
    etcdserverpb__response_header__init(header);
    header->revision = revision;
    return header;
}

static void convert_operation_range(const struct result *result, struct arena *arena,
                                    Etcdserverpb__ResponseOp *op)
{
    op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    op->response_range = arena_alloc(arena, sizeof *op->response_range);
    convert_range_result(&result->range, arena, op->response_range);
    op->response_range->header = inner_header(arena, result->revision);
}

static void convert_operation_result(const struct result *result, struct arena *arena,
                                     Etcdserverpb__ResponseOp *op)
{
    etcdserverpb__response_op__init(op);
    switch (result->kind) {
    case COMMAND_RANGE:
        convert_operation_range(result, arena, op);
        break;
    case COMMAND_PUT:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT;
        op->response_put = arena_alloc(arena, sizeof *op->response_put);
        convert_put_result(result, arena, op->response_put);
        op->response_put->header = inner_header(arena, result->revision);
        break;
    case COMMAND_DELETE:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE;
        op->response_delete_range = arena_alloc(arena, sizeof *op->response_delete_range);
        convert_delete_result(result, arena, op->response_delete_range);
        op->response_delete_range->header = inner_header(arena, result->revision);
        break;
    default:
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN;
        op->response_txn = arena_alloc(arena, sizeof *op->response_txn);
        convert_txn_result(result, arena, op->response_txn);
        op->response_txn->header = inner_header(arena, 0);
        break;
    }
}

void convert_txn_result(const struct result *result, struct arena *arena,
                        Etcdserverpb__TxnResponse *ret_reply)
{
    size_t count = result->txn.count;
    etcdserverpb__txn_response__init(ret_reply);
    ret_reply->succeeded = result->txn.succeeded;
    ret_reply->n_responses = count;
    ret_reply->responses = arena_alloc(arena, count * sizeof(void *));
    Etcdserverpb__ResponseOp *operations = arena_alloc(arena, count * sizeof *operations);
    for (size_t i = 0; i < count; i++) {
        convert_operation_result(&result->txn.operations[i], arena, &operations[i]);
        ret_reply->responses[i] = &operations[i];
    }
}
