/* Who belongs to the cluster. The log decides (quorum/quorum.h); here a member finds its place in
 * it, tells the world whom to connect to, and introduces newcomers.
 *
 * A removed member stays until it holds an
 * entry of the era without it: what ended its own may be durable only here, until a quorum of the
 * others has voted; and who votes there has all the rest. */
#include "replica/internal.h"

#define STRANGER_NS (5 * SECOND)
#define CALLED_NS SECOND /* until then it may just have started, and not be there yet */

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

int members_place(const struct replica *r, uint16_t node)
{
    return configuration_place(&r->era.configuration, node);
}

uint64_t members_id(const struct replica *r, uint16_t node)
{
    int place = members_place(r, node);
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

void members_names(const struct replica *r, member_set whom, struct text *names)
{
    for (; whom != 0; whom &= whom - 1) {
        text_bytes(names,
                   members_name(r, r->era.configuration.members[__builtin_ctzll(whom)].node));
        text_add(names, (whom & (whom - 1)) != 0 ? ", " : "");
    }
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
    const struct identity_member *self = identity_member(r->config.identity, r->self);
    struct command command = {COMMAND_MEMBER,
                              .member = {.id = self->id, .name = bytes_text(self->name)}};
    command.member.client_urls_count =
        (uint32_t)min_u64(r->config.client_urls_count, ADDRESSES_MAX);
    for (uint32_t i = 0; i < command.member.client_urls_count; i++)
        command.member.client_urls[i] = bytes_text(r->config.client_urls[i]);
    return command;
}

void members_nudge(struct replica *r)
{
    struct command command = members_own(r);
    replica_propose(r, &command);
}

bool members_vote(const struct replica *r)
{
    return configuration_voters(&r->era.configuration) >> members_place(r, r->self) & 1;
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

bool members_removed(const struct replica *r, uint16_t node)
{
    const struct era *era = machine_era(r->machine);
    return node <= era->node_last && configuration_place(&era->configuration, node) < 0;
}

bool members_outside(const struct replica *r)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    return configuration_place(configuration, r->self) < 0;
}

/* --- The world ------------------------------------------------------------------------------- */

#define PEERS_MAX (3 * MEMBERS_MAX + DISCOVERY_HINTS_MAX)

struct peers {
    char urls[PEERS_MAX][IDENTITY_URL_MAX];
    struct world_peer peers[PEERS_MAX];
    uint32_t count;
};

static void peers_add(const struct replica *r, struct peers *peers, const struct member *member)
{
    struct command_member known = members_known(r, member);
    struct bytes url = known.peer_urls_count > 0 ? known.peer_urls[0] : BYTES_EMPTY;
    for (uint32_t i = 0; i < peers->count; i++) {
        if (peers->peers[i].node == member->node)
            return;
    }
    char *copy = peers->urls[peers->count];
    if (member->node != r->self && url.size > 0 && bytes_to_string(url, copy, IDENTITY_URL_MAX))
        peers->peers[peers->count++] = (struct world_peer){
            .node = member->node, .url = copy, .name = members_name(r, member->node)};
}

/* Members of this era; those that have just left, and may not know; and for one that comes, those
 * that it was told of. */
static void tell_world(struct replica *r)
{
    const struct identity *identity = r->config.identity;
    struct peers *peers = mem_zero(r->mem, sizeof *peers);
    const struct hint *hints;
    uint32_t hints_count = discovery_hints(r, &hints);
    for (uint32_t i = 0; i < hints_count; i++)
        peers->peers[peers->count++] = (struct world_peer){
            .node = hints[i].node, .url = hints[i].url, .name = members_name(r, hints[i].node)};
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        peers_add(r, peers, &r->era.configuration.members[i]);
    for (uint32_t i = 0; i < r->members.before.count; i++)
        peers_add(r, peers, &r->members.before.members[i]);
    for (uint32_t i = 0; i < identity->members_count; i++) {
        const struct identity_member *known = &identity->members[i];
        if (!members_removed(r, known->node) && known->peer_urls_count > 0)
            peers_add(r, peers, &(struct member){.id = known->id, .node = known->node});
    }
    if (r->world->ops->set_peers != NULL)
        r->world->ops->set_peers(r->world, peers->peers, peers->count);
    mem_free(r->mem, peers, sizeof *peers);
}

/* Only what is chosen is exchanged with somebody of another time: whoever lags is served, and
 * whoever is ahead has what this one lacks. */
void members_on_stranger(struct replica *r, uint16_t from, const struct message *message,
                         struct blob *payload)
{
    if (message->kind != MESSAGE_ENGINE && message->kind != MESSAGE_GREET) {
        catchup_on_message(r, from, message, payload);
        return;
    }
    (void)eras_accept(r, from, message);
    /* Whoever left while he was away hears from nobody that the log has gone on, unless he speaks:
     * any message of this era has him ask for what he lacks. */
    if (message->era < r->era.number)
        replica_send(r, from, &(struct message){.kind = MESSAGE_ENGINE}, NULL);
}

void members_on_era(struct replica *r, const struct configuration *before)
{
    r->members.before = *before;
    r->members.strangers = 0; /* by place */
    space_on_era(r);
    handover_on_era(r);
    metadata_move(r, before);
}

/* The machine that came with it counts changes anew. */
void members_on_snapshot(struct replica *r)
{
    r->members.told = 0;
}

void members_redial(struct replica *r)
{
    r->members.told = 0;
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

const struct member *members_at(const struct replica *r, struct bytes url, uint64_t but)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    for (uint32_t i = configuration->count; i-- > 0;) {
        struct command_member known = members_known(r, &configuration->members[i]);
        for (uint32_t u = 0; known.id != but && u < known.peer_urls_count; u++) {
            if (bytes_equal(known.peer_urls[u], url))
                return &configuration->members[i];
        }
    }
    return NULL;
}

/* The cluster as it is now, to somebody who knows nothing of it. */
static void describe(const struct replica *r, struct identity *ret_identity)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    *ret_identity = *r->config.identity;
    for (uint32_t i = ret_identity->founders; i < MEMBERS_MAX; i++)
        ret_identity->members[i] = (struct identity_member){0};
    ret_identity->members_count = ret_identity->founders;
    for (uint32_t i = 0; i < configuration->count; i++) {
        struct command_member member = members_known(r, &configuration->members[i]);
        introduce(ret_identity, configuration->members[i].node, &member);
    }
    /* Learning the log anew, this member passes eras from before those who can teach it. */
    const struct identity *own = r->config.identity;
    for (uint32_t i = own->founders; i < own->members_count && !standing_votes(r); i++) {
        bool later = own->members[i].node > machine_era(r->machine)->node_last;
        struct identity_member *kept = later ? place_for(ret_identity, own->members[i].node) : NULL;
        if (kept != NULL)
            *kept = own->members[i];
    }
}

