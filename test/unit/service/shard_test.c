/* The shard service in one machine: the fence, and each step of a move. */
#include "machine/state.h"
#include "service/shard/command.h"
#include "service/support_machine.h"

#define TICKET bytes_text("0123456789abcdef")
#define OTHER_TICKET bytes_text("fedcba9876543210")
#define MOVED REFUSAL_PREFIX_MOVED
#define MOVING REFUSAL_PREFIX_MOVING
#define OUTSIDE REFUSAL_OUTSIDE_SHARD
#define NONE REFUSAL_NONE

static enum refusal apply(struct feed *feed, struct command command)
{
    return feed_apply(feed, &command)->refusal;
}

static enum refusal step(struct feed *feed, enum command_kind kind, struct shard shard)
{
    return apply(feed, (struct command){kind, .payload = SHARD_PAYLOAD(.shard = shard)});
}

static struct shard move_of(const char *prefix)
{
    return (struct shard){.prefix = bytes_text(prefix),
                          .cluster = 9,
                          .ticket = TICKET,
                          .endpoints = bytes_text("http://b:2379")};
}

static struct shard record(struct feed *feed, const char *prefix)
{
    struct shard move = {0};
    if (!shard_move_covering(feed->machine, bytes_text(prefix), &move))
        return (struct shard){0};
    return move;
}

static struct shard own(struct feed *feed)
{
    struct shard shard;
    assert_true(shard_own(feed->machine, &shard));
    return shard;
}

static uint64_t freeze(struct feed *feed, const char *prefix)
{
    assert_int_equal(step(feed, COMMAND_SHARD_FREEZE, move_of(prefix)), NONE);
    return record(feed, prefix).number;
}

static enum refusal end_freeze(struct feed *feed, enum command_kind kind, const char *prefix,
                               uint64_t number)
{
    return step(feed, kind, (struct shard){.prefix = bytes_text(prefix), .number = number});
}

static void move_away(struct feed *feed, const char *prefix)
{
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_COMMIT, prefix, freeze(feed, prefix)), NONE);
}

static enum refusal grant(struct feed *feed, int64_t id, const char *scope)
{
    return apply(feed, (struct command){COMMAND_LEASE_GRANT, .scope = bytes_text(scope),
                                        .payload = LEASE_PAYLOAD(.id = id, .ttl = 10)});
}

static enum refusal put_leased(struct feed *feed, const char *key, int64_t lease)
{
    return apply(feed,
                 (struct command){COMMAND_PUT, .put = {.key = bytes_text(key), .lease = lease}});
}

static enum refusal reading(struct feed *feed, const char *key, struct bytes end)
{
    return fence_read(feed->machine, &(struct key_range){bytes_text(key), end});
}

static void advance_clock(struct feed *feed, uint64_t ms)
{
    struct stamp stamp = {.owner = 1, .epoch = 1, .ms = ms};
    assert_int_equal(apply(feed, (struct command){COMMAND_TICK, .tick = stamp}), NONE);
}

static void assert_snapshot_loads(struct feed *feed)
{
    struct prng prng = prng_seed(1);
    struct machine *copy =
        machine_copy(feed->machine, &feed->mem, machine_era(feed->machine), &prng);
    assert_int_equal(machine_digest(copy), machine_digest(feed->machine));
    assert_int_equal(fence_digest(copy), fence_digest(feed->machine));
    machine_free(copy);
}

static int open_feed(void **state)
{
    static struct feed feed;
    feed_init(&feed);
    *state = &feed;
    return 0;
}

static int close_feed(void **state)
{
    assert_snapshot_loads(*state);
    feed_release(*state);
    return 0;
}

/* --- The source ------------------------------------------------------------------------------- */

