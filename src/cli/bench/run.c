/*
 * Runs a benchmark: its phases, its workers and their pacing.
 *
 * A worker starts its next request from the callback that ended the last, so the generator adds no
 * delay. A worker that cannot start (no connection, not due yet, or after an error) waits in its
 * lane's list for the pace timer. A lane is one connection.
 */
#include "cli/bench/bench.h"

#include <sys/resource.h>

#define CONNECT_LIMIT_NS (5 * SECOND)
#define CREATE_LIMIT_NS (30 * SECOND) /* without a new watcher */
#define DRAIN_LIMIT_NS (2 * SECOND)   /* without an event */
#define STALL_LIMIT_NS (15 * SECOND)
#define PROGRESS_NS (250 * MILLISECOND)

static uint64_t cpu_us(void)
{
    struct rusage usage;
    getrusage(RUSAGE_SELF, &usage);
    return (uint64_t)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec) * 1000000u +
           (uint64_t)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec);
}

/* The number of requests in this phase; UINT64_MAX: it is limited by time. */
static uint64_t phase_goal(const struct bench *bench)
{
    if (bench->phase == BENCH_SETUP || bench->phase == BENCH_DRAIN)
        return 0;
    if (bench->phase == BENCH_FILL)
        return bench->config.keys;
    return bench->phase == BENCH_MEASURE && bench->config.total != 0 ? bench->config.total
                                                                     : UINT64_MAX;
}

static bool rate_limited(const struct bench *bench)
{
    return bench->config.rate != 0 && bench->phase != BENCH_FILL;
}

static bool may_issue(const struct bench *bench, uint64_t now)
{
    return bench->issued < phase_goal(bench) &&
           (!rate_limited(bench) || now >= bench->next_slot_ns);
}

static void worker_wait(struct bench_worker *worker, uint64_t idle_ns)
{
    worker->idle_ns = idle_ns;
    list_push(&worker->lane->waiting, &worker->link);
}

/* Starts the worker's next request, or lets it wait. */
static void worker_next(struct bench_worker *worker, uint64_t now)
{
    struct bench *bench = worker->lane->bench;
    if (!may_issue(bench, now)) {
        worker_wait(worker, worker->idle_ns);
        return;
    }
    /* If no worker was free when the request was due, its latency counts from then. */
    bool was_late = rate_limited(bench) && worker->idle_ns > bench->next_slot_ns;
    worker->started_ns = was_late ? bench->next_slot_ns : now;
    worker->phase = bench->phase;
    if (worker->lane->connection.state != GRPC_READY || !work_start(worker)) {
        worker_wait(worker, UINT64_MAX);
        return;
    }
    if (!worker->setting_up) {
        bench->issued++;
        if (rate_limited(bench))
            bench->next_slot_ns += 1000000000u / bench->config.rate;
    }
}

/* The last entry of `messages` also counts all further kinds of error. */
void bench_count_error(struct bench *bench, enum bench_series series,
                       const struct grpc_status *status)
{
    size_t i = 0;
    while (i < bench->messages_count && i + 1 < BENCH_ERRORS_MAX &&
           (bench->messages[i].status.code != status->code ||
            strcmp(bench->messages[i].status.message, status->message) != 0))
        i++;
    if (i == bench->messages_count)
        bench->messages[bench->messages_count++].status = *status;
    bench->messages[i].count++;
    bench->errors[series]++;
}

