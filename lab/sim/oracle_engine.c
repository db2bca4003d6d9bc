/*
 * Oracles on the inputs and effects of a consensus engine: who leads, what was promised, what is
 * durable, and at which slot a read is safe.
 *
 * Invariant: only externally visible behaviour counts. A promise that never became durable is
 * treated as never given.
 */
#include "sim/oracle_internal.h"

/* If the engine allows only one leader per round, a ballot's node merely names that leader, if
 * known, so it is ignored. In other engines, two members may lead in the same round one after the
 * other, each with its own ballot. */
static struct ballot ballot_of(const struct member_watch *watch, struct ballot ballot)
{
    if (!engine_by_id(watch->engine)->electors_meet)
        return ballot;
    return (struct ballot){.round = ballot.round};
}

/* --- Durability and promises ----------------------------------------------------------------- */

/* Notes the current ballot, which becomes a binding promise once the last record is durable. */
static void promise_note(struct member_watch *watch)
{
    if (watch->ballot_known && watch->started && watch->era > watch->promised_era) {
        watch->promised_era = watch->era;
        watch->promised = watch->promised_next = (struct ballot){0};
    }
    if (watch->ballot_known && watch->era == watch->promised_era &&
        ballot_compare(watch->ballot, watch->promised_next) > 0) {
        watch->promised_next = watch->ballot;
        watch->promised_lsn = watch->written;
    }
}

static void promise_durable(struct member_watch *watch, uint64_t lsn)
{
    watch->durable = lsn;
    if (lsn >= watch->promised_lsn && ballot_compare(watch->promised_next, watch->promised) > 0)
        watch->promised = watch->promised_next;
}

void engine_on_recovered(struct member_watch *watch, uint64_t lsn_last)
{
    struct oracle *o = watch->oracle;
    if (lsn_last < watch->released && sim_oracle_on(o->sim, "durability"))
        sim_violation(
            o->sim, "durability", "member %u found %llu records, but told others of record %llu",
            watch->index + 1, (unsigned long long)lsn_last, (unsigned long long)watch->released);
    watch->written = lsn_last;
    watch->durable = lsn_last;
}

void engine_on_release(struct member_watch *watch, uint64_t lsn)
{
    watch->oracle->counts.releases++;
    if (lsn > watch->released)
        watch->released = lsn;
}

/* --- Ballots --------------------------------------------------------------------------------- */

static int owner_compare(const struct ballot_owner *owner, uint32_t era, struct ballot ballot)
{
    return owner->era != era ? (owner->era > era) - (owner->era < era)
                             : ballot_compare(owner->ballot, ballot);
}

static struct ballot_owner *ballot_owner(struct oracle *o, uint32_t era, struct ballot ballot)
{
    uint32_t at = o->ballots_count;
    while (at > 0 && owner_compare(&o->ballots[at - 1], era, ballot) > 0)
        at--;
    if (at > 0 && owner_compare(&o->ballots[at - 1], era, ballot) == 0)
        return &o->ballots[at - 1];
    o->ballots = sim_grow(o->mem, o->ballots, &o->ballots_capacity, o->ballots_count + 1,
                          sizeof *o->ballots);
    for (uint32_t i = o->ballots_count; i > at; i--)
        o->ballots[i] = o->ballots[i - 1];
    o->ballots_count++;
    o->ballots[at] = (struct ballot_owner){.era = era, .ballot = ballot, .index = UINT32_MAX};
    return &o->ballots[at];
}

static void check_ballot(struct member_watch *watch, const struct effect *effect)
{
    struct oracle *o = watch->oracle;
    if (effect->to == NODE_NONE && effect->role != ROLE_LEADER)
        return;
    struct ballot_owner *owner = ballot_owner(o, watch->era, ballot_of(watch, effect->ballot));
    uint64_t incarnation = sim_incarnation(o->sim, watch->index);
    bool other =
        owner->leader != NODE_NONE && effect->to != NODE_NONE && owner->leader != effect->to;
    if (effect->role == ROLE_LEADER) {
        other |= owner->index != UINT32_MAX &&
                 (owner->index != watch->index || owner->incarnation != incarnation);
        other |= effect->to != watch->index + 1;
        o->counts.leader_changes += owner->index == UINT32_MAX;
        o->counts.star_leader_changes += owner->index == UINT32_MAX && sim_star(o->sim);
        owner->index = watch->index;
        owner->incarnation = incarnation;
    }
    if (effect->to != NODE_NONE)
        owner->leader = effect->to;
    if (other && sim_oracle_on(o->sim, "ballot"))
        sim_violation(o->sim, "ballot", "member %u: ballot %llu.%u has a second leader, %u",
                      watch->index + 1, (unsigned long long)effect->ballot.round,
                      effect->ballot.node, effect->to);
}

