/* Who belongs to the cluster. The log decides (quorum/era.h); here a member finds its place in it,
 * tells the world whom to connect to, and proposes changes.
 *
 * A new member learns first: it is in no quorum. It gets its vote by another era, when it is at
 * most a window behind, so that writes never wait for it. A removed one stays until it holds an
 * entry of the era without it: what ended its own may be durable only here, until a quorum of the
 * others has voted; and who votes there has all the rest. */
#include "replica/internal.h"

#define STRANGER_NS (5 * SECOND)
#define CALLED_NS SECOND    /* until then it may just have started, and not be there yet */
#define PROMOTE_BEHIND 1000 /* slots that a member may lack to get its vote: a window */

/* --- Knowing --------------------------------------------------------------------------------- */

static const struct command_member *entry_of(const struct replica *r, uint64_t id)
{
    uint32_t count;
    const struct command_member *members = machine_members(r->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == id)
            return &members[i];
    }
    return NULL;
}

uint64_t members_id(const struct replica *r, uint16_t node)
{
    int place = configuration_place(&r->era.configuration, node);
    if (place >= 0)
        return r->era.configuration.members[place].id;
    place = configuration_place(&r->members.before, node);
    return place < 0 ? 0 : r->members.before.members[place].id;
}

struct bytes members_name(const struct replica *r, uint16_t node)
{
    const struct command_member *member = entry_of(r, members_id(r, node));
    const struct identity_member *known = identity_member(r->config.identity, node);
    if (member != NULL && member->name.size > 0)
        return member->name;
    return known != NULL ? bytes_text(known->name) : (struct bytes){0};
}

struct command_member members_known(const struct replica *r, const struct member *member)
{
    const struct command_member *told = entry_of(r, member->id);
    const struct identity_member *known = identity_member(r->config.identity, member->node);
    struct command_member found = {.id = member->id};
    if (told != NULL)
        found = *told;
    if (known == NULL || found.peer_urls_count > 0)
        return found;
    if (told == NULL)
        found.name = bytes_text(known->name);
    found.peer_urls_count = known->peer_urls_count;
    for (uint32_t u = 0; u < known->peer_urls_count; u++)
        found.peer_urls[u] = bytes_text(known->peer_urls[u]);
    return found;
}

struct command members_own(const struct replica *r)
{
    const struct identity_member *self =
        identity_member(r->config.identity, r->config.identity->self);
    struct command command = {.kind = COMMAND_MEMBER};
    command.member.id = self->id;
    command.member.name = bytes_text(self->name);
    for (uint32_t i = 0; i < r->config.client_urls_count && i < ADDRESSES_MAX; i++) {
        command.member.client_urls[i] = bytes_text(r->config.client_urls[i]);
        command.member.client_urls_count++;
    }
    return command;
}

void members_nudge(struct replica *r)
{
    struct command command = members_own(r);
    propose_internal(r, &command);
}

bool members_vote(const struct replica *r)
{
    const struct configuration *configuration = &r->era.configuration;
    int place = configuration_place(configuration, r->config.identity->self);
    return configuration_voters(configuration) >> place & 1;
}

bool replica_learns(const struct replica *r, uint64_t id)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    const struct member *member = configuration_member(configuration, id);
    return member != NULL && !member->awaits &&
           (configuration_voters(configuration) >> (member - configuration->members) & 1) == 0;
}

uint8_t replica_rank(const struct replica *r, uint64_t id)
{
    const struct member *member = configuration_member(&machine_era(r->machine)->configuration, id);
    return member == NULL ? RANK_USUAL : member->rank;
}

/* It was there, or was told to come, and the log says that it is not any more. */
static bool removed(const struct replica *r, uint16_t node)
{
    const struct era *era = machine_era(r->machine);
    return node <= era->node_last && configuration_place(&era->configuration, node) < 0;
}

bool members_outside(const struct replica *r)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    return configuration_place(configuration, r->config.identity->self) < 0;
}

/* --- The world ------------------------------------------------------------------------------- */

