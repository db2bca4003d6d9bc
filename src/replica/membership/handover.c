/* Leadership transfer: on request, at shutdown, by rank, by distance, or because the leader is
 * sick, that is, much slower than another voter (health/judge.c). Engines elect any member with a
 * sufficient log. The leader then transfers to a member of higher rank that has kept up for a
 * while. A leader of rank 0, a witness, transfers as soon as another can lead.
 *
 * Invariant: only the engine's own transfers and elections are used, so none of this affects
 * what is chosen, and read leases hold. */
#include "replica/membership/membership.h"

#include "replica/health/health.h"
#include "replica/recovery/recovery.h"
#include "replica/storage/storage.h"

/* In election timeouts, which are 1 s by default. */
#define KEPT_UP 10 /* how long a member must keep up before it gets the leadership */
#define AGAIN 60   /* how long it is passed over if it did not lead for KEPT_UP */
#define IGNORED 3  /* how long sick members are ignored at most, beyond a read lease */
#define RETRY 2    /* until a sick leader is tried again; it doubles with each failure */
#define RETRY_DOUBLINGS_MAX 5
/* A leader moves to a nearer member if writes would be this much faster, in time and in percent. */
#define GAIN_NS (10 * MILLISECOND)
#define GAIN_PERCENT 20
#define GAIN_LASTS_NS (60 * SECOND)
#define MOVES_APART_NS (600 * SECOND)

/* A transfer by rank, until its target has led for KEPT_UP. */
struct attempt {
    uint16_t node; /* NODE_NONE: none */
    uint64_t since_ns;
};

struct handover {
    uint64_t since_ns[MEMBERS_MAX]; /* since when each peer has kept up; 0: it does not */
    struct attempt attempts[MEMBERS_MAX];
    uint64_t rank_ns;   /* nothing is done because of a rank before */
    struct list asked;  /* at most one request for a transfer */
    uint16_t node;      /* its target */
    uint64_t round;     /* in which this member led when the request came */
    uint64_t again_ns;  /* the engine is not told again before */
    uint16_t leader;    /* the last known leader */
    uint64_t leader_ns; /* since when */
    uint32_t tries;     /* to replace it because it is sick */
    uint64_t retry_ns;  /* of the next one */
    member_set ignored; /* their engine messages are dropped */
    uint64_t ignored_until;
    uint64_t gain_ns;      /* since when another member would have been much faster; 0: it is not */
    uint64_t stays_until;  /* no move by distance before, because some member has made one */
    uint64_t chosen_until; /* an operator is moving the leadership to this member */
    bool chosen;           /* and it has led since */
};

void handover_init(struct replica *r)
{
    r->handover = arena_zero(&r->parts, sizeof *r->handover);
    list_init(&r->handover->asked);
}

/* The other members that could lead. */
static member_set able(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    int self = configuration_index(configuration, r->self);
    return voters_healthy(r, configuration) & configuration_voters(configuration) &
           disks_with_space(r, replica_now(r)) & ~((member_set)1 << self);
}

/* Those of them that this member can transfer to. A link may fail in one direction only. */
static member_set targets(const struct replica *r)
{
    member_set set = able(r);
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        set &= ~((member_set)probes_unheard_by(r, i) << i);
    return set;
}

static bool is_witness(const struct replica *r, uint16_t node)
{
    return r->era.configuration.members[members_index(r, node)].rank == 0;
}

/* The highest rank in the set. Suspects come after the others, but before a witness, unless they
 * are outdone now. */
static uint16_t best_of(const struct replica *r, member_set set)
{
    const struct configuration *configuration = &r->era.configuration;
    uint16_t best = members_preferred(r, configuration, set & ~health_suspects(r));
    if (best == NODE_NONE || is_witness(r, best))
        best = members_preferred(r, configuration, set & ~health_outdone(r));
    return best != NODE_NONE ? best : members_preferred(r, configuration, set);
}

uint16_t handover_successor(const struct replica *r)
{
    const struct member *members = r->era.configuration.members;
    member_set set = targets(r);
    uint16_t highest = best_of(r, set);
    if ((set & health_suspects(r)) != 0)
        return highest;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if ((set >> i & 1) == 0)
            continue;
        uint32_t best = (uint32_t)members_index(r, highest);
        if (members[i].rank < members[best].rank || members_nearer(r, best, i))
            return highest;
    }
    return NODE_NONE; /* equal ranks and distances: the engine knows which log is longest */
}

/* --- By rank and distance -------------------------------------------------------------------- */

bool handover_rank_paused(const struct replica *r, uint64_t now)
{
    return now < r->handover->rank_ns;
}

void handover_pause_rank(struct replica *r, uint64_t until)
{
    r->handover->rank_ns = until;
}

/* That member got the leadership and lost it again, perhaps because its disk hangs or its peers
 * cannot reach it. Each attempt delays writes. */
