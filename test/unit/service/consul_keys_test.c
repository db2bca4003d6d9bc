/* The Consul service in one machine: keys, their indexes, transactions, locks and sessions. */
#include "service/support_consul.h"

#include <stdio.h>

#define LOCK(key, number) TXN({CONSUL_LOCK, T(key), .session = session_text(number)})

static struct consul_entry entry_of(const char *key)
{
    struct consul_entry entry;
    assert_true(consul_entry(MACHINE, T(key), &entry));
    return entry;
}

static uint64_t prefix_index(const char *prefix)
{
    return consul_prefix_index(MACHINE, T(prefix));
}

static void only_a_change_takes_an_index(void **state)
{
    (void)state;
    assert_int_equal(TXN({CONSUL_DELETE, .key = T("a")}), CONSUL_CAUSE_NONE);
    assert_int_equal(keyspace_rows(machine_keyspace(MACHINE, KEYSPACE_CONSUL)), 0);
    set_key("a", "1");
    set_key("b", "1");
    set_key("a", "1");
    assert_int_equal(LATEST, 3);
    assert_int_equal(consul_key_index(MACHINE, T("a")), 2);
    assert_int_equal(consul_key_index(MACHINE, T("missing")), 3);
    assert_int_equal(TXN({CONSUL_SET, T("a"), T("1"), .flags = UINT64_MAX}), CONSUL_CAUSE_NONE);
    assert_int_equal(entry_of("a").create_index, 2);
    assert_int_equal(entry_of("a").modify_index, 4);
    assert_int_equal(entry_of("a").flags, UINT64_MAX);
    assert_int_equal(TXN({CONSUL_CAS, T("a"), .index = 0}), CONSUL_CAUSE_STALE);
    assert_int_equal(TXN({CONSUL_CAS, T("c"), .index = 4}), CONSUL_CAUSE_STALE);
    assert_int_equal(TXN({CONSUL_DELETE_CAS, T("a"), .index = 2}), CONSUL_CAUSE_STALE);
    assert_int_equal(TXN({CONSUL_CAS, T("a"), .index = 4}), CONSUL_CAUSE_NONE);
}

static void a_prefix_follows_its_own_writes_and_deletions(void **state)
{
    (void)state;
    set_key("p/1", "");
    set_key("p/2", "");
    set_key("q", "");
    assert_int_equal(prefix_index("p/"), 3);
    TXN({CONSUL_DELETE, .key = T("p/1")});
    set_key("q", "other");
    assert_int_equal(prefix_index("p/"), 5);
    assert_int_equal(prefix_index("p/2"), 3);
    assert_int_equal(prefix_index("unused"), 6);
    assert_int_equal(prefix_index(""), 6);
}

static void a_listing_resumes_after_any_key(void **state)
{
    static const struct bytes keys[] = {{(const uint8_t *)"p/a", 3},
                                        {(const uint8_t *)"p/a\0", 4},
                                        {(const uint8_t *)"p/a\0b", 5},
                                        {(const uint8_t *)"q", 1}};
    struct consul_entry entry;
    (void)state;
    for (size_t i = 0; i < COUNT_OF(keys); i++)
        TXN({CONSUL_SET, .key = keys[i]});
    for (size_t i = 0; i < 3; i++) {
        struct consul_cursor cursor = consul_entries_after(MACHINE, T("p/"), keys[i]);
        assert_int_equal(consul_entries_next(&cursor, &entry), i < 2);
        assert_true(i == 2 || bytes_equal(entry.key, keys[i + 1]));
    }
}

static void dropped_tombstones_raise_the_floor_in_large_steps(void **state)
{
    char key[4096];
    uint64_t floor = 0;
    uint32_t steps = 0;
    (void)state;
    set_key("p/kept", "");
    set_key("p/gone", "");
    TXN({CONSUL_DELETE, .key = T("p/gone")});
    uint64_t index = prefix_index("p/");
    for (int i = 0; i < 1000; i++) {
        snprintf(key, sizeof key, "x/%04000d", i);
        set_key(key, "");
        TXN({CONSUL_DELETE, .key = T(key)});
        assert_true(prefix_index("p/") >= index);
        index = prefix_index("p/");
        steps += consul_indexes(MACHINE)->floor != floor;
        floor = consul_indexes(MACHINE)->floor;
    }
    assert_in_range(steps, 1, 20);
    assert_int_equal(index, floor);
    assert_in_range(consul_totals(MACHINE).tombstones, 400, 4 * 1024 * 1024 / 8000);
}

static void deleting_a_huge_tree_raises_the_floor(void **state)
{
    char key[16];
    (void)state;
    for (int i = 0; i < 3000; i++) {
        snprintf(key, sizeof key, "t/%04d", i);
        set_key(key, "");
    }
    set_key("t0", "");
    assert_int_equal(TXN({CONSUL_DELETE_TREE, .key = T("t/")}, {CONSUL_GET, .key = T("t/0001")}),
                     CONSUL_CAUSE_MISSING);
    assert_int_equal(consul_totals(MACHINE).keys, 3001);
    TXN({CONSUL_DELETE_TREE, .key = T("t/")});
    assert_int_equal(consul_totals(MACHINE).keys, 1);
    assert_int_equal(consul_totals(MACHINE).tombstones, 1024);
    uint64_t deleted = LATEST;
    assert_int_equal(prefix_index("t/2"), deleted);
    assert_int_equal(prefix_index("t"), deleted);
}

