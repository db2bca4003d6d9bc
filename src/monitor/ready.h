/* The wait of a started member for its links with the other voters. Until they are up, stopping the
 * next member of a rolling restart could cost the quorum. */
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

#endif