static bool recently_failed(const struct replica *r, uint32_t index, uint64_t now)
{
    const struct attempt *attempt = &r->handover->attempts[index];
    return attempt->node == r->era.configuration.members[index].node &&
           now - attempt->since_ns < AGAIN * r->election_ns;
}

static member_set members_kept_up(struct replica *r, uint64_t now)
{
    struct handover *h = r->handover;
    uint8_t own = r->era.configuration.members[members_index(r, r->self)].rank;
    uint64_t patience = own == 0 ? 0 : KEPT_UP * r->election_ns;
    member_set set = targets(r);
    member_set kept = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct member *member = &r->era.configuration.members[i];
        if ((set >> i & 1) == 0)
            h->since_ns[i] = 0;
        else if (h->since_ns[i] == 0)
            h->since_ns[i] = now;
        if (h->since_ns[i] != 0 && member->rank >= own && now - h->since_ns[i] >= patience &&
            !recently_failed(r, i, now))
            kept |= (member_set)1 << i;
    }
    return kept;
}

/* Under Mencius, writes do not go through the leader. */
static bool is_worth_a_move(struct replica *r, uint32_t index, uint64_t now)
{
    struct handover *h = r->handover;
    uint64_t own = r->write_ns[members_index(r, r->self)];
    uint64_t gain = r->write_ns[index] != 0 ? own - min_u64(own, r->write_ns[index]) : 0;
    if (gain < max_u64(GAIN_NS, own / 100 * GAIN_PERCENT) || h->chosen || r->ops->owner != NULL)
        h->gain_ns = 0;
    else if (h->gain_ns == 0)
        h->gain_ns = now;
    return h->gain_ns != 0 && now - h->gain_ns >= GAIN_LASTS_NS && now >= h->stays_until;
}

/* A leader names its successor in its probes. */
static void note_moves(struct replica *r, uint64_t now)
{
    struct handover *h = r->handover;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        const struct probe *probe = probes_of(r, i);
        if (!probe->current || probe->successor == NODE_NONE)
            continue;
        if (!probe->requested)
            h->stays_until = now + MOVES_APART_NS;
        else if (probe->successor == r->self)
            h->chosen_until = now + r->lease_ns + 3 * r->election_ns;
    }
    if (r->leader != NODE_NONE)
        h->chosen = r->leader == r->self && (h->chosen || now < h->chosen_until);
}

static bool lead_by_placement(struct replica *r, uint64_t now, uint16_t *ret_node)
{
    struct handover *h = r->handover;
    member_set unfit = is_witness(r, r->self) ? health_nearly_outdone(r) : health_suspects(r);
    member_set kept = members_kept_up(r, now) & ~unfit;
    const struct member *members = r->era.configuration.members;
    uint16_t node = kept != 0 ? members_preferred(r, &r->era.configuration, kept) : r->self;
    uint32_t index = (uint32_t)members_index(r, node);
    bool higher = members[index].rank > members[members_index(r, r->self)].rank;
    if ((!higher && !is_worth_a_move(r, index, now)) || now < h->rank_ns || !list_empty(&h->asked))
        return false;
    h->rank_ns = now + 2 * r->election_ns; /* the transfer may take that long */
    h->attempts[index] = (struct attempt){node, now};
    members_log(r, LOG_INFO,
                higher ? "transferring leadership to a member that has a higher rank"
                       : "transferring leadership to a member that is nearer to the others",
                (member_set)1 << index);
    if (!higher) {
        h->stays_until = now + MOVES_APART_NS;
        probes_announce(r, node, false);
    }
    *ret_node = node;
    return true;
}

void handover_on_reconfigured(struct replica *r)
{
    memset(r->handover->since_ns, 0, sizeof r->handover->since_ns);
    r->handover->ignored = 0;
}

bool handover_by_placement(struct replica *r, uint64_t now, uint16_t *ret_node)
{
    struct handover *h = r->handover;
    note_moves(r, now);
    if (r->role == ROLE_LEADER)
        return lead_by_placement(r, now, ret_node);
    h->gain_ns = 0;
    memset(h->since_ns, 0, sizeof h->since_ns); /* peers are observed afresh in each leadership */
    int index = members_index(r, r->leader);
    if (index >= 0 && now - h->attempts[index].since_ns >= KEPT_UP * r->election_ns)
        h->attempts[index].node = NODE_NONE; /* the transfer has lasted */
    return false;
}

/* --- Because the leader is sick -------------------------------------------------------------- */

/* Each attempt delays writes, so attempts that leave the same leader become rarer. */
static bool try_now(struct replica *r, uint64_t now, uint64_t duration)
{
    struct handover *h = r->handover;
    if (now < h->retry_ns)
        return false;
    h->retry_ns = now + duration + (RETRY * r->election_ns << h->tries);
    h->tries += h->tries < RETRY_DOUBLINGS_MAX;
    return true;
}

