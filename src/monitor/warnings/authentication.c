/* The warning about a cluster that serves only root. */
#include "monitor/warnings/warnings.h"

/* An observer that is behind may not have learned yet that authentication is enabled. */
void health_find_authentication(const struct view *view, struct cluster_health *health)
{
    const struct view_member *self = &view->members[view->self];
    if (view->in_setup && health->leader >= 0 && self->lag_s == 0) {
        health_warn(health, "authentication pending", MEMBER_BIT(view->self),
                    "applications are locked out: authentication is not enabled yet, so %s serves "
                    "only root",
                    self->name);
        health_advise(
            health, "Run `synod apply DIR`, or enable authentication as `synod auth --help` shows. "
                    "To run without it, restart the members without --root-password-hash-file.");
        described_advise(view, health, REMEDY_AUTHENTICATION);
    }
}
