/* The model checker's cluster: which actions are enabled in a state, what they lead to, and which
 * invariants must hold. internal.h explains how states are represented.
 *
 * The network holds sent messages until they are delivered. A message that is never delivered
 * models a lost one. A message that is already in flight is not added again; LIMIT_DUPLICATES
 * bounds redeliveries.
 *
 * Invariant: every result of a step is recorded in the ledger in order, and the ledger never
 * forgets. */
#include "explore/internal.h"

#define PROMPT_MAX 64
#define SETTLE_ROUNDS 20

/* A state while an action changes it. */
struct change {
    struct explore_state *state;
    struct explore_ledger ledger;
    uint32_t action;
    bool changed;
    bool ledger_changed;
    bool cut;
    uint8_t applied;             /* the stepping member's applied slot before the step */
    bool serving;                /* chosen slots arrive at once */
    bool synced;                 /* disks keep up: nothing can be lost any more */
    uint32_t prompt[PROMPT_MAX]; /* heartbeats that arrive before the action ends */
    uint32_t prompt_first;
    uint32_t prompt_count;
};

uint64_t explore_state_fingerprint(const struct explore *x, const struct explore_state *state)
{
    uint64_t hash = *(const uint64_t *)explore_array_at(&x->ledger_names.hashes, state->ledger);
    hash = hash_bytes(hash, bytes_of(state->used, sizeof state->used));
    for (uint32_t i = 0; i < x->options.members; i++)
        hash = hash_fold(hash, explore_component_at(x, state->components[i])->fingerprint);
    uint64_t sum = 0; /* messages are a set, except for the order within an ordered link */
    uint8_t sent[EXPLORE_MEMBERS_MAX][EXPLORE_MEMBERS_MAX] = {{0}};
    for (uint32_t i = 0; i < state->count; i++) {
        const struct explore_message *message = explore_message_at(x, state->messages[i]);
        uint8_t at = x->options.ordered ? sent[message->from][message->to]++ : 0;
        sum += at == 0 ? message->fingerprint : hash_fold(at, message->fingerprint);
    }
    return hash_fold(hash, sum);
}

static bool same_link(const struct explore_message *a, const struct explore_message *b)
{
    return a->from == b->from && a->to == b->to;
}

/* True if an identical message is in flight, so that this one adds nothing. */
static bool under_way(const struct explore *x, const struct explore_state *state,
                      const struct explore_message *message)
{
    for (uint32_t i = state->count; i > 0; i--) {
        const struct explore_message *other = explore_message_at(x, state->messages[i - 1]);
        if (other->fingerprint == message->fingerprint)
            return true;
        if (x->options.ordered && same_link(other, message))
            return false; /* something else was sent in between */
    }
    return false;
}

static void state_remove(struct explore_state *state, uint32_t name)
{
    for (uint32_t i = 0; i < state->count; i++) {
        if (state->messages[i] != name)
            continue;
        memmove(&state->messages[i], &state->messages[i + 1],
                (state->count - i - 1u) * sizeof state->messages[0]);
        state->count--;
        return;
    }
}

/* Removes a delivered message from the network. On an ordered link, earlier messages are lost. */
static void state_take(const struct explore *x, struct explore_state *state, uint32_t name)
{
    const struct explore_message *taken = explore_message_at(x, name);
    for (uint32_t i = 0; i < state->count && x->options.ordered && state->messages[i] != name;) {
        if (same_link(explore_message_at(x, state->messages[i]), taken))
            state_remove(state, state->messages[i]);
        else
            i++;
    }
    state_remove(state, name);
}

static void change_send(struct explore *x, struct change *c, uint32_t name)
{
    const struct explore_message *message = explore_message_at(x, name);
    struct explore_state *state = c->state;
    bool served = message->kind == CARRIES_CHOSEN || message->kind == CARRIES_SNAPSHOT;
    if ((message->heartbeat && !x->options.heartbeats) || (served && c->serving)) {
        if (c->prompt_count == PROMPT_MAX)
            c->cut = true;
        else
            c->prompt[c->prompt_count++] = name;
        return;
    }
    if (under_way(x, state, message))
        return;
    for (uint32_t i = 0; i < state->count && message->heartbeat; i++) {
        const struct explore_message *other = explore_message_at(x, state->messages[i]);
        if (other->heartbeat && same_link(other, message)) {
            state_remove(state, state->messages[i]); /* of two heartbeats the older one is lost */
            break;
        }
    }
    if (state->count == EXPLORE_MESSAGES_MAX)
        c->cut = true;
    else
        state->messages[state->count++] = name;
}

