/* Decides from the peers' handshakes when a member that has lost state, or runs on a copied
 * directory, may vote again. vote.c explains why the rules are safe. */
#include "replica/recovery/rules.h"

member_set handshakes_with(const struct handshake *handshakes, uint32_t count,
                           enum voter_status voter_status)
{
    member_set set = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct handshake *handshake = &handshakes[i];
        if (handshake->known &&
            (voter_status == VOTER_UNKNOWN || handshake->voter_status == voter_status))
            set |= (member_set)1 << i;
    }
    return set;
}

member_set handshakes_ready(const struct handshake *handshakes, uint32_t count)
{
    member_set set = 0;
    for (uint32_t i = 0; i < count; i++) {
        if (handshakes[i].ready)
            set |= (member_set)1 << i;
    }
    return set;
}

bool handshake_is_final(const struct handshake *handshake)
{
    return handshake->ready && handshake->voter_status == VOTER_INTACT;
}

/* Either the intact members are a quorum, or any two quorums intersect among them (possible with an
 * even number of voters). In the second case the member may vote before it has caught up. */
static bool enough_remember(const struct configuration *configuration, member_set intact,
                            bool *ret_at_once)
{
    const struct quorum_system *quorums = &configuration->quorums;
    *ret_at_once = quorum_intersects_in(quorums, configuration->count, intact);
    return *ret_at_once || quorum_suffices(quorums, intact);
}

bool recovery_possible(const struct configuration *configuration,
                       const struct handshake *handshakes)
{
    bool at_once;
    member_set intact = handshakes_with(handshakes, configuration->count, VOTER_INTACT);
    return enough_remember(configuration, intact, &at_once);
}

/* Is one of the intact members in every quorum that the remaining voters can form? */
static bool in_every_quorum(const struct quorum_system *quorums, member_set remaining,
                            member_set intact)
{
    members_each (i, intact & remaining) {
        member_set rest = remaining & ~((member_set)1 << i);
        if (!quorum_phase1(quorums, rest) && !quorum_phase2(quorums, rest))
            return true;
    }
    return false;
}

struct recovery_plan recovery_decide(const struct configuration *configuration, uint32_t self,
                                     const struct handshake *handshakes, member_set abandoned)
{
    uint32_t count = configuration->count;
    member_set intact = handshakes_with(handshakes, count, VOTER_INTACT) & ~abandoned;
    member_set remaining = configuration_voters(configuration) & ~abandoned;
    member_set needed = configuration_voters(configuration) & ~((member_set)1 << self);
    needed &= remaining;
    struct recovery_plan plan = {0};
    for (const struct handshake *handshake = handshakes; handshake < handshakes + count;
         handshake++) {
        /* The longest log of an intact peer covers all that this member has forgotten. */
        if ((intact >> (handshake - handshakes) & 1) != 0 && handshake->slot > plan.slot)
            plan.slot = handshake->slot;
        if (handshake->known && ballot_compare(handshake->ballot, plan.ballot) > 0)
            plan.ballot = handshake->ballot;
    }
    bool met = (needed & ~handshakes_with(handshakes, count, VOTER_UNKNOWN)) == 0;
    bool enough = met && enough_remember(configuration, intact, &plan.at_once);
    if (met && !enough && abandoned != 0)
        enough = plan.at_once = in_every_quorum(&configuration->quorums, remaining, intact);
    plan.prepares = enough;
    plan.complete = enough && (needed & ~handshakes_ready(handshakes, count)) == 0;
    return plan;
}

enum copy_decision recovery_decide_copy(const struct configuration *configuration, uint32_t self,
                                        const struct handshake *handshakes)
{
    member_set intact = handshakes_with(handshakes, configuration->count, VOTER_INTACT);
    member_set needed = configuration_voters(configuration) & ~((member_set)1 << self);
    if (needed != 0 && (quorum_suffices(&configuration->quorums, intact) ||
                        recovery_decide(configuration, self, handshakes, 0).prepares))
        return COPY_RECOVERS;
    for (uint32_t i = 0; i < configuration->count; i++) {
        if ((needed >> i & 1) != 0 && (!handshakes[i].ready || handshakes[i].lost))
            return COPY_WAITS;
    }
    return COPY_CURRENT;
}
