/* Runs the product's own invariant checks, and checks that replica and engine agree. The oracles
 * judge what clients and peers can observe; these checks look inside one member.
 *
 * Invariant: a check changes nothing and draws no random number, so it never affects a trace. */
#include "sim/invariants.h"

#include "consensus/shared/local.h"
#include "replica/recovery/recovery.h"
#include "sim/internal.h"

#define SLOW_CHECK_INTERVAL 500 /* loop iterations */

void invariants_after_event(const struct sim_member *m)
{
    const struct replica *r = m->replica;
    if (r == NULL || !r->started || r->failed)
        return;
    replica_check(r);
    const struct local *engine = r->engine;
    ensure(engine->started == r->engine_started);
    /* A member that abandons its history stops without telling its engine. */
    if (engine->started && !r->diverged && !voter_can_vote(r))
        ensure(engine->nonvoting);
}

void invariants_after_iteration(struct sim_member *m)
{
    const struct replica *r = m->replica;
    if (++m->iterations % SLOW_CHECK_INTERVAL != 0)
        return;
    if (r->ops->check != NULL)
        r->ops->check(r->engine);
    ensure(r->failed || replica_engine(r).delivered_upto == machine_slot(r->machine));
}
