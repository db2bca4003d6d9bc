/* ZooKeeper's admin commands (doc/compatibility/zookeeper.md). Each command builds one report: the
 * JSON document of ZooKeeper's admin server. Four-letter words and metrics are printed from it. */
#ifndef SYNOD_FRONT_ZOOKEEPER_ADMIN_ADMIN_H
#define SYNOD_FRONT_ZOOKEEPER_ADMIN_ADMIN_H

#include "front/zookeeper/internal.h"

#include <jansson.h>

/* Reports have Java's signed 64-bit integers. */
#define LONG(number) ((json_int_t)(number))
#define ZK_LISTED_CONNECTIONS_MAX 1000u

/* reports.c and listings.c. The caller releases each report. */
/* Converts a time of the event loop to Unix time. */
uint64_t zk_wall_ms(const struct zk_front *front, uint64_t loop_ms);
json_t *zk_address_of(const struct zk_client *client);
/* "leader", "follower" and so on; NULL if the member serves no clients. */
const char *zk_mode(struct zk_front *front);
json_t *zk_report_observers(struct zk_front *front);
json_t *zk_report_leader(struct zk_front *front);
json_t *zk_report_voters(struct zk_front *front);
json_t *zk_report_zab(struct zk_front *front);
json_t *zk_report_configuration(struct zk_front *front);
json_t *zk_report_environment(struct zk_front *front);
json_t *zk_report_dirs(struct zk_front *front);
json_t *zk_report_read_only(struct zk_front *front);
json_t *zk_report_server(struct zk_front *front);
json_t *zk_report_monitor(struct zk_front *front);
json_t *zk_reset_server(struct zk_front *front);
json_t *zk_report_connections(struct zk_front *front);
json_t *zk_report_stats(struct zk_front *front);
json_t *zk_reset_connections(struct zk_front *front);
json_t *zk_report_dump(struct zk_front *front);
json_t *zk_report_watches(struct zk_front *front);
json_t *zk_report_watches_by_path(struct zk_front *front);
json_t *zk_report_watch_summary(struct zk_front *front);

/* text.c */
/* In the form, {name} stands for that field, and {#name} for the field in hexadecimal. */
void zk_print_form(struct buffer *out, const json_t *fields, const char *form);
void zk_print_connections(struct buffer *out, json_t *report);
void zk_print_server(struct buffer *out, json_t *report);
void zk_print_dump(struct buffer *out, json_t *report);
void zk_print_watches(struct buffer *out, json_t *report);
void zk_print_configuration(struct buffer *out, json_t *report);
void zk_print_environment(struct buffer *out, json_t *report);
void zk_print_monitor(struct buffer *out, json_t *report);
void zk_print_read_only(struct buffer *out, json_t *report);

#endif