enum status replica_introduce(const struct replica *r, struct bytes url,
                              struct identity *ret_identity)
{
    const struct member *member = members_at(r, url, 0);
    describe(r, ret_identity);
    ret_identity->self = member != NULL ? member->node : NODE_NONE;
    ret_identity->disk = 0;
    ret_identity->log = r->world->ops->random(r->world) | 1; /* it begins nothing by itself */
    return ret_identity->self != NODE_NONE ? STATUS_OK : STATUS_NOT_FOUND;
}

/* Does the cluster still have the members and addresses with which it was bootstrapped? In the
 * first configuration only `member update` puts peer addresses into the log. */
static bool as_bootstrapped(const struct replica *r)
{
    uint32_t count;
    const struct command_member *members = machine_members(r->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].peer_urls_count > 0)
            return false;
    }
    return machine_era(r->machine)->number == 1;
}

static bool answer_url(const struct replica *r, struct bytes name, struct buffer *answer)
{
    const struct configuration *configuration = &machine_era(r->machine)->configuration;
    for (uint32_t i = configuration->count; i-- > 0;) {
        struct command_member known = members_known(r, &configuration->members[i]);
        if (known.peer_urls_count > 0 && bytes_equal(known.name, name)) {
            buffer_append(answer, known.peer_urls[0]);
            return true;
        }
    }
    return false;
}

bool members_on_question(void *owner, struct bytes url, struct buffer *answer)
{
    struct replica *r = owner;
    if (url.size > 1 && url.data[0] == QUESTION_BY_NAME)
        return answer_url(r, bytes_from(url, 1), answer);
    struct identity *found = mem_alloc(r->mem, sizeof *found);
    const struct member *asker = members_at(r, url, 0);
    /* An initial member that starts for the first time gets no answer: it bootstraps from its
     * flags. One that has had a vote has lost its disk, and may start with state "existing". */
    bool told = !as_bootstrapped(r) || r->config.identity->generation != 0 ||
                (asker != NULL && metadata_of(r, asker->node).voted != 0);
    bool known = r->started && told && replica_introduce(r, url, found) == STATUS_OK;
    known = known && identity_encode(answer, found);
    mem_free(r->mem, found, sizeof *found);
    return known;
}

