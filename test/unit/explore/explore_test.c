/* The explorer: over every engine it finds nothing, over engines with a fault it finds the shortest
 * way to it, and the same options do the same again. */
#include "base/status.h"
#include "base/support_effort.h"
#include "explore/explore.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

static struct explore_options options_of(const struct engine_ops *engine, uint32_t members)
{
    struct explore_options options = {
        .engine = engine,
        .members = members,
        .window_slots = 2,
        .tail_slots = 1,
        .elected = true,
        .ordered = true,
    };
    options.limits[LIMIT_PROPOSALS] = 1;
    options.limits[LIMIT_TIMEOUTS] = 1;
    options.limits[LIMIT_CRASHES] = 1;
    return options;
}

static struct explore_progress run(const struct explore_options *options,
                                   enum explore_verdict expected)
{
    struct explore *x = explore_new(options);
    struct explore_progress progress;
    enum explore_verdict verdict = explore_run(x, NULL, NULL);
    if (verdict == EXPLORE_VIOLATED && expected != EXPLORE_VIOLATED)
        print_error("%s\n", explore_violation(x));
    assert_int_equal(verdict, expected);
    explore_progress(x, &progress);
    explore_free(x);
    return progress;
}

/* To the end, unless there are more states than a unit test has time for: then the nearest. */
static struct explore_progress run_out(struct explore_options options)
{
    struct explore_progress progress;
    options.states = effort(150000);
    struct explore *x = explore_new(&options);
    if (explore_run(x, NULL, NULL) == EXPLORE_VIOLATED)
        fail_msg("%s", explore_violation(x));
    explore_progress(x, &progress);
    explore_free(x);
    return progress;
}

static void a_small_cluster_is_explored_to_the_end(void **state)
{
    (void)state;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        for (uint32_t members = 1; members <= 2; members++) {
            struct explore_options options = options_of(*engine, members);
            options.elected = false;
            options.limits[LIMIT_TIMEOUTS] = 2;
            options.limits[LIMIT_READS] = 1;
            options.limits[LIMIT_SNAPSHOTS] = 1;
            struct explore_progress p = run_out(options);
            assert_int_equal(p.cut, 0);
            assert_true(p.states > 10);
        }
    }
}

static void three_members_hold_all_invariants(void **state)
{
    (void)state;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        struct explore_options options = options_of(*engine, 3);
        options.limits[LIMIT_BREAKS] = 1;
        options.states = effort(50000);
        assert_true(run(&options, EXPLORE_BOUNDED).states >= options.states);
        options.limits[LIMIT_READS] = 1;
        options.limits[LIMIT_SNAPSHOTS] = 1;
        options.limits[LIMIT_TRANSFERS] = 1;
        options.limits[LIMIT_PAUSES] = 1;
        options.limits[LIMIT_DUPLICATES] = 1;
        options.limits[LIMIT_DROPS] = 1;
        options.ordered = false;
        options.heartbeats = true;
        assert_true(run(&options, EXPLORE_BOUNDED).states >= options.states);
    }
}

/* With an even number of members the vote comes back before the data. */
static void a_member_that_lost_its_disk_gets_its_vote_back_safely(void **state)
{
    (void)state;
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        for (uint32_t members = 2; members <= 4; members++) {
            struct explore_options options = options_of(*engine, members);
            options.limits[LIMIT_TIMEOUTS] = members == 2;
            options.limits[LIMIT_LOSSES] = members == 2 ? 2 : 1;
            options.limits[LIMIT_CRASHES] = members < 4;
            struct explore_progress p = run_out(options);
            assert_int_equal(p.cut, 0);
            assert_true(p.states > 10000);
        }
    }
}

/* Two of three vote, then two others, or the third alone; and the log goes on. */
static void an_era_follows_another_with_other_voters(void **state)
{
    (void)state;
    static const uint8_t next[] = {6, 4};
    for (const struct engine_ops *const *engine = engines_all; *engine != NULL; engine++) {
        for (uint32_t i = 0; i < 2; i++) {
            struct explore_options options = options_of(*engine, 3);
            options.voters[0] = 3;
            options.voters[1] = next[i];
            options.limits[LIMIT_ERAS] = 1;
            options.states = effort(50000);
            assert_int_equal(run(&options, EXPLORE_BOUNDED).cut, 0);
        }
    }
}

