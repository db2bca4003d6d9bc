/* synod bench engines: every consensus algorithm under the same loads, on this machine and over
 * distances. Each gets clusters of its own, one after the other. */
#include "cli/bench.h"
#include "cli/commands.h"
#include "cli/demo.h"
#include "cli/engine_choice.h"
#include "cli/exit_code.h"
#include "cli/json.h"
#include "cli/print.h"
#include "cli/scrape.h"

#include "quorum/regions.h"

#include <stdlib.h>
#include <string.h>

#define MILLION INT64_C(1000000)
#define ENGINES_MAX 16
#define CONNECTIONS 20 /* to each member, under full load, */
#define STREAMS 10     /* and requests in flight on each */

static const struct option flags[] = {
    {.group = "Clusters",
     .name = "engines",
     .kind = OPTION_LIST,
     .hint = "NAME,...",
     .help = "which ones; without it all"},
    {.name = "regions",
     .kind = OPTION_LIST,
     .hint = "PLACE,...",
     .preset = "virginia,dublin,tokyo",
     .help = "a member in each: messages between them take as long as between these cloud regions"},
    {.name = "far-only", .kind = OPTION_BOOL, .help = "leave out the cluster without distances"},
    {.name = "near-only", .kind = OPTION_BOOL, .help = "leave out the one with distances"},
    {.name = "port",
     .kind = OPTION_NUMBER,
     .preset = "12379",
     .minimum = 1,
     .maximum = 65535 - 3 * DEMO_MEMBERS_MAX,
     .help = "the first of three ports for each member"},
    {.group = "Measuring",
     .name = "duration",
     .kind = OPTION_DURATION,
     .preset = "2s",
     .minimum = 100 * MILLION,
     .maximum = 3600 * 1000 * MILLION,
     .help = "of each load; far apart at least ten round trips"},
    {.name = "json", .kind = OPTION_BOOL, .help = "one JSON object"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "bench engines",
    .summary = "compare the consensus algorithms",
    .description =
        "Starts a cluster for each engine, measures it, and kills its leader, which is the\n"
        "first member; then the same with members that are far apart.\n"
        "\n"
        "  VIA m1, ...   median time of a put through this member while nobody else writes\n"
        "  ALL AT ONCE   the same while one client writes through each member\n"
        "  PUTS/S        with 200 puts in flight at each member\n"
        "  MESSAGES      between members for one put, when nothing else is under way\n"
        "  SYNCS         of disks, for the same\n"
        "  DEATH         for how long nobody could write after it\n"
        "\n"
        "All members and the load share this machine: compare the lines, not the figures.\n"
        "Exit codes: 0 done, 1 a cluster failed, 2 usage.\n",
    .examples =
        "  synod bench engines\n"
        "  synod bench engines --regions frankfurt,london,virginia,washington,singapore\n"
        "  synod bench engines --engines multipaxos,raft --near-only --duration 10s --json\n",
    .tables = {flags},
};

/* What one engine did. */
struct result {
    const char *engine;
    uint64_t alone_ns[DEMO_MEMBERS_MAX];
    uint64_t together_ns;
    double per_second;
    double messages;
    double syncs;
    double outage_ms;
};

struct race {
    const char *engines[ENGINES_MAX];
    size_t engines_count;
    uint32_t regions[DEMO_MEMBERS_MAX];
    size_t members;
    unsigned port;
    uint64_t duration_ms;
    uint64_t load_ms; /* the same, or enough for some puts over the distances */
    bool far;
    struct demo demo;
    struct bench bench;
    struct result near[ENGINES_MAX];
    struct result apart[ENGINES_MAX];
};

/* Puts through `count` members from `first` on; returns the median, 0 after a message. */
static uint64_t measure_puts(struct race *race, size_t first, size_t count, size_t connections,
                             size_t streams, double *ret_per_second)
{
    struct bench *bench = &race->bench;
    struct grpc_endpoint endpoints[DEMO_MEMBERS_MAX];
    for (size_t i = 0; i < count; i++)
        endpoints[i] = race->demo.members[first + i].endpoint;
    memset(bench, 0, sizeof *bench);
    bench->endpoints = endpoints;
    bench->endpoints_count = count;
    bench->config = (struct bench_config){.kind = BENCH_PUT,
                                          .name = "put",
                                          .connections = connections * count,
                                          .streams = streams,
                                          .duration_ms = race->load_ms,
                                          .warmup_ms = race->load_ms / 4,
                                          .timeout_ms = 10000,
                                          .seed = 1,
                                          .keys = 10000,
                                          .key_size = 16,
                                          .value_size = 256,
                                          .prefix = "bench/",
                                          .quiet = true};
    bench_init(bench);
    bool ran = bench_run(bench) == EXIT_CODE_OK;
    const struct histogram *puts = bench->series[SERIES_WRITE];
    uint64_t median = histogram_quantile(puts, 0.5);
    double seconds = (double)(bench->measure_ended_ns - bench->measure_started_ns) / 1e9;
    *ret_per_second = seconds > 0 ? (double)puts->count / seconds : 0;
    if (bench->interrupted)
        race->demo.interrupted = true;
    if (!ran || median == 0 || bench->interrupted)
        (void)show_failed(&race->demo, "%s: no put through %s succeeded%s%s", race->demo.engine,
                          race->demo.members[first].name, bench->messages_count > 0 ? ": " : "",
                          bench->messages[0].message);
    bench_release(bench);
    return race->demo.failure[0] == '\0' ? median : 0;
}

enum count {
    COUNT_MESSAGES,
    COUNT_SYNCS,
    COUNT_PUTS,
    COUNTS,
};

static bool read_counts(struct race *race, double counts[COUNTS])
{
    static const char *const names[COUNTS] = {"synod_peer_messages_sent_total",
                                              "etcd_disk_wal_fsync_duration_seconds_count",
                                              "synod_commands_total"};
    memset(counts, 0, COUNTS * sizeof counts[0]);
    for (size_t i = 0; i < race->members; i++)
        if (!scrape_add(race->demo.members[i].client_port, names, COUNTS, counts))
            return show_failed(&race->demo, "%s does not tell its metrics",
                               race->demo.members[i].name);
    return true;
}

static bool measure_loads(struct race *race, struct result *result)
{
    double before[COUNTS];
    double after[COUNTS];
    double rate;
    if (!read_counts(race, before))
        return false;
    for (size_t i = 0; i < race->members; i++) {
        result->alone_ns[i] = measure_puts(race, i, 1, 1, 1, &rate);
        if (result->alone_ns[i] == 0)
            return false;
    }
    if (!read_counts(race, after))
        return false;
    double puts = after[COUNT_PUTS] - before[COUNT_PUTS];
    result->messages = (after[COUNT_MESSAGES] - before[COUNT_MESSAGES]) / puts;
    result->syncs = (after[COUNT_SYNCS] - before[COUNT_SYNCS]) / puts;
    result->together_ns = measure_puts(race, 0, race->members, 1, 1, &rate);
    return result->together_ns != 0 &&
           measure_puts(race, 0, race->members, CONNECTIONS, STREAMS, &result->per_second) != 0;
}

/* Sends the members to their regions; returns the longest round trip. */
static uint32_t spread(struct race *race)
{
    const struct demo *demo = &race->demo;
    uint32_t longest = 0;
    for (size_t a = 0; a < race->members; a++) {
        for (size_t b = 0; b < a; b++) {
            uint32_t ms = region_round_trip_ms(race->regions[a], race->regions[b]);
            far_links_set(&race->demo.links, member_node(demo, &demo->members[a]),
                          member_node(demo, &demo->members[b]), ms);
            longest = ms > longest ? ms : longest;
        }
    }
    return longest;
}

/* Lines can only be compared if the same member leads in all: the first. */
static bool lead_from_first(struct demo *demo, struct demo_member *leader)
{
    Etcdserverpb__MoveLeaderRequest request = ETCDSERVERPB__MOVE_LEADER_REQUEST__INIT;
    if (leader == NULL)
        return false;
    request.targetid = demo->members[0].id;
    return probe_call(demo, leader, &rpc_move_leader, &request.base, 10000) ||
           show_failed(demo, "%s: %s does not hand the leadership over", demo->engine,
                       leader->name);
}

static bool measure(struct race *race, struct result *result)
{
    struct demo *demo = &race->demo;
    if (!cluster_make_directory(demo, "") || (race->far && !cluster_open_links(&race->demo)) ||
        !cluster_ports_free(demo) || !lead_from_first(demo, step_start(demo)))
        return false;
    uint64_t longest = race->far ? spread(race) : 0;
    demo->writer.timeout_ms += 5 * longest;
    race->load_ms = race->duration_ms > 10 * longest ? race->duration_ms : 10 * longest;
    if (!measure_loads(race, result))
        return false;
    probe_members(demo);
    struct demo_member *leader = probe_leader(demo, race->members);
    if (leader == NULL)
        return show_failed(demo, "%s: the members do not agree on a leader", demo->engine);
    if (step_kill(demo, leader) == NULL)
        return false;
    result->outage_ms = demo->outage_ms;
    return true;
}

static bool run_engine(struct race *race, const char *engine, struct result *result)
{
    struct demo *demo = &race->demo;
    memset(demo, 0, sizeof *demo);
    result->engine = engine;
    demo->members_count = race->members;
    demo->engine = engine;
    demo->quiet = true;
    demo_prepare(demo, race->port);
    bool held = measure(race, result);
    demo_finish(demo, held);
    return demo->failure[0] == '\0';
}

static void print_time(struct table *table, double ns)
{
    char text[32];
    format_ns(ns, text, sizeof text);
    table_cell(table, "%s", text);
}

static void print_results(const struct race *race, const struct result *results)
{
    const char *titles[TABLE_COLUMNS_MAX + 1] = {"ENGINE"};
    char via[DEMO_MEMBERS_MAX][24];
    size_t columns = 1;
    struct table table;
    for (size_t i = 0; i < race->members; i++) {
        snprintf(via[i], sizeof via[i], ">VIA %s",
                 race->far ? region_names[race->regions[i]] : race->demo.members[i].name);
        titles[columns++] = via[i];
    }
    static const char *const others[] = {">ALL AT ONCE", ">PUTS/S", ">MESSAGES", ">SYNCS",
                                         ">DEATH"};
    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++)
        titles[columns++] = others[i];
    table_init(&table, titles);
    for (size_t i = 0; i < race->engines_count; i++) {
        const struct result *result = &results[i];
        char count[32];
        table_cell(&table, "%s", result->engine);
        for (size_t m = 0; m < race->members; m++)
            print_time(&table, (double)result->alone_ns[m]);
        print_time(&table, (double)result->together_ns);
        format_count((uint64_t)result->per_second, count, sizeof count);
        table_cell(&table, "%s", count);
        table_cell(&table, "%.1f", result->messages);
        table_cell(&table, "%.1f", result->syncs);
        print_time(&table, result->outage_ms * 1e6);
    }
    printf("%s\n\n", race->far ? "Far apart:" : "On this machine:");
    table_print(&table, stdout);
    putchar('\n');
    fflush(stdout);
    table_release(&table);
}