/* --- Time ------------------------------------------------------------------------------------ */

static void leave(struct replica *r)
{
    /* A replacement that was told the identity of its predecessor needs time to find that out. */
    if (r->members.leave_ns == 0)
        r->members.leave_ns = replica_now(r) + STRANGER_NS;
    if (r->members.left || (discovery_may_rejoin(r) && replica_now(r) < r->members.leave_ns))
        return;
    r->members.left = true;
    replica_log(r, LOG_WARN, "this member was removed from the cluster");
    if (r->config.on_removed != NULL)
        r->config.on_removed(r->config.owner);
}

/* One that lags may not know it yet. But if so many say so for so long that they decide without
 * this member, they have gone on without it while it was away. So they have if it knows that it was
 * removed, and waits for an entry of the era without it: that one is over too. */
void members_on_unknown(void *owner, uint16_t node)
{
    struct replica *r = owner;
    struct members *m = &r->members;
    int place = members_place(r, node);
    bool comes = members_outside(r) && !members_removed(r, r->self);
    if (place < 0 || comes || !r->started || r->failed || metadata_of(r, node).start == 0)
        return; /* he may lag, and not know yet that this member comes */
    if (m->strangers == 0)
        m->strangers_ns = replica_now(r);
    m->strangers |= (member_set)1 << place;
    if (replica_now(r) - m->strangers_ns >= STRANGER_NS &&
        quorum_suffices(&r->era.configuration.quorums, m->strangers))
        leave(r);
}

void members_on_peer(struct replica *r)
{
    r->members.strangers = 0;
}

const char members_forgotten[] =
    "another member of this cluster calls, so it exists, and this one has lost its data: start it "
    "with an empty data directory, a running member in --initial-cluster, and "
    "--initial-cluster-state existing";

/* A process calls with a node number that this member's log has not assigned. Usually this member
 * lags, and learns of the caller from its peers or by discovery. If the calls continue, it either
 * knows no current address or runs on an old copy. It never ends for that while it has data,
 * because any process can call. */
void members_on_caller(void *owner, uint16_t node)
{
    struct replica *r = owner;
    struct members *m = &r->members;
    uint64_t now = replica_now(r);
    bool alone = r->era.configuration.count == 1;
    if (!r->started || r->failed || node <= r->era.node_last)
        return;
    if (alone && standing_is_new(r)) {
        replica_fail(r, members_forgotten);
        return;
    }
    if (!discovery_called(r))
        m->called_ns = now;
    discovery_on_caller(r, node);
    if (now - m->called_ns < (alone ? CALLED_NS : STRANGER_NS) || catchup_receives(r) ||
        !time_for(&m->complain_ns, now, COMPLAINT_NS))
        return;
    replica_log(r, LOG_ERROR,
                r->leader != NODE_NONE
                    ? "a member calls that this one has never heard of: if this member does not "
                      "catch up, its data directory is an old copy and it serves a different "
                      "history; keep this directory, and only if other members serve this cluster, "
                      "join them with a new --data-dir, one of them in --initial-cluster, and "
                      "--initial-cluster-state existing"
                    : "a member calls that this one has never heard of, and there is no leader: "
                      "restart this member with the current peer addresses in --initial-cluster, "
                      "and keep its data directory");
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
        bool known = members_place(r, node) >= 0;
        if (node != identity->self && (known || identity_member(identity, node) != NULL))
            return node;
    }
    return NODE_NONE;
}

/* This member is not in its era: not yet, or no more. Nobody sends to it, so it asks. */
static void ask_around(struct replica *r)
{
    struct members *m = &r->members;
    if (members_removed(r, r->self) && machine_slot(r->machine) > r->era.slot)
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
                    "when members change");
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
    describe(r, now);
    struct identity_member *own = place_for(now, self->node);
    if (own != NULL)
        memcpy(own->name, self->name, sizeof self->name);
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
        if (!as_bootstrapped(r) && !m->remembers)
            remember(r);
    }
    if (!time_for(&m->tick_ns, now, r->config.heartbeat_ns))
        return;
    if (members_outside(r))
        ask_around(r);
    change_tick(r, now);
    handover_by_rank(r, now);
}

uint64_t members_wake(const struct replica *r)
{
    return members_outside(r) && !r->members.left ? r->members.tick_ns : TIME_NEVER;
}
