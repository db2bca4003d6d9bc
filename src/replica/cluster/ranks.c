/* Ranks: who is to lead, of those that can. Engines elect whoever has the log; a leader hands over
 * when a member of higher rank has kept up for a while, and one of rank 0, a witness, as soon as
 * anybody else can lead.
 *
 * Invariant: the log says who has which rank, and an engine's own transfer is the only means. So a
 * rank decides how fast the cluster is, and never what it decides. */
#include "replica/internal.h"

/* In election timeouts, which are a second by default. */
#define KEPT_UP 10 /* so long a member has to have kept up to get the leadership */
#define AGAIN 60   /* so long it is not given to one who could not keep it for as long */

static uint8_t rank_of(const struct replica *r, uint16_t node)
{
    int place = configuration_place(&r->era.configuration, node);
    return place < 0 ? RANK_USUAL : r->era.configuration.members[place].rank;
}

uint16_t ranks_highest(const struct configuration *configuration, member_set set)
{
    const struct member *highest = NULL;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct member *member = &configuration->members[i];
        if ((set >> i & 1) != 0 && (highest == NULL || member->rank > highest->rank))
            highest = member;
    }
    return highest == NULL ? NODE_NONE : highest->node;
}

/* Who could lead instead of this member. */
static member_set able(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    int self = configuration_place(configuration, r->config.identity->self);
    return members_heard(r, configuration) & configuration_voters(configuration) &
           space_with_room(r, replica_clock(r)) & ~((member_set)1 << self);
}

uint16_t ranks_heir(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    member_set set = able(r);
    uint16_t highest = ranks_highest(configuration, set);
    for (uint32_t i = 0; i < configuration->count; i++) {
        if ((set >> i & 1) != 0 && configuration->members[i].rank < rank_of(r, highest))
            return highest;
    }
    return NODE_NONE; /* all are alike: the engine knows who is furthest */
}

/* --- Handing over ---------------------------------------------------------------------------- */

/* It got the leadership, and did not keep it: its disk may hang, or others may not hear it. Writes
 * wait for each such try. */
static bool in_vain(const struct replica *r, uint32_t place, uint64_t now)
{
    const struct heir *heir = &r->ranks.heirs[place];
    return heir->node == r->era.configuration.members[place].node &&
           now - heir->since_ns < AGAIN * r->config.election_ns;
}

static member_set who_kept_up(struct replica *r, uint64_t now)
{
    struct ranks *k = &r->ranks;
    uint8_t own = rank_of(r, r->config.identity->self);
    uint64_t patience = own == 0 ? 0 : KEPT_UP * r->config.election_ns;
    member_set set = able(r);
    member_set kept = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct member *member = &r->era.configuration.members[i];
        if ((set >> i & 1) == 0)
            k->since_ns[i] = 0;
        else if (k->since_ns[i] == 0)
            k->since_ns[i] = now;
        if (k->since_ns[i] != 0 && member->rank > own && now - k->since_ns[i] >= patience &&
            !in_vain(r, i, now))
            kept |= (member_set)1 << i;
    }
    return kept;
}

static void lead_by_rank(struct replica *r, uint64_t now)
{
    struct ranks *k = &r->ranks;
    member_set kept = who_kept_up(r, now);
    if (kept == 0 || now < k->next_ns || !list_empty(&r->transfers))
        return;
    k->next_ns = now + 2 * r->config.election_ns; /* until then the engine may be at it */
    uint16_t node = ranks_highest(&r->era.configuration, kept);
    k->heirs[configuration_place(&r->era.configuration, node)] = (struct heir){node, now};
    replica_log(r, LOG_INFO, "a member of higher rank has kept up: it is to lead", "");
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = node});
}

/* --- The first start ------------------------------------------------------------------------- */

/* It founds a cluster in which it is to have a rank of its own. Others may change the cluster at
 * the same time, so it tries until it has it. */
static void ask_for_rank(struct replica *r, uint64_t now)
{
    struct ranks *k = &r->ranks;
    struct era next = *machine_era(r->machine);
    int place = configuration_place(&next.configuration, r->config.identity->self);
    k->wishes = standing_is_new(r) || standing_votes(r); /* otherwise the cluster has existed */
    if (place < 0 || !standing_votes(r) || now < k->next_ns || replica_proposer(r) == NODE_NONE)
        return;
    k->wishes = next.configuration.members[place].rank != r->config.rank;
    if (!k->wishes)
        return;
    k->next_ns = now + r->config.election_ns;
    next.configuration.members[place].rank = r->config.rank;
    struct command command = members_propose(r, &next);
    propose_internal(r, &command);
}

void ranks_begin(struct replica *r)
{
    r->ranks.wishes = r->config.ranked && standing_is_new(r);
}

void ranks_on_era(struct replica *r)
{
    memset(r->ranks.since_ns, 0, sizeof r->ranks.since_ns);
}

void ranks_tick(struct replica *r, uint64_t now)
{
    struct ranks *k = &r->ranks;
    if (k->wishes)
        ask_for_rank(r, now);
    if (r->role == ROLE_LEADER) {
        lead_by_rank(r, now);
        return;
    }
    ranks_on_era(r); /* it looks anew when it leads */
    int place = configuration_place(&r->era.configuration, r->leader);
    if (place >= 0 && now - k->heirs[place].since_ns >= KEPT_UP * r->config.election_ns)
        k->heirs[place].node = NODE_NONE; /* it can */
}
