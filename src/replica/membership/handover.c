/* Handing the leadership over: because a client asks for it, because this member stops, because its
 * disk hangs, or by rank. Engines elect whoever has the log; a leader hands over when a member of
 * higher rank has kept up for a while, and one of rank 0, a witness, as soon as anybody else can
 * lead.
 *
 * Invariant: the log says who has which rank, and an engine's own transfer is the only means. So a
 * rank decides how fast the cluster is, and never what it decides. */
#include "replica/internal.h"

#define HANG_NS SECOND /* a sync that takes less is slow, however short the election timeout is */
/* In election timeouts, which are a second by default. */
#define KEPT_UP 10 /* so long a member has to have kept up to get the leadership */
#define AGAIN 60   /* so long it is not given to one who could not keep it for as long */

void handover_init(struct replica *r)
{
    list_init(&r->handover.asked);
}

/* --- By rank ---------------------------------------------------------------------------------- */

uint16_t handover_highest(const struct configuration *configuration, member_set set)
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
    int self = configuration_place(configuration, r->self);
    return change_heard(r, configuration) & configuration_voters(configuration) &
           space_with_room(r, replica_now(r)) & ~((member_set)1 << self);
}

/* To whom a leader hands over that cannot go on. */
static uint16_t successor(const struct replica *r)
{
    const struct member *members = r->era.configuration.members;
    member_set set = able(r);
    uint16_t highest = handover_highest(&r->era.configuration, set);
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if ((set >> i & 1) != 0 && members[i].rank < members[members_place(r, highest)].rank)
            return highest;
    }
    return NODE_NONE; /* all are alike: the engine knows who is furthest */
}

/* It got the leadership, and did not keep it: its disk may hang, or others may not hear it. Writes
 * wait for each such try. */
static bool in_vain(const struct replica *r, uint32_t place, uint64_t now)
{
    const struct heir *heir = &r->handover.heirs[place];
    return heir->node == r->era.configuration.members[place].node &&
           now - heir->since_ns < AGAIN * r->config.election_ns;
}

static member_set who_kept_up(struct replica *r, uint64_t now)
{
    struct handover *h = &r->handover;
    uint8_t own = r->era.configuration.members[members_place(r, r->self)].rank;
    uint64_t patience = own == 0 ? 0 : KEPT_UP * r->config.election_ns;
    member_set set = able(r);
    member_set kept = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct member *member = &r->era.configuration.members[i];
        if ((set >> i & 1) == 0)
            h->since_ns[i] = 0;
        else if (h->since_ns[i] == 0)
            h->since_ns[i] = now;
        if (h->since_ns[i] != 0 && member->rank > own && now - h->since_ns[i] >= patience &&
            !in_vain(r, i, now))
            kept |= (member_set)1 << i;
    }
    return kept;
}

static void lead_by_rank(struct replica *r, uint64_t now)
{
    struct handover *h = &r->handover;
    member_set kept = who_kept_up(r, now);
    if (kept == 0 || now < r->rank_ns || !list_empty(&r->handover.asked))
        return;
    r->rank_ns = now + 2 * r->config.election_ns; /* until then the engine may be at it */
    uint16_t node = handover_highest(&r->era.configuration, kept);
    h->heirs[members_place(r, node)] = (struct heir){node, now};
    replica_log(r, LOG_INFO, "a member of higher rank has kept up: it is to lead");
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = node});
}

void handover_on_era(struct replica *r)
{
    memset(r->handover.since_ns, 0, sizeof r->handover.since_ns);
}

void handover_by_rank(struct replica *r, uint64_t now)
{
    struct handover *h = &r->handover;
    if (r->role == ROLE_LEADER) {
        lead_by_rank(r, now);
        return;
    }
    handover_on_era(r); /* it looks anew when it leads */
    int place = members_place(r, r->leader);
    if (place >= 0 && now - h->heirs[place].since_ns >= KEPT_UP * r->config.election_ns)
        h->heirs[place].node = NODE_NONE; /* it can */
}

/* --- When asked, stuck or stopping ------------------------------------------------------------ */

/* It is done when the log names another lessor: then that one leads, and has written. The engine
 * gives a transfer up after an election timeout; as long again clients are served, then it is told
 * anew. */
