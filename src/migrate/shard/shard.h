/* What other commands use of cli/shard: the live import, and the check for a key prefix that two
 * clusters serve. */
#ifndef SYNOD_MIGRATE_SHARD_SHARD_H
#define SYNOD_MIGRATE_SHARD_SHARD_H

#include "cli/cli.h"

#include <jansson.h>

/* synod import ENDPOINTS --live [--abort] */
enum exit_code shard_import_live(struct session *target, const struct options *options);
/* A list of warnings, as in a status: one for each prefix that two of the clusters among the
 * session's endpoints both serve. The caller owns it. */
json_t *shard_two_owners(struct session *session);

#endif
