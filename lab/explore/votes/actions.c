/* What can happen in the model (model.h), and what must hold afterwards. A fault is possible only
 * within the assumptions that doc/operations/disks.md states. */
#include "explore/votes/model.h"

#define IMAGE MODEL_MEMBERS

static bool has(uint32_t set, uint32_t index)
{
    return (set >> index & 1) != 0;
}

static bool is_majority(uint32_t set, uint32_t of)
{
    return (set & ~of) == 0 && 2 * __builtin_popcount(set) > __builtin_popcount(of);
}

static uint32_t voters_of(const struct model *x, uint32_t index)
{
    return x->scenario->voters[votes_era(x, index) - 1];
}

static bool is_reconfigured(const struct model *x)
{
    return x->scenario->voters[1] != 0 && x->state.ledger.chosen[1] != 0;
}

/* A member refuses one whose removal it has applied. */
static bool are_linked(const struct model *x, uint32_t a, uint32_t b)
{
    uint32_t removed = x->scenario->removed;
    return a != b && a < MODEL_MEMBERS && b < MODEL_MEMBERS &&
           !(has(removed, a) && votes_era(x, b) == 2) && !(has(removed, b) && votes_era(x, a) == 2);
}

static void require(struct model *x, bool holds, const char *violation)
{
    if (!holds && x->violation == NULL)
        x->violation = violation;
}

/* Only the first member is ever copied, so no other log's length matters. */
static void append(struct model *x, uint32_t index)
{
    if (index == 0 && has(x->scenario->actions, MODEL_IMAGE))
        x->state.members[0].records++;
}

/* --- Consensus ------------------------------------------------------------------------------- */

static bool is_permitted(const struct model *x, uint32_t index)
{
    return !x->scenario->joins || x->state.members[index].asked || votes_has_state(x, index);
}

/* A majority may bootstrap without the others. A second bootstrap by members that have never heard
 * of the first is outside the assumptions. */
static bool bootstrap(struct model *x, uint32_t index, uint32_t set)
{
    uint8_t disks[MODEL_MEMBERS] = {0};
    bool heard = false;
    bool permitted = true;
    if (!has(set, index) || !is_majority(set, x->scenario->voters[0]))
        return false;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        const struct model_member *m = &x->state.members[i];
        if (has(set, i) && !vote_may_bootstrap(m->vote))
            return false;
        permitted &= !has(set, i) || is_permitted(x, i);
        heard |= has(set, i) && m->heard;
        disks[i] = has(set, i) ? m->disk : 0;
    }
    require(x, !heard, "a member that has heard of its cluster bootstraps a second one");
    require(x, permitted, "a member creates a cluster without a request");
    if (x->state.ledger.bootstrapped)
        return heard || !permitted;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        x->state.members[i].sound = has(set, i);
    x->state.ledger.bootstrapped = true;
    votes_adopt(x, index, disks);
    return true;
}

static void require_chosen(struct model *x, uint8_t slot, uint8_t value)
{
    uint8_t chosen = x->state.ledger.chosen[slot];
    require(x, chosen == 0 || chosen == value, "an acknowledged write is lost");
}

/* The next configuration gives its vote to a new voter, or else to one that has lost it. */
static void draft(struct model *x, uint32_t index, uint8_t value)
{
    const struct model_member *m = &x->state.members[index];
    const uint8_t *voters = x->scenario->voters;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        bool lost = x->state.members[i].vote.status == VOTER_LOST && voters[0] == voters[1];
        if (i != index && has(voters[1], i) && (lost || !has(voters[0], i))) {
            x->state.ledger.grantee[value] = (uint8_t)i;
            x->state.ledger.named[value] = m->met[i].incarnation;
        }
    }
}

static bool may_ask(struct model *x, uint32_t index, uint32_t other)
{
    return votes_can_vote(x, other) && votes_era(x, other) == votes_era(x, index) &&
           (other == index || (are_linked(x, index, other) && votes_exchange(x, index, other)));
}