static void transfer_tick(struct replica *r, uint64_t now)
{
    struct request *request = list_first(&r->handover.asked, struct request, link);
    uint16_t lessor = r->lessor_node;
    if (request == NULL)
        return;
    if (r->lessor_round > r->handover.round && lessor != r->self) {
        request_finish(request, lessor == r->handover.node ? STATUS_OK : STATUS_NOT_LEADER, NULL);
    } else if (now >= request->deadline) {
        request_finish(request, STATUS_TIMEOUT, NULL);
    } else if (r->role == ROLE_LEADER && now >= r->handover.again_ns) {
        r->handover.again_ns = now + 2 * r->config.election_ns;
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = r->handover.node});
    }
}

/* A leader whose disk hangs or is full holds everybody back, but its heartbeats do not: it hands
 * over, unless somebody has said to whom. There is no timer of its own, for a leader wakes with
 * every heartbeat. */
static void stall_tick(struct replica *r, uint64_t now)
{
    uint64_t durable = journal_durable(r->journal);
    uint64_t patience = max_u64(r->config.election_ns, HANG_NS);
    bool idle = durable == journal_last(r->journal) && !journal_starves(r->journal);
    if (durable != r->handover.durable_seen || idle) {
        r->handover.durable_seen = durable;
        r->handover.durable_ns = now;
    } else if (now - r->handover.durable_ns >= patience && r->role == ROLE_LEADER &&
               r->era.configuration.count > 1 && list_empty(&r->handover.asked)) {
        r->handover.durable_ns = now;
        replica_log(r, LOG_WARN, "this member's disk is stuck, or it was paused: it hands over");
        replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = successor(r)});
    }
}

uint64_t handover_disk_wait(const struct replica *r)
{
    bool waits = journal_durable(r->journal) != journal_last(r->journal);
    return waits && r->handover.durable_ns != 0 ? replica_now(r) - r->handover.durable_ns : 0;
}

void handover_tick(struct replica *r, uint64_t now)
{
    transfer_tick(r, now);
    if (r->stop_deadline != 0 &&
        (now >= r->stop_deadline || (r->role != ROLE_LEADER && replica_proposer(r) != NODE_NONE))) {
        r->stop_deadline = 0;
        r->stopped(r->stop_owner);
    }
    stall_tick(r, now);
}

uint64_t handover_wake(const struct replica *r)
{
    return requests_wake(&r->handover.asked, r->stop_deadline != 0 ? r->stop_deadline : TIME_NEVER);
}

void handover_stop(struct replica *r)
{
    requests_fail(r, &r->handover.asked, TIME_NEVER, STATUS_STOPPED);
}

void replica_transfer(struct replica *r, struct request *request, uint64_t member)
{
    const struct configuration *configuration = &r->era.configuration;
    const struct member *to = configuration_member(configuration, member);
    bool votes =
        to != NULL && (configuration_voters(configuration) >> (to - configuration->members) & 1);
    enum status status = votes ? STATUS_OK : STATUS_NOT_FOUND;
    if (r->role != ROLE_LEADER)
        status = STATUS_NOT_LEADER;
    else if (!list_empty(&r->handover.asked))
        status = STATUS_BUSY;
    if (status != STATUS_OK || to->node == r->self) {
        request_finish(request, status, NULL);
        return;
    }
    r->handover.node = to->node;
    request->deadline = replica_now(r) + r->request_timeout_ns;
    list_push(&r->handover.asked, &request->link);
    r->handover.round = max_u64(r->ballot.round, r->lessor_round);
    r->handover.again_ns = 0;
}

void replica_stop(struct replica *r, void *owner, void (*stopped)(void *owner))
{
    r->stop_owner = owner;
    if (r->failed || !r->started || r->role != ROLE_LEADER || r->era.configuration.count == 1) {
        stopped(owner);
        return;
    }
    /* The handing over begins only when its lease for reads has run out. */
    r->stop_deadline = replica_now(r) + r->config.lease_ns + r->config.election_ns;
    r->stopped = stopped;
    replica_step(r, (struct input){.kind = INPUT_TRANSFER, .node = successor(r)});
    replica_turn(r);
}
