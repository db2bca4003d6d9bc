/* Requests become the commands they mean, whatever they contain; deep ones are noticed first. */
#include "front/etcd/handler.h"
#include "front_etcd/support_replica.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OPS_MAX 128

static ProtobufCBinaryData data_of(struct arena *arena, uint64_t number)
{
    uint8_t *bytes = arena_alloc(arena, 8);
    size_t size = 1 + number % 8;
    memcpy(bytes, &number, sizeof number);
    return (ProtobufCBinaryData){size, bytes};
}

static uint64_t any(uint64_t *seed)
{
    *seed = *seed * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return *seed >> 33;
}

static Etcdserverpb__TxnRequest *any_txn(struct arena *arena, uint64_t *seed, unsigned depth);

static Etcdserverpb__RequestOp *any_operation(struct arena *arena, uint64_t *seed, unsigned depth)
{
    Etcdserverpb__RequestOp *op = arena_alloc(arena, sizeof *op);
    etcdserverpb__request_op__init(op);
    op->request_case = (Etcdserverpb__RequestOp__RequestCase)(1 + any(seed) % (depth > 1 ? 4 : 3));
    switch (op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        op->request_range = arena_alloc(arena, sizeof *op->request_range);
        etcdserverpb__range_request__init(op->request_range);
        op->request_range->key = data_of(arena, any(seed));
        op->request_range->limit = (int64_t)any(seed);
        op->request_range->keys_only = any(seed) % 2;
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT:
        op->request_put = arena_alloc(arena, sizeof *op->request_put);
        etcdserverpb__put_request__init(op->request_put);
        op->request_put->key = data_of(arena, any(seed));
        op->request_put->value = data_of(arena, any(seed));
        op->request_put->lease = (int64_t)any(seed);
        break;
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        op->request_delete_range = arena_alloc(arena, sizeof *op->request_delete_range);
        etcdserverpb__delete_range_request__init(op->request_delete_range);
        op->request_delete_range->key = data_of(arena, any(seed));
        op->request_delete_range->range_end = data_of(arena, any(seed));
        break;
    default:
        op->request_txn = any_txn(arena, seed, depth - 1);
        break;
    }
    return op;
}

static Etcdserverpb__TxnRequest *any_txn(struct arena *arena, uint64_t *seed, unsigned depth)
{
    Etcdserverpb__TxnRequest *txn = arena_alloc(arena, sizeof *txn);
    etcdserverpb__txn_request__init(txn);
    txn->n_compare = any(seed) % 4;
    txn->compare = arena_alloc(arena, 4 * sizeof(void *));
    for (size_t i = 0; i < txn->n_compare; i++) {
        Etcdserverpb__Compare *compare = arena_alloc(arena, sizeof *compare);
        etcdserverpb__compare__init(compare);
        compare->key = data_of(arena, any(seed));
        compare->target = (Etcdserverpb__Compare__CompareTarget)(any(seed) % 3);
        compare->result = (Etcdserverpb__Compare__CompareResult)(any(seed) % 4);
        compare->target_union_case =
            (Etcdserverpb__Compare__TargetUnionCase)(4 + (unsigned)compare->target);
        compare->version = (int64_t)any(seed);
        txn->compare[i] = compare;
    }
    txn->n_success = any(seed) % 4;
    txn->success = arena_alloc(arena, 4 * sizeof(void *));
    for (size_t i = 0; i < txn->n_success; i++)
        txn->success[i] = any_operation(arena, seed, depth);
    txn->n_failure = any(seed) % 4;
    txn->failure = arena_alloc(arena, 4 * sizeof(void *));
    for (size_t i = 0; i < txn->n_failure; i++)
        txn->failure[i] = any_operation(arena, seed, depth);
    return txn;
}

/* --- What the library makes of a message ------------------------------------------------------*/

static struct command expected_put(const Etcdserverpb__PutRequest *request)
{
    return (struct command){.kind = COMMAND_PUT,
                            .put = {.key = message_bytes(request->key),
                                    .value = message_bytes(request->value),
                                    .lease = request->lease,
                                    .ignore_value = request->ignore_value,
                                    .ignore_lease = request->ignore_lease,
                                    .want_previous = request->prev_kv}};
}

static struct range_query expected_range(const Etcdserverpb__RangeRequest *request)
{
    return (struct range_query){
        .range = {message_bytes(request->key), message_bytes(request->range_end)},
        .revision = request->revision,
        .limit = request->limit,
        .order = (enum sort_order)request->sort_order,
        .target = (enum sort_target)request->sort_target,
        .keys_only = request->keys_only,
        .count_only = request->count_only,
        .serializable = request->serializable,
        .min_mod_revision = request->min_mod_revision,
        .max_mod_revision = request->max_mod_revision,
        .min_create_revision = request->min_create_revision,
        .max_create_revision = request->max_create_revision,
    };
}

static struct command expected_txn(struct arena *arena, const Etcdserverpb__TxnRequest *request);