/* consul_submit checks that the rows and indexes stay as they were. */
static void a_failed_transaction_is_undone_and_reports_every_failure(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){0});
    set_key("a", "old");
    set_key("b", "old");
    TXN({CONSUL_SET, T("a"), .value = T("new")}, {CONSUL_CHECK_NOT_EXISTS, .key = T("a")},
        {CONSUL_DELETE, .key = T("b")}, {CONSUL_LOCK, T("c"), .session = session_text(1)},
        {CONSUL_CHECK_SESSION, T("c"), .session = session_text(2)},
        {CONSUL_UNKNOWN, .key = T("a")});
    assert_int_equal(RESULT->entries_count, 0);
    assert_int_equal(RESULT->failures_count, 3);
    assert_int_equal(RESULT->failures[1].op_index, 4);
    assert_int_equal(RESULT->failures[1].cause, CONSUL_CAUSE_HELD);
    assert_int_equal(RESULT->failures[2].cause, CONSUL_CAUSE_VERB_UNKNOWN);
    assert_text(entry_of("a").value, "old");
}

static void a_transaction_reads_its_writes_and_has_one_index(void **state)
{
    (void)state;
    TXN({CONSUL_SET, T("a"), .value = T("first")}, {CONSUL_GET, .key = T("a")},
        {CONSUL_SET, T("a"), .value = T("other")}, {CONSUL_GET_OR_EMPTY, .key = T("b")});
    assert_int_equal(RESULT->entries_count, 4);
    assert_text(RESULT->entries[0].value, "");
    assert_text(RESULT->entries[1].value, "first");
    assert_int_equal(RESULT->entries[2].modify_index, 2);
    assert_int_equal(RESULT->entries[3].modify_index, 0);
    assert_int_equal(LATEST, 2);
}

static void sizes_are_bounded(void **state)
{
    static const uint8_t large[1024 * 1024];
    struct consul_op ops[CONSUL_OPS_MAX + 1] = {
        {CONSUL_SET, T("a"), .value = bytes_of(large, sizeof large)}};
    (void)state;
    for (size_t i = 1; i < COUNT_OF(ops); i++)
        ops[i] = (struct consul_op){CONSUL_GET, .key = T("a")};
    assert_int_equal(SUBMIT(KV, .ops = ops, .ops_count = COUNT_OF(ops)), REFUSAL_CONSUL_INVALID);
    assert_int_equal(SUBMIT(KV, .ops = ops, .ops_count = 40), REFUSAL_READS_TOO_MUCH);
    assert_int_equal(SUBMIT(KV, OPS({.verb = CONSUL_SET})), REFUSAL_CONSUL_INVALID);
    assert_int_equal(SUBMIT(KV, OPS({.key = bytes_of(large, CONSUL_KEY_MAX + 1)})),
                     REFUSAL_CONSUL_INVALID);
    create_session(1, (struct consul_session){.lock_delay_ns = SECOND});
    struct bytes longest = bytes_of(large, CONSUL_KEY_MAX);
    assert_int_equal(TXN({CONSUL_LOCK, longest, .session = session_text(1)}), CONSUL_CAUSE_NONE);
    APPLY(SESSION_DESTROY, .id = session_id(1));
    assert_false(consul_entry(MACHINE, bytes_of(large, sizeof large), &(struct consul_entry){0}));
}

/* --- Locks and sessions ----------------------------------------------------------------------- */

static void a_lock_has_one_holder(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){.lock_delay_ns = SECOND});
    create_session(2, (struct consul_session){0});
    assert_int_equal(create_session(2, (struct consul_session){0}), REFUSAL_CONSUL_EXISTS);
    assert_int_equal(TXN({CONSUL_LOCK, .key = T("k")}), CONSUL_CAUSE_SESSION_EMPTY);
    assert_int_equal(TXN({CONSUL_LOCK, T("k"), .session = T("x")}), CONSUL_CAUSE_SESSION_MALFORMED);
    assert_int_equal(LOCK("k", 3), CONSUL_CAUSE_SESSION_UNKNOWN);
    assert_int_equal(LOCK("k", 1), CONSUL_CAUSE_NONE);
    assert_int_equal(LOCK("k", 1), CONSUL_CAUSE_NONE);
    assert_int_equal(LOCK("k", 2), CONSUL_CAUSE_HELD);
    set_key("k", "locks are advisory");
    assert_true(bytes_equal(entry_of("k").session, session_id(1)));
    assert_int_equal(TXN({CONSUL_UNLOCK, T("k"), .session = session_text(2)}), CONSUL_CAUSE_HELD);
    assert_int_equal(TXN({CONSUL_UNLOCK, T("k"), .session = session_text(1)}), CONSUL_CAUSE_NONE);
    assert_int_equal(LOCK("k", 2), CONSUL_CAUSE_NONE); /* a release has no lock-delay */
    assert_int_equal(entry_of("k").lock_index, 2);
    APPLY(SESSION_DESTROY, .id = session_id(1));
    assert_true(bytes_equal(entry_of("k").session, session_id(2)));
    TXN({CONSUL_DELETE, .key = T("k")});
    assert_int_equal(consul_totals(MACHINE).locks, 0);
}