/* Single-decree Paxos to the end: two values, proposed at any moments by any of three members, of
 * which one may crash; and by two, whose clocks run on. */
static void of_two_values_one_is_chosen(void **state)
{
    (void)state;
    for (uint32_t members = 2; members <= 3; members++) {
        struct explore_options options = options_of(&engine_paxos, members);
        options.elected = false;
        options.limits[LIMIT_PROPOSALS] = 2;
        options.limits[LIMIT_TIMEOUTS] = members == 2 ? 2 : 0;
        options.limits[LIMIT_CRASHES] = members == 2 ? 2 : 1;
        struct explore_progress p = run(&options, EXPLORE_COMPLETE);
        assert_int_equal(p.cut, 0);
        assert_true(p.states > 100000);
    }
}

static void the_same_options_find_the_same_states(void **state)
{
    (void)state;
    struct explore_options options = options_of(&engine_multipaxos, 3);
    options.limits[LIMIT_CRASHES] = 0;
    options.limits[LIMIT_BREAKS] = 1;
    struct explore_progress first = run(&options, EXPLORE_COMPLETE);
    struct explore_progress second = run(&options, EXPLORE_COMPLETE);
    assert_int_equal(first.states, second.states);
    assert_int_equal(first.transitions, second.transitions);
    assert_int_equal(first.depth, second.depth);
    /* More freedom, more states. */
    options.ordered = false;
    options.depth = first.depth / 2;
    struct explore_progress free = run(&options, EXPLORE_BOUNDED);
    options.ordered = true;
    assert_true(free.states > run(&options, EXPLORE_BOUNDED).states);
    assert_int_equal(free.depth, first.depth / 2);
}

/* Two states with one fingerprint must react alike; the comparison itself must be able to fail. */

/* Sees no votes once something was chosen. */
static uint64_t blind_fingerprint(const void *engine)
{
    struct engine_status status;
    engine_multipaxos.status(engine, &status);
    if (status.delivered_upto == 0)
        return engine_multipaxos.fingerprint(engine);
    return status.delivered_upto << 8 | status.next_slot << 4 | status.role;
}

static uint64_t different(const struct explore_options *options, enum explore_verdict expected)
{
    struct explore *x = explore_new(options);
    uint64_t compared;
    assert_int_equal(explore_run(x, NULL, NULL), expected);
    uint64_t differ = explore_compare(x, &compared);
    assert_true(compared > 100);
    explore_free(x);
    return differ;
}

static void states_with_one_fingerprint_react_alike(void **state)
{
    (void)state;
    for (uint32_t i = 0; engines_all[i / 2] != NULL; i++) {
        struct explore_options options = options_of(engines_all[i / 2], 3);
        bool eras = i % 2 == 1;
        options.voters[0] = eras ? 3 : 0;
        options.voters[1] = eras ? 6 : 0;
        options.limits[LIMIT_ERAS] = 1;
        options.limits[LIMIT_BREAKS] = 1;
        options.limits[LIMIT_READS] = 1;
        options.limits[LIMIT_PAUSES] = 1;
        options.limits[LIMIT_LOSSES] = !eras;
        options.states = effort(50000);
        assert_int_equal(different(&options, EXPLORE_BOUNDED), 0);
    }
    struct explore_options options = options_of(&engine_paxos, 3);
    options.elected = false;
    options.limits[LIMIT_PROPOSALS] = 2;
    options.states = 200000;
    assert_int_equal(different(&options, EXPLORE_BOUNDED), 0);
    struct engine_ops blind = engine_multipaxos;
    blind.fingerprint = blind_fingerprint;
    options = options_of(&blind, 3);
    options.limits[LIMIT_BREAKS] = 1;
    assert_true(different(&options, EXPLORE_COMPLETE) > 0);
}

