/* What the commands of this folder share. */
#ifndef SYNOD_CLI_BACKUP_H
#define SYNOD_CLI_BACKUP_H

#include "cli/cli.h"
#include "member/offline.h"
#include "world/file_map.h"

#include <stdlib.h>
#include <unistd.h>

/* cmd_snapshot.c */
/* For a count and its noun: "%" PRIu64 " key%s". */
#define COUNTED(count) (count), (count) == 1 ? "" : "s"

/* Downloads from the first endpoint that responds. The file gets its name only when it is complete
 * and synced. Prints errors, and progress on a terminal. A diverged member is used only with
 * `accept_diverged`, and only if it is the only endpoint. */
enum exit_code snapshot_save(const struct options *options, const char *path, bool accept_diverged,
                             uint64_t *ret_size);
/* Makes a file's new name durable. On failure errno gives the cause. */
bool sync_parent(const char *path);

/* unwrap.c. If the file with these bytes comes from `consul snapshot save`, points `bytes` at the
 * backup in it. Returns NULL, or what is wrong. The caller frees `*ret_memory` if it was set. */
const char *unwrap_backup(const char *path, struct bytes *bytes, void **ret_memory);

#endif
