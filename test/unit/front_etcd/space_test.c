/* Space limits and the Space service, through the whole front. */
#include "front/server/space_limits.h"
#include "front_etcd/support_rig.h"
#include "test.h"

#include <stdio.h>

#define T(text) bytes_text(text)
#define MEASURE "/synod.v1.Space/Measure"
#define REFUSED GRPC_RESOURCE_EXHAUSTED

static struct rig *rig;
static struct arena arena;
static struct client_limit limit;

static void set_limit(uint64_t space, bool warn_only)
{
    limit = (struct client_limit){SUBJECT_PREFIX, T("a/"), .space = space, .warn_only = warn_only};
    const struct client_limit all[] = {
        {SUBJECT_PREFIX, T("z/"), .space = 1000}, {SUBJECT_USER, T("b/"), .writes = 1}, limit};
    space_limits_set(rig->front, all, COUNT_OF(all));
}

static struct space_limit_state limit_state(void)
{
    return space_limits_state(rig->front, &limit);
}

/* The prefix has 20 bytes, and is full. */
static int set_up(void **state)
{
    (void)state;
    rig = rig_open();
    arena_init(&arena, fake_mem());
    fake_replica_put(rig->replica, "a/1", "1234567");
    fake_replica_put(rig->replica, "a/2", "1234567");
    set_limit(20, false);
    rig_turn(rig);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    arena_release(&arena);
    rig_close(rig);
    return 0;
}

typedef Etcdserverpb__RequestOp Op;

