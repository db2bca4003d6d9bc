/* Writes a backup: an etcd database file, followed by its SHA-256. database.h reads it. */
#ifndef SYNOD_BACKUP_BACKUP_H
#define SYNOD_BACKUP_BACKUP_H

#include "backup/database.h"

struct backup;

enum backup_state {
    BACKUP_MORE,
    BACKUP_WHOLE,     /* that was the last piece */
    BACKUP_LOST,      /* an installed snapshot replaced the state, or a piece was too large */
    BACKUP_CANCELLED, /* by store_cancel_backups */
};

/* The backup has the machine's current state, even if entries are applied meanwhile. `lineage` is
 * that of replica_lineage, or 0 for none. NULL: OpenSSL has no SHA-256. */
struct backup *backup_begin(struct machine *machine, uint64_t term, uint64_t lineage,
                            struct mem *mem);
/* Replaces the content of `piece`, which must be the same buffer in each call, with about 128 KiB
 * of the file. It stays empty while a similar amount of preparatory work is done. */
enum backup_state backup_next(struct backup *backup, struct buffer *piece);
/* The size of all pieces together; 0 until the first one. */
uint64_t backup_size(const struct backup *backup);
/* After BACKUP_WHOLE: the bytes that follow the last piece. */
void backup_sum(struct backup *backup, uint8_t ret_sum[DATABASE_SUM_SIZE]);
/* Accepts NULL. */
void backup_end(struct backup *backup);

#endif
