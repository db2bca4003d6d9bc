/*
 * synod bench: a single-threaded load generator for any etcd v3 endpoint.
 *
 * A lane is a connection. A worker sends one request at a time on a lane, so connections * streams
 * requests are in flight. With a fixed rate, latency counts from each request's scheduled start, so
 * a stalled server cannot hide the requests that it delayed (coordinated omission). Invariant: a
 * worker is either in its lane's waiting list or in flight.
 */
#ifndef SYNOD_CLI_BENCH_H
#define SYNOD_CLI_BENCH_H

#include "cli/bench/histogram.h"
#include "cli/bench/values.h"
#include "cli/demo/demo.h"
#include "terminal/terminal.h"

enum bench_kind {
    BENCH_PUT,
    BENCH_GET,
    BENCH_RANGE,
    BENCH_MIXED,
    BENCH_WATCH,
    BENCH_LEASE_GRANT,
    BENCH_LEASE_KEEP_ALIVE,
};

enum bench_values {
    VALUES_LETTERS,
    VALUES_RANDOM,
    VALUES_PODS,
};

enum bench_phase {
    BENCH_SETUP, /* connecting; creating watchers */
    BENCH_FILL,  /* every key is written once */
    BENCH_WARMUP,
    BENCH_MEASURE,
    BENCH_DRAIN, /* the last events of a watch are awaited */
};

/* What a latency is counted as. */
enum bench_series {
    SERIES_READ,
    SERIES_WRITE,
    SERIES_EVENT,
    SERIES_LEASE,
    SERIES_COUNT,
};

struct bench_config {
    enum bench_kind kind;
    const char *name; /* "put", "lease keepalive", ... */
    size_t connections;
    size_t streams; /* workers on each connection */
    uint64_t total; /* 0: by duration */
    uint64_t duration_ns;
    bool until_success; /* measure beyond the duration if no request has succeeded yet */
    uint64_t warmup_ns;
    uint64_t timeout_ms;
    uint64_t rate; /* requests a second over all workers; 0: as fast as answers come */
    uint64_t seed;
    uint64_t keys;
    size_t key_size;
    size_t value_size;
    enum bench_values values;
    const char *prefix;
    bool sequential;
    bool serializable;
    bool fill;
    uint64_t reads_percent; /* of a mixed load */
    bool range_stream;
    uint64_t span;        /* keys in a range */
    size_t watchers;      /* 0 in other loads */
    size_t watch_streams; /* on each connection */
    int64_t ttl;
    bool quiet;
};

#define BENCH_KEY_MAX 1024
#define BENCH_WINDOW_MS 100
#define BENCH_WINDOWS_MAX 36000 /* an hour; what comes later is in no window */

struct bench_worker {
    struct grpc_call call;
    struct bench_lane *lane;
    struct list link; /* in the lane's waiting list */
    enum bench_series series;
    bool setting_up;        /* the request in flight is setup, and not counted */
    enum bench_phase phase; /* in which the request started; it counts only there */
    uint64_t started_ns;
    uint64_t idle_ns; /* when it became able to start; UINT64_MAX if it was held back */
    int64_t lease;
};

struct bench_lane {
    struct bench *bench;
    struct grpc_connection connection;
    struct list waiting; /* workers that could not start yet */
};

#define BENCH_ERRORS_MAX 8

struct bench {
    /* Set by the caller; all other fields start as zero. */
    struct bench_config config;
    struct session_host *client; /* logged in if necessary; not reusable afterwards */
    const struct grpc_endpoint *endpoints;
    size_t endpoints_count;

    struct arena memory; /* of the run */
    struct bench_lane *lanes;
    struct arena message; /* for the response being decoded */
    struct prng prng;
    uint64_t next_key;
    uint64_t puts;   /* started, in all phases */
    uint8_t *value;  /* value_size + VALUES_SLACK bytes: random letters, or the last value */
    uv_timer_t pace; /* wakes waiting workers, ends phases */
    uv_signal_t interrupt;
    bool interrupted;
    bool stalled;

    enum bench_phase phase;
    uint64_t started_ns; /* of the last phase with requests */
    uint64_t ended_ns;
    uint64_t cpu_us;
    uint64_t issued;
    uint64_t completed;    /* of those, failures included */
    uint64_t next_slot_ns; /* when the next request of a limited rate is due */
    uint64_t progress_ns;  /* when something last succeeded */