static bool elect(struct model *x, uint32_t index, uint32_t set)
{
    struct model_member *leader = &x->state.members[index];
    uint32_t voters = voters_of(x, index);
    uint8_t slot = votes_era(x, index);
    uint8_t ballot = (uint8_t)(x->state.ledger.elections + 1);
    uint8_t highest = 0;
    if (ballot > x->scenario->elections || !has(set, index) || !is_majority(set, voters) ||
        __builtin_popcount(set) > __builtin_popcount(voters) / 2 + 1)
        return false;
    leader->proposal = ballot;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        struct model_member *m = &x->state.members[i];
        if (!has(set, i))
            continue;
        if (m->applied >= slot || !may_ask(x, index, i))
            return false;
        leader->proposal = m->accepted > highest ? m->value : leader->proposal;
        highest = m->accepted > highest ? m->accepted : highest;
    }
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        if (has(set, i)) {
            x->state.members[i].promised = ballot;
            append(x, i);
        }
    }
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) /* the replies carry the new log lengths */
        (void)(has(set, i) && may_ask(x, index, i));
    if (highest == 0 && slot == 1)
        draft(x, index, ballot);
    leader->leads = x->state.ledger.elections = ballot;
    require_chosen(x, slot, leader->proposal);
    return true;
}

/* The leader accepts first, so one further member completes a quorum. */
static bool accept(struct model *x, uint32_t index, uint32_t other)
{
    struct model_member *leader = &x->state.members[index];
    struct model_member *m = &x->state.members[other % MODEL_MEMBERS];
    uint8_t slot = votes_era(x, index);
    if (other >= MODEL_MEMBERS || leader->leads == 0 || m->promised > leader->leads ||
        (leader->accepted == leader->leads) == (other == index) || !may_ask(x, index, other))
        return false;
    m->promised = m->accepted = leader->leads;
    m->value = leader->proposal;
    append(x, other);
    (void)may_ask(x, index, other);
    if (is_majority(1U << index | 1U << other, voters_of(x, index))) {
        require_chosen(x, slot, leader->proposal);
        x->state.ledger.chosen[slot] = leader->proposal;
        x->state.ledger.chosen_in = leader->leads;
        append(x, index);
        votes_apply(x, index);
    }
    return true;
}

static bool learn(struct model *x, uint32_t index, uint32_t other)
{
    const struct model_member *m = &x->state.members[index];
    if (other >= MODEL_MEMBERS || vote_is_unused(m->vote) || m->abandoned || m->reverted ||
        m->vote.reverted || x->state.members[other].abandoned ||
        x->state.members[other].applied <= m->applied)
        return false;
    if (m->accepted == x->state.ledger.chosen_in) /* it then applies its own entry */
        require_chosen(x, votes_era(x, index), m->value);
    votes_apply(x, index);
    return true;
}

/* A peer says that another member has this member's address. That is true if it was removed. It is
 * misleading if the member was started at a former address, or if the peer is in another cluster.
 */
static bool answer(struct model *x, uint32_t index, bool foreign)
{
    const struct model_member *m = &x->state.members[index];
    bool has_state = votes_has_state(x, index);
    bool removed = x->scenario->joins && has(x->scenario->removed, index) && is_reconfigured(x);
    struct evidence evidence = {EVIDENCE_SUCCESSOR, .foreign = foreign, .has_state = has_state,
                                .removed = removed};
    bool replaced = (vote_next(m->vote, &evidence).effects & VOTE_REPLACE) != 0;
    require(x, !replaced || !m->restored_again, "a restore is undone");
    require(x, !replaced || removed || m->vote.status != VOTER_INTACT, "a voter discards its data");
    require(x, replaced || foreign || !removed, "a removed member does not join when it is added");
    require(x, !replaced || !foreign || !has_state,
            "a member discards its data for another cluster");
    require(x, replaced || has_state || m->vote.status == VOTER_INTACT,
            "an empty member does not join when it is added");
    return false;
}

/* --- Faults ---------------------------------------------------------------------------------- */

static void take_image(struct model *x, uint32_t index, bool is_disk)
{
    x->state.members[IMAGE] = x->state.members[index];
    x->state.ledger.image_of = (uint8_t)(index + 1);
    x->state.ledger.image_is_disk = is_disk;
}

/* Has every other voter seen a later state than the image can reach by itself? A member that was a
 * quorum alone has no such witness. */
static bool is_witnessed(const struct model *x, uint32_t index)
{
    const struct model_member *image = &x->state.members[IMAGE];
    uint64_t incarnation = votes_incarnation(image);
    uint64_t reach = image->records + (uint64_t)(image->leads != 0);
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        const struct peer_record *met = &x->state.members[i].met[index];
        bool longer = met->voted == incarnation && met->log > reach;
        if (i != index && met->voted <= incarnation && !longer)
            return false;
    }
    return x->scenario->voters[0] != 1U << index;
}

