/* Changing the cluster: its members, their votes and ranks, its engine and quorums. Each change is
 * thought out on a copy of the era, judged by who is heard now, and proposed as the next era. The
 * judgement only protects from mistakes: the log refuses an era if another one came first.
 *
 * A new member learns first: it is in no quorum. It gets its vote by another era, when it is at
 * most a window behind, so that writes never wait for it. */
#include "replica/internal.h"

#include "quorum/quorum.h"

#define PROMOTE_BEHIND 1000 /* slots that a member may lack to get its vote: a window */

static bool keeps_up(const struct replica *r, uint16_t node)
{
    struct engine_peer peer = replica_peer(r, node);
    return peer.up && peer.delivered_upto + PROMOTE_BEHIND >= replica_engine(r).delivered_upto;
}

static bool caught_up(const struct replica *r, uint16_t node)
{
    struct meeting met = metadata_of(r, node);
    return keeps_up(r, node) && met.start != 0 && met.level >= machine_era(r->machine)->level;
}

member_set change_heard(const struct replica *r, const struct configuration *configuration)
{
    member_set set = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        uint16_t node = configuration->members[i].node;
        if (node == r->self ? standing_votes(r) : keeps_up(r, node) && standing_has_vote(r, node))
            set |= (member_set)1 << i;
    }
    return set;
}

/* Could those that are heard go on in that form, without these? */
static bool survives(const struct replica *r, const struct era *next, member_set but)
{
    member_set up = change_heard(r, &next->configuration) & ~but;
    return quorum_suffices(&next->configuration.quorums, up);
}

/* Who leads is the first to know that the era is over, and goes on leading, unless it leaves. */
void change_propose(struct replica *r, struct request *request, struct era *next,
                    const struct command_member *joins)
{
    struct command command = {.kind = COMMAND_ERA, .era = {.next = next, .joins = joins}};
    member_set voters = configuration_voters(&next->configuration);
    member_set up = change_heard(r, &next->configuration) & voters;
    int leader = configuration_place(&next->configuration, r->leader);
    bool stays = leader >= 0 && (voters >> leader & 1) != 0;
    next->number++;
    next->round = r->ballot.round;
    next->first = stays ? r->leader : handover_highest(&next->configuration, up);
    if (request != NULL)
        replica_submit(r, request, &command);
    else
        replica_propose(r, &command);
}

/* --- Members ---------------------------------------------------------------------------------- */

static bool by_majority(const struct configuration *configuration)
{
    member_set voters = configuration_voters(configuration);
    struct quorum_system majority = quorum_majority_of(voters);
    const struct quorum_system *quorums = &configuration->quorums;
    const struct quorum_node *node = &quorums->nodes[0];
    return quorums->count == 1 && node->kind == QUORUM_COUNT && node->set == voters &&
           node->threshold == majority.nodes[0].threshold;
}

static enum refusal set_urls(const struct replica *r, const struct member_change *change,
                             struct command_member *member)
{
    member->peer_urls_count = 0;
    for (uint32_t i = 0; i < change->peer_urls_count; i++) {
        if (members_at(r, change->peer_urls[i], change->id) != NULL)
            return REFUSAL_MEMBER_ADDRESS_TAKEN;
        if (i < ADDRESSES_MAX)
            member->peer_urls[member->peer_urls_count++] = change->peer_urls[i];
    }
    return REFUSAL_NONE;
}

static enum refusal draft_add(const struct replica *r, struct era *next,
                              const struct member_change *change, struct command_member *joins)
{
    struct configuration *configuration = &next->configuration;
    uint32_t learners = 0;
    uint32_t learners_max = r->config.learners_max != 0 ? r->config.learners_max : 1;
    for (uint32_t i = 0; i < configuration->count; i++)
        learners += replica_learns(r, configuration->members[i].id);
    if (set_urls(r, change, joins) != REFUSAL_NONE)
        return REFUSAL_MEMBER_ADDRESS_TAKEN;
    if (change->verb == MEMBER_ADD_LEARNER && learners >= learners_max)
        return REFUSAL_MEMBER_TOO_MANY_LEARN;
    if (configuration->count >= MEMBERS_MAX - 1) /* who has left needs a place of its own */
        return REFUSAL_MEMBER_TOO_MANY;
    joins->id = r->world->ops->random(r->world) | 1;
    configuration->members[configuration->count++] =
        (struct member){.id = joins->id,
                        .node = ++next->node_last,
                        .awaits = change->verb == MEMBER_ADD,
                        .rank = RANK_USUAL};
    return REFUSAL_NONE;
}

