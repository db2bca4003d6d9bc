/* The monitor observes its own member, sends a report to all others every second, keeps 10 minutes
 * of history, and computes the cluster's health status (README.md). It runs on the core thread. It
 * changes the replica in one case only: it stops a member whose state a majority contradicts. */
#ifndef SYNOD_MONITOR_MONITOR_H
#define SYNOD_MONITOR_MONITOR_H

#include "monitor/report.h"
#include "monitor/thresholds.h"
#include "replica/request.h"

#include <uv.h>

struct monitor;

/* `directory` and `metrics_url` are copied. Everything else must outlive the monitor. */
struct monitor_config {
    uv_loop_t *loop;
    struct world *world;
    struct replica *replica;
    struct mem *mem;
    uint64_t (*log_lines_dropped)(void);
    const char *directory;   /* of the member's data */
    const char *metrics_url; /* the listener for metrics and pages only; empty: none */
    uint64_t retention_ms;   /* this and the next: of automatic compaction; 0: not set */
    uint64_t retention_revisions;
    bool set_aside;    /* damaged/ has files; none are added once the replica is open */
    bool grown;        /* the identity file lists members that joined after the bootstrap */
    const char *stamp; /* of the settings from `synod init`; NULL or empty: there is none */
    bool expects_archiver;
    void *owner;
    /* A bit for each limit (enum limit_hit) that has refused or delayed a request since the last
     * call. May be NULL. */
    uint32_t (*limits_hit)(void *owner);
    /* Does the member refuse ZooKeeper's clients until an import has finished? May be NULL. */
    bool (*awaits_import)(void *owner);
};

/* The parameters of a status request. All zero is valid. */
struct monitor_query {
    uint32_t era;       /* the era that the member indexes in `running` refer to */
    member_set running; /* members that have answered the client */
    bool history;
    bool zoned; /* show times in the zone `zone_minutes` east of UTC */
    int zone_minutes;
};

struct monitor *monitor_open(const struct monitor_config *config);
/* Stops using the replica at once. The monitor is freed in a later loop iteration. */
void monitor_close(struct monitor *monitor);
/* Appends the document /status.json. */
void monitor_document(struct monitor *monitor, const struct monitor_query *query,
                      struct buffer *out);

/* After a start, a member is not ready until it is linked with every live voter (ready.c). Returns
 * false, and appends the reason, while it waits for that. */
bool monitor_check_links(struct monitor *monitor, struct text *problem);
/* Returns false, and appends the reason, while this member's disk hangs or is full (ready.c). */
bool monitor_check_disk(struct monitor *monitor, struct text *problem);
/* Call it once, when the member has caught up. `on_linked` gets the config's owner when the wait is
 * over. */
void monitor_await_links(struct monitor *monitor, void (*on_linked)(void *owner));

/* The server lines of this member's zoo.cfg. The numbers go into its reports. */
struct monitor_lines {
    uint64_t digest;
    uint64_t age;
    char advice[1024]; /* empty unless they differ from the membership */
};

void monitor_set_lines(struct monitor *monitor, const struct monitor_lines *lines);

/* What an import from ZooKeeper must know of every member. It goes into this member's reports. */
struct monitor_zookeeper {
    bool has_files;        /* it runs beside a ZooKeeper's files, which it has not replaced yet */
    uint64_t zxid;         /* at which they end */
    bool etcd_port_closed; /* without authentication, only its socket serves data by etcd's API */
};

void monitor_set_zookeeper(struct monitor *monitor, const struct monitor_zookeeper *zookeeper);
/* Puts the checksum of the limits that `synod limit` has set into this member's reports. */
void monitor_set_limits(struct monitor *monitor, uint32_t count, uint32_t checksum);
void monitor_set_tls(struct monitor *monitor, enum port port, const struct report_tls *tls);
/* Of the settings that the member was started with; empty: none. */
const char *monitor_stamp(const struct monitor *monitor);
/* Adapts the remedy in `wait` to a member from `synod init`. `monitor` may be NULL. */
void monitor_adapt_wait(const struct monitor *monitor, struct replica_wait *wait);
/* The peers with which the last trial TLS handshake has failed. */
void monitor_set_failed_trials(struct monitor *monitor, const uint16_t *nodes, uint32_t count);

enum backup_kind {
    BACKUP_ARCHIVE,
    BACKUP_SNAPSHOT,
};

/* What an archiver, or a command that has saved a backup, tells one member. */
struct monitor_backup {
    enum backup_kind kind;
    uint64_t covered_ms; /* Unix time up to which writes are saved; 0: as reported before */
    uint64_t sent_ms;    /* the present on the clock that gave `covered_ms`; 0: unknown */
    uint64_t overdue_ms; /* an archiver's next report is overdue after this long */
    bool lost;           /* the archive no longer covers the time that was reported before */
    bool stopped;        /* the archiver is retired, so no report is expected */
    bool retention_stalled;
    uint64_t archive_id; /* identifies an archive in a directory; 0: none */
    enum archive_fault fault;
    struct report_tls tls; /* the archiver's certificate */
};

/* The members pass the newest report of each kind on to each other. It is not stored on disk. */
void monitor_report_backup(struct monitor *monitor, const struct monitor_backup *backup);
/* A client has asked for a backup, which this member may have refused for its protected znodes. */
void monitor_note_backup(struct monitor *monitor, enum backup_kind kind, bool refused);
/* Has an archiver reported this archive since the last `synod archive retire`? That is on disk. */
bool monitor_knows_archive(const struct monitor *monitor, uint64_t archive_id);

/* The current report of each voter, or NULL, borrowed until the next call of the monitor. Returns
 * the number of voters. */
uint32_t monitor_voter_reports(struct monitor *monitor,
                               const struct report *ret_reports[MEMBERS_MAX]);

/* The health status as numbers, for the metrics. */
struct monitor_health {
    unsigned health; /* 0 healthy, 1 degraded, 2 unavailable */
    uint32_t failures_tolerated;
    uint32_t members_differing;
    uint64_t quota_full_in_s;    /* 0: not within QUOTA_FORECAST_S */
    uint64_t archive_covered_ms; /* this and the next: Unix time; 0: not reported */
    uint64_t snapshot_covered_ms;
};

struct monitor_health monitor_health(struct monitor *monitor);
/* Did the last monitor_health find a warning, or a notice, of this kind? */
bool monitor_found(const struct monitor *monitor, bool notice, const char *kind);
/* Consul locks whose session has no TTL, and no check that can fail. It may be seconds old. */
uint64_t monitor_locks_without_expiry(const struct monitor *monitor);
/* The name of the `index`-th shard state, and how many of this cluster's records are in it. False
 * if `index` is past the last state. */
bool monitor_shard_state(const struct machine *machine, uint32_t index, const char **ret_name,
                         uint32_t *ret_count);
/* How many slots a peer is behind, by its reports. A follower's engine does not track other
 * followers. A silent peer is compared with `chosen`, so its lag grows. */
uint64_t monitor_peer_lag(const struct monitor *monitor, const struct replica_peer *peer,
                          uint64_t chosen);

#endif
