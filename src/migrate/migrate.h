/* Moves data between clusters: imports from etcd, ZooKeeper and Consul, mirrors, and shards.
 *
 * A function with `options` takes the flags and arguments of its command, and prints its progress
 * and any error. */
#ifndef SYNOD_MIGRATE_MIGRATE_H
#define SYNOD_MIGRATE_MIGRATE_H

#include "session/session.h"

#include <jansson.h>

/* synod import. The session is that of the target. */
enum exit_code migrate_import(struct session *session, const struct options *options);
/* Is the SOURCE of a ZooKeeper import a directory, rather than a list of servers? */
bool migrate_source_is_files(const char *source);
/* synod make-mirror */
enum exit_code migrate_mirror(struct session *source, const struct options *options);

/* synod shard split, repair and drop. The session is that of the source. */
enum exit_code shard_split(struct session *source, const struct options *options);
enum exit_code shard_repair(struct session *source, const struct options *options);
enum exit_code shard_drop_copy(struct session *session, const struct options *options);
/* Asks for the cluster's records of moves. session_response is then a Synod__V1__ShardResponse. */
enum exit_code shard_list(struct session *session);
/* A list of warnings, as in a status: one for each prefix that two of the clusters among the
 * session's endpoints both serve. The caller owns it. */
json_t *shard_two_owners(struct session *session);

#endif