static bool restore(struct model *x, enum model_action action, uint32_t index)
{
    struct model_ledger *ledger = &x->state.ledger;
    if (ledger->image_of != index + 1 || ledger->image_is_disk != (action == MODEL_FIND_DISK) ||
        ((action == MODEL_RESTORE_VOLUME || action == MODEL_REVERT) && !is_witnessed(x, index)))
        return false;
    x->state.members[index] = x->state.members[IMAGE];
    x->state.members[index].copied |= action == MODEL_RESTORE_FILES;
    x->state.members[index].sound = false;
    memset(&x->state.members[IMAGE], 0, sizeof x->state.members[IMAGE]);
    ledger->image_of = 0;
    ledger->image_is_disk = false;
    struct model_member *m = &x->state.members[index];
    m->reverted = action == MODEL_REVERT;
    if (!m->reverted)
        votes_start(x, index, (struct evidence){0});
    else if (m->leads != 0 && m->proposal == m->leads && m->accepted != m->leads)
        m->proposal = MODEL_BALLOTS; /* another client's write */
    return true;
}

/* It starts with its bootstrap flags. If only the log is lost, the disk keeps its ID. Only with
 * the state `join` may the last trace of the bootstrap be erased. */
static bool erase(struct model *x, uint32_t index, bool keeps_id)
{
    struct model_member *m = &x->state.members[index];
    uint8_t disk = keeps_id ? m->disk : (uint8_t)(MODEL_MEMBERS + x->state.ledger.faults);
    if (!x->scenario->joins && !x->state.members[(index + 1) % MODEL_MEMBERS].knows_disks &&
        !x->state.members[(index + 2) % MODEL_MEMBERS].knows_disks)
        return false;
    if (has(x->scenario->actions, MODEL_FIND_DISK) && x->state.ledger.image_of == 0)
        take_image(x, index, true);
    votes_erase(x, index, disk, !keeps_id && has(x->scenario->voters[0], index));
    return true;
}

/* If the bootstrap has skipped the member, only a peer that has seen it vote can tell this restore
 * from the first one. */
static bool restore_backup(struct model *x, uint32_t index)
{
    struct model_member *m = &x->state.members[index];
    bool witnessed = true;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        witnessed &= i == index || x->state.members[i].met[index].voted != 0;
    if (!m->sound && !witnessed)
        return false;
    memset(m, 0, sizeof *m);
    m->disk = (uint8_t)(MODEL_MEMBERS + x->state.ledger.faults);
    m->restored_again = true;
    votes_start(x, index, (struct evidence){.first = true});
    return true;
}

/* If all members have the same role, it does not matter which one a fault strikes first. */
static bool may_strike(const struct model *x, uint32_t index)
{
    const struct scenario *scenario = x->scenario;
    bool symmetric = scenario->voters[0] == MODEL_ALL && scenario->removed == 0;
    return !symmetric || index <= x->state.ledger.faults + (uint32_t)x->state.ledger.image_of;
}

static bool strike(struct model *x, enum model_action action, uint32_t index)
{
    struct model_member *m = &x->state.members[index];
    if (action == MODEL_WIPE || action == MODEL_LOSE_LOG)
        return erase(x, index, action == MODEL_LOSE_LOG);
    if (action == MODEL_RESTORE_BACKUP)
        return restore_backup(x, index);
    if (action == MODEL_CRASH_LOOP) {
        for (uint32_t i = 0; i <= INCARNATIONS_MAX; i++)
            votes_start(x, index, (struct evidence){0});
        return true;
    }
    if (action == MODEL_LOSE_SNAPSHOT) {
        m->applied = m->promised = m->accepted = m->value = 0;
        votes_start(x, index, (struct evidence){.gap = true});
    } else if (action == MODEL_MOVE) {
        m->copied = true;
        votes_start(x, index, (struct evidence){0});
    } else if (action == MODEL_OUTVOTE) {
        m->abandoned = true;
        votes_report(x, index, (struct evidence){.kind = EVIDENCE_OUTVOTED}, 0);
    } else {
        return restore(x, action, index);
    }
    m->sound = false;
    return true;
}

/* --- Steps ----------------------------------------------------------------------------------- */

