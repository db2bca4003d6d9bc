/* What ZooKeeper's operators ask (doc/operations/zookeeper.md). Each command makes the document
 * that ZooKeeper's admin server has for it; its four-letter word, and the metrics, are printed from
 * that.
 *
 *     documents.c  the facts
 *     commands.c   their names, who may ask, and the texts of the words
 *     server.c     the admin server's connections */
#ifndef SYNOD_FRONT_ZOOKEEPER_ADMIN_REPORT_H
#define SYNOD_FRONT_ZOOKEEPER_ADMIN_REPORT_H

#include "front/zookeeper/internal.h"

#include <jansson.h>

/* "leader", "follower", "observer", "standalone" or "read-only"; NULL: it takes no clients. */
const char *zk_mode(struct zk_front *front);

/* Each returns an object that the caller releases. Where a list would hold the core for too long,
 * it is cut short, and the object has "truncated". */
json_t *zk_report_configuration(struct zk_front *front);
json_t *zk_report_connections(struct zk_front *front);
json_t *zk_report_dirs(struct zk_front *front);
json_t *zk_report_dump(struct zk_front *front);
json_t *zk_report_environment(struct zk_front *front);
json_t *zk_report_leader(struct zk_front *front);
json_t *zk_report_monitor(struct zk_front *front);
json_t *zk_report_observers(struct zk_front *front);
json_t *zk_report_read_only(struct zk_front *front);
json_t *zk_report_server(struct zk_front *front);
json_t *zk_report_stats(struct zk_front *front);
json_t *zk_report_voters(struct zk_front *front);
json_t *zk_report_watch_summary(struct zk_front *front);
json_t *zk_report_watches(struct zk_front *front);
json_t *zk_report_watches_by_path(struct zk_front *front);
json_t *zk_report_zab(struct zk_front *front);
json_t *zk_reset_connections(struct zk_front *front);
json_t *zk_reset_server(struct zk_front *front);

/* Appends the admin server's answer to a command, in JSON; or for no name their list, in HTML. */
void zk_command_page(struct zk_front *front, struct bytes name, struct buffer *out);

#endif