#define PEERS_MAX (2 * MEMBERS_MAX)

struct peers {
    char urls[PEERS_MAX][IDENTITY_URL_MAX];
    struct world_peer peers[PEERS_MAX];
    uint32_t count;
};

static void peers_add(const struct replica *r, struct peers *peers, uint16_t node, uint64_t id,
                      const char *known)
{
    const struct command_member *member = entry_of(r, id);
    struct bytes url = bytes_text(known);
    for (uint32_t i = 0; i < peers->count; i++) {
        if (peers->peers[i].node == node)
            return;
    }
    if (member != NULL && member->peer_urls_count > 0)
        url = member->peer_urls[0];
    if (node == r->config.identity->self || url.size == 0 || url.size >= IDENTITY_URL_MAX)
        return;
    char *copy = peers->urls[peers->count];
    memcpy(copy, url.data, url.size);
    copy[url.size] = '\0';
    peers->peers[peers->count++] =
        (struct world_peer){.node = node, .url = copy, .name = members_name(r, node)};
}

/* Members of this era; those that have just left, and may not know; and for one that comes, those
 * that it was told of. */
static void tell_world(struct replica *r)
{
    const struct identity *identity = r->config.identity;
    struct peers *peers = mem_zero(r->mem, sizeof *peers);
    const struct configuration *of[] = {&r->era.configuration, &r->members.before};
    for (uint32_t k = 0; k < 2; k++) {
        for (uint32_t i = 0; i < of[k]->count; i++) {
            const struct member *member = &of[k]->members[i];
            const struct identity_member *known = identity_member(identity, member->node);
            peers_add(r, peers, member->node, member->id,
                      known != NULL && known->peer_urls_count > 0 ? known->peer_urls[0] : "");
        }
    }
    for (uint32_t i = 0; i < identity->members_count; i++) {
        const struct identity_member *known = &identity->members[i];
        if (!removed(r, known->node) && known->peer_urls_count > 0)
            peers_add(r, peers, known->node, known->id, known->peer_urls[0]);
    }
    if (r->world->ops->set_peers != NULL)
        r->world->ops->set_peers(r->world, peers->peers, peers->count);
    mem_free(r->mem, peers, sizeof *peers);
}

/* Whoever left while he was away hears from nobody that the log has gone on, unless he speaks: any
 * message of this era has him ask for what he lacks. */
static void tell_era(struct replica *r, uint16_t to)
{
    replica_send(r, to, &(struct message){.kind = MESSAGE_ENGINE}, NULL);
}

/* Only what is chosen is exchanged with somebody of another time: whoever lags is served, and
 * whoever is ahead has what this one lacks. */
void members_on_stranger(struct replica *r, uint16_t from, const struct message *message,
                         struct blob *payload)
{
    switch (message->kind) {
    case MESSAGE_ENGINE:
    case MESSAGE_GREET:
        if (message->era > r->era.number)
            standing_on_elder(r);
        (void)eras_accept(r, from, message);
        if (message->era < r->era.number)
            tell_era(r, from);
        break;
    case MESSAGE_FORWARD:
    case MESSAGE_LEASE_ASK:
    case MESSAGE_LEASE_TELL:
    case MESSAGE_FULL:
    case MESSAGE_FOUNDING:
        break;
    default:
        catchup_on_message(r, from, message, payload);
        break;
    }
}

void members_on_greet(struct replica *r, uint16_t from, const struct message *message)
{
    bool first = metadata_met(r, from) != message->start;
    standing_on_greet(r, configuration_place(&r->era.configuration, from), message);
    if (first && members_outside(r)) /* now it has a link to here, and can answer */
        catchup_reaches(r, from);
}

void members_on_era(struct replica *r, const struct configuration *before)
{
    r->members.before = *before;
    r->members.strangers = 0; /* by place */
    space_on_era(r);
    ranks_on_era(r);
    metadata_move(r, before);
}

/* The machine that came with it counts changes anew. */
void members_on_snapshot(struct replica *r)
{
    r->members.told = 0;
}

