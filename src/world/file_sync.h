/* Blocking, durable writes of whole files. On failure, errno gives the cause. A `directory` is a
 * descriptor or AT_FDCWD, as for openat(2). */
#ifndef SYNOD_WORLD_FILE_SYNC_H
#define SYNOD_WORLD_FILE_SYNC_H

#include "base/base.h"

#include <fcntl.h>

/* Continues after a short write or a signal. Does not sync. */
bool write_fully(int file, struct bytes contents);
/* Writes, syncs and closes the file. Fails at once for the result of a failed open(2). */
bool file_finish(int file, struct bytes contents);
/* Writes and syncs a new file that only its owner may read. The caller syncs its name. */
bool file_create(int directory, const char *name, struct bytes contents);
/* Replaces a file atomically and durably, by way of the name `temporary` beside it. */
bool file_replace(int directory, const char *temporary, const char *name, struct bytes contents,
                  mode_t mode);
bool sync_directory(int directory, const char *name);
/* Makes a file's new name durable, if its directory can be read and its file system can do that. */
bool sync_parent(const char *path);

#endif
