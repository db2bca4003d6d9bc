/* Adds this checkout's description to the record (checkout.h). */
#include "deploy/apply/checkout.h"
#include "deploy/apply/conflicts.h"
#include "deploy/apply/copies.h"

#include <time.h>

#define NAMED_MAX UINT64_C(1000000000000)

const char *checkout_entry_name(struct apply *apply, const struct history_entry *entry)
{
    return arena_print(&apply->round, "%" PRIu64 " %s", entry->number, entry->text_hash);
}

/* --- Restores --------------------------------------------------------------------------------- */

bool checkout_sees_restore(const struct apply *apply)
{
    const struct fact *fact = facts_find(&apply->copies.history.facts, FACT_RESTORE, RESTORE_FACT);
    return fact != NULL && fact->until == 0;
}

static bool is_recorded_gone(const struct apply *apply, size_t index)
{
    const struct fact *fact = facts_find(&apply->copies.history.facts, FACT_GONE,
                                         apply->description.members[index].peer_url);
    return fact != NULL && fact->until == 0;
}

bool checkout_trusts_quorum(const struct apply *apply)
{
    bool any_restored = false;
    for (size_t i = 0; apply->has_quorum && i < apply->view.hosts_count; i++) {
        if (!is_recorded_gone(apply, i) && apply->usable[i])
            return true;
        any_restored |= !is_recorded_gone(apply, i);
    }
    return apply->has_quorum && !any_restored;
}

bool checkout_is_gone(const struct apply *apply, size_t index)
{
    if (apply->checkout.is_restored)
        return (apply->gone >> index & 1) != 0;
    const struct plan_member *member = plan_member_of(&apply->view, &apply->view.hosts[index]);
    return is_recorded_gone(apply, index) &&
           !(checkout_trusts_quorum(apply) && member != NULL && member->started);
}

/* --- Recording -------------------------------------------------------------------------------- */

static bool lists_host(const struct apply *apply, const char *peer_url)
{
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (strcmp(apply->description.members[i].peer_url, peer_url) == 0)
            return true;
    }
    return false;
}

/* Returns whether more has changed than the hash of `own` shows. */
static bool advance_facts(struct apply *apply, const struct facts *own, uint64_t number,
                          struct facts *ret)
{
    const struct facts *recorded = &apply->copies.history.facts;
    bool changed = false;
    *ret = (struct facts){0};
    for (size_t i = 0; i < recorded->count; i++) {
        struct fact fact = recorded->of[i];
        bool has = facts_find(own, fact.kind, fact.text) != NULL;
        bool stays = fact.kind == FACT_GONE
                         ? !lists_host(apply, fact.text)
                         : !apply->overwrite && conflict_of(apply, own, &fact) == CONFLICT_LEFT;
        if (has != (fact.until == 0) && !stays) {
            fact.from = has ? number : fact.from;
            fact.until = has ? 0 : number;
            changed = true;
        }
        facts_add(ret, &apply->round, fact);
    }
    for (const struct fact *fact = own->of; fact != own->of + own->count; fact++) {
        if (facts_find(recorded, fact->kind, fact->text) != NULL)
            continue;
        facts_add(ret, &apply->round, (struct fact){fact->kind, fact->text, number, 0});
        changed |= fact->kind <= FACT_GONE;
    }
    return changed;
}

/* The numbers go on even if all copies are lost. */
static uint64_t next_number(struct apply *apply)
{
    const struct lines named = record_lines(apply, CHECKOUT_LINE);
    uint64_t highest = max_u64(history_newest(&apply->copies.history)->number, apply->copies.taken);
    for (size_t i = 0; i < named.count; i++) {
        struct reader digits = reader_of(bytes_text(named.of[i]));
        uint64_t number = read_digits(&digits, 10, NAMED_MAX);
        highest = digits.failed ? highest : max_u64(highest, number);
    }
    return min_u64(highest + 1, HISTORY_NUMBER_MAX);
}

static void advance(struct apply *apply)
{
    struct arena *arena = &apply->round;
    const struct history *history = &apply->copies.history;
    const struct history_entry *newest = history_newest(history);
    struct facts own = completed_facts(apply, true);
    struct history next = {.entries_count = history->entries_count + 1};
    const struct history_entry entry = {
        next_number(apply), (uint64_t)time(NULL), facts_hash(&own, FACT_CAS, arena),
        facts_hash(&own, FACT_MEMBER, arena), description_stamp(&apply->description, arena)};
    for (size_t i = 0; i < apply->description.members_count; i++) {
        if (checkout_is_gone(apply, i))
            facts_add(&own, arena,
                      (struct fact){FACT_GONE, .text = apply->description.members[i].peer_url});
    }
    if (apply->checkout.is_restoring)
        facts_add(&own, arena, (struct fact){FACT_RESTORE, .text = RESTORE_FACT});
    facts_sort(&own);
    bool changed = advance_facts(apply, &own, entry.number, &next.facts);
    if (entry.number == newest->number ||
        (!changed && strcmp(entry.hash, newest->hash) == 0 && apply->copies.taken < newest->number))
        return;
    next.entries = arena_alloc(arena, next.entries_count * sizeof entry);
    for (size_t i = 0; i < next.entries_count; i++)
        next.entries[i] = i < history->entries_count ? history->entries[i] : entry;
    copies_adopt(apply, &next);
}

bool checkout_record(struct apply *apply)
{
    size_t before = apply->why.size;
    if (apply->dry_run || link_is_refused(apply))
        return true;
    advance(apply);
    if (apply->has_quorum && !copies_share(apply))
        return false;
    const struct lines named = record_lines(apply, CHECKOUT_LINE);
    const char *name = checkout_entry_name(apply, history_newest(&apply->copies.history));
    if (apply->checkout.is_current && record_lines(apply, "cluster").count > 0 &&
        !lines_have(&named, name))
        (void)record_append(apply, CHECKOUT_LINE,
                            name); /* a round warns if the file is read-only */
    text_cut(&apply->why, before);
    return true;
}
