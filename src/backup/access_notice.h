/* What a restore tells the operator about the users in a backup. */
#ifndef SYNOD_BACKUP_ACCESS_NOTICE_H
#define SYNOD_BACKUP_ACCESS_NOTICE_H

#include "backup/database.h"

#define ACCESS_NOTICE_SIZE 4096u

/* Writes some lines, without a final newline; nothing if the backup has no users. */
void access_notice(const struct database *database, struct mem *mem,
                   char ret_notice[static ACCESS_NOTICE_SIZE]);

#endif