static struct command *expected_operations(struct arena *arena, Etcdserverpb__RequestOp **requests,
                                           size_t count)
{
    struct command *commands = arena_zero(arena, (count + 1) * sizeof *commands);
    for (size_t i = 0; i < count; i++) {
        const Etcdserverpb__RequestOp *op = requests[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
            commands[i] =
                (struct command){.kind = COMMAND_RANGE, .range = expected_range(op->request_range)};
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
            commands[i] = expected_put(op->request_put);
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
            commands[i] = (struct command){
                .kind = COMMAND_DELETE,
                .delete = {.range = {message_bytes(op->request_delete_range->key),
                                     message_bytes(op->request_delete_range->range_end)},
                           .want_previous = op->request_delete_range->prev_kv}};
        else
            commands[i] = expected_txn(arena, op->request_txn);
    }
    return commands;
}

static struct command expected_txn(struct arena *arena, const Etcdserverpb__TxnRequest *request)
{
    struct compare *compares = arena_zero(arena, (request->n_compare + 1) * sizeof *compares);
    for (size_t i = 0; i < request->n_compare; i++)
        compares[i] =
            (struct compare){.range = {message_bytes(request->compare[i]->key), BYTES_EMPTY},
                             .result = (enum compare_result)request->compare[i]->result,
                             .target = (enum compare_target)request->compare[i]->target,
                             .number = request->compare[i]->version};
    return (struct command){
        .kind = COMMAND_TXN,
        .txn = {.compares = compares,
                .compares_count = (uint32_t)request->n_compare,
                .success = expected_operations(arena, request->success, request->n_success),
                .success_count = (uint32_t)request->n_success,
                .failure = expected_operations(arena, request->failure, request->n_failure),
                .failure_count = (uint32_t)request->n_failure}};
}

static struct bytes packed(struct arena *arena, const ProtobufCMessage *message)
{
    size_t size = protobuf_c_message_get_packed_size(message);
    uint8_t *wire = arena_alloc(arena, size);
    protobuf_c_message_pack(message, wire);
    return bytes_of(wire, size);
}

static bool commands_equal(const struct command *a, const struct command *b)
{
    struct buffer encoded[2];
    buffer_init(&encoded[0], fake_mem(), SIZE_MAX / 2);
    buffer_init(&encoded[1], fake_mem(), SIZE_MAX / 2);
    command_encode(&encoded[0], a);
    command_encode(&encoded[1], b);
    bool equal = bytes_equal(buffer_bytes(&encoded[0]), buffer_bytes(&encoded[1]));
    buffer_release(&encoded[0]);
    buffer_release(&encoded[1]);
    return equal;
}

static void transactions_mean_what_the_library_reads(void **state)
{
    (void)state;
    for (uint64_t first = 1; first <= 2000; first++) {
        uint64_t seed = first;
        struct arena arena;
        arena_init(&arena, fake_mem());
        const Etcdserverpb__TxnRequest *txn = any_txn(&arena, &seed, 4);
        struct command expected = expected_txn(&arena, txn);
        struct command command;
        assert_int_equal(convert_txn(packed(&arena, &txn->base), OPS_MAX, &arena, &command),
                         STATUS_OK);
        if (!commands_equal(&expected, &command))
            fail_msg("seed %llu", (unsigned long long)first);
        arena_release(&arena);
    }
    assert_int_equal(fake_mem()->used, 0);
}

/* With a byte changed anywhere: refused, or read as the library reads it; never beyond its end. */
static void damaged_puts_mean_what_the_library_reads(void **state)
{
    (void)state;
    unsigned read = 0;
    for (uint64_t first = 1; first <= 20000; first++) {
        uint64_t seed = first;
        struct arena arena;
        arena_init(&arena, fake_mem());
        Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
        put.key = data_of(&arena, any(&seed));
        put.value = data_of(&arena, any(&seed));
        put.lease = (int64_t)any(&seed);
        put.prev_kv = any(&seed) % 2;
        put.ignore_lease = any(&seed) % 2;
        struct bytes wire = packed(&arena, &put.base);
        uint8_t *copy = test_malloc(wire.size); /* its end is watched */
        memcpy(copy, wire.data, wire.size);
        copy[any(&seed) % wire.size] ^= (uint8_t)(1 << any(&seed) % 8);
        wire.data = copy;
        const Etcdserverpb__PutRequest *seen =
            message_unpack(&arena, &etcdserverpb__put_request__descriptor, wire);
        struct command command;
        if (convert_put(wire, &command) == STATUS_OK) {
            assert_non_null(seen);
            struct command expected = expected_put(seen);
            assert_true(commands_equal(&expected, &command));
            read++;
        }
        test_free(copy);
        arena_release(&arena);
    }
    assert_in_range(read, 5000, 19999);
}

/* A transaction inside a transaction inside ..., as bytes. */
static size_t nest(uint8_t *at, size_t capacity, unsigned depth)
{
    size_t size = 0;
    for (unsigned i = 1; i < depth; i++) {
        struct writer lengths[2];
        uint8_t heads[2][16];
        lengths[0] = writer_of(heads[0], sizeof heads[0]);
        write_u8(&lengths[0], 4 << 3 | 2); /* RequestOp.request_txn */
        write_varint(&lengths[0], size);
        size_t inner = size + writer_size(&lengths[0]);
        lengths[1] = writer_of(heads[1], sizeof heads[1]);
        write_u8(&lengths[1], 2 << 3 | 2); /* TxnRequest.success */
        write_varint(&lengths[1], inner);
        size_t head = writer_size(&lengths[1]) + writer_size(&lengths[0]);
        assert_true(size + head <= capacity);
        memmove(at + head, at, size);
        memcpy(at, heads[1], writer_size(&lengths[1]));
        memcpy(at + writer_size(&lengths[1]), heads[0], writer_size(&lengths[0]));
        size += head;
    }
    return size;
}

static enum status status_of(const uint8_t *wire, size_t size)
{
    struct arena arena;
    struct command command;
    arena_init(&arena, fake_mem());
    enum status status = convert_txn(bytes_of(wire, size), OPS_MAX, &arena, &command);
    arena_release(&arena);
    return status;
}

static void too_deep_transactions_are_refused(void **state)
{
    (void)state;
    uint8_t *wire = malloc(200000);
    for (unsigned depth = 1; depth < COMMAND_TXN_DEPTH_MAX + 10; depth++) {
        size_t size = nest(wire, 200000, depth);
        assert_int_equal(status_of(wire, size),
                         depth <= COMMAND_TXN_DEPTH_MAX ? STATUS_OK : STATUS_TOO_LARGE);
    }
    size_t size = nest(wire, 200000, 10000);
    assert_int_equal(status_of(wire, size), STATUS_TOO_LARGE);
    free(wire);
}

static void too_many_operations_are_refused(void **state)
{
    (void)state;
    uint8_t wire[2 * (OPS_MAX + 1)];
    for (size_t i = 0; i <= OPS_MAX; i++) {
        wire[2 * i] = 3 << 3 | 2;
        wire[2 * i + 1] = 0;
    }
    assert_int_equal(status_of(wire, 2 * OPS_MAX), STATUS_OK);
    assert_int_equal(status_of(wire, 2 * (OPS_MAX + 1)), STATUS_TOO_LARGE);
}

/* A transaction of `OPS_MAX` others, each of `OPS_MAX` others, ... */
static enum status status_of_many(unsigned depth)
{
    struct buffer txn;
    struct buffer inner;
    buffer_init(&txn, fake_mem(), SIZE_MAX / 2);
    buffer_init(&inner, fake_mem(), SIZE_MAX / 2);
    for (unsigned i = 0; i < depth; i++) {
        buffer_clear(&inner);
        buffer_u8(&inner, 4 << 3 | 2); /* RequestOp.request_txn */
        buffer_sized(&inner, buffer_bytes(&txn));
        buffer_clear(&txn);
        for (unsigned op = 0; op < OPS_MAX; op++) {
            buffer_u8(&txn, 2 << 3 | 2); /* TxnRequest.success */
            buffer_sized(&txn, buffer_bytes(&inner));
        }
    }
    enum status status = status_of(txn.data, txn.size);
    buffer_release(&txn);
    buffer_release(&inner);
    return status;
}

static void a_message_that_unfolds_to_too_much_is_refused(void **state)
{
    (void)state;
    assert_int_equal(status_of_many(2), STATUS_OK);
    assert_int_equal(status_of_many(3), STATUS_TOO_LARGE);
    size_t size = 2000000;
    uint8_t *wire = malloc(size);
    for (size_t i = 0; i < size; i += 2) {
        wire[i] = 1 << 3 | 2; /* a comparison of nothing with nothing */
        wire[i + 1] = 0;
    }
    struct arena arena;
    arena_init(&arena, fake_mem());
    assert_null(
        message_unpack(&arena, &etcdserverpb__txn_request__descriptor, bytes_of(wire, size)));
    arena_release(&arena);
    free(wire);
    assert_int_equal(fake_mem()->used, 0);
}

static void a_comparison_without_its_value_compares_with_zero(void **state)
{
    (void)state;
    struct arena arena;
    struct command command;
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compares[] = {&compare};
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    arena_init(&arena, fake_mem());
    txn.compare = compares;
    txn.n_compare = 1;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    compare.version = 77;
    assert_int_equal(convert_txn(packed(&arena, &txn.base), 1, &arena, &command), STATUS_OK);
    assert_int_equal(command.txn.compares[0].number, 0);
    compare.result = (Etcdserverpb__Compare__CompareResult)17;
    assert_int_equal(convert_txn(packed(&arena, &txn.base), 1, &arena, &command), STATUS_OK);
    assert_int_equal(command.txn.compares[0].result, 17);
    arena_release(&arena);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(transactions_mean_what_the_library_reads),
        cmocka_unit_test(damaged_puts_mean_what_the_library_reads),
        cmocka_unit_test(too_deep_transactions_are_refused),
        cmocka_unit_test(too_many_operations_are_refused),
        cmocka_unit_test(a_message_that_unfolds_to_too_much_is_refused),
        cmocka_unit_test(a_comparison_without_its_value_compares_with_zero),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