static Op *op_put(const char *key, const char *value)
{
    Op *op = message_new(&arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op->request_put = message_new(&arena, &etcdserverpb__put_request__descriptor);
    op->request_put->key = rig_data(key);
    op->request_put->value = rig_data(value);
    return op;
}

static Op *op_delete(const char *key, const char *end)
{
    Op *op = message_new(&arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op->request_delete_range = message_new(&arena, &etcdserverpb__delete_range_request__descriptor);
    op->request_delete_range->key = rig_data(key);
    op->request_delete_range->range_end = rig_data(end);
    return op;
}

#define OPS(...) (Op *[]){__VA_ARGS__}, sizeof((Op *[]){__VA_ARGS__}) / sizeof(Op *)
#define NO_OPS NULL, 0

static Op *op_txn(Op **success, size_t successes, Op **failure, size_t failures)
{
    Op *op = message_new(&arena, &etcdserverpb__request_op__descriptor);
    op->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    op->request_txn = message_new(&arena, &etcdserverpb__txn_request__descriptor);
    op->request_txn->success = success;
    op->request_txn->n_success = successes;
    op->request_txn->failure = failure;
    op->request_txn->n_failure = failures;
    return op;
}

#define TXN(...)                                                                                   \
    rig_call(rig, "/etcdserverpb.KV/Txn", &op_txn(__VA_ARGS__)->request_txn->base)->grpc_status

static struct exchange *put(const char *key, const char *value)
{
    return rig_call(rig, "/etcdserverpb.KV/Put", &op_put(key, value)->request_put->base);
}

static void only_a_put_that_grows_a_full_prefix_is_refused(void **state)
{
    (void)state;
    rig_assert_failed(put("a/3", ""), REFUSED,
                      "synod: space limit exceeded: prefix \"a/\" has 20 bytes, and this write "
                      "would take it over its limit of 20; delete keys there, or raise the limit "
                      "with `synod limit set`");
    assert_int_equal(put("a/1", "12345678")->grpc_status, REFUSED);
    assert_int_equal(rig->replica->submitted, 0);
    assert_int_equal(limit_state().exceeded, 2);
    assert_int_equal(put("a", "outside")->grpc_status, 0);
    assert_int_equal(put("b/1", "a user's name is no prefix")->grpc_status, 0);
    assert_int_equal(put("a/1", "1234")->grpc_status, 0);
    assert_int_equal(put("a/3", "")->grpc_status, 0);
    set_limit(5, false);
    assert_int_equal(limit_state().used, 20);
    assert_int_equal(put("a/2", "7654321")->grpc_status, 0);
    assert_int_equal(put("a/2", "1")->grpc_status, 0);
    space_limits_set(rig->front, NULL, 0);
    assert_int_equal(put("a/4", "no limit")->grpc_status, 0);
}

static void a_transaction_counts_by_what_it_adds_in_all(void **state)
{
    (void)state;
    assert_int_equal(TXN(NO_OPS, OPS(op_put("z/1", ""), op_put("a/3", ""))), REFUSED);
    assert_int_equal(TXN(OPS(op_txn(OPS(op_put("a/3", "")), NO_OPS)), NO_OPS), REFUSED);
    assert_int_equal(TXN(OPS(op_put("a/3", "")), OPS(op_delete("a/1", ""))), REFUSED);
    assert_int_equal(
        TXN(OPS(op_delete("a/1", ""), op_delete("a/", "a/2"), op_put("a/3", "12345678")), NO_OPS),
        REFUSED);
    assert_int_equal(TXN(OPS(op_put("a/1", "123456789"), op_put("a/2", "12345")), NO_OPS), 0);
    assert_int_equal(TXN(OPS(op_delete("a", "a/3"), op_put("a/3", "12345678901234567")),
                         OPS(op_delete("a/1", ""), op_put("a/4", ""))),
                     0);
    assert_int_equal(limit_state().used, 20);
}

static void lock_keys_are_limited_but_imports_are_not(void **state)
{
    (void)state;
    Synod__V1__AcquireRequest lock = SYNOD__V1__ACQUIRE_REQUEST__INIT;
    lock.name = rig_data("a/lock");
    lock.lease = 1;
    fake_replica_apply(rig->replica,
                       &(struct command){COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(1, 9)});
    assert_int_equal(rig_call(rig, "/synod.v1.Lock/Acquire", &lock.base)->grpc_status, REFUSED);
    const struct kv change = {T("a/3"), T("x"), 4, 4, 1, .lease = 0};
    const struct command copy = {
        COMMAND_COPY,
        .payload = COPY_PAYLOAD(.after = 3, .upto = 4, .changes = &change, .changes_count = 1)};
    assert_true(space_limits_admit(&(struct call){.front = rig->front}, &copy));
    fake_replica_apply(rig->replica, &copy);
    assert_int_equal(limit_state().used, 24);
}

static void warn_only_counts_and_admits(void **state)
{
    (void)state;
    set_limit(20, true);
    assert_int_equal(put("a/3", "")->grpc_status, 0);
    set_limit(20, true);
    assert_int_equal(limit_state().exceeded, 1);
    assert_int_equal(limit_state().used, 23);
}

static void put_many(void)
{
    for (int i = 0; i < 30000; i++) {
        char key[16];
        snprintf(key, sizeof key, "a/x/%06d", i);
        fake_replica_put(rig->replica, key, "");
    }
}

static void existing_keys_are_counted_in_slices(void **state)
{
    (void)state;
    space_limits_set(rig->front, NULL, 0);
    put_many();
    set_limit(20, false);
    rig_step(rig);
    assert_true(limit_state().counting);
    for (int i = 0; i < 10; i++)
        rig_step(rig);
    assert_false(limit_state().counting);
    assert_int_equal(limit_state().used, 300020);
}

static struct machine *from_snapshot(struct machine *machine)
{
    struct buffer snapshot;
    buffer_init(&snapshot, fake_mem(), SIZE_MAX / 2);
    struct machine_saver *saver = machine_save(machine);
    while (machine_save_next(saver, &snapshot))
        continue;
    machine_save_end(saver);
    struct machine *copy = machine_new(fake_mem(), machine_era(machine));
    struct machine_loader *loader = machine_load(copy, machine_era(machine)->cluster_version);
    assert_int_equal(machine_load_piece(loader, buffer_bytes(&snapshot)), STATUS_OK);
    assert_int_equal(machine_load_end(loader), STATUS_OK);
    buffer_release(&snapshot);
    return copy;
}

static void an_installed_snapshot_is_counted_again(void **state)
{
    (void)state;
    struct machine *old = rig->replica->machine;
    rig->replica->machine = from_snapshot(old);
    assert_true(limit_state().counting);
    rig_step(rig);
    assert_false(limit_state().counting);
    assert_int_equal(put("a/3", "")->grpc_status, REFUSED);
    machine_free(rig->replica->machine);
    rig->replica->machine = old;
}

static void walks_are_bounded_and_end_with_their_calls(void **state)
{
    (void)state;
    Synod__V1__SpaceRequest request = SYNOD__V1__SPACE_REQUEST__INIT;
    struct exchange *calls[5];
    put_many();
    for (size_t i = 0; i < COUNT_OF(calls); i++) {
        calls[i] = rig_begin(rig, MEASURE, NULL, NULL);
        rig_send(calls[i], &request.base);
        rig_end(calls[i]);
    }
    rig_step(rig);
    rig_reset(calls[0]);
    rig_turn(rig);
    assert_int_equal(calls[3]->grpc_status, 0);
    assert_int_equal(calls[4]->grpc_status, REFUSED);
    assert_int_equal(etcd_of(rig->front)->space_walks, 0);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(only_a_put_that_grows_a_full_prefix_is_refused),
        TEST(a_transaction_counts_by_what_it_adds_in_all),
        TEST(lock_keys_are_limited_but_imports_are_not),
        TEST(warn_only_counts_and_admits),
        TEST(existing_keys_are_counted_in_slices),
        TEST(an_installed_snapshot_is_counted_again),
        TEST(walks_are_bounded_and_end_with_their_calls),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