static void a_freeze_refuses_writes_and_a_commit_reads_too(void **state)
{
    struct feed *feed = *state;
    const struct bytes endless = bytes_of("", 1);
    uint64_t number = freeze(feed, "b/");
    assert_int_equal(feed_put(feed, "b/1", "v"), MOVING);
    assert_int_equal(feed_put(feed, "b", "v"), NONE);
    assert_int_equal(reading(feed, "b/1", BYTES_EMPTY), NONE);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_COMMIT, "b/", number), NONE);
    assert_int_equal(record(feed, "b/").revision, 2); /* with the write outside the prefix */
    assert_int_equal(record(feed, "b/").last_revision, 1);
    assert_int_equal(feed_put(feed, "b/", "v"), MOVED);
    assert_int_equal(reading(feed, "b/1", BYTES_EMPTY), MOVED);
    assert_int_equal(reading(feed, "a", bytes_text("b/")), NONE);
    assert_int_equal(reading(feed, "a", bytes_of("b/", 3)), MOVED);
    assert_int_equal(reading(feed, "a", endless), MOVED);
    assert_int_equal(reading(feed, "b0", endless), NONE);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_THAW, "b/", number), MOVED);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_COMMIT, "b/", number), NONE);
}

static void a_freeze_refuses_reads_only_if_its_transaction_may_write(void **state)
{
    struct feed *feed = *state;
    const struct command ops[] = {{COMMAND_RANGE, .range.range.key = bytes_text("b/1")},
                                  {COMMAND_PUT, .put.key = bytes_text("a")}};
    struct command txn = {COMMAND_TXN, .txn = {.success = ops, .success_count = 1}};
    freeze(feed, "b/");
    assert_int_equal(apply(feed, txn), NONE);
    txn.txn.success_count = 2;
    assert_int_equal(apply(feed, txn), MOVING);
}

static void both_branches_and_the_comparisons_are_fenced(void **state)
{
    struct feed *feed = *state;
    const struct command inside = {COMMAND_PUT, .put.key = bytes_text("b/1")};
    const struct command outside = {COMMAND_PUT, .put.key = bytes_text("a")};
    const struct command nested = {COMMAND_TXN, .txn = {.failure = &inside, .failure_count = 1}};
    const struct compare compare = {.range.key = bytes_text("b/1")};
    move_away(feed, "b/");
    assert_int_equal(
        apply(feed, (struct command){COMMAND_TXN, .txn = {NULL, 0, &outside, 1, &nested, 1}}),
        MOVED);
    assert_int_equal(
        apply(feed, (struct command){COMMAND_TXN, .txn = {&compare, 1, &outside, 1, NULL, 0}}),
        MOVED);
    assert_int_equal(
        apply(feed, (struct command){COMMAND_LOCK,
                                     .payload = LOCK_PAYLOAD(.name = bytes_text("b"), .lease = 1)}),
        MOVED);
    assert_int_equal(store_revision(machine_store(feed->machine)), 1);
}

static void a_scope_counts_as_touching_its_prefix(void **state)
{
    struct feed *feed = *state;
    uint64_t number = freeze(feed, "b/");
    assert_int_equal(grant(feed, 1, "b/"), MOVING);
    assert_int_equal(grant(feed, 1, "b/deeper"), MOVING);
    assert_int_equal(grant(feed, 1, "b"), NONE);
    assert_int_equal(grant(feed, 2, ""), NONE);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_THAW, "b/", number), NONE);
    move_away(feed, "");
    assert_int_equal(grant(feed, 3, ""), MOVED);
    assert_int_equal(
        command_cluster_version(&(struct command){COMMAND_PUT, .scope = bytes_text("b")}),
        FENCE_CLUSTER_VERSION);
}

static void a_freeze_ends_by_the_log_clock_and_its_number_is_not_reused(void **state)
{
    struct feed *feed = *state;
    advance_clock(feed, 0);
    uint64_t first = freeze(feed, "b/");
    assert_int_equal(step(feed, COMMAND_SHARD_FREEZE, move_of("b/")), MOVING);
    advance_clock(feed, SHARD_FREEZE_MS - 1);
    assert_int_equal(feed_put(feed, "b/1", "v"), MOVING);
    advance_clock(feed, SHARD_FREEZE_MS);
    assert_false(fence_active(feed->machine));
    uint64_t second = freeze(feed, "b/");
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_COMMIT, "b/", first), REFUSAL_SHARD_THAWED);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_THAW, "b/", first), NONE);
    assert_int_equal(end_freeze(feed, COMMAND_SHARD_COMMIT, "b/", second), NONE);
    advance_clock(feed, (uint64_t)10 * SHARD_FREEZE_MS);
    assert_int_equal(record(feed, "b/").phase, SHARD_MOVED);
}