/* --- Changing -------------------------------------------------------------------------------- */

/* A change as it is being thought out. */
struct draft {
    struct era next;
    struct command_member joins;
    bool joined;
};

static bool keeps_up(const struct engine_status *status, const struct engine_peer *peer)
{
    return peer->up && peer->delivered_upto + PROMOTE_BEHIND >= status->delivered_upto;
}

member_set members_heard(const struct replica *r, const struct configuration *configuration)
{
    struct engine_status status;
    member_set set = 0;
    r->ops->status(r->engine, &status);
    for (uint32_t i = 0; i < configuration->count; i++) {
        uint16_t node = configuration->members[i].node;
        bool up = node == r->config.identity->self && standing_votes(r);
        for (uint32_t p = 0; p < status.peers_count; p++)
            up |= status.peers[p].node == node && keeps_up(&status, &status.peers[p]) &&
                  standing_has_vote(r, node);
        set |= (member_set)up << i;
    }
    return set;
}

bool members_survive_without(const struct replica *r, const struct era *next, member_set but)
{
    const struct quorum_system *quorums = &next->configuration.quorums;
    member_set up = members_heard(r, &next->configuration) & ~but;
    return quorum_phase1(quorums, up) && quorum_phase2(quorums, up);
}

bool members_survive(const struct replica *r, const struct era *next)
{
    return members_survive_without(r, next, 0);
}

static bool by_majority(const struct configuration *configuration)
{
    member_set voters = configuration_voters(configuration);
    struct quorum_system majority = quorum_majority_of(voters);
    const struct quorum_system *quorums = &configuration->quorums;
    const struct quorum_node *node = &quorums->nodes[0];
    return quorums->count == 1 && node->kind == QUORUM_COUNT && node->set == voters &&
           node->threshold == majority.nodes[0].threshold;
}

static bool has_url(const struct command_member *member, struct bytes url)
{
    for (uint32_t i = 0; i < member->peer_urls_count; i++) {
        if (bytes_equal(member->peer_urls[i], url))
            return true;
    }
    return false;
}

static bool address_taken(const struct replica *r, const struct member_change *change)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    for (uint32_t i = 0; i < configuration->count; i++) {
        struct command_member member = members_known(r, &configuration->members[i]);
        for (uint32_t u = 0; member.id != change->id && u < change->peer_urls_count; u++) {
            if (has_url(&member, change->peer_urls[u]))
                return true;
        }
    }
    return false;
}

static void set_urls(struct command_member *member, const struct member_change *change)
{
    member->peer_urls_count = 0;
    for (uint32_t i = 0; i < change->peer_urls_count && i < ADDRESSES_MAX; i++)
        member->peer_urls[member->peer_urls_count++] = change->peer_urls[i];
}

static enum refusal draft_add(const struct replica *r, struct draft *draft,
                              const struct member_change *change)
{
    struct configuration *configuration = &draft->next.configuration;
    uint32_t learners = 0;
    uint32_t learners_max = r->config.learners_max != 0 ? r->config.learners_max : 1;
    for (uint32_t i = 0; i < configuration->count; i++)
        learners += replica_learns(r, configuration->members[i].id);
    if (address_taken(r, change))
        return REFUSAL_MEMBER_ADDRESS_TAKEN;
    if (change->verb == MEMBER_ADD_LEARNER && learners >= learners_max)
        return REFUSAL_MEMBER_TOO_MANY_LEARN;
    if (configuration->count >= MEMBERS_MAX - 1) /* who has left needs a place of its own */
        return REFUSAL_MEMBER_TOO_MANY;
    draft->joins = (struct command_member){.id = r->world->ops->random(r->world) | 1};
    set_urls(&draft->joins, change);
    draft->joined = true;
    configuration->members[configuration->count++] =
        (struct member){.id = draft->joins.id,
                        .node = ++draft->next.node_last,
                        .awaits = change->verb == MEMBER_ADD,
                        .rank = RANK_USUAL};
    return REFUSAL_NONE;
}