static void write_results(const struct race *race, const char *key, const struct result *results,
                          struct json *json)
{
    json_array_begin(json, key);
    for (size_t i = 0; i < race->engines_count; i++) {
        const struct result *result = &results[i];
        json_object_begin(json, NULL);
        json_text(json, "engine", result->engine);
        json_array_begin(json, "put_us");
        for (size_t m = 0; m < race->members; m++)
            json_double(json, NULL, (double)result->alone_ns[m] / 1000);
        json_array_end(json);
        json_double(json, "together_put_us", (double)result->together_ns / 1000);
        json_double(json, "puts_per_second", result->per_second);
        json_double(json, "messages_per_put", result->messages);
        json_double(json, "syncs_per_put", result->syncs);
        json_double(json, "outage_ms", result->outage_ms);
        json_object_end(json);
    }
    json_array_end(json);
}

static bool run_all(struct race *race, struct result *results)
{
    for (size_t i = 0; i < race->engines_count; i++) {
        if (terminal_stdout())
            fprintf(stderr, "\r\033[K%s%s ...", race->engines[i], race->far ? ", far apart" : "");
        bool held = run_engine(race, race->engines[i], &results[i]);
        if (terminal_stdout())
            fprintf(stderr, "\r\033[K");
        if (!held)
            return false;
    }
    return true;
}

