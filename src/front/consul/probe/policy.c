/* Decides whether this member probes a check, and whether a result is worth a log entry. A failure
 * that one prober reports only makes the check suspected, until the other prober confirms it. The
 * replicated half of that protocol is check_apply_probe. */
#include "front/consul/probe/policy.h"

#include "front/consul/target.h"
#include "net/http/syntax.h"

enum probe_role probe_role(const struct consul_check *check, struct consul_probers probers,
                           uint64_t self)
{
    if (probers.first == self)
        return probers.second == 0 ? PROBE_ROLE_ONLY : PROBE_ROLE_FIRST;
    bool in_doubt = check->status == CONSUL_CRITICAL || check->suspect != 0;
    return probers.second == self && in_doubt ? PROBE_ROLE_SECOND : PROBE_ROLE_NONE;
}

bool probe_is_first(const struct consul_check *check)
{
    return check->output.size == 0 || bytes_is(check->output, CONSUL_GRPC_FIRST_OUTPUT);
}

bool probe_is_requested(const struct consul_check *check, uint64_t self)
{
    return check->suspect != 0 && check->suspect != self;
}

void probe_history_add(struct probe_history *history, enum consul_health status)
{
    bool failing = status == CONSUL_CRITICAL;
    history->streak = failing == history->failing ? history->streak + 1 : 1;
    history->failing = failing;
}

static uint32_t failures_before_critical(const struct consul_definition *definition)
{
    return definition->failures - (consul_is_grpc(definition) ? CONSUL_GRPC_FAILURES_OFFSET : 0);
}

/* 0: failures never make the check warn. */
static uint64_t failures_before_warning(const struct consul_definition *definition)
{
    struct bytes value;
    if (!http_fields_find(definition->headers, CONSUL_WARNING_HEADER, &value))
        return 0;
    struct reader digits = reader_of(value);
    return read_digits(&digits, 10, UINT32_MAX);
}

enum consul_health probe_status(const struct consul_check *check,
                                const struct probe_history *history, enum consul_health result)
{
    if (!history->failing || check->status == CONSUL_CRITICAL || check->suspect != 0 ||
        probe_is_first(check) || history->streak >= failures_before_critical(&check->definition))
        return result;
    uint64_t threshold = failures_before_warning(&check->definition);
    return threshold > 0 && history->streak >= threshold ? CONSUL_WARNING : result;
}

bool probe_worth_reporting(const struct consul_check *check, enum probe_role role,
                           const struct probe_history *history, const struct consul_command *report,
                           uint64_t now_ms)
{
    const struct consul_definition *definition = &check->definition;
    bool critical = check->status == CONSUL_CRITICAL;
    uint32_t failures = failures_before_critical(definition);
    bool settled = probe_is_first(check) ||
                   history->streak >= (history->failing ? failures : definition->successes);
    if (role == PROBE_ROLE_NONE)
        return false;
    if (history->failing && report->status == CONSUL_WARNING)
        return role != PROBE_ROLE_SECOND && check->status == CONSUL_PASSING;
    if (history->failing && !critical)
        return probe_is_requested(check, report->member) ||
               (settled && (check->suspect == 0 || role == PROBE_ROLE_ONLY));
    if (!history->failing && critical)
        return settled;
    if (check->status == CONSUL_WARNING && report->status == CONSUL_PASSING &&
        check->suspect == 0 && failures_before_warning(definition) > 0)
        return settled && role != PROBE_ROLE_SECOND;
    if (report->status != check->status || check->suspect != 0)
        return true;
    /* Only the first prober updates the output, or the two would take turns. */
    return role != PROBE_ROLE_SECOND && !bytes_equal(report->output, check->output) &&
           (check->output.size == 0 || now_ms >= history->output_ms);
}