/* Engines with a fault: Multi-Paxos with another handler, or another end of each step. */

static void settle_without_waiting(void *engine, struct effects *fx)
{
    engine_multipaxos.settle(engine, fx);
    for (uint32_t i = 0; i < fx->count; i++)
        if (fx->items[i].kind == EFFECT_SEND)
            fx->items[i].kind = EFFECT_SEND_EARLY;
}

static void settle_skipping(void *engine, struct effects *fx)
{
    engine_multipaxos.settle(engine, fx);
    for (uint32_t i = 0; i < fx->count; i++)
        if (fx->items[i].kind == EFFECT_DELIVER && fx->items[i].slot == 2)
            fx->items[i].slot = 3;
}

static void settle_and_panic(void *engine, struct effects *fx)
{
    struct engine_status status;
    engine_multipaxos.settle(engine, fx);
    engine_multipaxos.status(engine, &status);
    ensure(status.delivered_upto < 2);
}

static void settle_leading(void *engine, struct effects *fx)
{
    engine_multipaxos.settle(engine, fx);
    for (uint32_t i = 0; i < fx->count; i++)
        if (fx->items[i].kind == EFFECT_ROLE && fx->items[i].to != NODE_NONE)
            fx->items[i].role = ROLE_LEADER;
}

static void forget_a_record(void *engine, const struct input *input, struct effects *fx)
{
    if (input->slot != 2)
        engine_multipaxos.on[INPUT_RECORD](engine, input, fx);
}

static void serve_at_once(void *engine, const struct input *input, struct effects *fx)
{
    struct engine_status status;
    engine_multipaxos.status(engine, &status);
    effects_read_ok(fx, input->token, status.delivered_upto, TIME_NEVER);
}

/* Delivers nothing at its start, though the log says that the era is over. */
static void forget_the_end(void *engine, const struct input *input, struct effects *fx)
{
    (void)engine;
    (void)input;
    (void)fx;
}

/* A log that begins behind the end of another begins with the first slot all the same. */
static void init_from_scratch(void *engine, const struct engine_config *config)
{
    struct engine_config scratch = *config;
    scratch.begin_slot = 0;
    engine_multipaxos.init(engine, &scratch);
}

static struct engine_ops settling(void (*settle)(void *engine, struct effects *fx))
{
    struct engine_ops faulty = engine_multipaxos;
    faulty.settle = settle;
    return faulty;
}

static struct engine_ops handling(enum input_kind kind,
                                  void (*on)(void *engine, const struct input *input,
                                             struct effects *fx))
{
    struct engine_ops faulty = engine_multipaxos;
    faulty.on[kind] = on;
    return faulty;
}

/* Explores a faulty engine; the violation must say so, and its path must lead to it. */
static uint32_t find(struct explore_options options, struct engine_ops faulty, const char *expected)
{
    static char path[4096];
    options.engine = &faulty;
    struct explore *x = explore_new(&options);
    assert_int_equal(explore_run(x, NULL, NULL), EXPLORE_VIOLATED);
    if (strstr(explore_violation(x), expected) == NULL)
        fail_msg("%s", explore_violation(x));
    explore_path(x, path, sizeof path);
    uint32_t steps = path[0] == '\0' ? 0 : 1;
    for (const char *at = path; *at != '\0'; at++)
        steps += *at == ',' ? 1 : 0;
    struct explore_progress progress;
    explore_progress(x, &progress);
    if (steps > 0)
        assert_int_equal(steps, progress.depth + 1);
    explore_free(x);

    x = explore_new(&options);
    char *text;
    size_t size;
    FILE *out = open_memstream(&text, &size);
    assert_true(explore_replay(x, path, out));
    fclose(out);
    if (strstr(explore_violation(x), expected) == NULL)
        fail_msg("walked again: %s", explore_violation(x));
    if (steps > 0)
        assert_non_null(strstr(text, "member "));
    free(text);
    explore_free(x);
    return steps;
}