static enum refusal draft_promote(const struct replica *r, struct era *next, uint32_t place)
{
    struct configuration *configuration = &next->configuration;
    struct member *member = &configuration->members[place];
    member_set voters = configuration_voters(configuration);
    if (voters >> place & 1)
        return REFUSAL_MEMBER_VOTES;
    if (!by_majority(configuration))
        return REFUSAL_MEMBER_QUORUMS;
    if (!caught_up(r, member->node))
        return REFUSAL_MEMBER_BEHIND;
    member->awaits = false;
    member->start = metadata_of(r, member->node).start;
    configuration->quorums = quorum_majority_of(voters | (member_set)1 << place);
    /* It may be started again at the wrong moment, and then it votes when all others have answered:
     * nobody should have to wait for that. */
    member_set others = voters & ~change_heard(r, configuration);
    bool safe = others == 0 || survives(r, next, (member_set)1 << place);
    return safe ? REFUSAL_NONE : REFUSAL_MEMBER_UNHEALTHY;
}

static enum refusal draft_remove(const struct replica *r, struct era *next, uint32_t place)
{
    struct configuration *configuration = &next->configuration;
    member_set below = ((member_set)1 << place) - 1;
    member_set voters = configuration_voters(configuration);
    member_set left = (voters & below) | (voters >> 1 & ~below);
    if (!by_majority(configuration))
        return REFUSAL_MEMBER_QUORUMS;
    if (left == 0)
        return REFUSAL_MEMBER_NOT_ENOUGH_STARTED;
    configuration->count--;
    for (uint32_t i = place; i < configuration->count; i++)
        configuration->members[i] = configuration->members[i + 1];
    configuration->quorums = quorum_majority_of(left);
    bool voted = voters >> place & 1;
    return !voted || survives(r, next, 0) ? REFUSAL_NONE : REFUSAL_MEMBER_NOT_ENOUGH_STARTED;
}

/* Releases that know only cluster version 3 drop a member with a long URL from their peers, and
 * then tell it that it was removed. They also misread the zone of an IPv6 address. The version
 * itself need not rise. */
#define LEVEL_OF_NEW_URLS 4

static bool has_zone(struct bytes url)
{
    (void)bytes_cut(&url, '[');
    struct bytes host = bytes_cut(&url, ']');
    return host.size > 0 && memchr(host.data, '%', host.size) != NULL;
}

static bool all_can_dial(struct replica *r, const struct member_change *change)
{
    char line[512];
    struct text why = text_of(line, sizeof line);
    for (uint32_t i = 0; i < change->peer_urls_count && why.size == 0; i++) {
        if (change->peer_urls[i].size >= IDENTITY_V4_URL_MAX)
            text_print(&why, "refused a peer URL of more than %d bytes: ", IDENTITY_V4_URL_MAX - 1);
        else if (has_zone(change->peer_urls[i]))
            text_add(&why, "refused a peer URL with an IPv6 zone: ");
    }
    if (why.size == 0 || level_known(r, LEVEL_OF_NEW_URLS, &why))
        return true;
    replica_log(r, LOG_WARN, line);
    return false;
}

void replica_change_member(struct replica *r, struct request *request,
                           const struct member_change *change)
{
    struct era next = *machine_era(r->machine);
    const struct member *member = configuration_member(&next.configuration, change->id);
    struct command_member told = {0};
    bool adds = change->verb == MEMBER_ADD || change->verb == MEMBER_ADD_LEARNER;
    enum refusal refusal;
    if (adds) {
        refusal = draft_add(r, &next, change, &told);
    } else if (member == NULL) {
        refusal = REFUSAL_MEMBER_NOT_FOUND;
    } else if (change->verb == MEMBER_UPDATE) {
        told = members_known(r, member);
        refusal = set_urls(r, change, &told);
    } else {
        uint32_t place = (uint32_t)(member - next.configuration.members);
        refusal = (change->verb == MEMBER_PROMOTE ? draft_promote : draft_remove)(r, &next, place);
    }
    if (refusal != REFUSAL_NONE)
        request_refuse(request, refusal);
    else if (!all_can_dial(r, change))
        request_refuse(request, REFUSAL_OLD_MEMBERS);
    else if (change->verb == MEMBER_UPDATE)
        replica_submit(r, request, &(struct command){.kind = COMMAND_MEMBER, .member = told});
    else
        change_propose(r, request, &next, adds ? &told : NULL);
}

static void propose_for_service(void *owner, const struct command *command)
{
    replica_propose(owner, command);
}

