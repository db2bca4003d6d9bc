/* The status report that every member sends to all others each second. The monitor computes the
 * cluster's health from these reports. README.md gives the wire format. */
#ifndef SYNOD_MONITOR_REPORT_H
#define SYNOD_MONITOR_REPORT_H

#include "base/base.h"
#include "quorum/quorum.h"

#define SILENT_EVER (UINT64_C(1) << 40) /* a silence in ms that means "never heard" */
#define LIMITS_NONE 1

enum tls_use {
    TLS_USE_UNKNOWN,
    TLS_USE_OFF,
    TLS_USE_ON,
    TLS_USE_MIXED, /* on some listeners only */
};

enum certificate_fault {
    CERTIFICATE_FILES_FINE,
    CERTIFICATE_FILES_INVALID,   /* a restart could not use the files on disk */
    CERTIFICATE_FILES_UNTRUSTED, /* its own CA file or CRL no longer accepts it */
};

enum port {
    PORT_CLIENTS,
    PORT_MEMBERS,
    PORTS,
};

struct report_tls {
    uint64_t use;       /* enum tls_use */
    uint64_t expires_s; /* Unix time, of the certificate or a CA in its chain; 0: there is none */
    uint64_t life_s;    /* of that certificate */
    uint64_t files;     /* enum certificate_fault */
    uint64_t generated; /* 0 or 1: a restart renews the certificate; for the client port only */
};

/* Bit numbers in `limits_hit`. */
enum limit_hit {
    HIT_RATE,
    HIT_SPACE,
    HIT_CONNECTIONS,
    HIT_CALLS,
    HIT_WATCHES,
    HIT_KINDS,
};

enum archive_state {
    ARCHIVE_RUNNING,
    ARCHIVE_BEHIND,
    ARCHIVE_STOPPED,
};

enum archive_fault {
    ARCHIVE_FINE,
    ARCHIVE_GONE,
    ARCHIVE_SHARED, /* with another cluster */
};

