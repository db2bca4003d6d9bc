/* The prefix by which a request is routed. */
#include "client/task.h"
#include "test.h"

static struct scope reach_of_message(const char *path, const ProtobufCMessage *message)
{
    uint8_t packed[1024];
    return scope_of(path, bytes_of(packed, protobuf_c_message_pack(message, packed)), NULL, NULL);
}

static void assert_reach(struct synod_keys keys, const char *wanted)
{
    struct pool pool = {0};
    Etcdserverpb__RangeRequest request = keys_to_wire(&pool, keys, NULL);
    struct scope reach = reach_of_message("/etcdserverpb.KV/Range", &request.base);
    assert_true(reach.known && bytes_is(scope_bytes(&reach), wanted));
    pool_release(&pool);
}

static struct synod_keys between(const char *key, const char *end)
{
    return (struct synod_keys){.key = synod_text(key), .end = synod_text(end)};
}

static void a_range_reaches_the_longest_prefix_that_contains_it(void **state)
{
    (void)state;
    assert_reach(synod_key("a/b"), "a/b");
    assert_reach(synod_prefix("a/"), "a/");
    assert_reach(synod_prefix("a\xff\xff"), "a\xff\xff");
    assert_reach(synod_prefix("\xff"), "\xff");
    assert_reach(synod_prefix(""), "");
    assert_reach(between("a/x", "a0"), "a/");
    assert_reach(between("a/x", "a/z"), "a/");
    assert_reach(between("a/", "a00"), "a");
    assert_reach(between("a/", "a1"), "a");
    assert_reach((struct synod_keys){.key = synod_text("a/"), .end = {"", 1}}, "");
}

static void a_transaction_reaches_its_comparisons_and_both_branches(void **state)
{
    struct pool pool = {0};
    struct synod_compare when = {.keys = synod_key("a/b/1")};
    struct synod_operation then = {.verb = SYNOD_PUT, .keys = synod_key("a/b/2")};
    struct synod_operation otherwise = {.verb = SYNOD_DELETE, .keys = synod_prefix("a/c")};
    (void)state;
    for (size_t both = 0; both < 2; both++) {
        Etcdserverpb__TxnRequest request =
            txn_to_wire(&pool, &(struct synod_transaction){&when, 1, &then, 1, &otherwise, both});
        struct scope reach = reach_of_message("/etcdserverpb.KV/Txn", &request.base);
        assert_true(bytes_is(scope_bytes(&reach), both ? "a/" : "a/b/"));
    }
    pool_release(&pool);
}

static void malformed_and_deeply_nested_requests_reach_nothing(void **state)
{
    uint8_t nested[100];
    (void)state;
    for (size_t i = 0; i < sizeof nested; i += 2) {
        nested[i] = i % 4 == 0 ? 0x12 : 0x22; /* TxnRequest.success, RequestOp.request_txn */
        nested[i + 1] = (uint8_t)(sizeof nested - i - 2);
    }
    for (size_t size = 0; size <= sizeof nested; size++)
        assert_false(scope_of("/etcdserverpb.KV/Txn", bytes_of(nested, size), NULL, NULL).known);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_range_reaches_the_longest_prefix_that_contains_it),
        cmocka_unit_test(a_transaction_reaches_its_comparisons_and_both_branches),
        cmocka_unit_test(malformed_and_deeply_nested_requests_reach_nothing),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
