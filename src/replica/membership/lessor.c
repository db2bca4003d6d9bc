/* Chooses the lessor, the one member that runs lease timers on its own clock. The leader claims the
 * role when it is elected. With an engine that has no leader, the first member that is up claims it
 * when the lessor is gone. The log decides between claims (machine/cluster.c), and commands of a
 * former lessor are ignored. */
#include "replica/membership/membership.h"

struct lessor_claims {
    uint64_t claimed;     /* the round of this incarnation's last claim */
    uint32_t claimed_era; /* the configuration of that claim */
    uint64_t claim_ns;    /* no claim is repeated before */
};

void lessor_init(struct replica *r)
{
    r->lessor = arena_zero(&r->parts, sizeof *r->lessor);
}

/* A claim of an earlier incarnation does not count. That incarnation may have proposed the expiry
 * of leases, which stays valid as long as its claim does, and would end leases renewed since. */
bool replica_is_lessor(const struct replica *r)
{
    return r->lessor_node == r->self && r->lessor_round == r->lessor->claimed && !r->diverged;
}

struct command_lessor replica_lessor(const struct replica *r)
{
    return (struct command_lessor){r->lessor_node, r->lessor_round, r->lessor->claimed_era};
}

void replica_send_lessor(struct replica *r, uint16_t to, bool is_answer, struct bytes body)
{
    ensure(body.size <= LESSOR_MESSAGE_MAX);
    struct message message = {is_answer ? MESSAGE_LEASE_REPLY : MESSAGE_LEASE_ASK, .inner = body};
    replica_send(r, to, &message, NULL);
}

void lessor_adopt(struct replica *r)
{
    r->lessor_node = machine_lessor(r->machine, &r->lessor_round);
    /* Timers restart without knowing which expiries were proposed. A new claim voids those. */
    r->lessor->claimed = 0;
    replica_notify(r, NOTICE_AFTER_SNAPSHOT);
}

void lessor_claim(struct replica *r)
{
    struct lessor_claims *l = r->lessor;
    if (r->diverged)
        return;
    l->claimed = max_u64(r->ballot.round, r->lessor_round + 1);
    l->claimed_era = r->era.number;
    l->claim_ns = replica_now(r) + r->election_ns;
    struct command command = {
        .kind = COMMAND_LESSOR,
        .lessor = {.node = r->self, .round = l->claimed, .era = l->claimed_era}};
    replica_propose(r, &command);
}

/* Without a leader: is the lessor gone, and this member the first that is up? */
static bool vacant(const struct replica *r)
{
    if (r->lessor_node == r->self)
        return true; /* an earlier incarnation was the lessor */
    bool gone = !replica_peer(r, r->lessor_node).up;
    for (uint32_t i = 0; r->era.configuration.members[i].node != r->self; i++)
        gone &= !replica_peer(r, r->era.configuration.members[i].node).up;
    return gone;
}

/* A claim may have been lost with its batch. */
void lessor_tick(struct replica *r, uint64_t now)
{
    if (replica_is_lessor(r) || !replica_proposes(r) ||
        !time_for(&r->lessor->claim_ns, now, r->election_ns))
        return;
    if (r->role == ROLE_LEADER || (r->leader == NODE_NONE && vacant(r)))
        lessor_claim(r);
}

void lessor_on_change(void *owner, uint16_t node, uint64_t round)
{
    struct replica *r = owner;
    r->lessor_node = node;
    r->lessor_round = round;
    replica_notify(r, NOTICE_LESSOR_CHANGED);
}