static bool perform(struct model *x, enum model_action action, uint32_t index, uint32_t argument)
{
    struct model_ledger *ledger = &x->state.ledger;
    if (action >= MODEL_HEAR && !has(x->scenario->actions, action))
        return false;
    switch (action) {
    case MODEL_HANDSHAKE:
        if (!are_linked(x, index, argument))
            return false;
        votes_handshake(x, index, argument);
        return true;
    case MODEL_LEARN:
        return learn(x, index, argument);
    case MODEL_BOOTSTRAP:
        return bootstrap(x, index, argument);
    case MODEL_ELECT:
        return elect(x, index, argument);
    case MODEL_ACCEPT:
        return accept(x, index, argument);
    case MODEL_HEAR:
        if (!ledger->bootstrapped)
            return false;
        x->state.members[index].heard = true;
        votes_report(x, index, (struct evidence){.kind = EVIDENCE_CLUSTER_SIGN}, 0);
        if (x->scenario->restored && is_reconfigured(x)) /* by a member that it does not know */
            votes_report(x, index, (struct evidence){.kind = EVIDENCE_CLUSTER_PROOF}, 0);
        return true;
    case MODEL_ANSWER:
        return answer(x, index, false) || answer(x, index, true);
    case MODEL_REQUEST:
        x->state.members[index].asked = x->state.members[index].vote.status == VOTER_NEW;
        votes_report(x, index, (struct evidence){.kind = EVIDENCE_REQUEST}, 0);
        return true;
    case MODEL_IMAGE:
        if (index != 0 || ledger->image_of != 0 || ledger->faults > 0)
            return false;
        take_image(x, index, false);
        return true;
    case MODEL_RESTART:
        if (ledger->restarts++ == x->scenario->restarts)
            return false;
        votes_start(x, index, (struct evidence){0});
        return true;
    default:
        return may_strike(x, index) && ledger->faults++ < x->scenario->faults &&
               strike(x, action, index);
    }
}

bool votes_act(struct model *x, enum model_action action, uint32_t index, uint32_t argument)
{
    if (!perform(x, action, index, argument))
        return false;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        const struct model_member *m = &x->state.members[i];
        require(x, !m->sound || m->vote.status != VOTER_LOST,
                "a member that has lost nothing loses its vote");
        require(x,
                m->vote.status != VOTER_NEW || !is_permitted(x, i) || vote_may_bootstrap(m->vote),
                "a member that was asked or restored refuses to bootstrap");
        require(x, !m->restored_again || vote_is_unused(m->vote), "a restore is undone");
        require(x, !m->vote.refuses || m->restored_again, "a late member of a restore is refused");
        require(x, !m->abandoned || !votes_can_vote(x, i), "an abandoned history votes again");
    }
    return true;
}

void votes_check_settled(struct model *x)
{
    uint32_t voters = x->scenario->voters[is_reconfigured(x)];
    uint32_t sound = 0;
    bool undecided = false;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        const struct model_member *m = &x->state.members[i];
        sound |= (uint32_t)(m->sound && m->knows_disks && has(voters, i)) << i;
        undecided |= m->accepted != 0 && m->applied < votes_era(x, i);
    }
    for (uint32_t i = 0; i < MODEL_MEMBERS && is_majority(sound, voters); i++) {
        const struct model_member *m = &x->state.members[i];
        require(x, !m->restored_again || m->vote.refuses, "a repeated restore goes unreported");
        bool recovers = has(voters, i) && !undecided && !m->abandoned && !m->restored_again;
        bool works = true;
        for (uint32_t other = 0; other < MODEL_MEMBERS; other++)
            works &= !has(sound, other) || may_ask(x, other, i);
        require(x, works || !has(sound, i), "a majority that has lost nothing has no quorum");
        require(x, works || !recovers, "a member never recovers its vote from an intact majority");
    }
}

void votes_begin(struct model *x, const struct scenario *scenario)
{
    memset(x, 0, sizeof *x);
    x->scenario = scenario;
    for (uint32_t era = 0; era < 2 && scenario->voters[era] != 0; era++) {
        x->configurations[era].count = MODEL_MEMBERS;
        x->configurations[era].quorums = quorum_majority_of(scenario->voters[era]);
    }
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++) {
        x->state.members[i].disk = (uint8_t)(i + 1);
        votes_start(x, i, (struct evidence){.first = has(scenario->voters[0], i)});
    }
    if (scenario->fresh)
        return;
    for (uint32_t i = 0; i < MODEL_MEMBERS; i++)
        perform(x, MODEL_REQUEST, i, 0);
    bootstrap(x, 0, scenario->voters[0]);
    for (uint32_t i = 0; i < 4 * MODEL_MEMBERS * MODEL_MEMBERS; i++)
        perform(x, MODEL_HANDSHAKE, i / MODEL_MEMBERS % MODEL_MEMBERS, i % MODEL_MEMBERS);
    x->state.ledger.faults = scenario->wiped;
    if (scenario->wiped)
        erase(x, 0, false);
}
