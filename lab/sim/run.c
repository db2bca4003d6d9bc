/*
 * Runs one seed: builds the cluster, runs the event loop and collects the result.
 *
 * Invariant: every run ends here with a result and frees all its memory, even after a panic of the
 * product.
 */
#include "sim/internal.h"

#include "sim/memory_faults.h"

#include <stdio.h>

static struct sim *current; /* for the panic hook, which has no context argument */

/* An assertion of the product has failed. Ends the run; its pools are then released. */
static void on_panic(const char *file, int line, const char *what)
{
    struct sim *sim = current;
    const char *relative = strstr(file, "src/");
    sim_violation(sim, "panic", "%s:%d: %s", relative == NULL ? file : relative, line, what);
    sim->panicked = true;
    longjmp(sim->exit, 1);
}

static void cluster_init(struct sim *sim, const struct sim_options *options,
                         struct sim_result *result)
{
    memset(sim, 0, sizeof *sim);
    sim->options = *options;
    sim->result = result;
    pool_init(&sim->pool);
}

static void cluster_start(struct sim *sim)
{
    trace_begin(sim);
    sim->oracle = oracle_new(sim);
    sim->workload = workload_new(sim, sim->oracle);
    loop_init(sim);
    nemesis_start(sim);
    divergence_start(sim);
    archivers_start(sim);
    memory_faults_start(sim);
    crash_loop_start(sim);
    revert_start(sim);
    erased_start(sim);
    leader_pauses_start(sim);
    workload_start(sim->workload);
}

static void run(struct sim *sim, struct sim *source)
{
    cluster_start(sim);
    if (source != NULL)
        cluster_start(source);
    if (sim->options.move != MOVE_NONE)
        move_start(source, sim);
    if (source != NULL)
        loop_run_both(source, sim);
    else
        loop_run(sim);
    if (!sim->judged && !sim->violated)
        workload_judge(sim->workload); /* the run ended early; answers must still be correct */
}

/* Adds the cluster's figures to the result, and frees its memory. */
static void cluster_end(struct sim *sim)
{
    struct sim_result *result = sim->result;
    result->hash ^= sim->hash;
    result->simulated_ns = sim->now;
    result->events += sim->events_done;
    if (sim->workload != NULL && sim->options.move == MOVE_NONE)
        workload_counts(sim->workload, &result->workload);
    if (sim->oracle != NULL)
        oracle_counts(sim->oracle, &result->oracle_counts);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        result->faults += sim->members[i].disk.faults_struck;
        pool_release(&sim->members[i].pool);
    }
    pool_release(&sim->pool);
}

void sim_run(const struct sim_options *options, struct sim_result *ret_result)
{
    static struct sim sim;
    static struct sim source;
    memset(ret_result, 0, sizeof *ret_result);
    cluster_init(&sim, options, ret_result);
    if (options->move == MOVE_SPLIT) {
        struct sim_options source_options = sim_options_source(options);
        cluster_init(&source, &source_options, ret_result);
        source.label = "source";
        sim.label = "target";
    }
    current = &sim;
    panic_set_hook(on_panic);
    if (setjmp(sim.exit) == 0)
        run(&sim, options->move == MOVE_SPLIT ? &source : NULL);
    panic_set_hook(NULL);
    if (options->move == MOVE_SPLIT)
        cluster_end(&source);
    cluster_end(&sim);
}
