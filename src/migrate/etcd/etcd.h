/* What the plain and the live import from etcd use of each other. */
#ifndef SYNOD_MIGRATE_ETCD_ETCD_H
#define SYNOD_MIGRATE_ETCD_ETCD_H

#include "migrate/copy/copier.h"

/* preflight_sizes, and a warning about keys of the v2 API, which stay behind. */
void etcd_check_data(struct copier *c, int64_t revision);
/* shard/takeover.c: synod import ENDPOINTS --live [--abort] */
enum exit_code shard_import_live(struct session *target, const struct options *options);
/* holders.c: at the switch, returns once no client renews a lease with keys at the source, or fails
 * the import. */
void etcd_await_holders(struct copier *c);
/* For --check, which does not wait. */
void etcd_warn_of_holders(struct copier *c);

#endif
