/* Waits for the source's locks, and reports those that stay held (locks.h). */
#include "migrate/copy/locks.h"

static constexpr uint32_t PAUSE_MS = 250;

void locks_refuse(struct import *import, const char *held)
{
    if (risk_accepted(import, RISK_HELD_LOCKS))
        check_risk(import, RISK_HELD_LOCKS, "%s", held);
    else
        import_fail(import, EXIT_CODE_FAILED,
                    "%s. The import is unfinished, so run it again. To accept that a lock can have "
                    "two holders, add --accept=%s",
                    held, risk_name(RISK_HELD_LOCKS));
}

bool locks_wait(struct import *import, struct lock_wait *wait, const char *held)
{
    uint64_t limit_ns = (uint64_t)options_duration_ns(import->options, "lock-timeout");
    bool first = wait->began_ns == 0;
    if (import->code != EXIT_CODE_OK)
        return false;
    if (first)
        wait->began_ns = uv_hrtime();
    if (risk_accepted(import, RISK_HELD_LOCKS) || uv_hrtime() - wait->began_ns >= limit_ns) {
        locks_refuse(import, held);
        return false;
    }
    if (first)
        print_safely(stderr, "synod import: %s. Waiting up to %" PRIu64 " s (--lock-timeout)\n",
                     held, (uint64_t)(limit_ns / SECOND));
    uv_sleep(PAUSE_MS);
    return true;
}
