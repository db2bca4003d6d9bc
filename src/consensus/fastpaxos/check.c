/* Invariant checks and the state fingerprint of Fast Paxos, for tests and the model checker. Both
 * extend those of Multi-Paxos with the state of fast rounds. */
#include "consensus/fastpaxos/fastpaxos.h"

static void check_tally(const struct fastpaxos *f, const struct tally *tally)
{
    const struct multipaxos *p = &f->classic;
    const struct window_cell *cell = window_find(&p->log, tally->slot);
    ensure((tally->votes & p->my.self) == 0);
    ensure(tally->votes == 0 || tally->id != 0);
    ensure(tally->lead <= (uint32_t)__builtin_popcountll(tally->reports));
    if (!tally->open || !multipaxos_leads(p))
        return;
    ensure(tally->slot > p->barrier && tally->slot <= p->reads.exposed_upto);
    ensure(cell != NULL && ballot_compare(cell->vbal, p->ballot) == 0);
}

void fastpaxos_check(const void *engine)
{
    const struct fastpaxos *f = engine;
    const struct multipaxos *p = &f->classic;
    multipaxos_check(p);
    ensure(p->promised.kind == BALLOT_CLASSIC || ballot_is_zero(p->promised));
    ensure(!p->my.started || ballot_compare(f->ballot, p->promised) == 0);
    if (f->member.proposes)
        ensure(multipaxos_may_vote(p) && !multipaxos_leads(p) && fastpaxos_space(f) > 0);
    for (uint32_t i = 0; i < p->my.config.window_slots; i++)
        if (f->tallies[i].slot > p->log.delivered_upto)
            check_tally(f, &f->tallies[i]);
}

static uint64_t fold_tally(uint64_t hash, const struct local *my, const struct tally *tally)
{
    if ((tally->id | tally->against | tally->reports) == 0)
        return hash; /* an empty tally equals a missing one */
    hash = FOLD(hash, tally->slot, tally->id, tally->votes, tally->against, tally->reports,
                tally->lead);
    return tally->open ? hash_fold(hash, my->now >= tally->deadline) : hash;
}

static uint64_t fold_coordinator(uint64_t hash, const struct local *my,
                                 const struct fastpaxos_coordinator *c)
{
    peers_each (peer, my)
        hash = hash_fold(hash, c->ids[peer->index]);
    return FOLD(hash, c->penalty, c->backoff, c->fast, my->now >= c->until);
}

uint64_t fastpaxos_fingerprint(const void *engine)
{
    const struct fastpaxos *f = engine;
    const struct multipaxos *p = &f->classic;
    uint64_t hash = hash_fold(multipaxos_fingerprint(p), f->id);
    hash = FOLD(hash, f->member.any_from, f->member.proposes, f->member.asked);
    for (uint32_t i = 0; i < p->my.config.window_slots; i++)
        if (f->tallies[i].slot > p->log.delivered_upto)
            hash = fold_tally(hash, &p->my, &f->tallies[i]);
    return multipaxos_leads(p) ? fold_coordinator(hash, &p->my, &f->coordinator) : hash;
}
