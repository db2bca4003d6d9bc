/* Blocking durability for the files that commands write. */
#ifndef SYNOD_WORLD_FILE_SYNC_H
#define SYNOD_WORLD_FILE_SYNC_H

#include <stdbool.h>

/* Makes a file's new name durable. On failure errno gives the cause. */
bool sync_parent(const char *path);

#endif
