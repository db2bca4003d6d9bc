/* Reading an etcd database file: one that etcd wrote, or a backup of Synod (backup.h), with or
 * without a trailing checksum. src/bolt/README.md describes the format. */
#ifndef SYNOD_BACKUP_DATABASE_H
#define SYNOD_BACKUP_DATABASE_H

#include "bolt/bolt.h"
#include "machine/service.h"

#define DATABASE_SUM_SIZE 32u
/* A revision as a key: u64, '_', u64, both big-endian. A trailing 't' marks a deletion. */
#define REVISION_SIZE 17u
/* The bucket for Synod's own data, which etcd ignores. */
#define DATABASE_EXTRAS "synod"
/* The field of each member's record that has the cluster's lineage, in hexadecimal. etcd's restore
 * drops these records, so the new cluster's backups do not inherit it. */
#define DATABASE_LINEAGE "synodLineage"
/* A copy of `authRevision` in the bucket `auth`, which etcd preserves but does not update. */
#define DATABASE_AUTH_REVISION "synodAuthRevision"

struct database {
    struct bolt_file file;
    struct bytes legacy; /* the content of a backup of the first release; if there is one, `file` is
                            unused */
    uint64_t legacy_file_size;
    bool summed; /* it ends with a checksum; a file copied from etcd's data directory does not */
    uint8_t sum[DATABASE_SUM_SIZE]; /* as computed */
};

/* Borrows the bytes. With `unchecked`, a wrong checksum is accepted. On INVALID, CORRUPT or
 * UNSUPPORTED, `error` describes the problem. */
enum status database_open(struct bytes bytes, bool unchecked, struct text *error,
                          struct database *ret_database) MUST_CHECK;

/* Replaces `sum` by one of the restorable content. Two restores of one backup by etcd's tools agree
 * in that, but may lay out their pages differently. */
enum status database_sum_content(struct database *database, struct text *error) MUST_CHECK;

/* The output of `etcdctl snapshot status`, computed in the same way. Only the revision is that
 * of a restore: etcdctl gives that of the last change in the file, or 0 if there is none. */
struct database_status {
    uint32_t hash;
    int64_t revision;
    uint64_t pairs; /* in all buckets */
    uint64_t size;
};
enum status database_status(const struct database *database, struct text *error,
                            struct database_status *ret_status) MUST_CHECK;

struct database_change {
    bool keep_revisions;     /* the cluster does not raise its counters (machine/raise.h) */
    int64_t bump;            /* added to the revision */
    bool mark_compacted;     /* compact at the new revision, so that watchers must list again */
    bool lease_checkpoints;  /* load RemainingTTL */
    const char *compression; /* auto, on or off; NULL: auto */
    const char *root_hash;   /* replaces the password hash of root, if it exists; may be NULL */
};
/* The size of its keys and values. Unlike the file's size, it is equal on all members of an etcd.
 */
uint64_t database_history_bytes(const struct database *database);
/* The term of the member that wrote it; 0: unknown. */
uint64_t database_term(const struct database *database);
/* The lineage of the cluster that wrote it; 0: unknown. */
uint64_t database_lineage(const struct database *database);
/* Loads the whole history into an empty store. */
enum status database_restore(const struct database *database, const struct database_change *change,
                             struct store *store, struct text *error) MUST_CHECK;
/* Loads Synod's own data, such as streams and replicated time, into a machine that has applied
 * nothing yet. */
enum status database_extras(const struct database *database, struct machine *machine,
                            struct text *error) MUST_CHECK;
/* Whether etcd has raised the auth revision since Synod wrote its own data. That data may then have
 * Consul tokens of a deleted user. False for a backup from before 0.8, which cannot tell. */
bool database_users_changed(const struct database *database);
/* Loads users and roles into an empty `users`. */
enum status database_users(const struct database *database, struct users *users,
                           struct text *error) MUST_CHECK;

#endif
