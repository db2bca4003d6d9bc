/* Warnings about limits that have recently refused or delayed a request. */
#include "monitor/warnings/warnings.h"

#define LEAK                                                                                       \
    "The log names the host that holds the most (largest-holder). If that client leaks them, "     \
    "restart it."

/* The status needs no login, so it names no user, host or prefix. */
void health_find_limits(const struct view *view, struct cluster_health *health)
{
    static const struct {
        const char *text;
        const char *advice;
    } kinds[HIT_KINDS] = {
        [HIT_RATE] =
            {"a rate limit is refusing or delaying requests",
             "See which one with `synod limit list`. Slow that client down, or raise its limit."},
        [HIT_SPACE] = {"a space limit is refusing writes",
                       "See which one with `synod limit list`. Delete keys under that prefix, or "
                       "raise its limit."},
        [HIT_CONNECTIONS] = {"the connection limit is refusing clients",
                             LEAK " Otherwise raise the member's limit on open files."},
        [HIT_CALLS] = {"the limit of open calls is refusing requests", LEAK},
        [HIT_WATCHES] =
            {"the limit of watches, subscriptions or blocking queries is refusing new ones", LEAK},
    };
    for (unsigned kind = 0; kind < HIT_KINDS; kind++) {
        member_set hit = 0;
        for (uint32_t i = 0; i < view->configuration->count; i++) {
            if (view->members[i].reported && (view->members[i].report.limits_hit >> kind & 1))
                hit |= MEMBER_BIT(i);
        }
        if (hit != 0) {
            health_warn(health, "limit", 0, "%s: on %s, within the last %d s", kinds[kind].text,
                        view_names(view, hit, " and ").text, LIMIT_RECENT_S);
            health_advise(health, "%s", kinds[kind].advice);
        }
    }
}
