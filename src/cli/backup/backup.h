/* What the commands of this folder share. */
#ifndef SYNOD_CLI_BACKUP_H
#define SYNOD_CLI_BACKUP_H

#include "cli/cli.h"
#include "member/offline.h"
#include "world/file_map.h"

#include <stdlib.h>
#include <unistd.h>

/* cmd_snapshot.c */
/* From the first of --endpoints that answers. The file has its name only when it is whole and
 * on the disk. Says what went wrong, and shows progress on a terminal. */
enum exit_code snapshot_save(const struct options *options, const char *path, uint64_t *ret_size);

#endif
