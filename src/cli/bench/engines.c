/* synod bench engines: runs every consensus algorithm under the same loads, locally and with
 * simulated latency between regions. Each engine gets clusters of its own, one at a time. */
#include "cli/bench/bench.h"
#include "consensus/engine.h"

#include "net/http/client.h"
#include "plan/plan.h"
#include "quorum/quorum.h"

#include <math.h>

#define MILLION INT64_C(1000000)
#define METRIC_MESSAGES "synod_peer_messages_sent_total"
#define METRIC_SYNCS "etcd_disk_wal_fsync_duration_seconds_count"
#define METRIC_PUTS "synod_commands_total"
#define METRICS_BYTES_MAX ((size_t)4 * 1024 * 1024)
#define RESULTS_MAX 32
#define CONNECTIONS 20 /* to each member, under full load, */
#define STREAMS 10     /* and requests in flight on each */

static const struct option flags[] = {
    {"engines", OPTION_LIST, .group = "Clusters", .hint = "NAME,...",
     .help = "engines to compare (default: all)"},
    {"read-modes", OPTION_LIST, .hint = "MODE,...", .preset = "quorum",
     .help = "read modes to compare across regions: quorum, lease, local"},
    {"acks", OPTION_LIST, .hint = "MODE,...", .preset = "leader",
     .help = "acknowledgement modes to compare across regions: leader, direct (where supported)"},
    {"regions", OPTION_LIST, .hint = "PLACE,...", .preset = "virginia,dublin,tokyo",
     .help = "simulate the latency between these cloud regions, with one member in each"},
    {"far-only", OPTION_BOOL, .help = "run only the multi-region cluster"},
    {"near-only", OPTION_BOOL, .help = "run only the local cluster"},
    {"equal-only", OPTION_BOOL,
     .help = "run only the three equally distant sites, which --regions skips"},
    {"port", OPTION_NUMBER, .preset = "12379", .minimum = 1,
     .maximum = 65535 - 3 * DEMO_MEMBERS_MAX, .help = "first port to use; each member needs three"},
    {"duration", OPTION_DURATION, .group = "Measuring", .preset = "2s", .minimum = 100 * MILLION,
     .maximum = 3600 * 1000 * MILLION,
     .help = "duration of each workload; across regions at least 10 round trips, and the steady "
             "load runs twice that per member"},
    {"passes", OPTION_NUMBER, .preset = "1", .minimum = 1, .maximum = 15,
     .help = "repetitions of the steady load; each request's median is used, so 3 or 5 filter out "
             "machine stalls"},
    {"steady-only", OPTION_BOOL,
     .help = "across regions, skip the full loads and the failover test"},
    {"json", OPTION_BOOL, .help = "print the result as one JSON object"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "bench engines",
    .summary = "compare the consensus algorithms",
    .description =
        "Starts a cluster for each engine, measures it, and kills its leader. Then repeats\n"
        "this with simulated latency between regions. The first member leads, unless a stall\n"
        "causes an election, which is reported on stderr. Use an idle machine.\n\n"
        "  VIA m1, ...   median put latency through this member, with no other writers\n"
        "  ALL AT ONCE   the same, with one client writing through each member\n"
        "  PUTS/S        throughput with 200 puts in flight at each member\n"
        "  MESSAGES      peer messages per put on an otherwise idle cluster\n"
        "  SYNCS         disk syncs per put on an otherwise idle cluster\n"
        "  FAILOVER      how long writes were unavailable after the leader was killed\n\n"
        "Across regions, the prediction of synod plan is shown in brackets, and ALL AT ONCE is\n"
        "a mean. PUT (median) and GET (mean) are measured under a steady load of one put per\n"
        "second and linearizable gets at every member.\n\n"
        "Last come three sites that are 100 ms apart, the case for which Mencius and Fast Paxos\n"
        "were invented. Multi-Paxos also runs with direct acknowledgements.\n\n"
        "  ONE PUT       median put latency through a follower, with no other writers\n"
        "  AMONG 5       the same, with five sites\n"
        "  PUTS/S        throughput over links of 20 Mbit/s, with 240 puts of 4,000 bytes in\n"
        "                flight at each site\n"
        "  OVERLOADED    the same, with twice as many in flight\n"
        "  LINKS' LIMIT  what the links could carry without any overhead\n"
        "  PAPER         what the Mencius paper (2008) reports for this experiment\n\n"
        "All members and the load generator share this machine, so compare rows with each\n"
        "other and do not rely on the absolute figures.\n"
        "Exit codes: 0 success, 1 a cluster failed, 2 usage error.\n",
    .examples =
        "  synod bench engines\n"
        "  synod bench engines --regions frankfurt,london,virginia,washington,singapore\n"
        "  synod bench engines --regions vir,ams,tok --far-only --read-modes lease,local\n"
        "  synod bench engines --engines multipaxos,raft --near-only --duration 10s --json\n",
    .tables = {flags},
};

/* Measured, or predicted. Times are milliseconds. */
struct figures {
    struct steady via; /* locally: only puts, one member at a time */
    double together;
    double per_second;
    double outage;
};

/* The results of one engine in one mode. */
struct result {
    struct plan_layout layout; /* member i is at site i; in the order of their IDs */
    struct figures measured;
    struct figures planned;
    double messages;
    double syncs;
};

struct results {
    size_t count;
    struct result of[RESULTS_MAX];
};

struct race {
    struct plan_world world;
    double longest; /* round trip */
    bool steady_only;
    uint32_t passes;
    uint32_t regions[DEMO_MEMBERS_MAX];
    size_t members;
    unsigned port;
    uint64_t duration_ms;
    uint64_t load_ns; /* the same, or at least 10 round trips */
    bool far;
    struct demo demo;
    struct results near;
    struct results apart;
    struct equal_row equal[RESULTS_MAX];
    size_t equal_count;
};

/* Puts through `count` members from `first` on. Returns their latency, or under `full` load their
 * rate. */
static double measure_puts(struct race *race, size_t first, size_t count, bool full)
{
    struct bench_config load = {.connections = full ? CONNECTIONS : 1,
                                .streams = full ? STREAMS : 1,
                                .duration_ns = race->load_ns,
                                .warmup_ns = race->load_ns / 4,
                                .value_size = 256};
    struct put_figures puts = demo_puts(&race->demo, first, count, load);
    if (full)
        return puts.per_second;
    return race->far ? puts.mean_ms : puts.median_ms;
}

static bool measure_loads(struct race *race, struct figures *measured)
{
    measured->together = measure_puts(race, 0, race->members, false);
    measured->per_second = measure_puts(race, 0, race->members, true);
    return race->demo.failure[0] == '\0';
}

/* The sum of a metric over all its labels, and over all members. */
static double scrape(struct demo *demo, const char *name)
{
    const struct http_client_request get = {bytes_text("GET"), .target = bytes_text("/metrics")};
    struct session_host host;
    double sum = 0;
    session_host_init(&host, NULL);
    for (size_t i = 0; i < demo->count; i++) {
        struct http_client client = {&host.net, demo->members[i].endpoint.url,
                                     .options.body_max = METRICS_BYTES_MAX};
        const struct http_reply *reply = http_client_fetch(&client, &get, 2000);
        bool found = false;
        for (struct bytes rest = buffer_bytes(&reply->body); rest.size > 0;) {
            char line[1024];
            (void)bytes_to_string(bytes_cut(&rest, '\n'), line, sizeof line);
            const char *value = strrchr(line, ' ');
            line[strcspn(line, " {")] = '\0';
            if (value != NULL && strcmp(line, name) == 0) {
                sum += strtod(value + 1, NULL);
                found = true;
            }
        }
        if (reply->outcome != HTTP_OUTCOME_OK || !found)
            demo_fail(demo, "cannot read the metrics of %s", demo->members[i].name);
        http_client_release(&client);
    }
    session_host_release(&host);
    return sum;
}

static bool measure_near(struct race *race, struct result *result)
{
    struct demo *demo = &race->demo;
    double messages = scrape(demo, METRIC_MESSAGES);
    double syncs = scrape(demo, METRIC_SYNCS);
    double puts = scrape(demo, METRIC_PUTS);
    for (size_t i = 0; i < race->members; i++)
        result->measured.via.put[i] = measure_puts(race, i, 1, false);
    puts = scrape(demo, METRIC_PUTS) - puts;
    result->messages = (scrape(demo, METRIC_MESSAGES) - messages) / puts;
    result->syncs = (scrape(demo, METRIC_SYNCS) - syncs) / puts;
    return measure_loads(race, &result->measured);
}

/* Per member: few enough that no get waits for another's read round. */
static uint32_t gets_a_second(const struct race *race)
{
    return (uint32_t)fmin(50, 3500 / race->longest);
}

/* Puts a second with this many in flight at each member. Latency and rate depend on each other
 * (Little's law), so it iterates to a fixed point. */
static double predict_rate(struct plan_world world, const struct plan_layout *layout,
                           double in_flight)
{
    for (int pass = 0; pass < 20; pass++) {
        struct plan_times times = plan_times(&world, layout);
        double rate = 0;
        for (uint32_t i = 0; i < world.count; i++)
            rate += in_flight * 1000 / times.of[i].write;
        for (uint32_t i = 0; i < world.count; i++)
            world.sites[i].clients = in_flight * 1000 / times.of[i].write / rate;
        world.writes = fmin(rate, times.writes_max);
    }
    return world.writes;
}

static struct figures predict(const struct race *race, const struct plan_layout *layout)
{
    struct plan_world world = race->world;
    struct figures planned = {.together = world.count * 1000 / predict_rate(world, layout, 1),
                              .per_second = predict_rate(world, layout, CONNECTIONS * STREAMS)};
    world.steady = true;
    world.reads = gets_a_second(race) * world.count;
    struct plan_times times = plan_times(&world, layout);
    for (uint32_t i = 0; i < world.count; i++) {
        planned.via.put[i] = times.of[i].write;
        planned.via.get[i] = times.of[i].read;
    }
    /* No reads precede the leader's death, so only follower leases keep a read lease alive. */
    planned.outage =
        plan_failover(layout->reads == PLAN_LOCAL ? &world : &race->world, layout, false);
    return planned;
}

/* Places the members in their regions by setting the delays of their links. */
static void spread(struct race *race, struct plan_layout *layout)
{
    struct demo *demo = &race->demo;
    for (uint32_t a = 0; a < race->members; a++) {
        layout->sites[demo_node(demo, a) - 1] = a;
        for (uint32_t b = 0; b < race->members; b++)
            demo_link(demo, a, b)->round_trip_ms = (uint32_t)race->world.rtt[a][b];
    }
    layout->leader = demo_node(demo, 0) - 1U;
}

/* The order matters. After collisions, Fast Paxos runs classic rounds for a long time. After reads,
 * writes wait for the holders of follower leases. */
static bool measure_far(struct race *race, struct result *result)
{
    bool loads_first = result->layout.reads == PLAN_LOCAL;
    uint32_t puts = (uint32_t)((race->duration_ms + 499) / 500);
    result->planned = predict(race, &result->layout);
    return (race->steady_only || !loads_first || measure_loads(race, &result->measured)) &&
           steady_measure(&race->demo, puts, gets_a_second(race), race->passes,
                          500 + 6 * (uint64_t)race->longest, &result->measured.via) &&
           (race->steady_only || loads_first || measure_loads(race, &result->measured));
}

/* Results are comparable only if the same member leads in all: the first. */
static void measure(struct race *race, struct result *result)
{
    struct demo *demo = &race->demo;
    if (!demo_lead_from_first(demo, result->layout.direct_acks))
        return;
    if (race->far)
        spread(race, &result->layout);
    uint64_t term = demo_leading_term(demo);
    if (!(race->far ? measure_far(race, result) : measure_near(race, result)))
        return;
    demo_check_term(demo, term, race->far ? " across regions" : "");
    if (!(race->far && race->steady_only) && step_kill(demo))
        result->measured.outage = demo->outage_ms;
}

static bool run_engine(struct race *race, struct result *result)
{
    const struct plan_layout *layout = &result->layout;
    struct plan_timings timings = plan_timings(&race->world, layout);
    struct demo *demo = &race->demo;
    uint64_t longest = race->far ? (uint64_t)race->longest : 0;
    *demo = (struct demo){.count = race->members, .engine = layout->engine->name, .quiet = true};
    demo->write_slack_ms = 5 * longest;
    race->load_ns =
        (race->duration_ms > 10 * longest ? race->duration_ms : 10 * longest) * MILLISECOND;
    if (race->far)
        snprintf(demo->flags, sizeof demo->flags,
                 " --heartbeat-interval=%u --election-timeout=%u --read-lease=%ums --read-mode=%s",
                 timings.heartbeat, timings.election,
                 layout->reads == PLAN_QUORUM ? 100 : timings.lease, plan_read_mode(layout->reads));
    if (demo_open(demo, race->port, "", race->far) && step_start(demo))
        measure(race, result);
    return demo_close(demo);
}

/* The engine, a column for each member, and the `others`, up to NULL. */
static void table_begin(const struct race *race, struct table *table, const char *what,
                        const char *const *others)
{
    static char via[DEMO_MEMBERS_MAX][24];
    const char *titles[TABLE_COLUMNS_MAX + 1] = {"ENGINE"};
    size_t columns = 1;
    for (size_t i = 0; what != NULL && i < race->members; i++) {
        snprintf(via[i], sizeof via[i], ">%s %s", what,
                 race->far ? region_names[race->regions[i]] : race->demo.members[i].name);
        titles[columns++] = via[i];
    }
    while (others != NULL && *others != NULL)
        titles[columns++] = *others++;
    table_init(table, titles);
}

static void table_end(struct table *table)
{
    table_print(table, stdout);
    putchar('\n');
    fflush(stdout);
    table_release(table);
}

static void print_near(const struct race *race)
{
    static const char *const others[] = {">ALL AT ONCE", ">PUTS/S",   ">MESSAGES",
                                         ">SYNCS",       ">FAILOVER", NULL};
    struct table table;
    table_begin(race, &table, "VIA", others);
    for (size_t i = 0; i < race->near.count; i++) {
        const struct result *result = &race->near.of[i];
        table_cell(&table, "%s", result->layout.engine->name);
        for (size_t m = 0; m < race->members; m++)
            time_cell(&table, result->measured.via.put[m] * 1e6);
        time_cell(&table, result->measured.together * 1e6);
        count_cell(&table, result->measured.per_second);
        table_cell(&table, "%.1f", result->messages);
        table_cell(&table, "%.1f", result->syncs);
        time_cell(&table, result->measured.outage * 1e6);
    }
    printf("On this machine:\n\n");
    table_end(&table);
}

static void print_pair(struct table *table, double measured, double planned)
{
    table_cell(table, "%.*f (%.*f)", planned < 20, measured, planned < 20, planned);
}

static void print_far(const struct race *race)
{
    static const char *const kinds[] = {"PUT", "GET", NULL};
    static const char *const loads[] = {">ALL AT ONCE", ">PUTS/S", ">FAILOVER", NULL};
    printf("Across regions, in milliseconds (predicted values in brackets):\n\n");
    for (size_t k = 0; k < (race->steady_only ? 2 : 3); k++) {
        struct table table;
        table_begin(race, &table, kinds[k], kinds[k] == NULL ? loads : NULL);
        for (size_t i = 0; i < race->apart.count; i++) {
            const struct plan_layout *layout = &race->apart.of[i].layout;
            const struct figures *a = &race->apart.of[i].measured;
            const struct figures *b = &race->apart.of[i].planned;
            table_cell(&table, "%s %s%s", layout->engine->name, plan_read_mode(layout->reads),
                       layout->direct_acks ? " direct" : "");
            for (size_t m = 0; kinds[k] != NULL && m < race->members; m++)
                print_pair(&table, (k == 0 ? a->via.put : a->via.get)[m],
                           (k == 0 ? b->via.put : b->via.get)[m]);
            if (kinds[k] != NULL)
                continue;
            print_pair(&table, a->together, b->together);
            print_pair(&table, a->per_second, b->per_second);
            print_pair(&table, a->outage, b->outage);
        }
        table_end(&table);
    }
}

static void write_figures(const struct race *race, const struct figures *figures, bool far,
                          struct json *json)
{
    for (int gets = 0; gets <= far; gets++) {
        json_array_begin(json, gets ? "get_us" : "put_us");
        for (size_t m = 0; m < race->members; m++)
            json_double(json, NULL, (gets ? figures->via.get : figures->via.put)[m] * 1000);
        json_array_end(json);
    }
    if (far && race->steady_only)
        return;
    json_double(json, "together_put_us", figures->together * 1000);
    json_double(json, "puts_per_second", figures->per_second);
    json_double(json, "outage_ms", figures->outage);
}

static void write_results(const struct race *race, bool far, struct json *json)
{
    const struct results *results = far ? &race->apart : &race->near;
    json_array_begin(json, far ? "far" : "near");
    for (size_t i = 0; i < results->count; i++) {
        const struct result *result = &results->of[i];
        json_object_begin(json, NULL);
        json_text(json, "engine", result->layout.engine->name);
        write_figures(race, &result->measured, far, json);
        if (far) {
            json_text(json, "read_mode", plan_read_mode(result->layout.reads));
            json_text(json, "acks", plan_acks(result->layout.direct_acks));
            json_object_begin(json, "planned");
            write_figures(race, &result->planned, far, json);
            json_object_end(json);
        } else {
            json_double(json, "messages_per_put", result->messages);
            json_double(json, "syncs_per_put", result->syncs);
        }
        json_object_end(json);
    }
    json_array_end(json);
}

static void show_progress(const struct engine_ops *engine, const char *where, size_t i,
                          size_t count)
{
    if (terminal_stdout())
        fprintf(stderr, "\r\033[K%s%s, %zu of %zu ...", engine->name, where, i + 1, count);
}

static bool clear_progress(bool held)
{
    if (terminal_stdout())
        fprintf(stderr, "\r\033[K");
    return held;
}

static bool run_all(struct race *race, struct results *results)
{
    for (size_t i = 0; i < results->count; i++) {
        show_progress(results->of[i].layout.engine, race->far ? ", across regions" : "", i,
                      results->count);
        if (!clear_progress(run_engine(race, &results->of[i])))
            return false;
    }
    return true;
}

static bool run_equal(struct race *race)
{
    for (size_t i = 0; i < race->equal_count; i++) {
        struct equal_row *row = &race->equal[i];
        show_progress(row->engine, ", at equal distances", i, race->equal_count);
        if (!clear_progress(equal_sites_measure(&race->demo, race->port, race->duration_ms, row)))
            return false;
    }
    return true;
}

/* A bit for each choice that the flag names, or all; 0 after a message. */
static uint32_t read_set(const struct options *options, const char *flag,
                         const char *(*choice)(size_t i))
{
    size_t count = 0;
    const char *const *names = options_list(options, flag, &count);
    uint32_t set = count == 0 ? UINT32_MAX : 0;
    for (size_t i = 0; i < count; i++) {
        if (choice_bit(choice, names[i]) == 0) {
            options_complain(&spec, "--%s: unknown value \"%s\"", flag, names[i]);
            return 0;
        }
        set |= choice_bit(choice, names[i]);
    }
    return set;
}

static enum exit_code read_engines(const struct options *options, struct race *race)
{
    uint32_t engines = read_set(options, "engines", engine_choice);
    uint32_t reads = read_set(options, "read-modes", plan_read_mode);
    uint32_t acks = read_set(options, "acks", plan_acks);
    struct plan_layout layout = {
        .count = race->world.count, .ordered = true, .quorums = quorum_majority(race->world.count)};
    if (engines == 0 || reads == 0 || acks == 0)
        return EXIT_CODE_USAGE;
    for (uint32_t i = 0; i < layout.count; i++)
        layout.sites[i] = i;
    for (size_t e = 0; engines_all[e] != NULL; e++) {
        for (uint32_t mode = 0; (engines >> e & 1) && mode < 2 * PLAN_READ_MODES; mode++) {
            layout.engine = engines_all[e];
            layout.reads = mode / 2;
            layout.direct_acks = mode % 2;
            ensure(race->apart.count < RESULTS_MAX);
            if (mode == 0)
                race->near.of[race->near.count++].layout = layout;
            if (layout.reads == PLAN_QUORUM && plan_possible(&layout))
                race->equal[race->equal_count++] =
                    (struct equal_row){.engine = layout.engine, .direct_acks = layout.direct_acks};
            if ((reads >> layout.reads & 1) && (acks >> layout.direct_acks & 1) &&
                plan_possible(&layout))
                race->apart.of[race->apart.count++].layout = layout;
        }
    }
    if (race->apart.count == 0)
        return usage_error(options,
                           "direct acks require multipaxos and a read mode other than local");
    return EXIT_CODE_OK;
}

/* Each member is a site with clients of its own, also where two share a region. */
static void map_regions(struct race *race)
{
    struct plan_world *world = &race->world;
    *world = plan_world_usual();
    world->count = (uint32_t)race->members;
    world->writes = 1;
    for (uint32_t a = 0; a < world->count; a++) {
        world->sites[a].clients = 1.0 / world->count;
        for (uint32_t b = 0; b < world->count; b++) {
            double rtt = region_round_trip_ms(race->regions[a], race->regions[b]);
            world->rtt[a][b] = a == b ? 0 /* loopback */ : fmax(rtt, 2 * PLAN_WITHIN_A_SITE);
            race->longest = fmax(race->longest, world->rtt[a][b]);
        }
    }
}

static enum exit_code read_regions(const struct options *options, struct race *race)
{
    const char *const *names = options_list(options, "regions", &race->members);
    if (race->members < 3 || race->members > TABLE_COLUMNS_MAX - 6)
        return usage_error(options, "--regions takes 3 to %d regions", TABLE_COLUMNS_MAX - 6);
    for (size_t i = 0; i < race->members; i++) {
        race->regions[i] = region_find(names[i]);
        if (race->regions[i] < REGIONS)
            continue;
        char known[256];
        struct text text = text_of(known, sizeof known);
        for (uint32_t r = 0; r < REGIONS; r++)
            text_print(&text, " %s", region_names[r]);
        return usage_error(options, "unknown region \"%s\"; valid regions:%s", names[i], known);
    }
    map_regions(race);
    return EXIT_CODE_OK;
}

static void print_json(const struct race *race, bool near, bool far, bool equal)
{
    struct json json = json_begin();
    if (near)
        write_results(race, false, &json);
    if (far)
        write_results(race, true, &json);
    if (equal)
        equal_sites_json(race->equal, race->equal_count, &json);
    json_end(&json);
}

static enum exit_code run(struct options *options)
{
    static struct race all;
    struct race *race = &all;
    if (read_regions(options, race) != EXIT_CODE_OK || read_engines(options, race) != EXIT_CODE_OK)
        return EXIT_CODE_USAGE;
    bool json = options_bool(options, "json");
    bool equal_only = options_bool(options, "equal-only");
    bool near = !options_bool(options, "far-only") && !equal_only;
    bool far = !options_bool(options, "near-only") && !equal_only;
    bool equal = equal_only || (near && far && !options_given(options, "regions"));
    if (equal_only && (options_bool(options, "far-only") || options_bool(options, "near-only") ||
                       options_given(options, "regions")))
        return usage_error(options,
                           "--equal-only conflicts with --near-only, --far-only and --regions");
    race->steady_only = options_bool(options, "steady-only");
    race->passes = (uint32_t)options_number(options, "passes");
    race->port = (unsigned)options_number(options, "port");
    race->duration_ms = (uint64_t)(options_duration_ns(options, "duration") / MILLION);
    if (near && !run_all(race, &race->near))
        return EXIT_CODE_FAILED;
    if (near && !json)
        print_near(race);
    race->far = true;
    if (far && !run_all(race, &race->apart))
        return EXIT_CODE_FAILED;
    if (far && !json)
        print_far(race);
    if (equal && !run_equal(race))
        return EXIT_CODE_FAILED;
    if (equal && !json)
        equal_sites_print(race->equal, race->equal_count);
    if (json)
        print_json(race, near, far, equal);
    return EXIT_CODE_OK;
}

const struct subcommand cmd_bench_engines = {&spec, .run = run};