void replica_go_alone(struct replica *r, struct request *request)
{
    struct era next = *machine_era(r->machine);
    struct configuration *configuration = &next.configuration;
    int place = configuration_place(configuration, r->self);
    ensure(r->config.alone);
    if (place < 0) {
        request_refuse(request, REFUSAL_MEMBER_NOT_FOUND);
        return;
    }
    machine_force_recovery(r->machine, propose_for_service, r);
    configuration->members[0] = configuration->members[place];
    configuration->members[0].awaits = false;
    configuration->count = 1;
    configuration->quorums = quorum_majority(1);
    change_propose(r, request, &next, NULL);
}

/* --- Engine and quorums, as people read and choose them --------------------------------------- */

/* A text of quorums speaks of those that vote. In a configuration there are others between them,
 * who learn: so the system is moved from the places of one to those of the other. */
struct voters {
    uint32_t count;
    const char *names[MEMBERS_MAX];
    uint8_t places[MEMBERS_MAX]; /* in the configuration */
    uint8_t among[MEMBERS_MAX];  /* by place in the configuration: which of the voters */
};

static void find_voters(const struct replica *r, const struct configuration *configuration,
                        struct replica_agreement *agreement, struct voters *ret_voters)
{
    member_set set = configuration_voters(configuration);
    *ret_voters = (struct voters){0};
    for (uint32_t i = 0; i < configuration->count; i++) {
        if ((set >> i & 1) == 0)
            continue;
        uint32_t k = ret_voters->count++;
        struct text name = text_of(agreement->names[k], sizeof agreement->names[k]);
        text_bytes(&name, members_name(r, configuration->members[i].node));
        if (name.size == 0)
            text_hex(&name, configuration->members[i].id);
        ret_voters->names[k] = agreement->names[k];
        ret_voters->places[k] = (uint8_t)i;
        ret_voters->among[i] = (uint8_t)k;
    }
    agreement->voters = ret_voters->count;
}

void replica_agreement(const struct replica *r, struct replica_agreement *ret_agreement)
{
    struct voters voters;
    *ret_agreement = (struct replica_agreement){.era = r->era.number,
                                                .slot = r->era.slot,
                                                .engine = r->ops->name,
                                                .direct_acks = r->era.direct_acks};
    find_voters(r, &r->era.configuration, ret_agreement, &voters);
    struct quorum_system system = quorum_placed(&r->era.configuration.quorums, voters.among);
    struct text text = text_of(ret_agreement->quorums, sizeof ret_agreement->quorums);
    (void)quorum_text_print(&system, voters.names, voters.count, &text);
}

static bool choose_quorums(const struct replica *r, const char *line, struct era *next,
                           struct text *why)
{
    struct replica_agreement agreement;
    struct voters voters;
    struct quorum_system system;
    find_voters(r, &next->configuration, &agreement, &voters);
    if (!quorum_text_parse(line, voters.names, voters.count, &system, why))
        return false;
    next->configuration.quorums = quorum_placed(&system, voters.places);
    return survives(r, next, 0) ||
           text_fail(
               why,
               "those of the members that are up and have caught up could not go on like that");
}

/* A member that is known to have --read-mode local, or NODE_NONE. Safety does not rest on knowing:
 * with direct acknowledgements a leader gives no shares. */
static uint16_t local_reader(const struct replica *r)
{
    struct engine_status status = replica_engine(r);
    for (uint32_t i = 0; i < status.peers_count; i++)
        if (status.peers[i].reads_locally)
            return status.peers[i].node;
    return r->config.local_reads ? r->self : NODE_NONE;
}

static bool choose_acks(const struct replica *r, enum acks acks, const struct engine_ops *engine,
                        struct era *next, struct text *why)
{
    if (acks != ACKS_UNCHANGED)
        next->direct_acks = acks == ACKS_DIRECT;
    if (next->direct_acks && !engine->direct_acks)
        return text_fail(why, "%s has no direct acknowledgements; first: synod member %s",
                         engine->name, acks == ACKS_DIRECT ? "engine multipaxos" : "acks leader");
    if (acks == ACKS_DIRECT && local_reader(r) != NODE_NONE) {
        text_add(why,
                 "direct acknowledgements do not go together with --read-mode local: first start ");
        text_bytes(why, members_name(r, local_reader(r)));
        return text_fail(why, " with another mode");
    }
    /* An older member must be able to read the era that tells it to stop. */
    if (next->direct_acks && next->level < ERA_LEVEL_DIRECT_ACKS) {
        next->level = ERA_LEVEL_DIRECT_ACKS;
        next->direct_acks = false;
    }
    return true;
}