static void a_fault_is_found_by_the_shortest_way(void **state)
{
    (void)state;
    struct explore_options options = options_of(&engine_multipaxos, 3);
    /* Proposed; the follower's answer outruns its record; the leader's own is on its disk. */
    assert_int_equal(find(options, settling(settle_without_waiting), "no quorum has"), 4);
    find(options, handling(INPUT_RECORD, forget_a_record), "");
    assert_int_equal(find(options, settling(settle_skipping), "delivered slot 3 after slot 1"), 4);
    assert_int_equal(
        find(options, settling(settle_and_panic), "broken invariant: status.delivered_upto < 2"),
        4);
    find(options, settling(settle_leading), "lead in the same ballot");
    options.limits[LIMIT_READS] = 1;
    find(options, handling(INPUT_READ, serve_at_once), "was delivered before it was asked");
}

static void a_fault_of_eras_is_found(void **state)
{
    (void)state;
    struct explore_options options = options_of(&engine_multipaxos, 3);
    struct engine_ops scratch = engine_multipaxos;
    scratch.init = init_from_scratch;
    options.voters[0] = 3;
    options.voters[1] = 6;
    options.limits[LIMIT_ERAS] = 1;
    find(options, scratch, "");
    find(options, handling(INPUT_END, forget_the_end), "record->era <= x->image->era");
}

static void a_wrong_path_is_refused(void **state)
{
    (void)state;
    static const char *const wrong[] = {"d12345678", "p2", "s1", "p1,p1,p1,p1", "?", "t9"};
    struct explore_options options = options_of(&engine_multipaxos, 3);
    FILE *out = fopen("/dev/null", "w");
    assert_non_null(out);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        struct explore *x = explore_new(&options);
        assert_false(explore_replay(x, wrong[i], out));
        assert_string_equal(explore_violation(x), "");
        explore_free(x);
    }
    struct explore *x = explore_new(&options);
    assert_true(explore_replay(x, "p1,s1,t1,c2.0", out));
    explore_free(x);
    fclose(out);
}

static bool walks(const char *path)
{
    struct explore_options options = options_of(&engine_multipaxos, 3);
    options.limits[LIMIT_LOSSES] = 1;
    struct explore *x = explore_new(&options);
    FILE *out = fopen("/dev/null", "w");
    assert_non_null(out);
    bool possible = explore_replay(x, path, out);
    assert_string_equal(explore_violation(x), "");
    fclose(out);
    explore_free(x);
    return possible;
}

static void nobody_tells_a_lost_member_before_all_have_met_it(void **state)
{
    (void)state;
    assert_true(walks("l2,m1.2,m3.2,a3.2,a1.2"));
    assert_false(walks("m1.2"));
    assert_false(walks("l2,a1.2"));
    assert_false(walks("l2,m1.2,a1.2"));
    assert_false(walks("l2,m1.2,m3.2,a3.2,a3.2"));      /* its word stands */
    assert_false(walks("l2,m1.2,m3.2,a3.2,a1.2,m1.2")); /* the vote is back */
    assert_true(walks("l2,m1.2,m3.2,a3.2,c2.0,m1.2"));  /* it begins again */
    assert_false(walks("l2,m1.2,m3.2,a3.2,c2.0,a1.2"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_small_cluster_is_explored_to_the_end),
        cmocka_unit_test(three_members_hold_all_invariants),
        cmocka_unit_test(a_member_that_lost_its_disk_gets_its_vote_back_safely),
        cmocka_unit_test(an_era_follows_another_with_other_voters),
        cmocka_unit_test(of_two_values_one_is_chosen),
        cmocka_unit_test(the_same_options_find_the_same_states),
        cmocka_unit_test(states_with_one_fingerprint_react_alike),
        cmocka_unit_test(a_fault_is_found_by_the_shortest_way),
        cmocka_unit_test(a_fault_of_eras_is_found),
        cmocka_unit_test(a_wrong_path_is_refused),
        cmocka_unit_test(nobody_tells_a_lost_member_before_all_have_met_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
