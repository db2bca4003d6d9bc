/* Reads and replaces the *access* in a backup: its users, roles, Consul tokens and authentication
 * switch. A machine holds it. A function that fails has written the cause to `error`. */
#ifndef SYNOD_DEPLOY_APPLY_USERS_FILE_H
#define SYNOD_DEPLOY_APPLY_USERS_FILE_H

#include "backup/database.h"

/* A machine with `users`, and with the backup's tokens of these users. The caller frees it. */
struct machine *users_file_access(const struct database *database, const struct users *users,
                                  struct text *error);
/* Calls `on_line` with a description of each difference, and returns their number. */
size_t users_file_compare(const struct machine *before, const struct machine *after, void *owner,
                          void (*on_line)(void *owner, const char *line));
/* Writes a backup with this access, and the data of `database`, or no data if that is NULL. */
bool users_file_write(const char *path, const struct database *database,
                      const struct machine *access, struct text *error);

#endif
