/* Votes that the log gives without being asked: to a member that was added to vote, as soon as it
 * has caught up; and to one that has lost its data, and does not get its vote back by the word of
 * all others (standing.c), for one of them may be gone for good.
 *
 * Both get it in the same way: an era names the start of the member that its proposer has met. In a
 * new era nobody has promised or accepted anything yet, so this start has forgotten nothing of it;
 * and what the member forgot of the eras before, it had told others: the entry that ends them is
 * chosen without it. A start that is not named gets no vote by it, and the lost disk has none any
 * more if it turns up again (standing.c: outlive_vote).
 *
 * Invariant: only who speaks for the cluster proposes, one era at a time, and none that hangs on
 * the member that it is for. */
#include "replica/internal.h"

/* Where all others answer, a vote comes back sooner than this, and without a new era. */
static uint64_t patience(const struct replica *r)
{
    return 2 * r->config.election_ns;
}

static bool can_return(const struct replica *r, struct era *next, uint32_t place)
{
    struct member *member = &next->configuration.members[place];
    member->start = metadata_met(r, member->node);
    return members_caught_up(r, member->node) &&
           members_survive_without(r, next, (member_set)1 << place);
}

static void propose(struct replica *r, struct era *next, uint64_t now)
{
    struct command command = members_propose(r, next);
    r->votes.propose_ns = now + r->config.election_ns;
    r->votes.lost_ns = 0;
    propose_internal(r, &command);
}

void votes_tick(struct replica *r, uint64_t now)
{
    struct votes *v = &r->votes;
    const struct era *era = machine_era(r->machine);
    member_set voters = configuration_voters(&era->configuration);
    bool lost = false;
    if (replica_speaker(r) != r->config.identity->self || now < v->propose_ns)
        return;
    for (uint32_t i = 0; i < era->configuration.count; i++) {
        const struct member *member = &era->configuration.members[i];
        struct era next = *era;
        bool returns =
            (voters >> i & 1) != 0 && standing_has_lost(r, member->node) && can_return(r, &next, i);
        lost |= returns;
        if ((returns && v->lost_ns != 0 && now - v->lost_ns >= patience(r)) ||
            (member->awaits && members_promote(r, &next, i) == REFUSAL_NONE)) {
            propose(r, &next, now);
            return;
        }
    }
    if (!lost)
        v->lost_ns = 0;
    else if (v->lost_ns == 0)
        v->lost_ns = now;
}
