/* `synod sim`: runs one simulated cluster per seed, and reports the seeds that fail.
 *
 * Invariant: every failure is printed with one command that reproduces exactly that run. */
#include "consensus/engine.h"
#include "lab.h"
#include "learn/learn.h"
#include "sim_jobs.h"
#include "terminal/terminal.h"

#include <stdlib.h>
#include <unistd.h>

#define ENGINES_MAX 16
#define CHANGES 4 /* bits of enum sim_change */
#define FAILURES_PRINTED 20
#define COMMAND_MAX 4096
#define HANG_NS (UINT64_C(120) * 1000000000)

/* The engines' names, and "all". */
static const char *sim_engine_choice(size_t i)
{
    size_t count = 0;
    while (engines_all[count] != NULL)
        count++;
    return i == count ? "all" : i > count ? NULL : engines_all[i]->name;
}

static const struct option flags[] = {
    {"engine", OPTION_STRING, .group = "Simulation", .preset = "all", .hint = "NAME",
     .choice = sim_engine_choice,
     .help = "consensus algorithm; all runs each seed on every engine"},
    {"move", OPTION_STRING, .preset = "none", .hint = "KIND", .choice = sim_move_name,
     .help = "also move data in from a second cluster or from etcd; the seed picks the engines"},
    {"seeds", OPTION_NUMBER, .hint = "N", .preset = "100", .minimum = 1,
     .maximum = INT64_C(1) << 40, .help = "number of seeds to run"},
    {"first", OPTION_NUMBER, .hint = "S", .preset = "1", .maximum = INT64_C(1) << 50,
     .help = "first seed"},
    {"minutes", OPTION_NUMBER, .hint = "M", .maximum = 100000,
     .help = "run seeds for this long; overrides --seeds"},
    {"seed", OPTION_STRING, .hint = "S", .help = "run only this seed"},
    {"set", OPTION_LIST, .hint = "NAME=VALUE",
     .help = "override a randomized option; an unknown NAME lists the options"},
    {"without", OPTION_STRING, .hint = "ORACLE",
     .help = "disable one oracle, to see which faults only it detects"},
    {.name = "plant", .kind = OPTION_STRING},
    {"jobs", OPTION_NUMBER, .group = "How", .hint = "N", .maximum = 1024,
     .help = "parallel processes; 0 means one per CPU"},
    {"columns", OPTION_BOOL, .help = "print the full trace of --seed"},
    {"learn", OPTION_BOOL, .help = "replay the end of --seed interactively, like `synod learn`"},
    {"until", OPTION_DURATION, .help = "with --learn: end the story at this simulated time"},
    {"shrink", OPTION_BOOL,
     .help = "if --seed fails, search for a smaller run with the same failure"},
    {"hash", OPTION_BOOL, .help = "print the hash of each seed's trace"},
    {"keep-going", OPTION_BOOL, .preset = "true",
     .help = "continue after a failure; =false stops at the first one"},
    {"json", OPTION_BOOL, .help = "print the summary as JSON"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "sim",
    .summary = "run deterministic cluster simulations with fault injection",
    .description =
        "Each seed determines a cluster, its clients, and its network, disk, clock and process\n"
        "faults. The members run the same code as `synod serve`, in one thread and in virtual\n"
        "time. Oracles check the invariants continuously.\n\n"
        "In a run, first anything may fail. Then a random quorum is healed and must make\n"
        "progress. In some runs a minority then stays sick, and the others must keep serving.\n"
        "Finally, all members must converge. A seed gives the same run on every machine.\n\n"
        "Exit codes: 0 all seeds passed, 1 a seed failed, 2 usage error.\n",
    .examples = "  synod sim --seeds 1000\n"
                "  synod sim --engine multipaxos --minutes 10 --jobs 2\n"
                "  synod sim --move split --seeds 1000\n"
                "  synod sim --engine raft --seed 4711 --columns | less\n"
                "  synod sim --engine raft --seed 4711 --shrink\n"
                "  synod sim --engine raft --seed 4711 --learn\n"
                "  synod sim --engine multipaxos --seed 4711 --set members=3 --set crash=0\n",
    .tables = {flags, learn_flags},
};

struct totals {
    uint64_t passed;
    uint64_t failed;
    uint64_t simulated_ns;
    uint64_t events;
    uint64_t faults;
    uint64_t crashes;
    uint64_t restarts;
    uint64_t vacated;
    uint64_t loads_failed;
    uint64_t halted;
    uint64_t compressed; /* runs */
    uint64_t eras;
    uint64_t changed[CHANGES]; /* runs that changed their engine, quorums, members, an address */
    struct workload_counts workload;
    struct oracle_counts oracle;
    struct move_counts move;
};

struct failure {
    struct sim_options options;
    struct sim_result result;
};

struct campaign {
    const struct options *flags;
    const struct engine_ops *engines[ENGINES_MAX];
    uint64_t engines_count;
    uint64_t runs_per_seed;
    enum sim_move move;
    uint64_t first;
    uint64_t tasks;
    const char *without;
    bool hash;
    bool json;
    bool terminal;
    bool stopped;
    uint64_t begun_ns;
    uint64_t ended_ns;
    struct totals totals;
    uint64_t failures_count;
    struct failure failures[FAILURES_PRINTED];
};

/* --- Command line ---------------------------------------------------------------------------- */

static void print_fields(FILE *out, const struct sim_options *options)
{
    uint32_t cursor = 0;
    uint64_t value;
    const char *name;
    while ((name = sim_options_next(options, &cursor, &value)) != NULL)
        fprintf(out, "  %s=%" PRIu64 "\n", name, value);
}

static bool apply_sets(const struct options *flags_given, struct sim_options *options)
{
    size_t count;
    const char *const *sets = options_list(flags_given, "set", &count);
    for (size_t i = 0; i < count; i++) {
        char name[64] = "";
        const char *equals = strchr(sets[i], '=');
        size_t size = equals == NULL ? 0 : (size_t)(equals - sets[i]);
        if (size > 0 && size < sizeof name)
            memcpy(name, sets[i], size);
        if (equals != NULL && sim_options_set(options, name, equals + 1))
            continue;
        fprintf(stderr, "synod sim: --set %s: unknown option or invalid value. Valid options:\n",
                sets[i]);
        print_fields(stderr, options);
        return false;
    }
    return true;
}

static void draw(const struct campaign *c, uint64_t task, struct sim_options *options)
{
    uint64_t seed = c->first + task / c->runs_per_seed;
    uint64_t engine = (c->move == MOVE_NONE ? task : seed) % c->engines_count;
    sim_options_draw(options, c->engines[engine]->id, seed);
    sim_options_move(options, c->move);
    options->without = c->without;
    apply_sets(c->flags, options);
}

static bool choose_oracle(const struct campaign *c)
{
    if (c->without == NULL)
        return true;
    for (size_t i = 0; sim_oracle(i) != NULL; i++) {
        if (strcmp(sim_oracle(i), c->without) == 0)
            return true;
    }
    fprintf(stderr, "synod sim: --without %s: unknown oracle. Valid oracles:\n", c->without);
    for (size_t i = 0; sim_oracle(i) != NULL; i++)
        fprintf(stderr, "  %s\n", sim_oracle(i));
    return false;
}

static bool choose_engines(struct campaign *c)
{
    const char *name = options_string(c->flags, "engine");
    if (strcmp(name, "all") != 0) {
        c->engines[c->engines_count++] = engine_by_name(name);
        return c->engines[0] != NULL;
    }
    for (size_t i = 0; engines_all[i] != NULL && i < ENGINES_MAX; i++)
        c->engines[c->engines_count++] = engines_all[i];
    return true;
}

static void choose_move(struct campaign *c)
{
    for (size_t i = 0; sim_move_name(i) != NULL; i++) {
        if (strcmp(sim_move_name(i), options_string(c->flags, "move")) == 0)
            c->move = (enum sim_move)i;
    }
    c->runs_per_seed = c->move == MOVE_NONE ? c->engines_count : 1;
}

static bool parse_seed(const char *text, uint64_t *ret_seed)
{
    char *end;
    *ret_seed = strtoull(text, &end, 10);
    return text[0] >= '0' && text[0] <= '9' && *end == '\0';
}

/* --- Printing -------------------------------------------------------------------------------- */

static void progress_clear(const struct campaign *c)
{
    if (c->terminal)
        fprintf(stderr, "\r\033[K");
}

static void print_failure(const struct sim_options *options, const struct sim_result *result)
{
    char buffer[COMMAND_MAX];
    struct text command = text_of(buffer, sizeof buffer);
    sim_options_command(options, &command);
    printf("FAILED seed %" PRIu64 " (%s): %s: %s\n  replay: %s\n", options->seed,
           engine_by_id(options->engine)->name, result->oracle, result->violation, buffer);
    fflush(stdout);
}

static void add(struct totals *t, const struct sim_result *r)
{
    t->passed += !r->failed;
    t->failed += r->failed;
    t->simulated_ns += r->simulated_ns;
    t->events += r->events;
    t->faults += r->faults;
    t->crashes += r->crashes;
    t->restarts += r->restarts;
    t->vacated += r->vacated;
    t->loads_failed += r->loads_failed;
    t->halted += r->halted;
    t->compressed += r->compressed;
    t->eras += r->eras > 0 ? r->eras - 1 : 0;
    for (uint32_t i = 0; i < CHANGES; i++)
        t->changed[i] += r->changes >> i & 1;
    t->workload.operations += r->workload.operations;
    t->workload.unknown += r->workload.unknown;
    t->workload.refused += r->workload.refused;
    t->workload.stream_answers += r->workload.stream_answers;
    t->workload.stream_deliveries += r->workload.stream_deliveries;
    t->workload.znode_answers += r->workload.znode_answers;
    t->workload.znode_events += r->workload.znode_events;
    t->workload.consul_answers += r->workload.consul_answers;
    t->workload.consul_queries += r->workload.consul_queries;
    t->workload.events += r->workload.events;
    t->workload.leases += r->workload.leases;
    t->workload.grants += r->workload.grants;
    t->workload.history += r->workload.history;
    t->workload.general += r->workload.general;
    t->workload.general_unknown += r->workload.general_unknown;
    t->oracle.deliveries += r->oracle_counts.deliveries;
    t->oracle.slots += r->oracle_counts.slots;
    t->oracle.leader_changes += r->oracle_counts.leader_changes;
    t->oracle.digests += r->oracle_counts.digests;
    t->oracle.releases += r->oracle_counts.releases;
    t->move.completed += r->move.completed;
    t->move.freezes += r->move.freezes;
    t->move.movers_killed += r->move.movers_killed;
    t->move.late_commands += r->move.late_commands;
    t->move.proxy_activations += r->move.proxy_activations;
}

static double seconds_of(const struct campaign *c)
{
    uint64_t end = c->ended_ns != 0 ? c->ended_ns : sim_jobs_clock_ns();
    return (double)(end - c->begun_ns) / 1e9 + 1e-9;
}

static void print_progress(void *owner)
{
    struct campaign *c = owner;
    const struct totals *t = &c->totals;
    uint64_t done = t->passed + t->failed;
    if (!c->terminal)
        return;
    double rate = (double)done / seconds_of(c);
    fprintf(stderr,
            "\r\033[K%" PRIu64 " seeds, %.0f/s | %.1f h simulated | %" PRIu64 " faults, %" PRIu64
            " crashes, %" PRIu64 " leader changes | %" PRIu64 " operations checked | %" PRIu64
            " failed",
            done, rate, (double)t->simulated_ns / 3.6e12, t->faults, t->crashes,
            t->oracle.leader_changes, t->workload.operations, t->failed);
    fflush(stderr);
}

static void print_summary(const struct campaign *c)
{
    const struct totals *t = &c->totals;
    uint64_t done = t->passed + t->failed;
    printf("simulated   %.2f hours in %.1f s, %.1f seeds/s, %" PRIu64 " events\n",
           (double)t->simulated_ns / 3.6e12, seconds_of(c), (double)done / seconds_of(c),
           t->events);
    printf("faults      %" PRIu64 " injected, %" PRIu64 " crashes, %" PRIu64 " restarts, %" PRIu64
           " members found their disk damaged\n",
           t->faults, t->crashes, t->restarts, t->halted);
    printf("members     %" PRIu64 " slots chosen, %" PRIu64 " deliveries, %" PRIu64
           " leader changes, %" PRIu64 " promises checked\n",
           t->oracle.slots, t->oracle.deliveries, t->oracle.leader_changes, t->oracle.releases);
    printf("snapshots   %" PRIu64 " loaded in place of the old state, %" PRIu64 " of them failed\n",
           t->vacated, t->loads_failed);
    printf("eras        %" PRIu64 " begun; %" PRIu64 " runs changed their engine, %" PRIu64
           " quorums, %" PRIu64 " members, %" PRIu64 " addresses\n",
           t->eras, t->changed[0], t->changed[1], t->changed[2], t->changed[3]);
    printf("streams     %" PRIu64 " answers checked, with %" PRIu64 " deliveries\n",
           t->workload.stream_answers, t->workload.stream_deliveries);
    printf("znodes      %" PRIu64 " answers and %" PRIu64 " events checked\n",
           t->workload.znode_answers, t->workload.znode_events);
    printf("consul      %" PRIu64 " answers and %" PRIu64 " blocking queries checked\n",
           t->workload.consul_answers, t->workload.consul_queries);
    printf("clients     %" PRIu64 " operations checked, %" PRIu64 " of unknown outcome, %" PRIu64
           " refused; %" PRIu64 " watch events, %" PRIu64 " leases\n",
           t->workload.operations, t->workload.unknown, t->workload.refused, t->workload.events,
           t->workload.leases);
    printf("values      compressed in %" PRIu64 " runs\n", t->compressed);
    printf("locks       %" PRIu64 " grants, victories and open phases checked\n",
           t->workload.grants);
    printf("histories   %" PRIu64 " operations by revisions, %" PRIu64
           " histories without them (%" PRIu64 " undecided)\n",
           t->workload.history, t->workload.general, t->workload.general_unknown);
    if (c->move != MOVE_NONE)
        printf("moves       %" PRIu64 " completed, %" PRIu64 " freezes, %" PRIu64
               " movers killed, %" PRIu64 " late calls, %" PRIu64 " ACTIVATEs from proxies\n",
               t->move.completed, t->move.freezes, t->move.movers_killed, t->move.late_commands,
               t->move.proxy_activations);
    printf("%" PRIu64 " passed, %" PRIu64 " failed\n", t->passed, t->failed);
}

static void json_failures(struct json *json, const struct campaign *c)
{
    json_array_begin(json, "failures");
    for (uint64_t i = 0; i < c->failures_count && i < FAILURES_PRINTED; i++) {
        const struct failure *f = &c->failures[i];
        char buffer[COMMAND_MAX];
        struct text command = text_of(buffer, sizeof buffer);
        sim_options_command(&f->options, &command);
        json_object_begin(json, NULL);
        json_u64(json, "seed", f->options.seed);
        json_text(json, "engine", engine_by_id(f->options.engine)->name);
        json_text(json, "oracle", f->result.oracle);
        json_text(json, "violation", f->result.violation);
        json_text(json, "replay", buffer);
        json_object_end(json);
    }
    json_array_end(json);
}

static void print_json(const struct campaign *c)
{
    const struct totals *t = &c->totals;
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    json_u64(&json, "passed", t->passed);
    json_u64(&json, "failed", t->failed);
    json_double(&json, "seconds", seconds_of(c));
    json_double(&json, "seeds_per_second", (double)(t->passed + t->failed) / seconds_of(c));
    json_double(&json, "simulated_hours", (double)t->simulated_ns / 3.6e12);
    json_u64(&json, "events", t->events);
    json_u64(&json, "faults", t->faults);
    json_u64(&json, "crashes", t->crashes);
    json_u64(&json, "restarts", t->restarts);
    json_u64(&json, "halted", t->halted);
    json_u64(&json, "eras", t->eras);
    json_u64(&json, "runs_with_compression", t->compressed);
    json_u64(&json, "slots", t->oracle.slots);
    json_u64(&json, "deliveries", t->oracle.deliveries);
    json_u64(&json, "leader_changes", t->oracle.leader_changes);
    json_u64(&json, "promises", t->oracle.releases);
    json_u64(&json, "stream_deliveries", t->workload.stream_deliveries);
    json_u64(&json, "operations", t->workload.operations);
    json_u64(&json, "unknown", t->workload.unknown);
    json_u64(&json, "refused", t->workload.refused);
    json_u64(&json, "watch_events", t->workload.events);
    json_u64(&json, "leases", t->workload.leases);
    json_u64(&json, "lock_grants", t->workload.grants);
    json_u64(&json, "history_operations", t->workload.history);
    json_u64(&json, "general_histories", t->workload.general);
    json_u64(&json, "general_undecided", t->workload.general_unknown);
    json_u64(&json, "moves", t->move.completed);
    json_failures(&json, c);
    json_object_end(&json);
    json_line(&json);
}

/* --- Many seeds ------------------------------------------------------------------------------ */

static void on_task(void *owner, uint64_t task, struct sim_options *ret_options)
{
    draw(owner, task, ret_options);
}

static void on_done(void *owner, uint64_t task, const struct sim_result *result)
{
    struct campaign *c = owner;
    struct sim_options options;
    draw(c, task, &options);
    add(&c->totals, result);
    if (c->hash)
        printf("%s %" PRIu64 " %016" PRIx64 "\n", engine_by_id(options.engine)->name, options.seed,
               result->hash);
    if (!result->failed)
        return;
    if (c->failures_count < FAILURES_PRINTED) {
        c->failures[c->failures_count] = (struct failure){options, *result};
        progress_clear(c);
        if (!c->json)
            print_failure(&options, result);
    }
    c->failures_count++;
    if (!options_bool(c->flags, "keep-going")) {
        c->ended_ns = sim_jobs_clock_ns();
        if (c->json)
            print_json(c);
        else
            print_summary(c);
        exit(1); /* the workers die with this process */
    }
}

static int run_many(struct campaign *c)
{
    uint64_t seeds = (uint64_t)options_number(c->flags, "seeds");
    uint64_t minutes = (uint64_t)options_number(c->flags, "minutes");
    int64_t workers = options_number(c->flags, "jobs");
    if (workers == 0)
        workers = sysconf(_SC_NPROCESSORS_ONLN);
    if (workers < 1 || c->hash)
        workers = 1; /* so that hashes are printed in order */
    c->begun_ns = sim_jobs_clock_ns();
    struct sim_jobs jobs = {.workers = (uint32_t)workers,
                            .tasks = minutes > 0 ? UINT64_MAX : seeds * c->runs_per_seed,
                            .deadline_ns =
                                minutes > 0 ? c->begun_ns + minutes * UINT64_C(60000000000) : 0,
                            .hang_ns = HANG_NS,
                            .owner = c,
                            .task = on_task,
                            .done = on_done,
                            .tick = print_progress};
    if (!sim_jobs_run(&jobs))
        return 1;
    c->ended_ns = sim_jobs_clock_ns();
    progress_clear(c);
    if (c->json)
        print_json(c);
    else if (!c->hash)
        print_summary(c);
    return c->totals.failed > 0;
}

/* --- One seed -------------------------------------------------------------------------------- */

static void on_tried(void *owner, const struct sim_options *options, bool kept)
{
    uint64_t *attempts = owner;
    ++*attempts;
    if (isatty(STDERR_FILENO))
        fprintf(stderr, "\r\033[K%" PRIu64 " attempts, now %u members, %u operations%s", *attempts,
                options->members, options->operations, kept ? " (kept)" : "");
}

static int play(const struct campaign *c, const struct sim_options *options, bool failed)
{
    int64_t until = options_duration_ns(c->flags, "until");
    struct story *story = learn_seed(options, until > 0 ? (uint64_t)until : UINT64_MAX);
    int code = learn_show(&(struct course){.stories = &story, .count = 1}, c->flags);
    story_free(story);
    return code != 0 ? code : failed;
}

/* Validates the flags that go with --learn. Returns an error message, or NULL. */
static const char *check_learn_flags(const struct options *given)
{
    if (options_bool(given, "learn") && strcmp(options_string(given, "move"), "none") != 0)
        return "--learn cannot show a run with --move; use --columns";
    if (options_bool(given, "learn"))
        return options_given(given, "seed") ? NULL
                                            : "--learn replays a single run and requires --seed";
    bool shown = options_given(given, "until");
    for (const struct option *flag = learn_flags; flag->name != NULL; flag++)
        shown |= options_given(given, flag->name);
    return shown ? "--until, --web, --port and --plain need --learn" : NULL;
}

static int run_one(struct campaign *c, const char *text)
{
    struct sim_result result;
    struct sim_options options;
    uint64_t attempts = 0;
    if (!parse_seed(text, &c->first)) {
        options_complain(&spec, "--seed takes a number, not \"%s\"", text);
        return 2;
    }
    bool failed = false;
    for (uint64_t i = 0; i < c->runs_per_seed; i++) {
        draw(c, i, &options);
        options.columns = options_bool(c->flags, "columns");
        c->begun_ns = sim_jobs_clock_ns();
        sim_run(&options, &result);
        c->ended_ns = sim_jobs_clock_ns();
        options.columns = false;
        add(&c->totals, &result);
        failed |= result.failed;
        if (c->hash)
            printf("%s %" PRIu64 " %016" PRIx64 "\n", engine_by_id(options.engine)->name,
                   options.seed, result.hash);
        if (!result.failed)
            continue;
        c->failures[c->failures_count++] = (struct failure){options, result};
        if (options_bool(c->flags, "shrink")) {
            sim_shrink(&options, &result, &attempts, on_tried);
            progress_clear(c);
        }
        if (!c->json)
            print_failure(&options, &result);
        if (options_bool(c->flags, "learn"))
            break;
    }
    if (options_bool(c->flags, "learn"))
        return play(c, &options, failed);
    if (c->json)
        print_json(c);
    else if (!c->hash)
        print_summary(c);
    return failed;
}

static int run(struct campaign *c, const char *seed)
{
    choose_move(c);
    return seed[0] != '\0' ? run_one(c, seed) : run_many(c);
}

int cmd_sim(int argc, char **argv)
{
    static struct campaign campaign;
    static struct options options;
    struct sim_options probe;
    enum options_result parsed = options_parse(&options, &spec, argc, argv);
    if (parsed != OPTIONS_RUN)
        return options_exit_code(parsed);
    struct campaign *c = &campaign;
    c->flags = &options;
    c->first = (uint64_t)options_number(&options, "first");
    c->hash = options_bool(&options, "hash");
    c->json = options_bool(&options, "json");
    c->terminal = isatty(STDERR_FILENO) && !c->hash;
    const char *without = options_string(&options, "without");
    c->without = without[0] == '\0' ? NULL : without;
    const char *seed = options_string(&options, "seed");
    int code = 2;
    sim_options_draw(&probe, 1, 1);
    if (options_file(&options, "plant") != NULL)
        options_complain(&spec, PLANT_REPLACED);
    else if (!choose_engines(c))
        options_complain(&spec, "--engine: unknown engine");
    else if (check_learn_flags(&options) != NULL)
        options_complain(&spec, "%s", check_learn_flags(&options));
    else if (choose_oracle(c) && apply_sets(&options, &probe))
        code = run(c, seed);
    options_release(&options);
    return code;
}
