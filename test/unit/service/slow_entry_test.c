/* Which entries are expected to block a member while it applies them. */
#include "service/consul/command.h"
#include "service/support_machine.h"

#include <stdio.h>

#define SLOW_KEYS 100000u

static bool is_slow(struct feed *feed, const struct command *command, size_t cut)
{
    struct batch_header header = {.origin = 1, .incarnation = 1, .sequence = 1, .count = 1};
    encode_batch(&feed->buffer, &header, command);
    return machine_entry_work(feed->machine, bytes_of(feed->buffer.data, feed->buffer.size - cut),
                              SLOW_KEYS) > 0;
}

static struct command delete_of(const char *key, const char *end)
{
    return (struct command){COMMAND_DELETE, .delete.range = {bytes_text(key), bytes_text(end)}};
}

static struct command txn_of(const struct command *failure)
{
    return (struct command){COMMAND_TXN, .txn = {.failure = failure, .failure_count = 1}};
}

static void only_ranges_over_many_keys_are_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct command all = delete_of("k", "l");
    struct command few = delete_of("k100", "k101");
    struct command one = delete_of("k1", "");
    struct command inner = txn_of(&all);
    struct command nested = txn_of(&inner);
    feed_init(&feed);
    assert_false(is_slow(&feed, &all, 0));
    for (uint32_t i = 0; i < SLOW_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(feed_put(&feed, key, "v"), REFUSAL_NONE);
    }
    assert_true(is_slow(&feed, &all, 0));
    assert_true(is_slow(&feed, &nested, 0));
    assert_false(is_slow(&feed, &few, 0));
    assert_false(is_slow(&feed, &one, 0));
    assert_false(is_slow(&feed, &all, 1));
    assert_int_equal(machine_entry_work(feed.machine, bytes_text(""), 0), 0);
    feed_release(&feed);
}

static bool query_is_slow(struct feed *feed, struct range_query query)
{
    query.range = (struct key_range){bytes_text("k"), bytes_text("l")};
    struct command range = {COMMAND_RANGE, .range = query};
    struct command txn = txn_of(&range);
    return is_slow(feed, &txn, 0);
}

static void put_keys(struct feed *feed, uint32_t count, size_t size)
{
    static const uint8_t value[1 << 20];
    for (uint32_t i = 0; i < count; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%u", i);
        struct command put = {COMMAND_PUT,
                              .put = {.key = bytes_text(key), .value = bytes_of(value, size)}};
        assert_int_equal(feed_apply(feed, &put)->refusal, REFUSAL_NONE);
    }
}

static void ordinary_requests_in_a_large_store_are_not_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct command some = delete_of("k1", "k2");
    feed_init(&feed);
    put_keys(&feed, SLOW_KEYS, 1000);
    assert_false(is_slow(&feed, &some, 0));
    assert_false(query_is_slow(&feed, (struct range_query){.count_only = true}));
    assert_false(query_is_slow(&feed, (struct range_query){.limit = 500}));
    assert_false(query_is_slow(&feed, (struct range_query){.limit = 1, .order = SORT_DESCEND}));
    assert_true(query_is_slow(&feed, (struct range_query){.limit = 1, .target = SORT_CREATE}));
    assert_true(query_is_slow(&feed, (struct range_query){.limit = 1, .min_mod_revision = 9}));
    assert_true(query_is_slow(&feed, (struct range_query){.count_only = true, .revision = 9}));
    feed_release(&feed);
}

static void history_does_not_make_few_keys_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct command all = delete_of("k", "l");
    feed_init(&feed);
    for (int round = 0; round < 20; round++)
        put_keys(&feed, 100, 64 << 10);
    assert_false(is_slow(&feed, &all, 0));
    feed_release(&feed);
}

