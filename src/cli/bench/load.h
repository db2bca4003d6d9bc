/* The load of `synod bench queue` and `topic`, in Redis's protocol, so that the very same commands
 * measure Synod and Redis. Each connection has one pipeline under way. Publishers are held back by
 * the consumers (or by a rate), so the stream keeps its length. */
#ifndef SYNOD_CLI_BENCH_STREAM_LOAD_H
#define SYNOD_CLI_BENCH_STREAM_LOAD_H

#include "cli/bench/histogram.h"
#include "cli/session.h"

struct load_config {
    bool topic; /* every consumer reads every entry; otherwise they are one group */
    uint64_t publishers;
    uint64_t consumers;
    uint64_t batch;
    uint64_t value_size; /* at least 8: it begins with the time */
    uint64_t backlog;    /* entries that are published beforehand */
    uint64_t rate;       /* entries a second; 0: as many as are consumed */
    uint64_t duration_ns;
};

struct load_target {
    const char *name;
    const struct grpc_endpoint *endpoints;
    size_t endpoints_count;
    struct login login;
};

struct load_result {
    double seconds;
    uint64_t published;
    uint64_t consumed;        /* read from a topic; taken from a queue, settled and deleted */
    struct histogram latency; /* nanoseconds from sending an entry to receiving it */
};

/* Makes a stream, runs the load on it, and deletes it. Prints why if it fails.
 * `result` begins zeroed. */
enum exit_code load_run(struct session *session, const struct load_config *config,
                        const struct load_target *target, struct load_result *result);

#endif
