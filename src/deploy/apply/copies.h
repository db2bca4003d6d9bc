/* The copies of the record (history.h): reads them from members and hosts, and replaces them. Every
 * keeper takes only a higher number, so the first member decides between two simultaneous runs. */
#ifndef SYNOD_DEPLOY_APPLY_COPIES_H
#define SYNOD_DEPLOY_APPLY_COPIES_H

#include "deploy/apply/apply.h"

/* These two keep the newest copy in `apply->copies`. The hosts must be read first. */

/* Needs `has_quorum`. ROUND_PROGRESS: they have a newer copy. ROUND_WAIT: none has answered. */
enum round copies_read_members(struct apply *apply);
/* Locks these hosts until the run ends, and skips those that ssh cannot reach. ROUND_PROGRESS: it
 * has waited for another run. ROUND_WAIT: that wait has timed out. */
enum round copies_read_hosts(struct apply *apply, member_set hosts);

/* Makes this the run's record. */
void copies_adopt(struct apply *apply, const struct history *history);
/* Sends it to the members that lack it. False: one has a newer record. */
bool copies_share(struct apply *apply);
/* Puts it into a member's folder, from where the script installs it. A failure is a warning. */
void copies_write_folder(struct apply *apply, const char *folder);

#endif
