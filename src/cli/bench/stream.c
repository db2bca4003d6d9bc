/* synod bench queue, synod bench topic: flags, and the result of each server that was measured. */
#include "cli/bench/load.h"
#include "cli/commands.h"
#include "cli/json.h"
#include "cli/print.h"

#define NUMBER(name_, preset_, least, most)                                                        \
    .name = (name_), .kind = OPTION_NUMBER, .preset = (preset_), .minimum = (least),               \
    .maximum = (most)

static const struct option flags[] = {
    {.group = "Load", NUMBER("publishers", "32", 1, 10000), .help = "connections that publish"},
    {NUMBER("consumers", "64", 0, 10000), .help = "connections that consume; 0: publish alone"},
    {NUMBER("batch", "10", 1, 1000), .help = "entries published, taken or settled at once"},
    {NUMBER("value-size", "128", 8, 1 << 20), .help = "bytes in an entry"},
    {NUMBER("backlog", NULL, 0, INT32_MAX), .help = "entries to publish before measuring"},
    {NUMBER("rate", NULL, 0, INT32_MAX),
     .help = "entries published a second; without it, as many as are consumed"},
    {.name = "duration",
     .kind = OPTION_DURATION,
     .preset = "10s",
     .minimum = 1000000,
     .maximum = INT64_MAX,
     .help = "how long each server is measured"},
    {.name = "redis",
     .kind = OPTION_STRING,
     .hint = "URL",
     .help = "then measure this Redis too: redis[s]://[USER:PASSWORD@]HOST:PORT"},
    {.name = NULL},
};

static const struct options_spec spec = {
    .command = "bench",
    .summary = "measure a queue or a topic, also beside Redis",
    .arguments = "queue | topic",
    .description =
        "queue: each entry is published (XADD), taken by one consumer (XREADGROUP), settled and\n"
        "deleted (XACK, XDEL). topic: every consumer reads every entry (XREAD). The latency runs\n"
        "from publishing to a consumer's hands, so it includes the wait behind a backlog.\n"
        "The stream is a new one under bench/, and is deleted at the end, also after Ctrl-C.\n"
        "Exit codes: 0 done, 1 a command failed, 2 usage, 4 cannot connect.\n",
    .examples = "  synod bench queue --redis redis://127.0.0.1:6379\n"
                "  synod bench queue --backlog 5000000\n"
                "  synod bench queue --rate 10000 --json\n"
                "  synod bench topic --consumers 8 --batch 100\n",
    .arguments_min = 1,
    .arguments_max = 1,
    .tables = {flags, session_flags},
};

static bool parse_redis(const char *url, struct grpc_endpoint *endpoint, struct login *login)
{
    char room[sizeof *login];
    bool tls = strncmp(url, "rediss://", strlen("rediss://")) == 0;
    if (!tls && strncmp(url, "redis://", strlen("redis://")) != 0)
        return false;
    const char *host = strchr(url, '/') + 2;
    const char *at = strrchr(host, '@');
    if (at != NULL) {
        snprintf(room, sizeof room, "%s%.*s", *host == ':' ? "default" : "", (int)(at - host),
                 host);
        if (!login_split(room, login))
            return false;
        host = at + 1;
    }
    return strchr(host, ':') != NULL && grpc_endpoint_parse(host, tls, endpoint, room, sizeof room);
}

/* What the load is judged by. */
static double rate_of(const struct load_config *config, const struct load_result *result)
{
    return (double)(config->consumers == 0 ? result->published : result->consumed) /
           result->seconds;
}

static void print_json(const struct load_target *targets, const struct load_result *results,
                       size_t count)
{
    struct json json = json_of(stdout);
    json_object_begin(&json, NULL);
    for (const struct load_result *result = results; result < results + count; result++) {
        json_object_begin(&json, targets[result - results].name);
        json_double(&json, "seconds", result->seconds);
        json_double(&json, "published_per_second", (double)result->published / result->seconds);
        json_double(&json, "consumed_per_second", (double)result->consumed / result->seconds);
        json_double(&json, "p50_us", (double)histogram_quantile(&result->latency, 0.5) / 1000);
        json_double(&json, "p99_us", (double)histogram_quantile(&result->latency, 0.99) / 1000);
        json_double(&json, "max_us", (double)result->latency.most / 1000);
        json_object_end(&json);
    }
    json_object_end(&json);
    json_line(&json);
}

static void print_table(const struct load_config *config, const struct load_target *targets,
                        const struct load_result *results, size_t count)
{
    static const double shares[] = {0.5, 0.99, 1};
    const char *const titles[] = {
        "SERVER", ">PUBLISHED/S", config->topic ? ">READ/S" : ">SETTLED/S", ">P50", ">P99", ">MAX",
        NULL};
    struct table table;
    char text[32];
    printf("%s: %" PRIu64 " publishing, %" PRIu64 " consuming, batches of %" PRIu64
           ", entries of %" PRIu64 " B, backlog %" PRIu64 "\n\n",
           config->topic ? "topic" : "queue", config->publishers, config->consumers, config->batch,
           config->value_size, config->backlog);
    table_init(&table, titles);
    for (const struct load_result *result = results; result < results + count; result++) {
        table_cell(&table, "%s", targets[result - results].name);
        format_count((uint64_t)((double)result->published / result->seconds), text, sizeof text);
        table_cell(&table, "%s", text);
        format_count((uint64_t)((double)result->consumed / result->seconds), text, sizeof text);
        table_cell(&table, "%s", text);
        for (size_t i = 0; i < sizeof shares / sizeof *shares; i++) {
            format_ns((double)histogram_quantile(&result->latency, shares[i]), text, sizeof text);
            table_cell(&table, "%s", result->latency.count == 0 ? "-" : text);
        }
    }
    table_print(&table, stdout);
    table_release(&table);
    if (count == 2 && rate_of(config, &results[1]) > 0)
        printf("\nsynod / redis: %.2f\n", rate_of(config, results) / rate_of(config, &results[1]));
}

static enum exit_code run(struct session *session, const struct options *options)
{
    static struct load_result results[2];
    struct grpc_endpoint redis;
    struct load_target targets[2] = {
        {"synod", session->endpoints, session->endpoints_count, session->login},
        {.name = "redis", .endpoints = &redis, .endpoints_count = 1}};
    const struct load_config config = {
        .topic = strcmp(options->arguments[0], "topic") == 0,
        .publishers = (uint64_t)options_number(options, "publishers"),
        .consumers = (uint64_t)options_number(options, "consumers"),
        .batch = (uint64_t)options_number(options, "batch"),
        .value_size = (uint64_t)options_number(options, "value-size"),
        .backlog = (uint64_t)options_number(options, "backlog"),
        .rate = (uint64_t)options_number(options, "rate"),
        .duration_ns = (uint64_t)options_duration_ns(options, "duration")};
    size_t count = options_given(options, "redis") ? 2 : 1;
    if (count == 2 && !parse_redis(options_string(options, "redis"), &redis, &targets[1].login))
        return usage_error(options, "--redis takes a URL such as redis://127.0.0.1:6379");
    for (size_t i = 0; i < count; i++) {
        enum exit_code code = load_run(session, &config, &targets[i], &results[i]);
        if (code != EXIT_CODE_OK)
            return code;
    }
    if (session->json)
        print_json(targets, results, count);
    else
        print_table(&config, targets, results, count);
    return EXIT_CODE_OK;
}

int cmd_bench_stream(int argc, char **argv)
{
    return session_command(&spec, argc, argv, run);
}