struct report {
    uint64_t leader; /* the node that it considers the leader; 0: none */
    uint64_t term;
    uint64_t slot; /* applied */
    uint64_t revision;
    uint64_t votes; /* this and the next three: 0 or 1 */
    uint64_t diverged;
    uint64_t disk_full;
    uint64_t directory_lost;
    uint64_t disk_wait_ms;   /* how long the log or the disk check has waited for a sync */
    uint64_t sync_median_us; /* of the last 10 or 5 s, whichever is higher; 0: there was no sync */
    uint64_t sync_p99_us;    /* of the last minute in which there was one */
    uint64_t writes;         /* writes that it took in the last second */
    uint64_t write_p99_us;   /* the latency of their batches */
    uint64_t stalled_ms;     /* how long writes have waited here with no slot applied */
    uint64_t store_bytes;    /* all that counts against the quota */
    uint64_t quota_bytes;
    uint64_t uptime_s;
    uint64_t state_age_ms;      /* rounded up; 0: unknown (replica_age) */
    uint64_t digest;            /* 48 bits of the machine's digest at `slot` */
    uint64_t state_digest;      /* slot_digests.state at `slot`; 0: it has no data */
    uint64_t checkpoint_digest; /* the same at the last multiple of MACHINE_DIGEST_INTERVAL */
    uint64_t differing_peers;   /* bit i: the state of peers[i] differs from the reporter's */
    uint64_t logical_bytes;     /* store_bytes without compression */
    uint64_t installing;        /* this and the next: 0 or 1; see replica_readable */
    uint64_t catching_up;
    uint64_t majority_slot;   /* at which it has seen a majority of the voters agree; 0: none */
    uint64_t majority_digest; /* their slot_digests.state there */
    uint64_t starved;         /* 0 or 1: it is often kept waiting for a CPU */
    uint64_t log_blocked;     /* 0 or 1: it has dropped log lines in the last minute */
    uint64_t abandoned;       /* this and the next two: see replica_status */
    uint64_t doubtful_slot;
    uint64_t rolled_back;
    uint64_t server_lines; /* this and the next: see monitor_lines */
    uint64_t server_lines_age;
    uint64_t server_lines_differ; /* 0 or 1: they differ from the membership */
    uint64_t limits_digest;       /* LIMITS_NONE, or a checksum of its client limits */
    uint64_t era;
    uint64_t lost; /* this and the next: 0 or 1; see replica_status */
    uint64_t bootstrapping;
    uint64_t applied_term;   /* the latest in its applied entries */
    uint64_t unapplied;      /* see replica_unapplied */
    uint64_t accepted_term;  /* the latest in all its entries */
    uint64_t unknown_caller; /* 0 or 1; see replica_status */
    /* The rest is all zero if it did not fit. */
    struct report_tls tls[PORTS];
    uint64_t history_bytes;   /* the part of store_bytes that a compaction would free */
    uint64_t quota_full_in_s; /* 0: not within QUOTA_FORECAST_S */
    uint64_t retention_s;     /* this and the next: of automatic compaction; 0: not set */
    uint64_t retention_revisions;
    uint64_t limits;           /* how many `synod limit` has set */
    uint64_t limits_hit;       /* the limits that have recently refused or delayed a request */
    uint64_t archive_sequence; /* orders the archiver's reports; 0: none is known */
    uint64_t archive_state;    /* enum archive_state, at the time of that report */
    uint64_t archive_covered_ms;
    uint64_t archive_due_ms;    /* Unix time after which its next report is overdue */
    uint64_t snapshot_sequence; /* likewise for single backups */
    uint64_t snapshot_covered_ms;
    uint64_t failed_trials;     /* bit i: a new TLS connection to peers[i] fails */
    uint64_t failed_tls_links;  /* bit i: its link to peers[i] is down because of TLS */
    uint64_t set_aside;         /* 0 or 1: it has no vote, and has files in damaged/ */
    uint64_t disk_low;          /* 0 or 1: less than DISK_LOW_MIB, or no inode, is free */
    uint64_t retention_stalled; /* 0 or 1: of the archive */
    /* These three advance with the monotonic clock; 0: not set. */
    uint64_t archive_clock_ms; /* the present, on the clock that gave archive_due_ms */
    uint64_t archive_age_ms;   /* this and the next: since the covered time */
    uint64_t snapshot_age_ms;
    uint64_t archive_id;            /* the last one that had a covered time; 0: none */
    uint64_t archive_retired;       /* the sequence number of the last retirement; 0: none */
    uint64_t archive_fault;         /* enum archive_fault */
    struct report_tls archiver_tls; /* only its expiry and life */
    uint64_t read_mode;             /* 1: quorum, 2: lease, 3: local */
    uint64_t recent_reads; /* linearizable ones. This and the next two: in the last PLAN_LOAD_S */
    uint64_t recent_writes;
    uint64_t local_reads_percent; /* of those reads, the ones that a lease answered at once */
    uint64_t local_read_prefixes; /* their number. `read_mode` then applies to the other keys */
    uint64_t rival;               /* enum rival */
    /* These four: see monitor_set_zookeeper. A whole zxid can exceed a figure's limit. */
    uint64_t zookeeper_files;
    uint64_t zookeeper_epoch;
    uint64_t zookeeper_counter;
    uint64_t etcd_port;      /* 0: unknown, 1: closed, 2: open */
    uint64_t backup_refused; /* 0 or 1: see refused_backups.c */
    char version[32];
    char metrics_url[128];
    uint32_t peers_count;
    struct report_peer {
        uint16_t node;
        bool connected;     /* its connection to the reporter is open */
        uint64_t silent_ms; /* at most SILENT_EVER */
    } peers[MEMBERS_MAX];
};

/* False: the report was too large, and has only the figures up to `unknown_caller`. */
static inline bool report_is_complete(const struct report *report)
{
    return report->tls[PORT_CLIENTS].use != TLS_USE_UNKNOWN;
}

/* `out` must be empty, and have a fixed capacity. */
void report_encode(struct buffer *out, const struct report *report);
/* False if the report is malformed. Fields added by a later version are skipped. */
bool report_decode(struct bytes bytes, struct report *ret_report);
/* Iterates over the numeric fields that /status.json shows, from index 0. Returns the name, or NULL
 * after the last. */
const char *report_shown(const struct report *report, size_t index, uint64_t *ret_value);
/* The report's entry for a peer. An unknown peer is returned as never heard. */
struct report_peer report_peer(const struct report *report, uint16_t node);

#endif
