/* The monitor's own shape, shared by its files. */
#ifndef SYNOD_MONITOR_INTERNAL_H
#define SYNOD_MONITOR_INTERNAL_H

#include "monitor/monitor.h"
#include "monitor/verdict.h"

#include <limits.h>

#define HISTORY_S 600
#define SYNCS_S 60

/* One second of the cluster, as far as its members were heard. */
struct sample {
    uint64_t at_ns;
    uint64_t slot; /* the furthest */
    uint64_t writes;
    uint64_t write_p99_us; /* the worst */
    uint64_t leader;       /* node */
};

struct monitor {
    struct monitor_config config;
    char identity_path[PATH_MAX];
    uv_timer_t timer;
    uint64_t opened_ns;
    uint64_t progress_ns; /* when a slot was last applied, or no write waited */
    struct replica_status status;
    struct report own;
    uint64_t gist; /* of the report that was sent last */

    uint64_t samples_count; /* ever; the two rings are indexed by it */
    struct sample samples[HISTORY_S];
    uint64_t syncs[SYNCS_S][HISTOGRAM_BUCKETS]; /* the replica's counters at each, */
    uint64_t commits[HISTOGRAM_BUCKETS];        /* and at the last */
    uint64_t commands;

    struct view view;
    struct cluster_verdict verdict;
};

/* Brings status, view and verdict up to date. */
void monitor_judge(struct monitor *monitor, const struct monitor_question *question);
/* The sample before so many others; NULL if it is not kept. */
const struct sample *monitor_sample(const struct monitor *monitor, uint64_t back);

#endif
