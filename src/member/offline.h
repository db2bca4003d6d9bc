/* Operations on a data directory while no member runs on it: restore, disaster recovery and
 * inspection. They block. A function that fails has written the cause to `error`. */
#ifndef SYNOD_MEMBER_OFFLINE_H
#define SYNOD_MEMBER_OFFLINE_H

#include "backup/database.h"
#include "journal/format.h"
#include "member/member.h"
#include "replica/identity.h"
#include "service/shard/command.h"

/* --- Restore ---------------------------------------------------------------------------------- */

/* The identity of an initial member. Member and cluster IDs are computed as in etcd, so that tools
 * which compute them agree. */
bool bootstrap_identity(const struct member_bootstrap *bootstrap, struct identity *ret_identity,
                        struct text *error);

struct restored {
    int64_t revision;
    uint64_t keys;
    uint64_t leases;
    uint32_t users;
    uint64_t streams;
    uint64_t znodes;
    uint64_t consul_keys;
    uint64_t consul_instances; /* of services */
    uint64_t consul_sessions;
    uint64_t consul_tokens;
    bool tokens_dropped; /* see database_users_changed */
    bool compressed;
    bool has_root;
    char referrals[SHARD_REFERRALS_SIZE]; /* see shard_referrals */
};

/* Creates a member in a missing or empty directory, and sets the identity's generation. Members
 * restored from the same database with the same change form one cluster, and refuse all others.
 * After a failure or an interruption, no member starts there until the restore is repeated. */
bool restore_directory(const struct database *database, const struct database_change *change,
                       const char *directory, struct identity *identity, struct text *error,
                       struct restored *ret_restored);
/* Restores in memory only, to verify a backup. */
bool restore_try(const struct database *database, struct text *error, struct restored *ret_found);
/* The same with a mode of --value-compression, or NULL. `ret_bytes`, unless it is NULL, gets the
 * disk space that the restore would use. */
bool restore_measure(const struct database *database, const char *compression, struct text *error,
                     struct restored *ret_found, uint64_t *ret_bytes);

/* --- Recovery from the loss of a quorum ------------------------------------------------------- */

struct recovery;

struct recovery_report {
    uint64_t cluster;
    struct recovery_member {
        uint64_t id;
        struct bytes name;
        struct bytes peer_url; /* empty for `self` */
    } self, others[MEMBERS_MAX];
    uint32_t others_count;
    bool alone;             /* it is the only member already */
    bool votes;             /* otherwise its log may be far behind */
    uint64_t slot_applied;  /* known to be committed */
    uint64_t slot_proposed; /* the end of its log */
    uint64_t applied_term;  /* the latest up to `slot_applied` */
    uint64_t accepted_term; /* the latest in the whole log */
    uint64_t newest_ms;     /* wall time of the newest write in the log; 0: there is none */
    bool authentication;    /* is enabled at `slot_applied` */
    bool salvaged;          /* this describes the intact part of damaged files */
    uint64_t slot_seen;     /* the last entry that such files mention; 0: none were read */
    const char *kept;       /* the subdirectory that will keep them; empty: there are none */
    char referrals[SHARD_REFERRALS_SIZE]; /* see shard_referrals */
};

/* Locks the directory and reads the member's state, or the intact part of its damaged files if that
 * has more. Finishes an interrupted replacement of such files. NULL on failure. Both arguments are
 * borrowed, and `error` also receives the failure of recovery_run. */
struct recovery *recovery_open(const char *directory, struct text *error);
/* The names and URLs in the report live until recovery_close. */
void recovery_describe(struct recovery *recovery, struct recovery_report *ret_report);
/* Commits the whole log and removes all other members. May be repeated after an interruption. */
bool recovery_run(struct recovery *recovery);
/* Accepts NULL. */
void recovery_close(struct recovery *recovery);

/* --- Inspection ------------------------------------------------------------------------------- */

struct inspection {
    /* Set by the caller, who zeroes the rest. */
    const char *directory;
    bool check_snapshots;
    void *owner;
    void (*on_record)(void *owner, const struct scan_record *record);

    struct scan scan; /* the totals, the end of the log, and harmless damage that was skipped */
    uint64_t segments;
    uint64_t snapshots;
    uint64_t snapshot_slot; /* of the newest one */
    uint64_t floor;         /* the log was trimmed up to this slot */
    bool failed;
    char error[1024];
};

/* Checks every record of the log. Changes and locks nothing, so a member may be running; a write in
 * progress then looks like a torn end. Without a log, `segments` is 0 and `failed` is false. */
void inspect_directory(struct inspection *inspection);

#endif
