/* Entries that block a member for long while it applies them, such as the deletion of millions of
 * keys. Every member is then silent for a while, although none has failed.
 *
 * A member that accepts such an entry tells its engine how long the peers may be silent. A member
 * that was blocked does not count that time against its peers, its disk or its clients.
 *
 * Invariant: this only postpones suspicions and expiries. Read leases count real time. */
#include "replica/loop/loop.h"

#include "replica/clock/clock.h"
#include "replica/membership/membership.h"

/* 20 times what deleting a key takes on an idle core. */
#define KEY_ALLOWANCE_NS 4000u
/* An entry with a smaller allowance is not slow. */
#define ALLOWANCE_MIN_NS (50 * MILLISECOND)
/* Applies that take less in one step are part of the normal load. */
#define BLOCKED_MIN_NS (100 * MILLISECOND)
/* Peers may take this many times as long as this member did, whatever the estimate was. */
#define PEER_FACTOR 2u

static void expect_silence(struct replica *r, uint64_t slot, uint64_t ns)
{
    struct slow_entry *news = &r->loop->slow.news;
    news->slot = max_u64(news->slot, slot);
    news->allowance_ns = min_u64(news->allowance_ns + ns, SLOW_SILENCE_MAX_NS);
    if (r->world->ops->hold_links != NULL)
        r->world->ops->hold_links(r->world, news->allowance_ns);
}

/* Keys that unapplied entries add are missed. Deleting them takes less time than adding them. */
static uint64_t allowance(struct replica *r, struct bytes entry)
{
    if (r->config.apply_allowance != NULL)
        return r->config.apply_allowance(r->world, entry);
    uint64_t work = machine_entry_work(r->machine, entry, ALLOWANCE_MIN_NS / KEY_ALLOWANCE_NS);
    return min_u64(work, SLOW_SILENCE_MAX_NS / KEY_ALLOWANCE_NS) * KEY_ALLOWANCE_NS;
}

void slow_on_accepted(struct replica *r, uint64_t slot, struct bytes entry)
{
    uint64_t ns = entry.size > 0 && slot > machine_slot(r->machine) ? allowance(r, entry) : 0;
    if (ns == 0)
        return;
    r->loop->slow.last_slot = max_u64(r->loop->slow.last_slot, slot);
    expect_silence(r, slot, ns);
}

struct slow_entry slow_take_news(struct replica *r)
{
    struct slow_entry news = r->loop->slow.news;
    r->loop->slow.news = (struct slow_entry){0};
    return news;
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
    slow->news.blocked = true;
    expect_silence(r, machine_slot(r->machine), PEER_FACTOR * took);
    handover_on_blocked(r, took);
    log_clock_on_blocked(r, took);
    r->blocked_ns += took;
    replica_notify(r, NOTICE_BLOCKED);
}
