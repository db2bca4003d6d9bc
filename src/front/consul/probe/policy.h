/* Which checks a member probes, and which results it reports. These are pure functions. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_POLICY_H
#define SYNOD_FRONT_CONSUL_PROBE_POLICY_H

#include "service/consul/local/consul.h"

/* A changed output alone is reported at most this often. */
#define PROBE_OUTPUT_PERIOD_MS 60000u

enum probe_role {
    PROBE_ROLE_NONE,
    PROBE_ROLE_SECOND, /* only while the check is critical or suspected; for gRPC, always */
    PROBE_ROLE_FIRST,
    PROBE_ROLE_ONLY, /* the first, and there is no second */
};

/* What a member remembers about one generation of a check. Starts zeroed. */
struct probe_history {
    uint64_t streak;    /* consecutive results of the same kind; a warning counts as a success */
    bool failing;       /* that kind */
    uint64_t output_ms; /* a changed output is not reported before this time */
};

enum probe_role probe_role(const struct consul_check *check, struct consul_probers probers,
                           uint64_t self);
/* Is it still without a result? */
bool probe_is_first(const struct consul_check *check);
/* Has another member reported a failure that awaits confirmation? */
bool probe_is_requested(const struct consul_check *check, uint64_t self);
void probe_history_add(struct probe_history *history, enum consul_health status);
/* The status to report for a result, which the history includes. A failure is a warning from
 * FailuresBeforeWarning until FailuresBeforeCritical. */
enum consul_health probe_status(const struct consul_check *check,
                                const struct probe_history *history, enum consul_health result);
/* Would the report change the check? The history includes its result. The report's `member`,
 * `status` and `output` are used. */
bool probe_worth_reporting(const struct consul_check *check, enum probe_role role,
                           const struct probe_history *history, const struct consul_command *report,
                           uint64_t now_ms);

#endif