static enum exit_code read_engines(const struct options *options, struct race *race)
{
    size_t count = 0;
    const char *const *names = options_list(options, "engines", &count);
    for (size_t i = 0; count == 0 && engine_choice(i) != NULL && i < ENGINES_MAX; i++)
        race->engines[race->engines_count++] = engine_choice(i);
    for (size_t i = 0; i < count; i++) {
        size_t at = 0;
        while (engine_choice(at) != NULL && strcmp(engine_choice(at), names[i]) != 0)
            at++;
        if (engine_choice(at) == NULL || race->engines_count == ENGINES_MAX)
            return usage_error(options, "there is no engine \"%s\"", names[i]);
        race->engines[race->engines_count++] = engine_choice(at);
    }
    return EXIT_CODE_OK;
}

static enum exit_code read_regions(const struct options *options, struct race *race)
{
    const char *const *names = options_list(options, "regions", &race->members);
    if (race->members < 3 || race->members > TABLE_COLUMNS_MAX - 6)
        return usage_error(options, "--regions takes 3 to %d places", TABLE_COLUMNS_MAX - 6);
    for (size_t i = 0; i < race->members; i++) {
        race->regions[i] = region_find(names[i]);
        if (race->regions[i] < REGIONS)
            continue;
        char known[256];
        size_t size = 0;
        for (uint32_t r = 0; r < REGIONS; r++)
            size += (size_t)snprintf(known + size, sizeof known - size, " %s", region_names[r]);
        return usage_error(options, "there is no region \"%s\"; there are%s", names[i], known);
    }
    return EXIT_CODE_OK;
}

