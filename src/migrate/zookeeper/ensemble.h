/* Checks that one server's files have every write that its ensemble has acknowledged. A majority
 * of the servers has each such write, so the newest files among any majority have all of them. The
 * other servers' files are known from the members that run beside them, or from --compare-with. */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_ENSEMBLE_H
#define SYNOD_MIGRATE_ZOOKEEPER_ENSEMBLE_H

#include "migrate/import.h"
#include "migrate/zookeeper/image.h"

/* `image` was loaded from these directories. `log_dir` may be NULL. */
void ensemble_check(struct import *import, const struct image *image, const char *data_dir,
                    const char *log_dir);

/* check_target_status, after a short wait for members that have just started. */
json_t *ensemble_status(struct import *import);
/* Does this member of that document serve etcd's API at a TCP port, or is it too old to say? */
bool ensemble_may_serve_etcd(const json_t *member);
/* Does it run beside a ZooKeeper's files that it has not replaced? */
bool ensemble_is_in_place(const json_t *member);

#endif
