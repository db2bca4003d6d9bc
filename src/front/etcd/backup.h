/* Backup: the whole state as the database file of an etcd, so that its tools can read it and make a
 * member of it. The file is made in order and never seeks: the history is walked twice, once to
 * count its pages and once to write them. src/bolt/README.md says what is in it. */
#ifndef SYNOD_FRONT_ETCD_BACKUP_H
#define SYNOD_FRONT_ETCD_BACKUP_H

#include "front/server/call.h"

struct backup;
/* Of this moment. While it lasts, compaction waits. */
struct backup *backup_begin(struct front *front);
enum backup_state {
    BACKUP_GOES_ON, /* a piece was appended, or none yet */
    BACKUP_WHOLE,   /* that was the last */
    BACKUP_LOST,    /* another member's snapshot took the place of the state, or memory is short */
};
/* Appends some 128 KiB, or does as much work before. */
enum backup_state backup_next(struct backup *backup, struct buffer *out);
/* Of the whole file, in bytes; 0: not known yet. */
uint64_t backup_size(const struct backup *backup);
void backup_end(struct backup *backup);

#endif
