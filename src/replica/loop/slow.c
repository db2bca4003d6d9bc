/* Entries that block a member for long while it applies them, such as the deletion of millions of
 * keys. Every member is then silent for a while, although none has failed.
 *
 * A member that accepts such an entry tells its engine how long the peers may be silent. A member
 * that was blocked does not count that time against its peers or its disk.
 *
 * Invariant: this only postpones suspicions. Read leases count real time. */
#include "replica/loop/loop.h"

#include "replica/health/health.h"

/* 20 times what deleting a key takes on an idle core. */
#define KEY_ALLOWANCE_NS 4000u
/* An entry with less work (machine_entry_work) is not slow. */
#define WORK_MIN 100000u
/* Applies that take less in one step are part of the normal load. */
#define BLOCKED_MIN_NS (100 * MILLISECOND)
/* Peers may take this many times as long as this member did, whatever the estimate was. */
#define PEER_FACTOR 2u

static void expect_silence(struct replica *r, uint64_t slot, uint64_t ns)
{
    struct slow_entry *pending = &r->loop->slow.pending;
    pending->slot = max_u64(pending->slot, slot);
    pending->allowance_ns = min_u64(pending->allowance_ns + ns, SLOW_SILENCE_MAX_NS);
    uint64_t silence = engine_excused_silence(r->engine) + pending->allowance_ns;
    if (r->world->ops->hold_links != NULL)
        r->world->ops->hold_links(r->world, min_u64(silence, SLOW_SILENCE_MAX_NS));
}

/* Keys that unapplied entries add are missed. Deleting them takes less time than adding them. */
static uint64_t allowance(struct replica *r, struct bytes entry)
{
    if (r->config.apply_allowance != NULL)
        return r->config.apply_allowance(r->world, entry);
    uint64_t work = machine_entry_work(r->machine, entry, WORK_MIN);
    return min_u64(work, SLOW_SILENCE_MAX_NS / KEY_ALLOWANCE_NS) * KEY_ALLOWANCE_NS;
}

void slow_on_accepted(struct replica *r, uint64_t slot, struct bytes entry)
{
    uint64_t ns = entry.size > 0 && slot > machine_slot(r->machine) ? allowance(r, entry) : 0;
    if (ns == 0)
        return;
    if (machine_slot(r->machine) >= r->loop->slow.last_slot)
        r->loop->slow.first_slot = slot;
    r->loop->slow.last_slot = max_u64(r->loop->slow.last_slot, slot);
    expect_silence(r, slot, ns);
}

struct slow_entry slow_take_pending(struct replica *r)
{
    struct slow_entry pending = r->loop->slow.pending;
    r->loop->slow.pending = (struct slow_entry){0};
    return pending;
}

/* Once this member has applied the entry, it knows how long that takes. The estimate then no longer
 * counts: a peer that is cut off never applies it, and would slow all judgement. So would a leader
 * whose backlog always holds a slow entry, if more than the first of them counted. */
void slow_excuse_peers(struct replica *r)
{
    bool unmeasured = machine_slot(r->machine) < r->loop->slow.first_slot;
    if (unmeasured && engine_excused_silence(r->engine) > 0)
        health_on_slow_apply(r, health_period(r) / PROBES_PER_PERIOD);
}

bool slow_may_block(const struct replica *r, const struct effects *fx)
{
    if (r->booting || machine_slot(r->machine) >= r->loop->slow.last_slot)
        return false;
    for (uint32_t i = 0; i < fx->count; i++) {
        if (fx->items[i].kind == EFFECT_DELIVER)
            return true;
    }
    return false;
}

void slow_after_step(struct replica *r)
{
    struct slow *slow = &r->loop->slow;
    uint64_t took = slow->applying_ns;
    slow->applying_ns = 0;
    if (took < BLOCKED_MIN_NS)
        return;
    slow->pending.blocked = true;
    health_on_slow_apply(r, 2 * health_period(r) + PEER_FACTOR * took);
    expect_silence(r, machine_slot(r->machine), PEER_FACTOR * took);
}