bool members_caught_up(const struct replica *r, uint16_t node)
{
    struct engine_status status;
    r->ops->status(r->engine, &status);
    for (uint32_t i = 0; i < status.peers_count; i++) {
        const struct engine_peer *peer = &status.peers[i];
        if (peer->node == node)
            return keeps_up(&status, peer) && metadata_met(r, node) != 0 &&
                   metadata_level(r, node) >= machine_era(r->machine)->level;
    }
    return false;
}

enum refusal members_promote(const struct replica *r, struct era *next, uint32_t place)
{
    struct configuration *configuration = &next->configuration;
    struct member *member = &configuration->members[place];
    member_set voters = configuration_voters(configuration);
    if (voters >> place & 1)
        return REFUSAL_MEMBER_VOTES;
    if (!by_majority(configuration))
        return REFUSAL_MEMBER_QUORUMS;
    if (!members_caught_up(r, member->node))
        return REFUSAL_MEMBER_BEHIND;
    member->awaits = false;
    member->start = metadata_met(r, member->node);
    configuration->quorums = quorum_majority_of(voters | (member_set)1 << place);
    /* It may be started again at the wrong moment, and then it votes when all others have answered:
     * nobody should have to wait for that. */
    member_set others = voters & ~members_heard(r, configuration);
    bool safe = others == 0 || members_survive_without(r, next, (member_set)1 << place);
    return safe ? REFUSAL_NONE : REFUSAL_MEMBER_UNHEALTHY;
}

static enum refusal draft_remove(const struct replica *r, struct draft *draft, uint32_t place)
{
    struct configuration *configuration = &draft->next.configuration;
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
    return !voted || members_survive(r, &draft->next) ? REFUSAL_NONE
                                                      : REFUSAL_MEMBER_NOT_ENOUGH_STARTED;
}

static enum refusal draft_change(const struct replica *r, struct draft *draft,
                                 const struct member_change *change)
{
    const struct configuration *configuration = &draft->next.configuration;
    if (change->verb == MEMBER_ADD || change->verb == MEMBER_ADD_LEARNER)
        return draft_add(r, draft, change);
    const struct member *member = configuration_member(configuration, change->id);
    if (member == NULL)
        return REFUSAL_MEMBER_NOT_FOUND;
    uint32_t place = (uint32_t)(member - configuration->members);
    return change->verb == MEMBER_PROMOTE ? members_promote(r, &draft->next, place)
                                          : draft_remove(r, draft, place);
}

/* Who leads goes on, unless it leaves: then somebody who is there. */
static void choose_first(const struct replica *r, struct era *next)
{
    member_set voters = configuration_voters(&next->configuration);
    member_set up = members_heard(r, &next->configuration) & voters;
    int leader = configuration_place(&next->configuration, r->leader);
    bool stays = leader >= 0 && (voters >> leader & 1) != 0;
    next->first = stays ? r->leader : ranks_highest(&next->configuration, up);
}

struct command members_propose(const struct replica *r, struct era *next)
{
    next->number++;
    next->round = r->ballot.round;
    choose_first(r, next);
    return (struct command){.kind = COMMAND_ERA, .era = {.next = next}};
}

static void update(struct replica *r, struct request *request, const struct member_change *change)
{
    const struct member *member =
        configuration_member(&machine_era(r->machine)->configuration, change->id);
    struct command command = {.kind = COMMAND_MEMBER};
    struct result refused = {.refusal = member == NULL ? REFUSAL_MEMBER_NOT_FOUND : REFUSAL_NONE};
    if (member != NULL && address_taken(r, change))
        refused.refusal = REFUSAL_MEMBER_ADDRESS_TAKEN;
    if (refused.refusal != REFUSAL_NONE) {
        request_finish(request, STATUS_OK, &refused);
        return;
    }
    command.member = members_known(r, member);
    set_urls(&command.member, change);
    replica_submit(r, request, &command);
}

