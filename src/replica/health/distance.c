/* What follows from the usual round trips in the probes: the timers, and which member would serve
 * writes fastest as the leader. */
#include "replica/health/health.h"

#include "replica/recovery/recovery.h"

#define ROUND_TRIPS_A_TIMEOUT 5

/* The shorter of what both ends have measured. */
uint64_t replica_round_trip(const struct replica *r, uint32_t a, uint32_t b)
{
    uint64_t there = probes_of(r, a)->usual_ns[b];
    uint64_t back = probes_of(r, b)->usual_ns[a];
    return there != 0 && back != 0 ? min_u64(there, back) : there + back;
}

/* The mean time of a write at all voters if the member at this index leads; 0: unknown. A voter
 * that is down counts with its last distances, so that a restart changes no choice. */
static uint64_t write_time(const struct replica *r, uint32_t index)
{
    const struct configuration *configuration = &r->era.configuration;
    uint32_t self = (uint32_t)members_index(r, r->self);
    member_set voters = 0;
    uint64_t times[MEMBERS_MAX] = {0};
    uint64_t sum = 0;
    members_each (i, configuration_voters(configuration)) {
        if (i != self && replica_round_trip(r, self, i) == 0)
            continue;
        times[i] = replica_round_trip(r, index, i);
        if (i != index && times[i] == 0)
            return 0;
        sum += times[i];
        voters |= (member_set)1 << i;
    }
    uint64_t agreement = UINT64_MAX;
    for (uint32_t i = 0; i < configuration->count; i++) {
        member_set within = 0;
        for (uint32_t k = 0; k < configuration->count && times[i] < agreement; k++)
            within |= (member_set)(times[k] <= times[i]) << k;
        if (within != 0 && quorum_phase2(&configuration->quorums, within & voters))
            agreement = times[i];
    }
    return agreement != UINT64_MAX ? agreement + sum / (uint64_t)__builtin_popcountll(voters) : 0;
}

static void publish_leaders(struct replica *r)
{
    const struct member *members = r->era.configuration.members;
    uint32_t self = (uint32_t)members_index(r, r->self);
    r->better = r->worse = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        r->write_ns[i] = r->distance_ns >= NEARER_NS ? write_time(r, i) : 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (probes_of(r, i)->lease_ns == 0)
            continue; /* it has sent no probe yet, and both sides of a duel must agree */
        bool equal = members[i].rank == members[self].rank;
        if (equal ? members_nearer(r, i, self) : members[i].rank > members[self].rank)
            r->better |= (member_set)1 << i;
        else if (!equal || members_nearer(r, self, i))
            r->worse |= (member_set)1 << i;
    }
}

uint64_t distance_longest_timeout(const struct replica *r)
{
    member_set voters = configuration_voters(&r->era.configuration);
    uint64_t longest = 0;
    members_each (from, voters) {
        const struct probe *probe = probes_of(r, from);
        members_each (to, voters)
            longest = max_u64(longest, probe->usual_ns[to]);
    }
    return max_u64(r->election_ns, ROUND_TRIPS_A_TIMEOUT * longest);
}

/* A change of members clears the probes. The timers stay until there are new ones. */
void distance_publish(struct replica *r, uint64_t now)
{
    uint32_t self = (uint32_t)members_index(r, r->self);
    member_set voters = configuration_voters(&r->era.configuration) & ~((member_set)1 << self);
    uint64_t longest = 0;
    members_each (i, voters)
        longest = max_u64(longest, probes_of(r, self)->usual_ns[i]);
    if (longest != 0 || voters == 0)
        r->distance_ns = longest;
    if (r->config.adaptive)
        r->election_ns = max_u64(r->config.election_ns, ROUND_TRIPS_A_TIMEOUT * r->distance_ns);
    r->request_timeout_ns = REQUEST_TIMEOUT_NS + 2 * r->election_ns;
    read_leases_want(r, replica_engine(r).lease_wanted_ns, now);
    publish_leaders(r);
}

/* A leader records a length before it asks for it. So only a voter that does not report one may
 * hold a longer lease. */
void distance_publish_leases(struct replica *r)
{
    uint64_t longest = 0;
    members_each (i, configuration_voters(&r->era.configuration)) {
        uint64_t reported = probes_of(r, i)->lease_ns;
        if (r->era.configuration.members[i].node != r->self)
            longest = max_u64(longest, reported != 0 ? reported : UINT64_MAX);
    }
    r->voters_lease_ns = min_u64(longest, r->config.lease_max_ns);
}
