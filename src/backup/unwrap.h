/* Opens a backup file by its path, whichever tool saved it. */
#ifndef SYNOD_BACKUP_UNWRAP_H
#define SYNOD_BACKUP_UNWRAP_H

#include "backup/database.h"

/* If the file with these bytes comes from `consul snapshot save`, points `bytes` at the
 * backup in it. Returns NULL, or what is wrong. The caller frees `*ret_memory` if it was set. */
const char *unwrap_backup(const char *path, struct bytes *bytes, void **ret_memory);
/* Maps, unwraps and opens a file, which stays in memory. `error` names the file. */
bool backup_file_open(const char *path, bool unchecked, struct database *ret_database,
                      struct text *error);

#endif
