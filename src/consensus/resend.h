/* The rule for repeating unanswered data on a busy link, for engines and their host.
 *
 * The first copy may still be queued, and a second one would only delay what follows it. But the
 * first copy may also be lost, while other traffic keeps the link busy for ever. So a busy link
 * postpones a resend by 20 heartbeats plus 1 for every 1,000 bytes, and by at most 100. Each copy
 * that enters the busy link doubles the next wait, up to 8 times its length, or to 2 heartbeats for
 * every 1,000 bytes if that is more. */
#ifndef SYNOD_CONSENSUS_RESEND_H
#define SYNOD_CONSENSUS_RESEND_H

#include "base/base.h"

/* One kind of data on one link. Starts as all zeros. */
struct resend_wait {
    uint64_t position;
    uint64_t since_ns;  /* 0: nothing is being postponed */
    uint64_t forced_ns; /* when a copy last entered the busy link */
    uint64_t doublings;
};

struct resend {
    bool busy;         /* the first copy, or its answer, may still be on the link */
    uint64_t position; /* identifies the oldest unanswered data; a change restarts the wait */
    uint64_t bytes;    /* that would be sent */
};

/* Call this whenever a resend is due. If it returns true, the caller resends. */
bool resend_allowed(struct resend_wait *wait, struct resend resend, uint64_t now,
                    uint64_t heartbeat_ns);

#endif