void bench_complete(struct bench_worker *worker, const struct grpc_status *status)
{
    struct bench *bench = worker->lane->bench;
    uint64_t now = uv_hrtime();
    bool measured = worker->phase == BENCH_MEASURE && bench->phase == BENCH_MEASURE;
    if (worker->phase == bench->phase && !worker->setting_up)
        bench->completed++;
    if (status->code != GRPC_OK) {
        if (measured || (worker->phase == BENCH_FILL && bench->phase == BENCH_FILL))
            bench_count_error(bench, worker->series, status);
        worker_wait(worker, UINT64_MAX);
        return;
    }
    bench->progress_ns = now;
    if (measured && !worker->setting_up) {
        uint64_t window = (now - bench->started_ns) / (BENCH_WINDOW_MS * MILLISECOND);
        histogram_record(&bench->series[worker->series], now - worker->started_ns);
        if (window < BENCH_WINDOWS_MAX) {
            bench->windows[window]++;
            bench->windows_count = window + 1;
        }
    }
    worker->idle_ns = now;
    worker_next(worker, now);
}

static void wake_lane(struct bench_lane *lane, uint64_t now)
{
    struct bench *bench = lane->bench;
    if (lane->connection.state != GRPC_READY)
        return;
    struct list woken;
    list_init(&woken);
    list_splice(&woken, &lane->waiting);
    list_each (at, &woken) {
        if (!may_issue(bench, now))
            break;
        list_remove(at);
        worker_next(container_of(at, struct bench_worker, link), now);
    }
    list_splice(&lane->waiting, &woken);
}

static void on_pace(uv_timer_t *timer)
{
    struct bench *bench = container_of(timer, struct bench, pace);
    uint64_t now = uv_hrtime();
    size_t first = (size_t)prng_below(&bench->prng, bench->config.connections);
    for (size_t i = 0; i < bench->config.connections; i++)
        wake_lane(&bench->lanes[(first + i) % bench->config.connections], now);
}

static void on_lane_state(struct grpc_connection *connection)
{
    wake_lane(connection->owner, uv_hrtime());
}

/* Waits for all connections, but continues if at least one is ready in time. */
static bool open_lanes(struct bench *bench)
{
    size_t count = bench->config.connections;
    size_t ready = 0;
    size_t hopeless = 0;
    bench->lanes = arena_alloc(&bench->memory, count * sizeof *bench->lanes);
    for (size_t i = 0; i < count; i++) {
        struct bench_lane *lane = &bench->lanes[i];
        lane->bench = bench;
        list_init(&lane->waiting);
        lane->connection = (struct grpc_connection){.endpoints = bench->endpoints,
                                                    .endpoints_count = bench->endpoints_count,
                                                    .endpoint = i % bench->endpoints_count,
                                                    .owner = lane,
                                                    .on_state = on_lane_state};
        grpc_connection_open(&lane->connection, bench->client->grpc);
    }
    uint64_t limit = uv_hrtime() + CONNECT_LIMIT_NS;
    while (ready < count && hopeless < count && uv_hrtime() < limit && !bench->interrupted) {
        session_host_poll_transport(bench->client);
        ready = hopeless = 0;
        for (size_t i = 0; i < count; i++) {
            ready += bench->lanes[i].connection.state == GRPC_READY;
            hopeless += bench->lanes[i].connection.failures >= bench->endpoints_count;
        }
    }
    if (ready == 0)
        fprintf(stderr, "synod bench: cannot connect to %s\n", bench->lanes[0].connection.error);
    return ready > 0;
}

static bool needs_success(const struct bench *bench)
{
    return bench->config.until_success && bench->phase == BENCH_MEASURE &&
           bench->windows_count == 0;
}

/* Runs for `limit_ns`, unless the phase has a number of requests. */
static void run_phase(struct bench *bench, enum bench_phase phase, uint64_t limit_ns)
{
    uint64_t cpu_before = cpu_us();
    uint64_t shown = uv_hrtime();
    bench->phase = phase;
    bench->issued = bench->completed = bench->cpu_us = 0;
    bench->started_ns = bench->ended_ns = bench->progress_ns = bench->next_slot_ns = shown;
    if (bench->interrupted || bench->stalled)
        return;
    on_pace(&bench->pace);
    for (double share = 0;
         (share < 1 || needs_success(bench)) && !bench->interrupted && !bench->stalled;) {
        session_host_poll_transport(bench->client);
        uint64_t now = bench->ended_ns = uv_hrtime();
        bench->stalled = now > bench->progress_ns + STALL_LIMIT_NS;
        share = phase_goal(bench) == UINT64_MAX
                    ? (double)(now - bench->started_ns) / (double)limit_ns
                    : (double)bench->completed / (double)phase_goal(bench);
        if (now > shown + PROGRESS_NS && share < 1) {
            report_progress(bench, share);
            shown = now;
        }
    }
    bench->cpu_us = cpu_us() - cpu_before;
    report_progress(bench, 1);
}

