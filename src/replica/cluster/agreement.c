/* How the members agree, as people read and choose it: the algorithm, and who must agree.
 *
 * A text of quorums speaks of those that vote. In a configuration there are others between them,
 * who learn: so the system is moved from the places of one to those of the other. */
#include "replica/internal.h"

#include "quorum/quorum_text.h"

struct voters {
    uint32_t count;
    const char *names[MEMBERS_MAX];
    uint8_t places[MEMBERS_MAX]; /* in the configuration */
    uint8_t among[MEMBERS_MAX];  /* by place in the configuration: which of the voters */
};

static void name_of(const struct replica *r, const struct member *member, char *room, size_t size)
{
    struct text name = text_of(room, size);
    struct bytes known = members_name(r, member->node);
    if (known.size > 0)
        text_bytes(&name, known);
    else
        text_hex(&name, member->id);
}

static void find_voters(const struct replica *r, const struct configuration *configuration,
                        struct replica_agreement *agreement, struct voters *ret_voters)
{
    member_set set = configuration_voters(configuration);
    *ret_voters = (struct voters){0};
    for (uint32_t i = 0; i < configuration->count; i++) {
        if ((set >> i & 1) == 0)
            continue;
        uint32_t k = ret_voters->count++;
        name_of(r, &configuration->members[i], agreement->names[k], sizeof agreement->names[k]);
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

/* --- Changing it ----------------------------------------------------------------------------- */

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
    if (members_survive(r, next))
        return true;
    text_add(why, "those of the members that are up and have caught up could not go on like that");
    return false;
}

static bool choose_rank(const struct replica_change *change, struct configuration *configuration)
{
    for (uint32_t i = 0; i < configuration->count; i++) {
        if (configuration->members[i].id != change->member)
            continue;
        configuration->members[i].rank = change->rank;
        return true;
    }
    return false;
}

/* A member that is known to have --read-mode local, or NODE_NONE. Safety does not rest on knowing:
 * with direct acknowledgements a leader gives no shares. */
static uint16_t local_reader(const struct replica *r)
{
    struct engine_status status;
    r->ops->status(r->engine, &status);
    for (uint32_t i = 0; i < status.peers_count; i++)
        if (status.peers[i].reads_locally)
            return status.peers[i].node;
    return r->config.local_reads ? r->config.identity->self : NODE_NONE;
}

static bool choose_acks(const struct replica *r, enum acks acks, const struct engine_ops *engine,
                        struct era *next, struct text *why)
{
    if (acks != ACKS_UNCHANGED)
        next->direct_acks = acks == ACKS_DIRECT;
    if (next->direct_acks && !engine->direct_acks) {
        text_add(why, engine->name);
        text_add(why, " has no direct acknowledgements; first: synod member ");
        text_add(why, acks == ACKS_DIRECT ? "engine multipaxos" : "acks leader");
        return false;
    }
    if (acks == ACKS_DIRECT && local_reader(r) != NODE_NONE) {
        text_add(why,
                 "direct acknowledgements do not go together with --read-mode local: first start ");
        text_bytes(why, members_name(r, local_reader(r)));
        text_add(why, " with another mode");
        return false;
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
    if (engine == NULL) {
        text_add(why, "there is no consensus engine of that name in this version");
        return false;
    }
    if (!choose_acks(r, change->acks, engine, next, why))
        return false;
    if (engine->id != next->engine && engine->level > next->level)
        next->level = engine->level;
    if (!level_known(r, next->level, why))
        return false;
    next->engine = engine->id;
    if (change->member != 0 && !choose_rank(change, &next->configuration)) {
        text_add(why, "there is no such member");
        return false;
    }
    if (change->quorums[0] != '\0' && !choose_quorums(r, change->quorums, next, why))
        return false;
    if (!engine->electors_meet ||
        quorum_phase1_meets(&configuration->quorums, configuration->count))
        return true;
    text_add(why, engine->name);
    text_add(why, " needs quorums of which any two that elect a leader have a member in common");
    return false;
}

/* Who leads now is the first to know that the era is over, and goes on leading. */
bool replica_change(struct replica *r, struct request *request, const struct replica_change *change,
                    struct text *why)
{
    struct era next = *machine_era(r->machine);
    if (!choose(r, change, &next, why))
        return false;
    /* It was looked at elsewhere, and this member may lag: its own members would come back. */
    if (change->era != 0 && change->era != next.number) {
        request_finish(request, STATUS_OK, &(struct result){.refusal = REFUSAL_ERA_OVER});
        return true;
    }
    struct command command = members_propose(r, &next);
    replica_submit(r, request, &command);
    return true;
}