static void ending_a_lease_with_many_keys_is_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct command lease = {COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(7, 10)};
    struct kv deletion = {.key = bytes_text("k"), .lease = 7};
    feed_init(&feed);
    assert_int_equal(feed_apply(&feed, &lease)->refusal, REFUSAL_NONE);
    for (uint32_t i = 0; i < SLOW_KEYS; i++) {
        struct command put = {COMMAND_PUT, .put = {.key = bytes_of(&i, sizeof i), .lease = 7}};
        assert_int_equal(feed_apply(&feed, &put)->refusal, REFUSAL_NONE);
    }
    assert_false(is_slow(&feed, &lease, 0));
    lease.kind = COMMAND_LEASE_REVOKE;
    assert_true(is_slow(&feed, &lease, 0));
    struct command expire = {COMMAND_LEASE_EXPIRE,
                             .payload = EXPIRE_PAYLOAD(.ids = (int64_t[]){7},
                                                       .generations = (uint64_t[]){1}, .count = 1)};
    assert_true(is_slow(&feed, &expire, 0));
    struct command copy = {COMMAND_COPY,
                           .payload = COPY_PAYLOAD(.changes = &deletion, .changes_count = 1)};
    assert_true(is_slow(&feed, &copy, 0));
    LEASE_COMMAND(&lease)->id = 8;
    assert_false(is_slow(&feed, &lease, 0));
    feed_release(&feed);
}

static void few_keys_with_large_values_are_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct command all = delete_of("k", "l");
    struct command few = delete_of("k10", "k11");
    feed_init(&feed);
    put_keys(&feed, 110, 1 << 20);
    for (int i = 0; i < 1000; i++) /* history does not lower the average */
        assert_int_equal(feed_put(&feed, "other", "v"), REFUSAL_NONE);
    struct range_query lock_owner = {.limit = 1, .order = SORT_ASCEND, .target = SORT_CREATE};
    assert_false(query_is_slow(&feed, lock_owner));
    assert_false(query_is_slow(&feed, (struct range_query){.keys_only = true}));
    assert_true(query_is_slow(&feed, (struct range_query){0}));
    assert_true(query_is_slow(&feed, (struct range_query){.limit = 1, .target = SORT_VALUE}));
    struct compare compare = {.range = all.delete.range, .target = COMPARE_VALUE};
    struct command guarded = {COMMAND_TXN, .txn = {.compares = &compare, .compares_count = 1}};
    assert_true(is_slow(&feed, &guarded, 0));
    compare.target = COMPARE_VERSION;
    assert_false(is_slow(&feed, &guarded, 0));
    assert_true(is_slow(&feed, &all, 0));
    assert_false(is_slow(&feed, &few, 0));
    feed_release(&feed);
}

static void deleting_a_large_consul_tree_is_slow(void **state)
{
    (void)state;
    struct feed feed;
    struct consul_op op = {.verb = CONSUL_SET};
    struct command command = {COMMAND_CONSUL_KV,
                              .payload = CONSUL_PAYLOAD(.ops = &op, .ops_count = 1)};
    feed_init(&feed);
    for (uint32_t i = 0; i < SLOW_KEYS / 2; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%u", i);
        op.key = bytes_text(key);
        assert_int_equal(feed_apply(&feed, &command)->refusal, REFUSAL_NONE);
    }
    op = (struct consul_op){CONSUL_DELETE_TREE, .key = bytes_text("k")};
    assert_true(is_slow(&feed, &command, 0));
    op.key = BYTES_EMPTY;
    assert_true(is_slow(&feed, &command, 0));
    op.key = bytes_text("\xff"); /* this prefix has no end, so all keys count */
    assert_true(is_slow(&feed, &command, 0));
    op.key = bytes_text("k100");
    assert_false(is_slow(&feed, &command, 0));
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_ranges_over_many_keys_are_slow),
        cmocka_unit_test(ordinary_requests_in_a_large_store_are_not_slow),
        cmocka_unit_test(history_does_not_make_few_keys_slow),
        cmocka_unit_test(ending_a_lease_with_many_keys_is_slow),
        cmocka_unit_test(few_keys_with_large_values_are_slow),
        cmocka_unit_test(deleting_a_large_consul_tree_is_slow),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
