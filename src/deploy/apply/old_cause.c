/* Members of release 0.7 say why they wait only in words. This is the one place that reads those
 * words. Delete it with the next release, which no longer meets 0.7. */
#include "deploy/apply/plan.h"

enum host_cause plan_old_cause(const char *detail)
{
    static const struct {
        const char *start;
        enum host_cause cause;
    } texts[] = {
        {"this member has no data, has heard of no cluster", HOST_CAUSE_NOT_ASKED},
        {"waiting for these initial members to be asked", HOST_CAUSE_PEERS_NOT_ASKED},
        {"no bootstrap is possible", HOST_CAUSE_OTHER_SETTINGS},
        {"this member has no data, and never bootstraps", HOST_CAUSE_NOT_ADDED},
        {"this member was removed, and serves no clients", HOST_CAUSE_MAY_REJOIN},
    };
    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        if (bytes_begin(bytes_text(detail), bytes_text(texts[i].start)))
            return texts[i].cause;
    }
    return HOST_CAUSE_OTHER;
}