void replica_change_member(struct replica *r, struct request *request,
                           const struct member_change *change)
{
    struct draft draft = {.next = *machine_era(r->machine)};
    if (change->verb == MEMBER_UPDATE) {
        update(r, request, change);
        return;
    }
    struct result refused = {.refusal = draft_change(r, &draft, change)};
    if (refused.refusal != REFUSAL_NONE) {
        request_finish(request, STATUS_OK, &refused);
        return;
    }
    struct command command = members_propose(r, &draft.next);
    command.era.joins = draft.joined ? &draft.joins : NULL;
    replica_submit(r, request, &command);
}

void replica_go_alone(struct replica *r, struct request *request)
{
    struct era next = *machine_era(r->machine);
    struct configuration *configuration = &next.configuration;
    int place = configuration_place(configuration, r->config.identity->self);
    ensure(r->config.alone);
    if (place < 0) {
        request_finish(request, STATUS_OK, &(struct result){.refusal = REFUSAL_MEMBER_NOT_FOUND});
        return;
    }
    if (znode_zxid(r->machine) != 0)
        propose_internal(r, &(struct command){.kind = COMMAND_ZNODE_LEAP, .znode = {.zxid = 0}});
    configuration->members[0] = configuration->members[place];
    configuration->members[0].awaits = false;
    configuration->count = 1;
    configuration->quorums = quorum_majority(1);
    struct command command = members_propose(r, &next);
    replica_submit(r, request, &command);
}

/* --- Introducing ----------------------------------------------------------------------------- */

static struct identity_member *place_for(struct identity *identity, uint16_t node)
{
    for (uint32_t i = 0; i < identity->members_count; i++) {
        if (identity->members[i].node == node)
            return &identity->members[i];
    }
    return identity->members_count == MEMBERS_MAX ? NULL
                                                  : &identity->members[identity->members_count++];
}

static void introduce(struct identity *identity, uint16_t node, const struct command_member *member)
{
    struct identity_member *known = place_for(identity, node);
    if (known == NULL)
        return;
    struct identity_member before = *known;
    *known = (struct identity_member){.id = member->id, .node = node};
    if (member->name.size == 0 && before.node == node) /* it has not published it yet */
        memcpy(known->name, before.name, sizeof before.name);
    if (member->name.size > 0 && member->name.size < IDENTITY_NAME_MAX)
        memcpy(known->name, member->name.data, member->name.size);
    for (uint32_t i = 0; i < member->peer_urls_count && i < IDENTITY_URLS_MAX; i++) {
        struct bytes url = member->peer_urls[i];
        if (url.size > 0 && url.size < IDENTITY_URL_MAX)
            memcpy(known->peer_urls[known->peer_urls_count++], url.data, url.size);
    }
}

/* The cluster as it is now, to somebody who knows nothing of it. Returns who has that address. */
static uint16_t describe(const struct replica *r, struct bytes url, struct identity *ret_identity)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    uint16_t found = NODE_NONE;
    *ret_identity = *r->config.identity;
    for (uint32_t i = ret_identity->founders; i < MEMBERS_MAX; i++)
        ret_identity->members[i] = (struct identity_member){0};
    ret_identity->members_count = ret_identity->founders;
    for (uint32_t i = 0; i < configuration->count; i++) {
        struct command_member member = members_known(r, &configuration->members[i]);
        introduce(ret_identity, configuration->members[i].node, &member);
        if (has_url(&member, url))
            found = configuration->members[i].node;
    }
    /* Learning the log anew, this member passes eras from before those who can teach it. */
    const struct identity *own = r->config.identity;
    for (uint32_t i = own->founders; i < own->members_count && !standing_votes(r); i++) {
        bool later = own->members[i].node > machine_era(r->machine)->node_last;
        struct identity_member *kept = later ? place_for(ret_identity, own->members[i].node) : NULL;
        if (kept != NULL)
            *kept = own->members[i];
    }
    return found;
}

enum status replica_introduce(const struct replica *r, struct bytes url,
                              struct identity *ret_identity)
{
    ret_identity->self = describe(r, url, ret_identity);
    ret_identity->disk = 0;
    ret_identity->log = r->world->ops->random(r->world) | 1; /* it begins nothing by itself */
    return ret_identity->self != NODE_NONE ? STATUS_OK : STATUS_NOT_FOUND;
}