static bool choose(const struct replica *r, const struct replica_change *change, struct era *next,
                   struct text *why)
{
    const struct engine_ops *engine = engine_by_id(next->engine);
    const struct configuration *configuration = &next->configuration;
    if (change->engine[0] != '\0')
        engine = engine_by_name(change->engine);
    if (engine == NULL)
        return text_fail(why, "there is no consensus engine of that name in this version");
    if (!choose_acks(r, change->acks, engine, next, why))
        return false;
    if (engine->id != next->engine && engine->level > next->level)
        next->level = engine->level;
    if (!level_known(r, next->level, why))
        return false;
    next->engine = engine->id;
    if (change->member != 0) {
        const struct member *member = configuration_member(configuration, change->member);
        if (member == NULL)
            return text_fail(why, "there is no such member");
        next->configuration.members[member - configuration->members].rank = change->rank;
    }
    if (change->quorums[0] != '\0' && !choose_quorums(r, change->quorums, next, why))
        return false;
    if (!engine->electors_meet ||
        quorum_phase1_meets(&configuration->quorums, configuration->count))
        return true;
    return text_fail(
        why, "%s needs quorums of which any two that elect a leader have a member in common",
        engine->name);
}

bool replica_change(struct replica *r, struct request *request, const struct replica_change *change,
                    struct text *why)
{
    struct era next = *machine_era(r->machine);
    if (!choose(r, change, &next, why))
        return false;
    /* It was looked at elsewhere, and this member may lag: its own members would come back. */
    if (change->era != 0 && change->era != next.number)
        request_refuse(request, REFUSAL_ERA_OVER);
    else
        change_propose(r, request, &next, NULL);
    return true;
}

/* --- Changes that nobody asks for ------------------------------------------------------------- */

static bool can_return(const struct replica *r, struct era *next, uint32_t place)
{
    struct member *member = &next->configuration.members[place];
    member->start = metadata_of(r, member->node).start;
    return caught_up(r, member->node) && survives(r, next, (member_set)1 << place);
}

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
static void give_votes(struct replica *r, uint64_t now)
{
    struct changes *v = &r->changes;
    /* Where all others answer, a vote comes back sooner than this, and without a new era. */
    uint64_t patience = 2 * r->config.election_ns;
    const struct era *era = machine_era(r->machine);
    member_set voters = configuration_voters(&era->configuration);
    bool lost = false;
    if (replica_speaker(r) != r->self || now < v->propose_ns)
        return;
    for (uint32_t i = 0; i < era->configuration.count; i++) {
        const struct member *member = &era->configuration.members[i];
        struct era next = *era;
        bool returns =
            (voters >> i & 1) != 0 && standing_has_lost(r, member->node) && can_return(r, &next, i);
        lost |= returns;
        if ((returns && v->lost_ns != 0 && now - v->lost_ns >= patience) ||
            (member->awaits && draft_promote(r, &next, i) == REFUSAL_NONE)) {
            v->propose_ns = now + r->config.election_ns;
            v->lost_ns = 0;
            change_propose(r, NULL, &next, NULL);
            return;
        }
    }
    if (!lost)
        v->lost_ns = 0;
    else if (v->lost_ns == 0)
        v->lost_ns = now;
}

/* It founds a cluster in which it is to have a rank of its own. Others may change the cluster at
 * the same time, so it tries until it has it. */
static void ask_for_rank(struct replica *r, uint64_t now)
{
    struct era next = *machine_era(r->machine);
    int place = configuration_place(&next.configuration, r->self);
    r->changes.wants_rank = standing_is_new(r) || standing_votes(r); /* else it founds nothing */
    if (place < 0 || !standing_votes(r) || now < r->rank_ns || replica_proposer(r) == NODE_NONE)
        return;
    r->changes.wants_rank = next.configuration.members[place].rank != r->config.rank;
    if (!r->changes.wants_rank)
        return;
    r->rank_ns = now + r->config.election_ns;
    next.configuration.members[place].rank = r->config.rank;
    change_propose(r, NULL, &next, NULL);
}

void change_begin(struct replica *r)
{
    r->changes.wants_rank = r->config.ranked && standing_is_new(r);
}

void change_tick(struct replica *r, uint64_t now)
{
    level_tick(r);
    if (!members_outside(r))
        give_votes(r, now);
    if (r->changes.wants_rank)
        ask_for_rank(r, now);
}