/* Where slots have owners (Mencius), a no-op needs no quorum if it is on its owner's disk, or that
 * disk was lost, and no disk has a command there. In a later era a disk may have one, left over
 * from beyond the end of an earlier era. */
static bool skipped(const struct explore *x, const struct change *c, uint32_t slot)
{
    const uint8_t no_op = 1; /* value + 1 */
    const struct configuration *era = explore_era_of(x, &c->ledger, slot);
    if (x->options.engine->owner == NULL || c->ledger.chosen[slot] != no_op)
        return false;
    uint32_t owner = x->options.engine->owner(era, slot);
    for (uint32_t i = 0; i < x->options.members; i++) {
        const struct explore_component *component =
            explore_component_at(x, c->state->components[i]);
        uint8_t held = component->holds[slot];
        if (held == no_op || held == HOLDS_SNAPSHOT)
            continue;
        if ((i == owner && component->voter_status.start == 0) || (held != 0 && era == &x->eras[0]))
            return false;
    }
    return true;
}

/* The first member to deliver a slot must know of a phase 2 quorum that has it. A lost disk counts
 * only for a member that has not heard of the loss, or heard of the quorum earlier. It also counts
 * for a member that may merely have been told the outcome: where slots have owners, any but the one
 * that suggested the value. */
static bool counted(const struct explore *x, const struct change *c, uint32_t index, uint32_t slot,
                    uint32_t value)
{
    const struct explore_state *state = c->state;
    const struct explore_voter_status *own =
        &explore_component_at(x, state->components[index])->voter_status;
    const struct configuration *era = explore_era_of(x, &c->ledger, slot);
    bool told = x->options.engine->owner != NULL &&
                (value == 0 || x->options.engine->owner(era, slot) != index);
    member_set holders = 0;
    for (uint32_t i = 0; i < x->options.members; i++) {
        const struct explore_component *component = explore_component_at(x, state->components[i]);
        uint8_t held = component->holds[slot];
        if (held == value + 1 || held == HOLDS_SNAPSHOT ||
            (i != index && own->met[i] != component->voter_status.start) ||
            (told && component->voter_status.start > 0))
            holders |= (member_set)1 << i;
    }
    return quorum_phase2(&era->quorums, holders) || skipped(x, c, slot);
}

/* Agreement: every member, in every incarnation, delivers the same value at a slot. */
static void change_deliver(struct explore *x, struct change *c, uint32_t index, uint32_t argument)
{
    uint32_t slot = argument >> 8;
    uint32_t value = argument & 255;
    char here[24];
    char there[24];
    if (c->ledger.chosen[slot] == 0) {
        c->ledger.chosen[slot] = (uint8_t)(value + 1);
        c->ledger_changed = true;
        if (slot > c->ledger.highest)
            c->ledger.highest = (uint8_t)slot;
        bool at_once = slot == c->applied + 1u; /* else it may have waited for the one before */
        if (at_once && !counted(x, c, index, slot, value))
            explore_violate(x,
                            "member %u delivered slot %u with %s, which no quorum has on its disks",
                            index + 1, slot, explore_value(value, here));
    } else if (c->ledger.chosen[slot] != value + 1) {
        explore_violate(x, "member %u delivered %s at slot %u, where %s was chosen", index + 1,
                        explore_value(value, here), slot,
                        explore_value(c->ledger.chosen[slot] - 1u, there));
    }
}

/* Linearizability: a read sees everything that was delivered anywhere before it was asked. */
static void change_read_ok(struct explore *x, struct change *c, uint32_t index, uint32_t argument)
{
    uint32_t token = argument >> 8;
    uint32_t slot = argument & 255;
    ensure(token < EXPLORE_READS_MAX);
    if (c->ledger.floors[token] == 0)
        explore_violate(x, "member %u answered read %u twice", index + 1, token);
    else if (slot < c->ledger.floors[token] - 1u)
        explore_violate(x,
                        "member %u serves read %u at slot %u, but slot %u was delivered before it "
                        "was asked",
                        index + 1, token, slot, c->ledger.floors[token] - 1u);
    c->ledger.floors[token] = 0;
    c->ledger_changed = true;
}

