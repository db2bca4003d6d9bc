/* The monitor's state, shared by the files that update it and those that write /status.json. */
#ifndef SYNOD_MONITOR_INTERNAL_H
#define SYNOD_MONITOR_INTERNAL_H

#include "monitor/compare.h"
#include "monitor/forecast.h"
#include "monitor/health.h"
#include "monitor/monitor.h"
#include "monitor/ready.h"
#include "plan/plan.h"
#include "service/consul/census.h"

#include <jansson.h>
#include <limits.h>

#define HISTORY_S 600
#define SYNCS_S 60

/* One second of cluster history, from the members that reported. */
struct sample {
    uint64_t at_ns;
    uint64_t slot; /* the highest applied */
    uint64_t writes;
    uint64_t write_p99_us; /* the worst */
    uint64_t leader;       /* node */
};

struct load {
    uint64_t reads;
    uint64_t writes;
    uint64_t local_reads;
};

struct monitor {
    struct monitor_config config;
    struct disk_check *disk_check;
    char directory[PATH_MAX]; /* absolute */
    uint64_t process;         /* random, so that clients can tell two stores with one ID apart */
    uv_timer_t timer;
    uint64_t opened_ns;
    uint64_t progress_ns; /* when a slot was last applied, or no write waited */
    uint64_t served_ns;   /* when a sample last found the cluster serving; at first `opened_ns` */
    uint64_t first_served_ns; /* 0: not yet */
    const char *stamp;
    struct replica_status status;
    struct report own;
    uint64_t summary_hash; /* a hash of the key facts in the last report sent */
    struct comparison comparison;
    uint64_t logged_ns;      /* when a differing state was last logged; 0: never */
    uint64_t log_dropped;    /* lines, at the last sample */
    uint64_t log_dropped_ns; /* when that number last grew */

    uint64_t samples_count; /* total taken; indexes both rings */
    struct sample samples[HISTORY_S];
    uint64_t syncs[SYNCS_S][HISTOGRAM_BUCKETS]; /* the sync histogram at each sample */
    uint64_t commits[HISTOGRAM_BUCKETS];        /* the commit histogram at the last sample */
    uint64_t writes;
    struct load loads[PLAN_LOAD_S]; /* the counters at each sample */

    uint64_t absent_ns[MEMBERS_MAX]; /* when a sample last found the member not alive; 0: never */
    uint64_t hit_ns[HIT_KINDS];      /* when the limit last affected a request; 0: never */
    uint16_t failed_trials[MEMBERS_MAX]; /* nodes */
    uint32_t failed_trials_count;
    uint64_t archiver_since_ns;    /* when it first reported to this member; 0: it has not */
    uint64_t backups_aged_ms;      /* the uptime at which the backups' ages were last advanced */
    struct saved_text *archives;   /* see archives.c */
    struct saved_text *quarantine; /* see quarantine.c */
    struct backup_refusal {
        uint64_t until_ns;
        uint64_t progress;
    } refusals[BACKUP_SNAPSHOT + 1]; /* see refused_backups.c */
    struct link_wait link_wait;
    struct disk_peaks disk_peaks;
    void (*on_linked)(void *owner); /* NULL: the member has not caught up, or it was called */
    struct forecast forecast;
    struct consul_census consul;
    struct monitor_lines lines;

    struct view view;
    struct cluster_health health;
};

/* monitor.c */
/* The sample `back` steps before the newest; NULL if it is no longer kept. */
const struct sample *monitor_sample(const struct monitor *m, uint64_t back);
/* Refreshes the replica's status, the view and the health status. */
void monitor_refresh(struct monitor *m, const struct monitor_query *query);
/* Refreshes only the members of the view. It compares no states, so the replica's callbacks may
 * call it. */
void monitor_refresh_links(struct monitor *m);

/* archives.c: the archives that this member remembers. */
void archives_open(struct monitor *m);
/* Adds the archive in the member's own report, or forgets all if the archiver is retired. */
void archives_update(struct monitor *m);
void archives_close(struct monitor *m);

/* refused_backups.c: has this member refused a backup, and none of that kind has succeeded? */
bool refused_backups_remain(const struct monitor *m);

/* quarantine.c: keeps a diverged member from serving after a restart. */
void quarantine_open(struct monitor *m);
/* Call it after each comparison of the states. */
void quarantine_update(struct monitor *m);
void quarantine_close(struct monitor *m);

/* disk_check.c: sets `directory_lost` and `disk_low` in the member's own report. */
void disk_check_open(struct monitor *m);
/* Call it once a second. It starts nothing while the previous check runs. */
void disk_check_start(struct monitor *m);
/* How long that check has waited for the disk, while the log has completed no sync either. */
uint64_t disk_check_wait_ms(const struct monitor *m);
void disk_check_close(struct monitor *m);

/* ready.c: calls `on_linked` once the wait for links is over. */
void ready_tick(struct monitor *m);

/* document.c. Each returns a new reference. */
json_t *document_string(const char *given);
json_t *document_id(uint64_t value);
json_t *document_ids(const struct view *view, member_set set);

/* regions.c: what the status says about members that are far apart. */
/* Updates the load in the member's own report. Call it before each sample. */
void regions_measure(struct monitor *m);
/* Returns the round trips, and describes them in `line`. NULL if all members are near. */
json_t *regions_round_trips(const struct monitor *m, struct text *line);
void regions_describe_reads(const struct monitor *m, struct text *line);
/* Does any member have --local-read-prefix? */
bool regions_have_prefixes(const struct monitor *m);
/* Describes a setting that the planner expects to be much faster. False if there is none. */
bool regions_advise(const struct monitor *m, struct text *what, struct text *advice);

/* summary.c: adds `summary`, `backup`, `certificate`, `quota` and `settings`. */
void summary_add(const struct monitor *m, json_t *document);

#endif
