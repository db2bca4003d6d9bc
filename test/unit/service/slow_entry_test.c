/* Which entries are expected to block a member while it applies them. */
#include "service/support_machine.h"

#include <stdio.h>

static bool is_slow(struct feed *feed, const struct command *command, size_t cut)
{
    struct batch_header header = {.origin = 1, .incarnation = 1, .sequence = 1, .count = 1};
    encode_batch(&feed->buffer, &header, command);
    return machine_entry_is_slow(feed->machine,
                                 bytes_of(feed->buffer.data, feed->buffer.size - cut));
}

static struct command delete_of(const char *key, const char *end)
{
    return (struct command){COMMAND_DELETE, .delete = {{bytes_text(key), bytes_text(end)}}};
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
    struct command few = delete_of("k1", "k2");
    struct command one = delete_of("k1", "");
    struct command inner = txn_of(&all);
    struct command nested = txn_of(&inner);
    feed_init(&feed);
    assert_false(is_slow(&feed, &all, 0));
    for (uint32_t i = 0; i < MACHINE_SLOW_KEYS; i++) {
        char key[16];
        snprintf(key, sizeof key, "k%u", i);
        assert_int_equal(feed_put(&feed, key, "v"), REFUSAL_NONE);
    }
    assert_true(is_slow(&feed, &all, 0));
    assert_true(is_slow(&feed, &nested, 0));
    assert_false(is_slow(&feed, &few, 0));
    assert_false(is_slow(&feed, &one, 0));
    assert_false(is_slow(&feed, &all, 1));
    assert_false(machine_entry_is_slow(feed.machine, bytes_text("")));
    feed_release(&feed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_ranges_over_many_keys_are_slow)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
