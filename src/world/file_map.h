/* Read-only mappings of whole files, for offline tools. */
#ifndef SYNOD_WORLD_FILE_MAP_H
#define SYNOD_WORLD_FILE_MAP_H

#include "world/world.h"

/* On failure errno gives the cause. An empty file yields empty bytes. */
bool file_map(const char *path, struct bytes *ret_bytes);
void file_unmap(struct bytes bytes);
/* Zeros if the file cannot be opened. */
struct file_origin file_origin_of(const char *path);

#endif