static void expire(struct feed *feed, int64_t id)
{
    struct lease_info lease;
    assert_true(store_lease_get(machine_store(feed->machine), id, &lease));
    struct command command = {
        COMMAND_LEASE_EXPIRE,
        .payload = EXPIRE_PAYLOAD(.ids = &id, .generations = &lease.generation, .count = 1)};
    assert_int_equal(apply(feed, command), NONE);
}

static void a_lease_belongs_to_one_side(void **state)
{
    struct feed *feed = *state;
    struct kv kv;
    assert_int_equal(grant(feed, 1, ""), NONE);
    assert_int_equal(grant(feed, 2, ""), NONE);
    assert_int_equal(put_leased(feed, "b/1", 1), NONE);
    assert_int_equal(put_leased(feed, "c", 1), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_PREPARE, move_of("b/")), REFUSAL_SHARD_SHARED_LEASE);
    assert_int_equal(put_leased(feed, "c", 2), NONE);
    (void)freeze(feed, "b/");
    assert_int_equal(put_leased(feed, "a", 1), MOVING);
    assert_int_equal(
        apply(feed, (struct command){COMMAND_LEASE_REVOKE, .payload = LEASE_PAYLOAD(.id = 1)}),
        MOVING);
    expire(feed, 1);
    expire(feed, 2);
    assert_true(feed_get(feed, "b/1", &kv));
    assert_false(feed_get(feed, "c", &kv));
}

static void moves_do_not_overlap_and_are_bounded(void **state)
{
    struct feed *feed = *state;
    move_away(feed, "b/");
    assert_int_equal(step(feed, COMMAND_SHARD_FREEZE, move_of("b")), REFUSAL_SHARD_OVERLAP);
    assert_int_equal(step(feed, COMMAND_SHARD_FREEZE, move_of("b/c")), REFUSAL_SHARD_OVERLAP);
    for (unsigned i = 1; i < SHARD_MOVES_MAX; i++)
        move_away(feed, (char[]){'c', (char)('0' + i), '\0'});
    assert_int_equal(step(feed, COMMAND_SHARD_FREEZE, move_of("d")), REFUSAL_SHARD_TOO_MANY);
    struct shard elsewhere = move_of("b/");
    elsewhere.endpoints = bytes_text("http://c:2379");
    assert_int_equal(step(feed, COMMAND_SHARD_REDIRECT, elsewhere), NONE);
    assert_true(bytes_is(record(feed, "b/").endpoints, "http://c:2379"));
    elsewhere.ticket = OTHER_TICKET;
    assert_int_equal(step(feed, COMMAND_SHARD_REDIRECT, elsewhere), REFUSAL_SHARD_TICKET);
    elsewhere.endpoints = bytes_text("a\nb");
    assert_int_equal(step(feed, COMMAND_SHARD_REDIRECT, elsewhere), REFUSAL_SHARD_INVALID);
}

static void drop_deletes_in_slices_and_each_lease_with_its_last_key(void **state)
{
    struct feed *feed = *state;
    struct store *store = machine_store(feed->machine);
    assert_int_equal(grant(feed, 1, ""), NONE);
    assert_int_equal(feed_put(feed, "c", "stays"), NONE);
    for (unsigned i = 0; i < SHARD_DROP_KEYS + 5; i++) {
        char key[16];
        struct text text = text_of(key, sizeof key);
        text_print(&text, "b/%u", i);
        assert_int_equal(put_leased(feed, key, 1), NONE);
    }
    assert_int_equal(step(feed, COMMAND_SHARD_DROP, move_of("b/")), REFUSAL_SHARD_NOT_MOVED);
    move_away(feed, "b/");
    assert_int_equal(step(feed, COMMAND_SHARD_DROP, move_of("b/")), NONE);
    assert_int_equal(SHARD_RESULT(&feed->result)->keys_left, 5);
    assert_int_equal(fence_lease(feed->machine, 1, false), MOVED);
    assert_int_equal(step(feed, COMMAND_SHARD_DROP, move_of("b/")), NONE);
    assert_int_equal(record(feed, "b/").phase, SHARD_DROPPED);
    assert_true(store_keys(store) == 1 && store_leases(store) == 0);
    assert_int_equal(feed_put(feed, "b/1", "v"), MOVED);
}