static void change_leader(struct explore *x, struct change *c, uint32_t index, uint32_t ballot)
{
    struct explore_ledger *ledger = &c->ledger;
    for (uint32_t i = 0; i < ledger->leaders_count; i++) {
        if (ledger->leaders[i].ballot != ballot)
            continue;
        if (ledger->leaders[i].index != index)
            explore_violate(x, "members %u and %u lead in the same ballot %u.%u",
                            ledger->leaders[i].index + 1, index + 1, ballot >> 8 & 0xffff,
                            ballot & 255);
        return;
    }
    if (ledger->leaders_count == EXPLORE_LEADERS_MAX) {
        c->cut = true;
        return;
    }
    /* Sorted, so that the same set is the same ledger. */
    uint32_t at = ledger->leaders_count++;
    for (; at > 0 && ledger->leaders[at - 1].ballot > ballot; at--)
        ledger->leaders[at] = ledger->leaders[at - 1];
    ledger->leaders[at].ballot = ballot;
    ledger->leaders[at].index = index;
    c->ledger_changed = true;
}

static void change_item(struct explore *x, struct change *c, uint32_t index, uint32_t item)
{
    uint32_t argument = item & 0xfffffff;
    switch ((enum explore_item_kind)(item >> 28)) {
    case ITEM_SEND:
        change_send(x, c, argument);
        break;
    case ITEM_DELIVER:
        change_deliver(x, c, index, argument);
        break;
    case ITEM_INSTALL:
        break; /* a peer's snapshot: its slots were checked when the peer delivered them */
    case ITEM_READ_OK:
        change_read_ok(x, c, index, argument);
        break;
    case ITEM_READ_FAIL:
        c->ledger.floors[argument] = 0;
        c->ledger_changed = true;
        break;
    case ITEM_LEADER:
        change_leader(x, c, index, argument);
        break;
    case ITEM_CUT:
        c->cut = true;
        break;
    }
}

/* Runs one step of a member. False on a violation. */
static bool change_step(struct explore *x, struct change *c, uint32_t index,
                        enum explore_action kind, uint32_t argument)
{
    uint32_t items[EXPLORE_ITEMS_MAX];
    uint32_t before = c->state->components[index];
    const struct explore_outcome *outcome = explore_host_step(x, before, kind, argument);
    if (outcome == NULL)
        return false;
    uint32_t after = outcome->component;
    uint32_t count = outcome->count;
    memcpy(items, outcome->items, count * sizeof items[0]); /* the table may move */
    if (count == 0 &&
        explore_component_at(x, before)->fingerprint == explore_component_at(x, after)->fingerprint)
        return true;
    c->changed = true;
    c->applied = explore_component_at(x, before)->applied;
    c->state->components[index] = after;
    for (uint32_t i = 0; i < count; i++)
        change_item(x, c, index, items[i]);
    return x->violation[0] == '\0';
}

static bool change_sync(struct explore *x, struct change *c, uint32_t index)
{
    while (explore_component_at(x, c->state->components[index])->pending > 0)
        if (!change_step(x, c, index, ACTION_SYNC, 0))
            return false;
    return true;
}

/* One member's part in the action. */
static bool change_member(struct explore *x, struct change *c, uint32_t index,
                          enum explore_action kind, uint32_t argument)
{
    return change_step(x, c, index, kind, argument) && (!c->synced || change_sync(x, c, index));
}

static bool change_prompt(struct explore *x, struct change *c)
{
    while (c->prompt_first < c->prompt_count) {
        uint32_t name = c->prompt[c->prompt_first++];
        if (!change_member(x, c, explore_message_at(x, name)->to, ACTION_DELIVER, name))
            return false;
    }
    return true;
}

static const uint8_t action_limits[ACTIONS] = {
    [ACTION_DELIVER] = LIMITS,
    [ACTION_SYNC] = LIMITS,
    [ACTION_DUPLICATE] = LIMIT_DUPLICATES,
    [ACTION_DROP] = LIMIT_DROPS,
    [ACTION_TIMEOUT] = LIMIT_TIMEOUTS,
    [ACTION_TIMEOUT_UNHEARD] = LIMIT_TIMEOUTS,
    [ACTION_CRASH] = LIMIT_CRASHES,
    [ACTION_PROPOSE] = LIMIT_PROPOSALS,
    [ACTION_END] = LIMIT_ERAS,
    [ACTION_READ] = LIMIT_READS,
    [ACTION_SNAPSHOT] = LIMIT_SNAPSHOTS,
    [ACTION_TRANSFER] = LIMIT_TRANSFERS,
    [ACTION_BREAK] = LIMIT_BREAKS,
    [ACTION_PAUSE] = LIMIT_PAUSES,
    [ACTION_LOSE] = LIMIT_LOSSES,
    [ACTION_MEET] = LIMITS,
    [ACTION_TELL] = LIMITS,
};

