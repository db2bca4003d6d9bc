/*
 * The output of synod bench: a progress line, and the result as a table or as JSON.
 *
 * Reporting changes nothing, so it may happen at any time. Rates cover the measured phase; the rate
 * of events extends to the last event.
 */
#include "cli/bench/bench.h"

static const char *const series_names[SERIES_COUNT] = {"read", "write", "event", "lease"};

static const struct {
    const char *key;
    double share;
} quantiles[] = {
    {"p50_us", 0.5}, {"p90_us", 0.9}, {"p99_us", 0.99}, {"p999_us", 0.999}, {"max_us", 1}};

void time_cell(struct table *table, double ns)
{
    table_cell(table, "%s", ns > 0 ? format_ns(ns).text : "-");
}

void count_cell(struct table *table, double count)
{
    table_cell(table, "%s", format_count((uint64_t)(count + 0.5)).text);
}

void latency_cells(struct table *table, const struct histogram *latency)
{
    time_cell(table, histogram_mean(latency));
    for (size_t i = 0; i < COUNT_OF(quantiles); i++)
        time_cell(table, (double)histogram_quantile(latency, quantiles[i].share));
}

void latency_json(struct json *json, const struct histogram *latency)
{
    json_double(json, "mean_us", histogram_mean(latency) / 1000);
    json_double(json, "min_us", (double)latency->least / 1000);
    for (size_t i = 0; i < COUNT_OF(quantiles); i++)
        json_double(json, quantiles[i].key,
                    (double)histogram_quantile(latency, quantiles[i].share) / 1000);
}

static double seconds_until(const struct bench *bench, uint64_t ns)
{
    return ns > bench->started_ns ? (double)(ns - bench->started_ns) / 1e9 : 1e-9;
}

/* Events may come after the last request is done. */
static double rate_of(const struct bench *bench, size_t series)
{
    bool later = series == SERIES_EVENT && bench->event_last_ns > bench->ended_ns;
    return (double)bench->series[series].count /
           seconds_until(bench, later ? bench->event_last_ns : bench->ended_ns);
}

void report_progress(const struct bench *bench, double share)
{
    static const char *const phases[] = {
        [BENCH_FILL] = "filling", [BENCH_WARMUP] = "warming up", [BENCH_MEASURE] = "measuring"};
    static const char bar[] = "####################....................";
    double seconds = seconds_until(bench, bench->ended_ns);
    uint64_t errors = 0;
    if (bench->config.quiet || !isatty(STDERR_FILENO))
        return;
    for (size_t i = 0; i < SERIES_COUNT; i++)
        errors += bench->errors[i];
    fputs("\r\033[K", stderr);
    if (share < 1)
        fprintf(stderr, "%-10s [%.20s] %3.0f %%  %6.1f s  %10s /s  %" PRIu64 " error%s",
                phases[bench->phase], &bar[(int)(20 * (1 - share))], share * 100, seconds,
                format_count((uint64_t)((double)bench->completed / seconds)).text, errors,
                errors == 1 ? "" : "s");
}

static void print_setting(const struct bench *bench)
{
    const struct bench_config *config = &bench->config;
    printf("%s: %zu connection%s x %zu stream%s to %zu endpoint%s", config->name,
           config->connections, config->connections == 1 ? "" : "s", config->streams,
           config->streams == 1 ? "" : "s", bench->endpoints_count,
           bench->endpoints_count == 1 ? "" : "s");
    if (config->kind != BENCH_LEASE_GRANT && config->kind != BENCH_LEASE_KEEP_ALIVE)
        printf(", %" PRIu64 " key%s of %zu B, values of %zu B", config->keys,
               config->keys == 1 ? "" : "s", config->key_size, config->value_size);
    if (config->values != VALUES_LETTERS)
        printf(" (%s)", bench_values_name(config->values));
    if (config->kind == BENCH_GET || config->kind == BENCH_RANGE || config->kind == BENCH_MIXED)
        printf(", %s", config->serializable ? "serializable" : "linearizable");
    if (config->rate != 0)
        printf(", at %" PRIu64 "/s", config->rate);
    printf("\n\n");
}