/* False once the watchers have received nothing for that long. A server may be behind with them. */
static bool await_watchers(struct bench *bench, uint64_t since, uint64_t timeout_ns)
{
    session_host_poll_transport(bench->client);
    return uv_hrtime() < (bench->event_last_ns > since ? bench->event_last_ns : since) + timeout_ns;
}

static void run_phases(struct bench *bench)
{
    const struct bench_config *config = &bench->config;
    size_t workers_count = config->connections * config->streams;
    size_t streams_count = config->connections * config->watch_streams;
    if (streams_count > config->watchers)
        streams_count = config->watchers;
    struct bench_worker *workers = arena_zero(&bench->memory, workers_count * sizeof *workers);
    struct grpc_call *streams = arena_zero(&bench->memory, streams_count * sizeof *streams);
    for (size_t i = 0; i < workers_count; i++) {
        workers[i].lane = &bench->lanes[i % config->connections];
        grpc_call_init(&workers[i].call);
        worker_wait(&workers[i], 0);
    }

    uint64_t began = uv_hrtime();
    work_watch(bench, streams, streams_count);
    while (bench->watchers_created < config->watchers && bench->errors[SERIES_EVENT] == 0 &&
           !bench->interrupted && await_watchers(bench, began, CREATE_LIMIT_NS))
        continue;
    bench->setup_ns = uv_hrtime() - began;
    if (config->fill)
        run_phase(bench, BENCH_FILL, 0);
    if (config->warmup_ns != 0)
        run_phase(bench, BENCH_WARMUP, config->warmup_ns);
    run_phase(bench, BENCH_MEASURE, config->duration_ns);
    bench->phase = BENCH_DRAIN;
    bench->events_expected = bench->issued * (config->watchers / config->keys);
    while (bench->series[SERIES_EVENT].count < bench->events_expected &&
           await_watchers(bench, bench->ended_ns, DRAIN_LIMIT_NS))
        continue;

    for (size_t i = 0; i < streams_count; i++)
        grpc_call_release(&streams[i]);
    for (size_t i = 0; i < workers_count; i++)
        grpc_call_release(&workers[i].call);
}

bool bench_run(struct bench *bench)
{
    uint64_t pace_ms = bench->config.rate != 0 ? 1 : 10;
    size_t size = bench->config.value_size + VALUES_SLACK;
    arena_init(&bench->memory, session_mem());
    arena_init(&bench->message, session_mem());
    bench->prng = prng_seed(bench->config.seed);
    bench->value = arena_alloc(&bench->memory, size);
    for (size_t i = 0; i < size; i++)
        bench->value[i] = (uint8_t)('a' + prng_below(&bench->prng, 26));
    uv_timer_init(&bench->client->loop, &bench->pace);
    uv_timer_start(&bench->pace, on_pace, pace_ms, pace_ms);
    session_host_catch(bench->client, &bench->interrupt, SIGINT, &bench->interrupted);
    bool connected = open_lanes(bench);
    if (connected)
        run_phases(bench);
    for (size_t i = 0; i < bench->config.connections; i++)
        grpc_connection_close(&bench->lanes[i].connection);
    session_host_close_handles(bench->client);
    arena_release(&bench->message);
    arena_release(&bench->memory);
    return connected;
}
