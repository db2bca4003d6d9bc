/* What `synod import` uses of the mover. */
#ifndef SYNOD_CLI_SHARD_SHARD_H
#define SYNOD_CLI_SHARD_SHARD_H

#include "cli/cli.h"

/* synod import ENDPOINTS --live [--abort] */
enum exit_code shard_import_live(struct session *target, const struct options *options);

#endif
