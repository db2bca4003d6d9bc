/* Two machines exchange reports once per round, at every distance from each other. */
#include "base/support_mem.h"
#include "monitor/compare.h"
#include "test.h"

#define NEVER UINT64_MAX

struct side {
    struct machine *machine;
    uint64_t fork; /* at this slot it applies an entry that the other does not */
    uint64_t incarnation;
    struct comparison comparison;
    struct report report;
    struct replica_contact contact; /* the other side's last report */
};

static struct era era = {.number = 1,
                         .cluster_version = 1,
                         .engine = 1,
                         .node_last = 1,
                         .configuration = {.count = 1, .members = {{.id = 1, .node = 1}}}};
static struct test_mem mem;
static struct side a, b;

static void restart_empty(struct side *side)
{
    machine_free(side->machine);
    *side = (struct side){.machine = machine_new(&mem.mem, &era),
                          .fork = NEVER,
                          .incarnation = side->incarnation + 1};
}

static int set_up(void **state)
{
    (void)state;
    restart_empty(&a);
    restart_empty(&b);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    machine_free(a.machine);
    machine_free(b.machine);
    test_mem_check(&mem);
    return 0;
}

static void advance(struct side *side, uint64_t count)
{
    for (uint64_t i = 0; i < count; i++) {
        uint64_t slot = machine_slot(side->machine) + 1;
        machine_apply(side->machine, slot, slot == side->fork ? bytes_text("fork") : BYTES_EMPTY);
    }
}

/* Replaces the state of `to` with a snapshot of `from`. */
static void install(struct side *to, const struct side *from)
{
    struct buffer content;
    buffer_init(&content, &mem.mem, 1 << 20);
    struct machine_saver *saver = machine_save(from->machine);
    while (machine_save_next(saver, &content))
        continue;
    machine_save_end(saver);
    machine_free(to->machine);
    to->machine = machine_new(&mem.mem, &era);
    struct machine_loader *loader = machine_load(to->machine, CLUSTER_VERSION_LATEST);
    assert_int_equal(machine_load_piece(loader, buffer_bytes(&content)), STATUS_OK);
    assert_int_equal(machine_load_end(loader), STATUS_OK);
    buffer_release(&content);
}

static bool sees_difference(struct side *side)
{
    static struct replica_status status = {.peers_count = 1, .peers = {{.node = 7}}};
    status.peers[0].contact = side->contact.report_size > 0 ? &side->contact : NULL;
    comparison_update(&side->comparison, side->machine, &status, 0, &side->report);
    return side->report.differing_peers != 0;
}

static void send_report(struct side *from, struct side *to)
{
    struct buffer out = buffer_over(to->contact.report, sizeof to->contact.report);
    (void)sees_difference(from);
    report_encode(&out, &from->report);
    to->contact.report_size = out.size;
    to->contact.report_ns++;
    to->contact.incarnation = from->incarnation;
}

/* Returns whether either side reports a difference afterwards. */
static bool run_round(uint64_t slots_a, uint64_t slots_b)
{
    advance(&a, slots_a);
    advance(&b, slots_b);
    send_report(&a, &b);
    send_report(&b, &a);
    bool seen = sees_difference(&a);
    return sees_difference(&b) || seen;
}

static void one_round_is_enough_at_any_rate_and_lag(void **state)
{
    static const uint64_t rates[] = {0, 1, 100, 70000};
    static const uint64_t lags[] = {0, 1, 300, MACHINE_DIGESTS_KEPT};
    for (size_t i = 0; i < COUNT_OF(rates) * COUNT_OF(lags) * 2; i++) {
        uint64_t rate = rates[i / 2 % COUNT_OF(rates)];
        bool forks = i % 2;
        set_up(state);
        assert_false(run_round(10 + lags[i / 2 / COUNT_OF(rates)], 10));
        b.fork = forks ? 11 : NEVER;
        assert_int_equal(run_round(1 + rate, 1 + rate), forks);
        assert_int_equal(run_round(rate, rate), forks);
    }
}

static void a_member_stuck_far_behind_is_compared_at_a_checkpoint(void **state)
{
    (void)state;
    assert_false(run_round(3 * (uint64_t)MACHINE_DIGESTS_KEPT, 300));
    b.fork = 400;
    assert_true(run_round(0, 300));
}

static void a_difference_stays_reported_while_a_member_is_stuck(void **state)
{
    (void)state;
    b.fork = 5;
    assert_true(run_round(9, 7));
    assert_true(run_round(2 * (uint64_t)MACHINE_DIGESTS_KEPT, 0));
    b.incarnation++;
    assert_true(run_round(1, 0));
}

static void a_peer_that_is_always_ahead_is_compared(void **state)
{
    for (int forks = 0; forks < 2; forks++) {
        set_up(state);
        b.fork = forks ? 5 : NEVER;
        for (int round = 0; round < 3; round++)
            (void)run_round(round == 0 ? 25 : 10, 10);
        assert_int_equal(sees_difference(&b), forks);
    }
}

static void an_empty_directory_ends_the_difference(void **state)
{
    (void)state;
    b.fork = 5;
    assert_true(run_round(20, 20));
    restart_empty(&b);
    assert_false(run_round(0, 0));
    assert_false(run_round(0, 10));
}

static void a_snapshot_ends_the_difference(void **state)
{
    (void)state;
    b.fork = 5;
    assert_true(run_round(20, 20));
    advance(&a, 10);
    install(&b, &a);
    assert_false(sees_difference(&b));
    assert_false(run_round(0, 0));
}

static void a_value_that_the_log_did_not_write_is_a_difference(void **state)
{
    (void)state;
    assert_false(run_round(5, 5));
    for (int i = 0; i < 2; i++) {
        struct store *store = machine_store((i == 0 ? &a : &b)->machine);
        struct store_loader *loader = store_load(store);
        const struct store_change change = {.kv = {.key = bytes_text("key"),
                                                   .value = bytes_text(i == 0 ? "good" : "evil"),
                                                   .create_revision = 2,
                                                   .mod_revision = 2,
                                                   .version = 1}};
        assert_true(store_load_begin(loader, &(struct store_begin){.revision = 2}));
        assert_true(store_load_change(loader, &change) && store_load_complete(loader));
        assert_int_equal(store_load_end(loader), STATUS_OK);
    }
    assert_int_equal(machine_digest(a.machine), machine_digest(b.machine));
    assert_true(run_round(3, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(one_round_is_enough_at_any_rate_and_lag, set_up),
        cmocka_unit_test_setup(a_member_stuck_far_behind_is_compared_at_a_checkpoint, set_up),
        cmocka_unit_test_setup(a_difference_stays_reported_while_a_member_is_stuck, set_up),
        cmocka_unit_test_setup(a_peer_that_is_always_ahead_is_compared, set_up),
        cmocka_unit_test_setup(an_empty_directory_ends_the_difference, set_up),
        cmocka_unit_test_setup(a_snapshot_ends_the_difference, set_up),
        cmocka_unit_test_setup(a_value_that_the_log_did_not_write_is_a_difference, set_up),
    };
    test_mem_init(&mem);
    era.configuration.quorums = quorum_majority(1);
    return cmocka_run_group_tests(tests, NULL, tear_down);
}
