/* Saving the whole database of a member to a file, for `synod snapshot save` and `synod backup`. */
#ifndef SYNOD_CLI_SNAPSHOT_SAVE_H
#define SYNOD_CLI_SNAPSHOT_SAVE_H

#include "cli/cli.h"

/* From the session's first endpoint that answers. The file has its name only when it is whole and
 * on the disk. Says what went wrong, and shows progress on a terminal. */
enum exit_code snapshot_save(struct session *session, const char *path, uint64_t *ret_size);

#endif
