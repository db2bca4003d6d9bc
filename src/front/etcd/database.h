/* Database: the file of an etcd, read: one that it made, or a backup of Synod (snapshot.c), with
 * its checksum at the end or without. src/bolt/README.md says what is in it. */
#ifndef SYNOD_FRONT_ETCD_DATABASE_H
#define SYNOD_FRONT_ETCD_DATABASE_H

#include "bolt/bolt.h"
#include "machine/service.h"

#define DATABASE_SUM_SIZE 32u
/* A revision as a key: u64, '_', u64, both big-endian; 't' behind them says that it is a deletion.
 */
#define REVISION_SIZE 17u
/* The bucket of what etcd does not have, and passes over. */
#define DATABASE_EXTRAS "synod"

struct database {
    struct bolt_file file;
    struct bytes legacy; /* the content of a backup of the first release; if there is one, `file` is
                            unused */
    uint64_t legacy_file_size;
    bool summed; /* it has a checksum at its end; what was copied out of an etcd's directory has not
                  */
    uint8_t sum[DATABASE_SUM_SIZE]; /* as computed */
};

/* Borrows the bytes. `unchecked`: a wrong checksum is taken. INVALID, CORRUPT, UNSUPPORTED: `error`
 * says what is wrong with them. */
enum status database_open(struct bytes bytes, bool unchecked, struct text *error,
                          struct database *ret_database) MUST_CHECK;

/* Replaces `sum` by one of the restorable content. Two restores of one backup by etcd's tools agree
 * in that, but may lay out their pages differently. */
enum status database_sum_content(struct database *database, struct text *error) MUST_CHECK;

/* What `etcdctl snapshot status` says, computed as it does. */
struct database_status {
    uint32_t hash;
    int64_t revision;
    uint64_t pairs; /* in all buckets */
    uint64_t size;
};
enum status database_status(const struct database *database, struct text *error,
                            struct database_status *ret_status) MUST_CHECK;

struct database_change {
    int64_t bump;        /* the revision goes up by so much, */
    bool mark_compacted; /* and all before it counts as compacted: who watches has to read anew */
    bool lease_checkpoints;  /* load RemainingTTL, which needs cluster version 4 */
    const char *compression; /* auto, on or off; NULL: auto */
};
/* The size of its keys and values. Unlike the file's size, it is equal on all members of an etcd.
 */
uint64_t database_history_bytes(const struct database *database);
/* The whole history into an empty store. */
enum status database_restore(const struct database *database, const struct database_change *change,
                             struct store *store, struct text *error) MUST_CHECK;
/* Streams and the log's clock, if it has any, into a machine that has applied nothing yet. */
enum status database_extras(const struct database *database, struct machine *machine,
                            struct text *error) MUST_CHECK;
/* Users and roles, into users that are new. */
enum status database_users(const struct database *database, struct users *users,
                           struct text *error) MUST_CHECK;

#endif