/* Runs the same step, with `index` as its argument, at every other member. */
static bool change_others(struct explore *x, struct change *c, enum explore_action kind,
                          uint32_t index)
{
    for (uint32_t i = 0; i < x->options.members; i++)
        if (i != index && !change_member(x, c, i, kind, index))
            return false;
    return true;
}

/* Tells the member that its connections are up. With `both`, after a restart, also tells its
 * peers. */
static bool change_connect(struct explore *x, struct change *c, uint32_t index, bool both)
{
    for (uint32_t i = 0; i < x->options.members; i++)
        if (i != index && ((both && !change_member(x, c, i, STEP_CONNECT, index)) ||
                           !change_member(x, c, index, STEP_CONNECT, i)))
            return false;
    return true;
}

/* Member `index` accepts the new incarnation of `whom`, which lost its disk, and drops its older
 * messages. Other members may learn of that only once it is durable. */
static bool change_meet(struct explore *x, struct change *c, uint32_t index, uint32_t whom)
{
    struct explore_state *state = c->state;
    uint8_t start = explore_component_at(x, state->components[whom])->voter_status.start;
    if (!change_member(x, c, index, ACTION_MEET, (uint32_t)start << 3 | whom) ||
        !change_sync(x, c, index))
        return false;
    for (uint32_t i = state->count; i > 0; i--) {
        const struct explore_message *message = explore_message_at(x, state->messages[i - 1]);
        if (message->to == index && message->from == whom && message->start < start)
            state_remove(state, state->messages[i - 1]);
    }
    return true;
}

/* Applies the action at every member that it involves. */
static bool change_act(struct explore *x, struct change *c)
{
    enum explore_action kind = action_kind(c->action);
    uint32_t index = action_member(c->action);
    uint32_t argument = action_argument(c->action);
    if (kind == ACTION_DROP) {
        c->changed = true;
        return true;
    }
    if (kind == ACTION_BREAK)
        return change_others(x, c, kind, index);
    if (kind == ACTION_MEET)
        return change_meet(x, c, index, argument);
    if (kind == ACTION_TELL)
        return change_sync(x, c, index) &&
               change_member(x, c, argument, kind,
                             explore_component_at(x, c->state->components[index])->word | index);
    if (kind == ACTION_READ) {
        c->ledger.floors[argument] = (uint8_t)(c->ledger.highest + 1);
        c->ledger_changed = true;
    }
    if (!change_member(x, c, index, kind == ACTION_DUPLICATE ? ACTION_DELIVER : kind, argument))
        return false;
    if (kind == ACTION_LOSE)
        return change_others(x, c, ACTION_BREAK, index);
    return kind != ACTION_CRASH || change_connect(x, c, index, true);
}

/* Serves a chosen slot to a recovering member, from any member that has it. False on a
 * violation. */
static bool change_serve(struct explore *x, struct change *c, uint32_t index, uint8_t slot)
{
    bool ok = true;
    c->serving = true;
    for (uint32_t i = 0; ok && i < x->options.members; i++)
        if (explore_component_at(x, c->state->components[i])->applied >= slot &&
            explore_component_at(x, c->state->components[index])->applied < slot)
            ok = change_member(x, c, i, STEP_SERVE, (uint32_t)slot << 3 | index) &&
                 change_prompt(x, c);
    c->serving = false;
    return ok;
}

/* A member with enough recovery replies gets its vote back as soon as it has the required slots,
 * and no others. A later recovery would be equivalent to slower peers. */
static bool change_recover(struct explore *x, struct change *c)
{
    uint8_t reach;
    uint32_t word;
    for (uint32_t index = 0; index < x->options.members; index++) {
        const uint32_t *component = &c->state->components[index];
        if (!explore_may_recover(x, c->state, index, &reach, &word))
            continue;
        for (uint8_t slot = explore_component_at(x, *component)->applied + 1; slot <= reach; slot++)
            if (!change_serve(x, c, index, slot))
                return false;
        if (explore_component_at(x, *component)->applied < reach)
            continue;
        if (!change_member(x, c, index, STEP_RECOVER, word) ||
            !change_connect(x, c, index, false) || !change_prompt(x, c))
            return false;
    }
    return true;
}