static void print_json(const struct race *race, bool near, bool far)
{
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    if (near)
        write_results(race, "near", race->near, &json);
    if (far)
        write_results(race, "far", race->apart, &json);
    json_object_end(&json);
    json_line(&json);
}

static enum exit_code run(struct race *race, const struct options *options)
{
    bool json = options_bool(options, "json");
    bool near = !options_bool(options, "far-only");
    bool far = !options_bool(options, "near-only");
    race->port = (unsigned)options_number(options, "port");
    race->duration_ms = (uint64_t)(options_duration_ns(options, "duration") / MILLION);
    if (near && !run_all(race, race->near))
        return EXIT_CODE_FAILED;
    if (near && !json)
        print_results(race, race->near);
    race->far = true;
    if (far && !run_all(race, race->apart))
        return EXIT_CODE_FAILED;
    if (far && !json)
        print_results(race, race->apart);
    if (json)
        print_json(race, near, far);
    return EXIT_CODE_OK;
}

int cmd_bench_engines(int argc, char **argv)
{
    static struct race race;
    struct options options;
    enum options_result parsed = options_parse(&options, &spec, argc, argv);
    if (parsed != OPTIONS_RUN)
        return options_exit_code(parsed);
    enum exit_code code = read_engines(&options, &race);
    if (code == EXIT_CODE_OK)
        code = read_regions(&options, &race);
    if (code == EXIT_CODE_OK)
        code = run(&race, &options);
    options_release(&options);
    return (int)code;
}
