/* A file's bytes, mapped for reading. */
#ifndef SYNOD_CLI_FILE_MAP_H
#define SYNOD_CLI_FILE_MAP_H

#include "base/base.h"

/* False, and errno says why. An empty file has no bytes. */
bool file_map(const char *path, struct bytes *ret_bytes);
void file_unmap(struct bytes bytes);

#endif