/* Durability: anything delivered anywhere stays on the disks of a phase 2 quorum forever. So it
 * survives a simultaneous crash of all members, and the absence of any tolerated subset. After disk
 * losses it may be on fewer, but the voting members that lack it must not form a phase 1 quorum. */
static bool holds(struct explore *x, const struct change *c)
{
    for (uint32_t slot = 1; slot <= c->ledger.highest; slot++) {
        const struct quorum_system *quorums = &explore_era_of(x, &c->ledger, slot)->quorums;
        uint8_t chosen = c->ledger.chosen[slot];
        member_set holders = 0;
        member_set without = 0;
        bool lost = false;
        for (uint32_t i = 0; i < x->options.members; i++) {
            const struct explore_component *component =
                explore_component_at(x, c->state->components[i]);
            uint8_t held = component->holds[slot];
            lost |= component->voter_status.start > 0;
            if (held == chosen || held == HOLDS_SNAPSHOT)
                holders |= (member_set)1 << i;
            else if (!component->voter_status.lost)
                without |= (member_set)1 << i;
        }
        if (chosen == 0 || quorum_phase2(quorums, holders) ||
            (lost && !quorum_phase1(quorums, without)) || skipped(x, c, slot))
            continue;
        char value[24];
        explore_violate(x, "slot %u was delivered with %s, which no quorum has on its disks", slot,
                        explore_value(chosen - 1u, value));
        return false;
    }
    return true;
}

static uint32_t crashes_max(const struct explore *x)
{
    return x->options.limits[LIMIT_CRASHES];
}

enum explore_applied explore_apply(struct explore *x, struct explore_state *state, uint32_t action)
{
    struct change c = {.state = state, .action = action};
    enum explore_action kind = action_kind(action);
    c.ledger = *explore_ledger_at(x, state->ledger);
    if (kind == ACTION_DELIVER)
        state_take(x, state, action_argument(action));
    else if (kind == ACTION_DROP)
        state_remove(state, action_argument(action));
    bool last = kind == ACTION_CRASH && state->used[LIMIT_CRASHES] + 1u >= crashes_max(x);
    c.synced = !x->options.slow_disks && (last || state->used[LIMIT_CRASHES] >= crashes_max(x));
    bool ok = change_act(x, &c);
    for (uint32_t i = 0; ok && last && c.synced && i < x->options.members; i++)
        ok = change_sync(x, &c, i);
    if (!ok || !change_prompt(x, &c) || !change_recover(x, &c) || !holds(x, &c))
        return APPLIED_VIOLATED;
    if (c.cut) {
        x->cut++;
        return APPLIED_CUT;
    }
    if (!c.changed)
        return APPLIED_NOTHING;
    if (action_limits[kind] != LIMITS)
        state->used[action_limits[kind]]++;
    if (c.ledger_changed)
        state->ledger = explore_name_ledger(x, &c.ledger);
    return APPLIED;
}

/* --- Enabled actions -------------------------------------------------------------------------- */

struct possible {
    const struct explore *x;
    const struct explore_state *state;
    uint32_t *actions;
    uint32_t count;
    uint32_t capacity;
};

static void possible_add(struct possible *p, enum explore_action kind, uint32_t index,
                         uint32_t argument)
{
    uint8_t limit = action_limits[kind];
    if (limit != LIMITS && p->state->used[limit] >= p->x->options.limits[limit])
        return;
    ensure(p->count < p->capacity);
    p->actions[p->count++] = action_of(kind, index, argument);
}

/* The actions that advance the recovery of a member that lost its disk. */
static void possible_after_loss(struct possible *p, uint32_t index)
{
    member_set meet = explore_may_meet(p->x, p->state, index);
    member_set tell = explore_may_tell(p->x, p->state, index);
    for (uint32_t i = 0; i < p->x->options.members; i++) {
        if (meet >> i & 1)
            possible_add(p, ACTION_MEET, i, index);
        if (tell >> i & 1)
            possible_add(p, ACTION_TELL, i, index);
    }
}