static void check_monotone(struct member_watch *watch, struct ballot ballot)
{
    struct oracle *o = watch->oracle;
    /* Promises are rebuilt during replay, so the durable one binds only after INPUT_START. */
    bool fell = watch->started && watch->era == watch->promised_era &&
                ballot_compare(ballot, watch->promised) < 0;
    fell |= watch->ballot_known && ballot_compare(ballot, watch->ballot) < 0;
    if (fell && sim_oracle_on(o->sim, "monotone"))
        sim_violation(o->sim, "monotone", "member %u: its ballot falls to %llu.%u from %llu.%u",
                      watch->index + 1, (unsigned long long)ballot.round, ballot.node,
                      (unsigned long long)watch->promised.round, watch->promised.node);
    watch->ballot = ballot;
    watch->ballot_known = true;
}

static void check_proposal(struct member_watch *watch, const struct effect *effect)
{
    struct oracle *o = watch->oracle;
    uint32_t slot = (uint32_t)effect->slot;
    o->proposals =
        sim_grow(o->mem, o->proposals, &o->proposals_capacity, slot + 1, sizeof(struct proposal *));
    uint64_t header = hash_bytes(watch->era, effect->header);
    uint64_t entry = oracle_entry_hash(blob_bytes(effect->entry));
    struct proposal *proposal = o->proposals[slot];
    while (proposal != NULL && proposal->header != header)
        proposal = proposal->next;
    if (proposal == NULL) {
        proposal = arena_alloc(&o->arena, sizeof *proposal);
        bool owned = engine_by_id(watch->engine)->owner != NULL;
        *proposal = (struct proposal){o->proposals[slot], header, entry, owned ? watch : NULL,
                                      effect->lsn.value};
        o->proposals[slot] = proposal;
        return;
    }
    proposal->only = NULL;
    if (proposal->entry != entry && sim_oracle_on(o->sim, "proposal"))
        sim_violation(o->sim, "proposal", "member %u records another entry for slot %u",
                      watch->index + 1, slot);
}

/* Unlike a leader, the owner of a slot (Mencius) keeps its ballot after a crash. A proposal that
 * had reached neither its disk nor another member's log is treated as never made. */
void engine_on_down(struct member_watch *watch)
{
    struct oracle *o = watch->oracle;
    for (uint32_t slot = 0; slot < o->proposals_capacity; slot++) {
        for (struct proposal **at = &o->proposals[slot]; *at != NULL;) {
            struct proposal *proposal = *at;
            if (proposal->only == watch && proposal->lsn > watch->durable)
                *at = proposal->next;
            else
                at = &proposal->next;
            if (proposal->only == watch)
                proposal->only = NULL;
        }
    }
}

/* --- Reads ----------------------------------------------------------------------------------- */

/* Changed permissions and compactions have no revision, so `complete` does not include them. */
static void read_asked(struct member_watch *watch, uint64_t token, bool covered)
{
    const struct oracle *o = watch->oracle;
    watch->reads[token % READS_REMEMBERED].token = token;
    watch->reads[token % READS_REMEMBERED].floor = covered ? o->truth->slot : o->complete;
    watch->reads[token % READS_REMEMBERED].covered = covered;
}

static void check_index(struct member_watch *watch, uint64_t token, uint64_t slot)
{
    struct oracle *o = watch->oracle;
    if (watch->reads[token % READS_REMEMBERED].token != token)
        return;
    uint64_t floor = watch->reads[token % READS_REMEMBERED].floor;
    if (watch->reads[token % READS_REMEMBERED].covered)
        floor = truth_last_affecting(o->truth, sim_prefixes(o->sim, watch->index), slot, floor);
    if (slot < floor && sim_oracle_on(o->sim, "index"))
        sim_violation(o->sim, "index",
                      "member %u may read at slot %llu, but slot %llu was complete before",
                      watch->index + 1, (unsigned long long)slot, (unsigned long long)floor);
}

/* --- Dispatch -------------------------------------------------------------------------------- */

/* Ballots of one era say nothing about those of another. */
void engine_on_era(struct member_watch *watch, const struct era *era)
{
    watch->era = era->number;
    watch->engine = era->engine;
    watch->ballot_known = false;
}

void engine_on_input(struct member_watch *watch, const struct input *input)
{
    promise_note(watch);
    if (input->kind == INPUT_START)
        watch->started = true;
    else if (input->kind == INPUT_DURABLE)
        promise_durable(watch, input->lsn.value);
    else if (input->kind == INPUT_READ)
        read_asked(watch, input->token, input->covered);
}

void engine_on_effect(struct member_watch *watch, const struct effect *effect)
{
    switch (effect->kind) {
    case EFFECT_PERSIST:
        watch->written = effect->lsn.value;
        if (effect->type == RECORD_ENTRY && !watch->reverted)
            check_proposal(watch, effect);
        break;
    case EFFECT_READ_OK:
        check_index(watch, effect->token, effect->slot);
        break;
    case EFFECT_ROLE:
        check_monotone(watch, ballot_of(watch, effect->ballot));
        check_ballot(watch, effect);
        break;
    case EFFECT_CONFLICT:
        sim_violation(watch->oracle->sim, "agreement",
                      "member %u has another entry than a leader at slot %llu, which is settled",
                      watch->index + 1, (unsigned long long)effect->slot);
        break;
    case EFFECT_SEND:
    case EFFECT_SEND_EARLY:
    case EFFECT_DELIVER:
    case EFFECT_READ_FAIL:
    case EFFECT_REJECT:
    case EFFECT_FETCH:
        break;
    }
}
