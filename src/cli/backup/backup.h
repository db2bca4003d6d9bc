/* What the commands of this folder share. */
#ifndef SYNOD_CLI_BACKUP_H
#define SYNOD_CLI_BACKUP_H

#include "cli/cli.h"
#include "member/offline.h"
#include "world/file_map.h"

#include <stdlib.h>
#include <unistd.h>

/* For a count and its noun: "%" PRIu64 " key%s". */
#define COUNTED(count) (count), (count) == 1 ? "" : "s"

/* save.c */
struct save_target {
    const char *path;
    const char *unconfirmed_path; /* used instead if the data may be out of date */
    bool accept_diverged;         /* use a diverged member if it is the only endpoint */
};

struct saved {
    const char *path; /* one of the target's */
    uint64_t size;
};

/* Downloads from the first endpoint that has a quorum, or else from any that responds. The file
 * gets its name only when it is complete and synced. Prints errors, warnings, and progress on a
 * terminal. */
enum exit_code snapshot_save(const struct options *options, const struct save_target *target,
                             struct saved *ret_saved);
/* Makes a file's new name durable. On failure errno gives the cause. */
bool sync_parent(const char *path);

/* unwrap.c. If the file with these bytes comes from `consul snapshot save`, points `bytes` at the
 * backup in it. Returns NULL, or what is wrong. The caller frees `*ret_memory` if it was set. */
const char *unwrap_backup(const char *path, struct bytes *bytes, void **ret_memory);

#endif
