/* The checks behind the warnings of the health status, one file for each subject. A check
 * recognizes a fault in the view, and says what is wrong and what to do. order.c runs them all.
 *
 * ../README.md says how to add one. */
#ifndef SYNOD_MONITOR_WARNINGS_WARNINGS_H
#define SYNOD_MONITOR_WARNINGS_WARNINGS_H

#include "monitor/described.h"
#include "monitor/health.h"

/* Restarted empty with its bootstrap flags, a member that began alone would create a second
 * cluster. Those from `synod init` never do, so their advice names the installed settings. */
#define TO_JOIN "all members in --initial-cluster and --initial-cluster-state existing or join"

/* A check with an `index` is about that member, whose report is current. */

/* absent.c */
void health_find_absent(const struct view *view, struct cluster_health *health);

/* authentication.c */
void health_find_authentication(const struct view *view, struct cluster_health *health);

/* backups.c */
void health_find_refused_backups(const struct view *view, struct cluster_health *health);
void health_find_archive(const struct view *view, struct cluster_health *health);

/* certificates.c */
void health_find_certificates(const struct view *view, struct cluster_health *health);
void health_find_expiry(const struct view *view, struct cluster_health *health);
void health_find_archiver_certificate(const struct view *view, const struct report_tls *tls,
                                      struct cluster_health *health);

/* disks.c */
void health_find_disk(const struct view *view, uint32_t index, struct cluster_health *health);

/* divergence.c */
void health_find_divergence(const struct view *view, struct cluster_health *health);
void health_find_doubt(const struct view *view, uint32_t index, struct cluster_health *health);
void health_find_caller(const struct view *view, uint32_t index, struct cluster_health *health);
/* Does the member report that it has diverged, or does it have a CORRUPT alarm? */
bool view_has_diverged(const struct view *view, uint32_t index);

/* imports.c */
void health_find_imports(const struct view *view, struct cluster_health *health);

/* limits.c */
void health_find_limits(const struct view *view, struct cluster_health *health);

/* links.c */
void health_find_links(const struct view *view, struct cluster_health *health);
void health_warn_connecting(const struct view *view, uint32_t index, member_set peers,
                            struct cluster_health *health);

/* process.c */
void health_find_speed(const struct view *view, uint32_t index, struct cluster_health *health);
void health_find_log(const struct view *view, uint32_t index, struct cluster_health *health);
void health_find_release(const struct view *view, uint32_t index, struct cluster_health *health);
void health_find_clock(const struct view *view, uint32_t index, struct cluster_health *health);

/* quota.c */
void health_find_full_quota(const struct view *view, struct cluster_health *health);
void health_find_low_quota(const struct view *view, struct cluster_health *health);

/* votes.c */
void health_find_vote(const struct view *view, uint32_t index, struct cluster_health *health);
void health_find_lost_quorum(const struct view *view, struct cluster_health *health);
bool health_has_intact_quorum(const struct view *view, const struct cluster_health *health);

#endif
