/* The monitor: watches one member, reports to the others, keeps ten minutes of history, and says
 * how the cluster is (src/monitor/README.md). It runs on the core thread, and only reads the
 * replica. */
#ifndef SYNOD_MONITOR_MONITOR_H
#define SYNOD_MONITOR_MONITOR_H

#include "monitor/report.h"
#include "replica/request.h"

#include <uv.h>

struct monitor;

/* All of it is borrowed for the monitor's life, but for the two texts, which are copied. */
struct monitor_config {
    uv_loop_t *loop;
    struct world *world;
    struct replica *replica;
    struct mem *mem;
    uint64_t (*log_lines_dropped)(void);
    const char *directory;   /* of the member's data */
    const char *metrics_url; /* where it serves pages alone; empty: nowhere */
};

/* What whoever asks knows, and wants. All zero is a question too. */
struct monitor_question {
    uint32_t era;       /* places are those of this one: */
    member_set running; /* members that have answered the asker */
    bool history;
    bool zoned; /* times are told for a zone so far east of UTC: */
    int zone_minutes;
};

struct monitor *monitor_open(const struct monitor_config *config);
/* It touches the replica no more, and is freed when the loop has turned. */
void monitor_close(struct monitor *monitor);
/* Appends the document /status.json. */
void monitor_document(struct monitor *monitor, const struct monitor_question *question,
                      struct buffer *out);

/* The server lines of this member's zoo.cfg. The numbers go into its reports. */
struct monitor_lines {
    uint64_t digest;
    uint64_t age;
    char advice[1024]; /* empty unless they differ from the membership */
};

void monitor_set_lines(struct monitor *monitor, const struct monitor_lines *lines);
/* The current report of each voter, or NULL, borrowed until the next call of the monitor. Returns
 * the number of voters. */
uint32_t monitor_voter_reports(struct monitor *monitor,
                               const struct report *ret_reports[MEMBERS_MAX]);

/* The verdict in figures. */
struct monitor_health {
    unsigned health; /* 0 healthy, 1 degraded, 2 unavailable */
    uint32_t failures_tolerated;
    uint32_t members_differing;
};

struct monitor_health monitor_health(struct monitor *monitor);
/* Consul locks whose session has no TTL, and no check that can fail. It may be seconds old. */
uint64_t monitor_locks_without_expiry(const struct monitor *monitor);
/* A state of shard records, and how many of this cluster's are in it. False: `index` is past the
 * last state. */
bool monitor_shard_state(const struct machine *machine, uint32_t index, const char **ret_name,
                         uint32_t *ret_count);
/* How many slots a peer is behind, by its reports. A follower's engine does not track other
 * followers. A silent peer is compared with `chosen`, so its lag grows. */
uint64_t monitor_peer_lag(const struct monitor *monitor, const struct replica_peer *peer,
                          uint64_t chosen);

#endif