/* --- The target ------------------------------------------------------------------------------- */

static enum refusal copy(struct feed *feed, struct command_copy fields)
{
    return apply(
        feed, (struct command){COMMAND_COPY, .payload = PAYLOAD_OF(struct command_copy, fields)});
}

static enum refusal set_lease(struct feed *feed, uint64_t attempt, int64_t id, int64_t ttl)
{
    struct lease_info lease = {.id = id, .ttl = ttl};
    return apply(feed, (struct command){COMMAND_SHARD_LEASES,
                                        .payload = SHARD_PAYLOAD({.number = attempt}, &lease, 1)});
}

static void only_an_unused_cluster_can_receive(void **state)
{
    struct feed *feed = *state;
    assert_int_equal(grant(feed, 1, ""), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move_of("b/")), REFUSAL_SHARD_USED);
    assert_int_equal(
        apply(feed, (struct command){COMMAND_LEASE_REVOKE, .payload = LEASE_PAYLOAD(.id = 1)}),
        NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move_of("b/")), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move_of("c/")), REFUSAL_SHARD_USED);
    assert_int_equal(feed_put(feed, "b/1", "v"), MOVING);
    assert_int_equal(reading(feed, "b/1", BYTES_EMPTY), MOVING);
    assert_int_equal(grant(feed, 1, ""), MOVING);
    assert_int_equal(apply(feed, (struct command){COMMAND_COMPACT, .payload = COMPACT_PAYLOAD(1)}),
                     MOVING);
}

static void a_raise_does_not_make_a_target_look_complete(void **state)
{
    struct feed *feed = *state;
    struct machine *machine = feed->machine;
    struct kv kv = {bytes_text("b/1"), bytes_text("v"), 5, 9, 3, .lease = 0};
    struct shard activation = {.ticket = TICKET, .revision = 30, .last_revision = 21};
    struct command raise = {.kind = COMMAND_RAISE};
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move_of("b/")), NONE);
    assert_int_equal(
        copy(feed, (struct command_copy){1, 20, true, .changes = &kv, .changes_count = 1}), NONE);
    RAISE_FLOOR(&raise) = 1000000;
    machine->era.slot = machine->slot + 1; /* as after the reconfiguration in the same entry */
    machine->era.round = machine->cluster.term + 1;
    assert_int_equal(apply_raise(machine, &raise), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), REFUSAL_SHARD_INCOMPLETE);
    activation.last_revision = 20;
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), NONE);
    assert_int_equal(store_compacted(machine_store(machine)), 1000000);
}