/* Would the others still wait for this slow leader after a transfer? An election would also wait
 * for its disk, which may hang. A leader that only reaches fewer members delays nothing. */
static bool is_needed(const struct replica *r)
{
    const struct quorum_system *quorums = &r->era.configuration.quorums;
    int self = members_index(r, r->self);
    if ((r->slow_disks >> self & 1) != 0)
        return !quorum_suffices(quorums, able(r));
    return (r->sick >> self & 1) != 0 && !quorum_phase2(quorums, able(r));
}

static bool resign(struct replica *r, uint64_t now, uint16_t *ret_node)
{
    member_set better = health_better(r) & targets(r);
    if (better == 0 || is_needed(r) || !list_empty(&r->handover->asked) ||
        !try_now(r, now, r->lease_ns))
        return false;
    *ret_node = best_of(r, better);
    members_log(r, LOG_WARN,
                "transferring leadership, because this member's disk has stalled, or its network "
                "or CPU is much worse than another member's; run `synod status`",
                (member_set)1 << members_index(r, *ret_node));
    return true;
}

bool handover_by_health(struct replica *r, uint64_t now, uint16_t *ret_node)
{
    struct handover *h = r->handover;
    if (r->leader != NODE_NONE && (r->leader != h->leader || !health_leader_outdone(r))) {
        h->leader_ns = r->leader != h->leader ? now : h->leader_ns;
        h->leader = r->leader;
        h->ignored = h->retry_ns = h->tries = 0;
    }
    return r->role == ROLE_LEADER && resign(r, now, ret_node);
}

/* A transfer needs the leader's disk and links, so it can fail. And a sick candidate can keep the
 * others waiting for its election. So members that are a quorum without the sick ones ignore those
 * until they have elected a leader among themselves. */
member_set handover_begin_ignoring(struct replica *r, uint64_t now)
{
    struct handover *h = r->handover;
    /* A voter with longer timers begins later, and the others must still be ignoring by then. */
    uint64_t duration = IGNORED * distance_longest_timeout(r) + r->lease_ns;
    member_set self = (member_set)1 << members_index(r, r->self);
    member_set accused = r->leader == NODE_NONE ? r->sick : 0;
    if (health_leader_overdue(r))
        accused = (member_set)1 << members_index(r, r->leader);
    /* A leader that only reaches fewer members may have been outdone before its election. */
    if (now < h->leader_ns + RETRY * r->election_ns + r->lease_ns)
        accused &= r->sick;
    member_set condemned = voter_can_vote(r) ? health_confirm(r, accused & ~self) : 0;
    h->ignored = now < h->ignored_until ? health_confirm(r, h->ignored) : 0;
    if (condemned == 0 || !try_now(r, now, duration))
        return 0;
    h->ignored = condemned;
    h->ignored_until = now + duration;
    members_log(r, LOG_WARN,
                "electing a leader without these members, because a quorum finds their disk, "
                "network or CPU much worse than another member's; run `synod status`",
                condemned);
    return condemned;
}

bool handover_ignores(const struct replica *r, int index)
{
    return (r->handover->ignored >> index & 1) != 0;
}

/* --- On request ------------------------------------------------------------------------------ */

/* The request succeeds when the log names the target as lessor, which shows that it leads and has
 * written. The engine abandons a transfer after an election timeout. Clients are then served for as
 * long again before the next attempt. */
bool handover_by_request(struct replica *r, uint64_t now, uint16_t *ret_node)
{
    struct request *request = list_first(&r->handover->asked, struct request, link);
    uint16_t lessor = r->lessor_node;
    if (request == NULL)
        return false;
    if (r->lessor_round > r->handover->round && lessor != r->self) {
        request_finish(request, lessor == r->handover->node ? STATUS_OK : STATUS_NOT_LEADER, NULL);
    } else if (now >= request->deadline) {
        request_finish(request, STATUS_TIMEOUT, NULL);
    } else if (r->role == ROLE_LEADER && now >= r->handover->again_ns) {
        r->handover->again_ns = now + 2 * r->election_ns;
        probes_announce(r, r->handover->node, true);
        *ret_node = r->handover->node;
        return true;
    }
    return false;
}

uint64_t handover_wake(const struct replica *r)
{
    return requests_wake(&r->handover->asked, TIME_NEVER);
}

void handover_stop(struct replica *r)
{
    requests_fail(r, &r->handover->asked, TIME_NEVER, STATUS_STOPPED);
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
    else if (!list_empty(&r->handover->asked))
        status = STATUS_BUSY;
    if (status != STATUS_OK || to->node == r->self) {
        r->handover->chosen |= status == STATUS_OK;
        request_finish(request, status, NULL);
        return;
    }
    r->handover->node = to->node;
    request->deadline = replica_now(r) + r->request_timeout_ns;
    list_push(&r->handover->asked, &request->link);
    r->handover->round = max_u64(r->ballot.round, r->lessor_round);
    r->handover->again_ns = 0;
}