static void print_notes(const struct bench *bench)
{
    const struct bench_config *config = &bench->config;
    double seconds = seconds_until(bench, bench->ended_ns);
    if (config->kind == BENCH_WATCH)
        printf("%zu of %zu watcher%s created in %s; %" PRIu64 " of %" PRIu64 " event%s arrived\n",
               bench->watchers_created, config->watchers, config->watchers == 1 ? "" : "s",
               format_ns((double)bench->setup_ns).text, bench->series[SERIES_EVENT].count,
               bench->events_expected, bench->events_expected == 1 ? "" : "s");
    if (config->rate != 0 && bench->ended_ns > bench->next_slot_ns) {
        uint64_t behind = (bench->ended_ns - bench->next_slot_ns) / (1000000000u / config->rate);
        if (behind > config->rate / 100)
            printf("finished %" PRIu64 " request%s behind --rate\n", behind,
                   behind == 1 ? "" : "s");
    }
    for (size_t i = 0; i < bench->messages_count; i++)
        printf("error x %" PRIu64 ": %s (%s)\n", bench->messages[i].count,
               bench->messages[i].status.message,
               grpc_code_name((unsigned)bench->messages[i].status.code));
    if (bench->stalled)
        printf("aborted: no request has succeeded for too long\n");
    if (bench->interrupted)
        printf("interrupted\n");
    printf("%.2f s; the load generator used %.0f %% of one core\n", seconds,
           (double)bench->cpu_us / 1e4 / seconds);
}

void report_print(const struct bench *bench, bool histograms)
{
    static const char *const titles[] = {"OPERATION", ">DONE",        ">PER SECOND",
                                         ">ERRORS",   LATENCY_TITLES, NULL};
    struct table table;
    print_setting(bench);
    table_init(&table, titles);
    for (size_t i = 0; i < SERIES_COUNT; i++) {
        if (bench->series[i].count + bench->errors[i] == 0)
            continue;
        table_cell(&table, "%s", series_names[i]);
        count_cell(&table, (double)bench->series[i].count);
        count_cell(&table, rate_of(bench, i));
        count_cell(&table, (double)bench->errors[i]);
        latency_cells(&table, &bench->series[i]);
    }
    table_print(&table, stdout);
    table_release(&table);
    for (size_t i = 0; i < SERIES_COUNT && histograms; i++) {
        if (bench->series[i].count == 0)
            continue;
        printf("\n%s\n", series_names[i]);
        histogram_print(&bench->series[i], stdout);
    }
    putchar('\n');
    print_notes(bench);
}

static void json_setting(struct json *json, const struct bench *bench)
{
    const struct bench_config *config = &bench->config;
    json_text(json, "bench", config->name);
    json_array_begin(json, "endpoints");
    for (size_t i = 0; i < bench->endpoints_count; i++)
        json_text(json, NULL, bench->endpoints[i].text);
    json_array_end(json);
    json_u64(json, "connections", config->connections);
    json_u64(json, "streams", config->streams);
    json_u64(json, "keys", config->keys);
    json_u64(json, "key_size", config->key_size);
    json_u64(json, "value_size", config->value_size);
    json_text(json, "values", bench_values_name(config->values));
    json_u64(json, "rate", config->rate);
    json_u64(json, "seed", config->seed);
    json_bool(json, "sequential", config->sequential);
    json_text(json, "consistency", config->serializable ? "serializable" : "linearizable");
}

void report_json(const struct bench *bench)
{
    struct json json = json_begin();
    double seconds = seconds_until(bench, bench->ended_ns);
    json_setting(&json, bench);
    json_double(&json, "seconds", seconds);
    json_double(&json, "cpu_cores", (double)bench->cpu_us / 1e6 / seconds);
    json_bool(&json, "complete", !bench->interrupted && !bench->stalled);
    if (bench->config.kind == BENCH_WATCH) {
        json_u64(&json, "watchers", bench->watchers_created);
        json_double(&json, "watchers_setup_us", (double)bench->setup_ns / 1000);
        json_u64(&json, "events", bench->series[SERIES_EVENT].count);
        json_u64(&json, "events_expected", bench->events_expected);
    }
    json_object_begin(&json, "operations");
    for (size_t i = 0; i < SERIES_COUNT; i++) {
        if (bench->series[i].count + bench->errors[i] == 0)
            continue;
        json_object_begin(&json, series_names[i]);
        json_u64(&json, "done", bench->series[i].count);
        json_u64(&json, "errors", bench->errors[i]);
        json_double(&json, "per_second", rate_of(bench, i));
        latency_json(&json, &bench->series[i]);
        json_object_end(&json);
    }
    json_object_end(&json);
    json_u64(&json, "window_ms", BENCH_WINDOW_MS);
    json_array_begin(&json, "windows");
    for (size_t i = 0; i < bench->windows_count; i++)
        json_u64(&json, NULL, bench->windows[i]);
    json_array_end(&json);
    json_array_begin(&json, "errors");
    for (size_t i = 0; i < bench->messages_count; i++) {
        json_object_begin(&json, NULL);
        json_text(&json, "code", grpc_code_name((unsigned)bench->messages[i].status.code));
        json_text(&json, "message", bench->messages[i].status.message);
        json_u64(&json, "count", bench->messages[i].count);
        json_object_end(&json);
    }
    json_array_end(&json);
    json_end(&json);
}