bool members_on_question(struct replica *r, struct bytes url, struct buffer *answer)
{
    struct identity *found = mem_alloc(r->mem, sizeof *found);
    /* The flags of a new member tell it no generation, and are right in the first era otherwise. */
    bool told = machine_era(r->machine)->number > 1 || r->config.identity->generation != 0;
    bool known = r->started && told && replica_introduce(r, url, found) == STATUS_OK;
    size_t before = answer->size;
    uint8_t *at = known ? buffer_extend(answer, IDENTITY_SIZE_MAX) : NULL;
    if (at != NULL) {
        struct writer w = writer_of(at, IDENTITY_SIZE_MAX);
        known = identity_encode(&w, found);
        answer->size = before + writer_size(&w);
    }
    mem_free(r->mem, found, sizeof *found);
    return known && at != NULL;
}

/* --- Time ------------------------------------------------------------------------------------ */

static void leave(struct replica *r)
{
    if (r->members.left)
        return;
    r->members.left = true;
    replica_log(r, LOG_WARN, "this member was removed from the cluster", "");
    if (r->config.on_removed != NULL)
        r->config.on_removed(r->config.owner);
}

/* One that lags may not know it yet. But if so many say so for so long that they decide without
 * this member, they have gone on without it while it was away. So they have if it knows that it was
 * removed, and waits for an entry of the era without it: that one is over too. */
void members_on_unknown(struct replica *r, uint16_t node)
{
    struct members *m = &r->members;
    int place = configuration_place(&r->era.configuration, node);
    bool comes = members_outside(r) && !removed(r, r->config.identity->self);
    if (place < 0 || comes || !r->started || r->failed || metadata_met(r, node) == 0)
        return; /* he may lag, and not know yet that this member comes */
    if (m->strangers == 0)
        m->strangers_ns = replica_clock(r);
    m->strangers |= (member_set)1 << place;
    if (replica_clock(r) - m->strangers_ns >= STRANGER_NS &&
        quorum_phase1(&r->era.configuration.quorums, m->strangers) &&
        quorum_phase2(&r->era.configuration.quorums, m->strangers))
        leave(r);
}

void members_on_peer(struct replica *r)
{
    r->members.strangers = 0;
}

#define JOIN_ANEW                                                                                  \
    "an empty data directory, a running member in --initial-cluster, and --initial-cluster-state " \
    "existing"

const char members_forgotten[] = "another member of this cluster calls, so it exists, and this one "
                                 "has lost its data: start it with " JOIN_ANEW;

/* Somebody calls who has a number that this member's log has not given yet. Usually it lags, and
 * learns of the caller from those that it knows; but they may all have left. And nothing is decided
 * without a member that decides alone, so that one has forgotten: its directory is new, or a copy
 * from before. No member ends for it when it has data, for anybody can call. */
void members_on_caller(struct replica *r, uint16_t node)
{
    struct members *m = &r->members;
    uint64_t now = replica_clock(r);
    bool alone = r->era.configuration.count == 1;
    bool stranded = r->leaderless_since != 0 && now - r->leaderless_since >= STRANGER_NS;
    if (!r->started || r->failed || !(alone || stranded) || node <= r->era.node_last)
        return;
    if (alone && standing_is_new(r)) {
        replica_fail(r, members_forgotten);
        return;
    }
    if (m->called_ns == 0)
        m->called_ns = now;
    if (now - m->called_ns < CALLED_NS || now < m->complain_ns)
        return;
    m->complain_ns = now + STRANGER_NS;
    replica_log(r, LOG_ERROR,
                alone ? "a member calls that this one has never heard of: if members were added to "
                        "this cluster, this data directory is an old copy, and this member decides "
                        "apart from the others; stop it, and start it with " JOIN_ANEW
                      : "a member calls that this one has never heard of, and it finds no leader: "
                        "if the cluster serves, and all members that this one knew were removed "
                        "while it was away, stop it, and start it with " JOIN_ANEW,
                "");
}

