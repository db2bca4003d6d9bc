/* Whether the cluster can count on this member, so that stopping another one does not cost the
 * quorum. A started member needs its links with the other voters, and any member needs its disk. */
#ifndef SYNOD_MONITOR_READY_H
#define SYNOD_MONITOR_READY_H

#include "monitor/health.h"

/* The wait happens once and is bounded, so a broken link keeps no member out of service. */
#define LINK_WAIT_NS (60 * SECOND)

/* All zero at the start. */
struct link_wait {
    uint64_t deadline_ns; /* 0: the member has not served under a leader yet */
    bool caught_up;       /* until then, the member may not know all voters */
    bool over;
};

/* Returns the voters whose link or report is missing, also in the step that ends the wait. */
member_set link_wait_step(struct link_wait *wait, const struct view *view, uint64_t now);

/* A disk hangs from STUCK_MS on if it has waited this many times as long as another voter's does,
 */
#define DISK_HUNG_FACTOR 4
#define DISK_HUNG_MS 30000 /* and from this wait on in any case */

/* The longest recent wait of each member for its disk. A slow disk shows no wait just after a sync.
 */
struct disk_peaks {
    uint64_t ms[MEMBERS_MAX];
};

/* Call it once a second. A peak halves in about 11 s. */
void disk_peaks_sample(struct disk_peaks *peaks, const struct view *view);

enum disk_state {
    DISK_STATE_USABLE, /* or no other voter's is much better */
    DISK_STATE_HUNG,
    DISK_STATE_FULL,
};

/* Of the observer. */
enum disk_state disk_state_of(const struct disk_peaks *peaks, const struct view *view);

#endif
