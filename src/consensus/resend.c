/* Bounds how long a busy link postpones a resend, and how many copies enter that link. */
#include "consensus/resend.h"

/* In heartbeats. */
#define WAIT_MIN 20
#define WAIT_MAX 100
/* A needless copy delays the data behind it, which would then be repeated too. So the doublings
 * also apply to other data whose wait begins within this many heartbeats. */
#define DOUBLINGS_KEPT 600

#define BYTES_PER_HEARTBEAT 1000
#define DOUBLINGS_USUAL 3

bool resend_allowed(struct resend_wait *wait, struct resend resend, uint64_t now,
                    uint64_t heartbeat_ns)
{
    if (!resend.busy) {
        *wait = (struct resend_wait){0};
        return true;
    }
    if (wait->since_ns == 0 || wait->position != resend.position) {
        wait->position = resend.position;
        wait->since_ns = now;
        if (now >= wait->forced_ns + DOUBLINGS_KEPT * heartbeat_ns)
            wait->doublings = 0;
    }
    uint64_t transfer = resend.bytes / BYTES_PER_HEARTBEAT;
    uint64_t heartbeats = min_u64(WAIT_MIN + transfer, WAIT_MAX);
    /* If a copy took longer to send than the longest wait, the queue would grow without end. */
    uint64_t longest = max_u64(heartbeats << DOUBLINGS_USUAL, 2 * transfer);
    heartbeats = min_u64(heartbeats << wait->doublings, longest);
    if (now < wait->since_ns + heartbeats * heartbeat_ns)
        return false;
    wait->since_ns = 0;
    wait->forced_ns = now;
    if (heartbeats < longest)
        wait->doublings++;
    return true;
}
