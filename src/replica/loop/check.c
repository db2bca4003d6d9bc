/* Checks the invariants that span the whole replica, and calls the checks of its parts.
 *
 * The simulator runs this after every event of a member, so a bug fails where it breaks the state
 * and not when a client notices. The server never calls it: a faulty peer or disk can break some of
 * these invariants, and that must not crash a member. */
#include "replica/loop/loop.h"

#include "replica/catchup/catchup.h"
#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/reads/reads.h"
#include "replica/recovery/recovery.h"

static void check_configuration(const struct replica *r)
{
    const struct era *logged = machine_era(r->machine);
    ensure(r->era.number == logged->number && r->era.slot <= machine_slot(r->machine));
    ensure(logged->cluster_version <= r->config.cluster_version);
}

static void check_role(const struct replica *r)
{
    uint64_t round;
    ensure(r->role == ROLE_FOLLOWER || voter_can_vote(r) || r->diverged);
    ensure(r->installing ||
           (r->lessor_node == machine_lessor(r->machine, &round) && r->lessor_round == round));
}

/* A restart must find a snapshot from which the rest of the log can be replayed. */
static void check_storage(const struct replica *r)
{
    ensure(journal_floor(r->journal) <= r->snapshot.slot);
    ensure(r->snapshot.slot <= machine_slot(r->machine));
}

/* A state that is wrong, emptied or no longer updated answers nothing. */
static void check_serving(const struct replica *r)
{
    if (r->diverged || r->installing)
        ensure(replica_serving(r) != STATUS_OK);
    if (r->diverged || r->installing || (r->config.rejoins && removal_done(r)))
        ensure(replica_readable(r) != STATUS_OK && !replica_recent(r));
}

void replica_check(const struct replica *r)
{
    if (!r->started || r->failed)
        return; /* a failure may interrupt a step anywhere */
    ensure(!r->loop->stepping && r->effects->count == 0);
    check_configuration(r);
    check_role(r);
    check_storage(r);
    check_serving(r);
    journal_check(r->journal);
    machine_check(r->machine);
    gate_check(r);
    recovery_check(r);
    reads_check(r);
    fetch_check(r);
    proposals_check(r);
}