static void possible_at_member(struct possible *p, uint32_t index)
{
    const struct explore *x = p->x;
    const struct explore_component *component =
        explore_component_at(x, p->state->components[index]);
    const uint8_t *used = p->state->used;
    if (component->pending > 0)
        possible_add(p, ACTION_SYNC, index, 0);
    if (component->votes) /* otherwise it only sends heartbeats */
        possible_add(p, ACTION_TIMEOUT, index, 0);
    if (component->votes && x->options.members > 1 && !x->options.heartbeats)
        possible_add(p, ACTION_TIMEOUT_UNHEARD, index, 0);
    if (component->has_capacity && used[LIMIT_PROPOSALS] < EXPLORE_VALUES_MAX)
        possible_add(p, ACTION_PROPOSE, index, used[LIMIT_PROPOSALS] + 1u);
    uint32_t next = component->era + 1u;
    if (component->has_capacity && next < EXPLORE_ERAS_MAX && x->options.voters[next] != 0)
        possible_add(p, ACTION_END, index, 0);
    if (used[LIMIT_READS] < EXPLORE_READS_MAX)
        possible_add(p, ACTION_READ, index, used[LIMIT_READS]);
    for (uint32_t kept = 0; kept <= component->pending; kept++)
        possible_add(p, ACTION_CRASH, index, kept);
    if (component->applied > component->snapshot)
        possible_add(p, ACTION_SNAPSHOT, index, 0);
    if (component->leads)
        for (uint32_t to = 0; to < x->options.members; to++)
            if (to != index)
                possible_add(p, ACTION_TRANSFER, index, to);
    if (x->options.members > 1)
        possible_add(p, ACTION_BREAK, index, 0);
    possible_add(p, ACTION_PAUSE, index, 0);
    possible_add(p, ACTION_LOSE, index, 0);
    possible_after_loss(p, index);
}

uint32_t explore_actions(struct explore *x, const struct explore_state *state,
                         uint32_t *ret_actions, uint32_t capacity)
{
    struct possible p = {.x = x, .state = state, .actions = ret_actions, .capacity = capacity};
    for (uint32_t i = 0; i < state->count; i++) {
        uint32_t to = explore_message_at(x, state->messages[i])->to;
        possible_add(&p, ACTION_DELIVER, to, state->messages[i]);
        possible_add(&p, ACTION_DUPLICATE, to, state->messages[i]);
        possible_add(&p, ACTION_DROP, to, state->messages[i]);
    }
    for (uint32_t index = 0; index < x->options.members; index++)
        possible_at_member(&p, index);
    return p.count;
}

/* --- The initial state ------------------------------------------------------------------------ */

/* Everything in flight arrives, in order, and every disk keeps up, until nothing happens. */
static bool settle(struct explore *x, struct explore_state *state)
{
    for (;;) {
        uint32_t action = ACTIONS;
        for (uint32_t index = 0; index < x->options.members && action == ACTIONS; index++)
            if (explore_component_at(x, state->components[index])->pending > 0)
                action = action_of(ACTION_SYNC, index, 0);
        if (action == ACTIONS && state->count == 0)
            return true;
        if (action == ACTIONS)
            action = action_of(ACTION_DELIVER, explore_message_at(x, state->messages[0])->to,
                               state->messages[0]);
        if (explore_apply(x, state, action) == APPLIED_VIOLATED)
            return false;
        if (action_kind(action) == ACTION_DELIVER)
            state_remove(state, action_argument(action));
    }
}

static bool elect(struct explore *x, struct explore_state *state)
{
    for (uint32_t i = 0; i < SETTLE_ROUNDS; i++) {
        if (explore_component_at(x, state->components[0])->leads)
            return true;
        if (explore_apply(x, state, action_of(ACTION_TIMEOUT, 0, 0)) == APPLIED_VIOLATED ||
            !settle(x, state))
            return false;
    }
    explore_violate(x, "the first member does not come to lead");
    return false;
}

bool explore_begin(struct explore *x)
{
    struct explore_ledger ledger;
    struct explore_state *state = &x->root;
    memset(&ledger, 0, sizeof ledger);
    memset(state, 0, sizeof *state);
    state->ledger = explore_name_ledger(x, &ledger);
    for (uint32_t index = 0; index < x->options.members; index++) {
        state->components[index] = explore_host_boot(x, index);
        for (uint32_t i = 0; i < x->items_count; i++)
            if (x->items[i] >> 28 == ITEM_SEND && state->count < EXPLORE_MESSAGES_MAX)
                state->messages[state->count++] = x->items[i] & 0xfffffff;
    }
    bool heartbeats = x->options.heartbeats;
    x->options.heartbeats = true; /* in order: none arrives before an earlier one */
    bool ok = settle(x, state) && (!x->options.elected || elect(x, state));
    x->options.heartbeats = heartbeats;
    memset(state->used, 0, sizeof state->used);
    return ok;
}