    struct histogram series[SERIES_COUNT];
    uint64_t errors[SERIES_COUNT];
    struct bench_error {
        struct grpc_status status;
        uint64_t count;
    } messages[BENCH_ERRORS_MAX];
    size_t messages_count;
    uint32_t
        windows[BENCH_WINDOWS_MAX]; /* requests done in each BENCH_WINDOW_MS that is measured */
    size_t windows_count;
    size_t watchers_created;
    uint64_t setup_ns; /* how long that took */
    uint64_t events_expected;
    uint64_t event_last_ns; /* when a watcher last received a measured event */
};

/* cmd_bench.c */
/* The name of an enum bench_values; NULL after the last. */
const char *bench_values_name(size_t values);

/* run.c */
/* Runs all phases; false after a message if it cannot connect. */
bool bench_run(struct bench *bench);
/* Accounts for a finished request and starts the worker's next. */
void bench_complete(struct bench_worker *worker, const struct grpc_status *status);
void bench_count_error(struct bench *bench, enum bench_series series,
                       const struct grpc_status *status);

/* work.c */
/* Builds and starts the worker's next request; false if its connection takes none. */
bool work_start(struct bench_worker *worker);
/* Creates the watchers, on `count` zeroed streams. */
void work_watch(struct bench *bench, struct grpc_call *streams, size_t count);

/* report.c */
/* Shows progress on a terminal; `share` is the completed fraction of the phase. */
void report_progress(const struct bench *bench, double share);
void report_print(const struct bench *bench, bool histograms);
void report_json(const struct bench *bench);
/* The same in every load's table, and in its JSON. */
#define LATENCY_TITLES ">MEAN", ">P50", ">P90", ">P99", ">P99.9", ">MAX"
void latency_cells(struct table *table, const struct histogram *latency);
void latency_json(struct json *json, const struct histogram *latency);
void time_cell(struct table *table, double ns);
void count_cell(struct table *table, double count);

/* steady.c: the load that the planner models, on a demo cluster: one put a second, through each
 * member in turn, and concurrent linearizable gets through all. No request waits for another. */
/* Times in milliseconds, by member. */
struct steady {
    double put[DEMO_MEMBERS_MAX]; /* the median: they are few, and all alike */
    double get[DEMO_MEMBERS_MAX]; /* the mean: a few wait for a put, most do not */
};

/* Each member takes `puts` in all, and about `gets` a second, which begin `warmup_ms` earlier.
 * All that is done `passes` times, and each request counts with its median. False after a message.
 */
bool steady_measure(struct demo *demo, uint32_t puts, uint32_t gets, uint32_t passes,
                    uint64_t warmup_ms, struct steady *ret_steady);

/* demo_load.c */
struct put_figures {
    double per_second;
    double mean_ms;
    double median_ms;
};

/* Puts through `count` members from `first` on. `load` has the connections to each, the streams,
 * the durations and the values. If no put succeeds, it fails the demo. */
struct put_figures demo_puts(struct demo *demo, size_t first, size_t count,
                             struct bench_config load);
/* Results are comparable only if the same member leads in all. False after a message. */
bool demo_lead_from_first(struct demo *demo, bool direct_acks);
/* The term in which the first member leads; 0 if it does not. */
uint64_t demo_leading_term(struct demo *demo);
/* Warns if that is no longer `term`. `where` follows the engine's name in the warning. */
void demo_check_term(struct demo *demo, uint64_t term, const char *where);

/* equal_sites.c */
struct equal_row {
    const struct engine_ops *engine;
    bool direct_acks;
    double single_ms; /* this and the following are measured */
    double single_of_five_ms;
    double per_second;
    double overloaded_per_second;
};

/* Runs a cluster of its own in `demo`. False after a message. */
bool equal_sites_measure(struct demo *demo, unsigned port, uint64_t duration_ms,
                         struct equal_row *row);
void equal_sites_print(const struct equal_row *rows, size_t count);
void equal_sites_json(const struct equal_row *rows, size_t count, struct json *json);

/* Leaves in session->endpoints those that answer and have a leader, unless that is none of them.
 * With `leader_only` it leaves the leader, or returns false after a message. */
bool bench_choose_endpoints(struct session *session, bool leader_only);

#endif
