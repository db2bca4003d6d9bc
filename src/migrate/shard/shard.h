/* What an import uses of the mover. */
#ifndef SYNOD_MIGRATE_SHARD_SHARD_H
#define SYNOD_MIGRATE_SHARD_SHARD_H

#include "session/session.h"

/* synod import ENDPOINTS --live [--abort] */
enum exit_code shard_import_live(struct session *target, const struct options *options);
#endif
