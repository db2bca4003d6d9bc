/* Runs with a move: they pass, complete the move, repeat exactly, and can be replayed. */
#include "consensus/engine.h"
#include "sim/run.h"
#include "test.h"

#include <string.h>

#define SEEDS 30

static struct sim_options options_of(enum sim_move move, uint64_t seed)
{
    struct sim_options options;
    uint64_t engines = 1;
    while (engines_all[engines] != NULL)
        engines++;
    sim_options_draw(&options, engines_all[seed % engines]->id, seed);
    sim_options_move(&options, move);
    return options;
}

static struct move_counts run_seeds(enum sim_move move)
{
    struct move_counts sum = {0};
    for (uint64_t seed = 1; seed <= SEEDS; seed++) {
        struct sim_options options = options_of(move, seed);
        struct sim_result result;
        struct sim_result again;
        sim_run(&options, &result);
        if (result.failed)
            fail_msg("seed %" PRIu64 ": %s: %s", seed, result.oracle, result.violation);
        assert_int_equal(result.move.completed, 1);
        assert_true(result.workload.operations > 0);
        sum.freezes += result.move.freezes;
        sum.movers_killed += result.move.movers_killed;
        sum.late_commands += result.move.late_commands;
        sum.proxy_activations += result.move.proxy_activations;
        if (seed % 10 != 0)
            continue;
        sim_run(&options, &again);
        assert_int_equal(result.hash, again.hash);
        assert_int_equal(result.events, again.events);
    }
    assert_true(sum.freezes > SEEDS);
    assert_true(sum.movers_killed > 0 && sum.late_commands > 0);
    return sum;
}

static void splits_complete_through_faults(void **state)
{
    (void)state;
    assert_true(run_seeds(MOVE_SPLIT).proxy_activations > 0);
}

static void imports_complete_through_faults(void **state)
{
    (void)state;
    assert_int_equal(run_seeds(MOVE_ETCD).proxy_activations, 0);
}

static void a_prefix_that_nobody_writes_fails_by_liveness(void **state)
{
    (void)state;
    struct sim_options options = options_of(MOVE_SPLIT, 1);
    struct sim_result result;
    options.move_clients = 0;
    sim_run(&options, &result);
    assert_true(result.failed);
    assert_string_equal(result.oracle, "liveness");
}

static void the_replay_command_names_the_move(void **state)
{
    (void)state;
    struct sim_options options = options_of(MOVE_ETCD, 7);
    char room[512];
    struct text command = text_of(room, sizeof room);
    assert_true(sim_options_set(&options, "movers", "0"));
    sim_options_command(&options, &command);
    assert_string_equal(strstr(room, " --move"), " --move etcd --seed 7 --set movers=0");
}

/* The only member of the source begins a sync of 12 s just before the faults end. */
static void the_deadline_for_writes_starts_after_the_last_slow_sync(void **state)
{
    (void)state;
    struct sim_options options = options_of(MOVE_SPLIT, 208160005518);
    struct sim_result result;
    sim_run(&options, &result);
    assert_false(result.failed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(splits_complete_through_faults),
        cmocka_unit_test(imports_complete_through_faults),
        cmocka_unit_test(a_prefix_that_nobody_writes_fails_by_liveness),
        cmocka_unit_test(the_replay_command_names_the_move),
        cmocka_unit_test(the_deadline_for_writes_starts_after_the_last_slow_sync),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