static void a_target_continues_from_the_commit_and_serves_only_its_keys(void **state)
{
    struct feed *feed = *state;
    struct store *store = machine_store(feed->machine);
    struct shard move = move_of("b/");
    struct kv kv = {bytes_text("b/1"), bytes_text("v"), 5, 9, 3, .lease = 0};
    move.local_keys = bytes_text("\001b");
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move), NONE);
    assert_int_equal(
        copy(feed, (struct command_copy){1, 20, true, .changes = &kv, .changes_count = 1}), NONE);
    struct shard activation = {.ticket = OTHER_TICKET, .revision = 30, .has_compaction_key = true};
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), REFUSAL_SHARD_TICKET);
    activation.ticket = TICKET;
    activation.last_revision = 21;
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), REFUSAL_SHARD_INCOMPLETE);
    activation.last_revision = 20;
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), NONE);
    assert_int_equal(store_compacted(store), 21);
    assert_true(feed_get(feed, SHARD_COMPACTION_KEY, &kv) && kv.mod_revision == 31);
    assert_int_equal(copy(feed, (struct command_copy){.after = 31, .upto = 40}),
                     REFUSAL_SHARD_NOT_RECEIVING);
    assert_int_equal(feed_put(feed, "b/2", "v"), NONE);
    assert_int_equal(feed_put(feed, "b", "v"), NONE);
    assert_int_equal(feed_put(feed, "c", "v"), OUTSIDE);
    assert_int_equal(reading(feed, "b/", bytes_text("b0")), NONE);
    assert_int_equal(reading(feed, "b/", bytes_text("b1")), OUTSIDE);
    assert_int_equal(reading(feed, "b", bytes_text("b0")), OUTSIDE);
    assert_int_equal(step(feed, COMMAND_SHARD_PREPARE, move_of("c/")), OUTSIDE);
    move_away(feed, "b/x/");
    assert_int_equal(feed_put(feed, "b/x/1", "v"), MOVED);
}

static void a_new_attempt_voids_the_previous_one(void **state)
{
    struct feed *feed = *state;
    struct shard move = move_of("");
    move.from_etcd = true;
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move), NONE);
    uint64_t first = own(feed).number;
    assert_int_equal(set_lease(feed, first, 7, 10), NONE);
    move.ticket = OTHER_TICKET;
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move), NONE);
    assert_int_equal(own(feed).number, first + 1);
    assert_int_equal(set_lease(feed, first, 8, 10), REFUSAL_SHARD_ATTEMPT);
    assert_int_equal(set_lease(feed, first + 1, 7, 0), NONE);
    assert_int_equal(store_leases(machine_store(feed->machine)), 0);
    struct shard activation = {.ticket = TICKET, .number = first, .revision = 1};
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), REFUSAL_SHARD_ATTEMPT);
    activation.number++;
    assert_int_equal(step(feed, COMMAND_SHARD_ACTIVATE, activation), NONE);
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move), NONE);
    assert_int_equal(own(feed).phase, SHARD_ACTIVE);
}

/* The source has compacted what happened to the key in between. */
static void a_copy_can_skip_history(void **state)
{
    struct feed *feed = *state;
    struct prng prng = prng_seed(2);
    assert_int_equal(step(feed, COMMAND_SHARD_RECEIVE, move_of("")), NONE);
    for (int64_t after = 1; after < 3000; after += 10) {
        struct kv sent = {random_key(&prng), bytes_text("v"), .mod_revision = after + 5,
                          .create_revision = 2 + (int64_t)prng_below(&prng, (uint64_t)after),
                          .version = 2 + (int64_t)prng_below(&prng, 5)};
        struct kv kv;
        assert_int_equal(copy(feed, (struct command_copy){after, after + 10, true, .changes = &sent,
                                                          .changes_count = 1}),
                         NONE);
        assert_true(store_get(machine_store(feed->machine), sent.key, NULL, &kv));
        assert_true(kv.create_revision == sent.create_revision && kv.version == sent.version);
        assert_snapshot_loads(feed);
    }
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, open_feed, close_feed)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_freeze_refuses_writes_and_a_commit_reads_too),
        TEST(both_branches_and_the_comparisons_are_fenced),
        TEST(a_scope_counts_as_touching_its_prefix),
        TEST(a_freeze_ends_by_the_log_clock_and_its_number_is_not_reused),
        TEST(a_lease_belongs_to_one_side),
        TEST(moves_do_not_overlap_and_are_bounded),
        TEST(drop_deletes_in_slices_and_each_lease_with_its_last_key),
        TEST(only_an_unused_cluster_can_receive),
        TEST(a_raise_does_not_make_a_target_look_complete),
        TEST(a_target_continues_from_the_commit_and_serves_only_its_keys),
        TEST(a_new_attempt_voids_the_previous_one),
        TEST(a_copy_can_skip_history),
        TEST(a_freeze_refuses_reads_only_if_its_transaction_may_write),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