/* The next one behind `after` that this member has ever heard of, round and round. */
static uint16_t next_known(const struct replica *r, uint16_t after)
{
    const struct identity *identity = r->config.identity;
    uint32_t last = r->era.node_last;
    for (uint32_t i = 0; i < identity->members_count; i++)
        last = identity->members[i].node > last ? identity->members[i].node : last;
    for (uint32_t i = 1; i <= last; i++) {
        uint16_t node = (uint16_t)((after + i - 1) % last + 1);
        bool known = configuration_place(&r->era.configuration, node) >= 0;
        if (node != identity->self && (known || identity_member(identity, node) != NULL))
            return node;
    }
    return NODE_NONE;
}

/* This member is not in its era: not yet, or no more. Nobody sends to it, so it asks. */
static void ask_around(struct replica *r)
{
    struct members *m = &r->members;
    if (removed(r, r->config.identity->self) && machine_slot(r->machine) > r->era.slot)
        leave(r);
    if (m->left || catchup_fetches(r))
        return;
    m->asked = next_known(r, m->asked);
    catchup_from(r, m->asked, machine_slot(r->machine) + 1);
}

static void on_remembered(void *owner, enum status status)
{
    struct replica *r = owner;
    r->members.remembers = false;
    r->members.told = 0; /* something may have changed since */
    if (status != STATUS_OK && !r->failed)
        replica_log(r, LOG_WARN,
                    "cannot write the file \"identity\" in the data directory; that is tried again "
                    "when members change",
                    "");
}

/* If the log and all snapshots are lost some day, this member still knows whom to learn from. Its
 * own name it knows before the log does. */
static void remember(struct replica *r)
{
    struct identity *identity = r->config.identity;
    const struct identity_member *self = identity_member(identity, identity->self);
    if (members_outside(r))
        return;
    struct identity *now = mem_alloc(r->mem, sizeof *now);
    (void)describe(r, (struct bytes){0}, now);
    struct identity_member *own = place_for(now, self->node);
    if (own != NULL)
        memcpy(own->name, self->name, sizeof self->name);
    now->self = identity->self;
    now->disk = identity->disk;
    now->log = identity->log;
    if (own != NULL && !identity_equal(now, identity)) {
        *identity = *now;
        r->members.remembers = true;
        identity_write_later(r->world, r->mem, identity, on_remembered, r);
    }
    mem_free(r->mem, now, sizeof *now);
}

/* An update of this member's addresses repeats its name and its addresses for clients as they were
 * known when it was asked for, and may have been applied after newer ones. */
static bool is_overwritten(const struct replica *r)
{
    const struct command_member own = members_own(r).member;
    const struct command_member *told = entry_of(r, own.id);
    if (!r->ready_told || told == NULL || members_outside(r))
        return false;
    bool same =
        bytes_equal(told->name, own.name) && told->client_urls_count == own.client_urls_count;
    for (uint32_t i = 0; same && i < own.client_urls_count; i++)
        same = bytes_equal(told->client_urls[i], own.client_urls[i]);
    return !same;
}

void members_tick(struct replica *r, uint64_t now)
{
    struct members *m = &r->members;
    uint64_t changes = machine_members_changes(r->machine) + 1;
    if (m->told != changes || m->told_era != r->era.number) {
        m->told = changes;
        m->told_era = r->era.number;
        tell_world(r);
        if (is_overwritten(r))
            members_nudge(r);
        if (r->era.number > 1 && !m->remembers)
            remember(r);
    }
    if (now < m->tick_ns)
        return;
    m->tick_ns = now + r->config.heartbeat_ns;
    if (members_outside(r))
        ask_around(r);
    else
        votes_tick(r, now);
    ranks_tick(r, now);
}

uint64_t members_wake(const struct replica *r)
{
    return members_outside(r) && !r->members.left ? r->members.tick_ns : TIME_NEVER;
}