static void a_session_lives_twice_its_ttl_after_a_renewal(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){.ttl_ms = 1000});
    create_session(2, (struct consul_session){0});
    uint64_t index = LATEST;
    pass_ms(2000);
    APPLY(SESSION_RENEW, .id = session_id(1));
    APPLY(SESSION_RENEW, .id = session_id(2));
    pass_ms(2000);
    assert_true(session_lives(1));
    assert_int_equal(LATEST, index);
    pass_ms(1);
    assert_false(session_lives(1));
    assert_int_equal(SUBMIT(SESSION_RENEW, .id = session_id(1)), REFUSAL_CONSUL_NO_SESSION);
    APPLY(SESSION_DESTROY, .id = session_id(1));
    assert_int_equal(machine_due(MACHINE), CLOCK_NEVER);
    assert_true(session_lives(2));
}

static void a_new_leader_restarts_the_ttl(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){.ttl_ms = 1000});
    pass_ms(1900);
    change_leader();
    pass_ms(500);
    pass_ms(1500);
    assert_true(session_lives(1));
    pass_ms(1);
    assert_false(session_lives(1));
    assert_int_equal(consul_totals(MACHINE).nodes, 0);
}

static void the_lock_delay_follows_the_end_of_a_session(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){.lock_delay_ns = 15 * SECOND});
    create_session(2, (struct consul_session){.lock_delay_ns = UINT64_MAX, .deletes = true});
    create_session(3, (struct consul_session){0});
    LOCK("released", 1);
    LOCK("deleted", 2);
    APPLY(SESSION_DESTROY, .id = session_id(1));
    APPLY(SESSION_DESTROY, .id = session_id(2));
    assert_int_equal(entry_of("released").session.size, 0);
    assert_int_equal(consul_totals(MACHINE).keys, 1);
    pass_ms(15000);
    assert_int_equal(LOCK("released", 3), CONSUL_CAUSE_LOCK_DELAY);
    set_key("released", "other writes go on");
    pass_ms(1);
    assert_int_equal(LOCK("released", 3), CONSUL_CAUSE_NONE);
    pass_ms(CONSUL_LOCK_DELAY_MS_MAX - 15001);
    assert_int_equal(LOCK("deleted", 3), CONSUL_CAUSE_LOCK_DELAY);
    pass_ms(1);
    assert_int_equal(LOCK("deleted", 3), CONSUL_CAUSE_NONE);
}

static void a_full_cluster_lets_clients_renew_unlock_and_delete(void **state)
{
    (void)state;
    create_session(1, (struct consul_session){.ttl_ms = 1000});
    LOCK("k", 1);
    feed_apply(
        &consul_feed,
        &(struct command){.kind = COMMAND_ALARM,
                          .alarm = {.activate = true, .member = 1, .alarm = ALARM_NO_SPACE}});
    assert_int_equal(SUBMIT(KV, OPS({CONSUL_SET, .key = T("a")})), REFUSAL_NO_SPACE);
    assert_int_equal(create_session(2, (struct consul_session){0}), REFUSAL_NO_SPACE);
    assert_int_equal(register_service("n", "web", "web", NULL), REFUSAL_NO_SPACE);
    APPLY(SESSION_RENEW, .id = session_id(1));
    assert_int_equal(heartbeat(1, "m1", "10.0.0.1"), REFUSAL_NONE);
    assert_int_equal(TXN({CONSUL_UNLOCK, T("k"), .session = session_text(1)}), CONSUL_CAUSE_NONE);
    assert_int_equal(TXN({.verb = CONSUL_DELETE_TREE}), CONSUL_CAUSE_NONE);
    APPLY(SESSION_DESTROY, .id = session_id(1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CONSUL_TEST(only_a_change_takes_an_index),
        CONSUL_TEST(a_prefix_follows_its_own_writes_and_deletions),
        CONSUL_TEST(a_listing_resumes_after_any_key),
        CONSUL_TEST(dropped_tombstones_raise_the_floor_in_large_steps),
        CONSUL_TEST(deleting_a_huge_tree_raises_the_floor),
        CONSUL_TEST(a_failed_transaction_is_undone_and_reports_every_failure),
        CONSUL_TEST(a_transaction_reads_its_writes_and_has_one_index),
        CONSUL_TEST(sizes_are_bounded),
        CONSUL_TEST(a_lock_has_one_holder),
        CONSUL_TEST(a_session_lives_twice_its_ttl_after_a_renewal),
        CONSUL_TEST(a_new_leader_restarts_the_ttl),
        CONSUL_TEST(the_lock_delay_follows_the_end_of_a_session),
        CONSUL_TEST(a_full_cluster_lets_clients_renew_unlock_and_delete),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
