/* Counting fast votes: when a value is chosen, and which one may have been.
 *
 * If classic rounds survive any F failures, a fast quorum is the coordinator and all voters but
 * E = F / 2 (the paper's N > 2E + F, for quorums of any shape). Those who answer in a phase 1 meet
 * every classic quorum, so they are more than F, which is at least 2E; and at most E of them stand
 * outside a fast quorum.
 *
 * Invariant: a value that a fast round has chosen has more than half of the votes of that round
 * which any phase 1 hears of.
 *
 * E is derived from Q2 and not from the size of Q1, because a member that lost its disk may answer
 * again as soon as the quorums meet without it (replica/recovery/rules.c): of those that remember,
 * no more is known than that they meet every Q2. */
#include "consensus/fastpaxos/fastpaxos.h"

/* Finding E tries every choice of 2E voters. A majority allows more from 13 voters on. */
#define ABSENT_MAX 2

uint32_t fastpaxos_absent_max(const struct quorum_system *quorums)
{
    uint32_t absent = 0;
    while (absent < ABSENT_MAX && quorum_survives(quorums, 2 * (absent + 1)))
        absent++;
    return absent;
}

bool fastpaxos_quorum(const struct fastpaxos *f, member_set set)
{
    int coordinator = configuration_index(f->classic.my.config.configuration, f->ballot.node);
    if (coordinator < 0 || (set >> coordinator & 1) == 0)
        return false;
    return (uint32_t)__builtin_popcountll(f->classic.my.voters & ~set) <= f->absent_max;
}

struct ballot fastpaxos_fast_ballot(const struct fastpaxos *f)
{
    return (struct ballot){f->ballot.round, f->ballot.node, BALLOT_FAST};
}

/* --- Phase 2 --------------------------------------------------------------------------------- */

struct tally *fastpaxos_tally(struct fastpaxos *f, uint64_t slot)
{
    ensure(window_fits(&f->classic.log, slot));
    struct tally *tally = &f->tallies[slot % f->classic.my.config.window_slots];
    if (tally->slot != slot)
        *tally = (struct tally){.slot = slot};
    return tally;
}

struct tally *fastpaxos_voted(struct fastpaxos *f, uint64_t slot, uint64_t id)
{
    struct tally *tally = fastpaxos_tally(f, slot);
    if (tally->id != id) { /* votes have overtaken their proposal, and another one came first */
        tally->against |= tally->votes;
        tally->votes = 0;
    }
    tally->id = id;
    return tally;
}

void fastpaxos_on_vote(struct fastpaxos *f, const struct peer *peer,
                       const struct multipaxos_message *vote)
{
    if (!window_fits(&f->classic.log, vote->slot))
        return;
    struct tally *tally = fastpaxos_tally(f, vote->slot);
    if (tally->id == 0 && multipaxos_leads(&f->classic))
        tally->id = vote->id;
    if (vote->id != 0 && vote->id == tally->id)
        tally->votes |= peer_bit(peer);
    else
        tally->against |= peer_bit(peer);
}

bool fastpaxos_chosen(const struct fastpaxos *f, const struct tally *tally,
                      const struct window_cell *cell)
{
    const struct local *my = &f->classic.my;
    bool durable = cell->lsn.value <= my->durable.value;
    return fastpaxos_quorum(f, tally->votes | (durable ? my->self : 0));
}

void fastpaxos_peer_anew(struct fastpaxos *f, const struct peer *peer)
{
    for (uint32_t i = 0; i < f->classic.my.config.window_slots; i++)
        f->tallies[i].votes &= ~peer_bit(peer);
}

/* --- Phase 1 --------------------------------------------------------------------------------- */

/* Different values cancel each other, and one that has a majority is left (Boyer and Moore 1991):
 * so a candidate holds one reported value a slot, however many there are. */
static void count_report(struct tally *tally, struct window_cell *cell, member_set from,
                         struct blob *entry)
{
    if ((tally->reports & from) != 0)
        return;
    tally->reports |= from;
    if (tally->lead == 0) {
        blob_keep(entry);
        blob_drop(cell->reported_entry);
        cell->reported_entry = entry;
    }
    if (multipaxos_entries_equal(cell->reported_entry, entry))
        tally->lead++;
    else
        tally->lead--;
}

/* The coordinator's rule (the paper's figure 2). Only the highest ballot counts. If that is a fast
 * one, no other value than that of a majority of its votes can satisfy O4; without such a majority
 * nothing was chosen, and whichever is left will do. */
void fastpaxos_report(struct multipaxos *p, struct window_cell *cell, member_set from,
                      struct ballot vbal, struct blob *entry)
{
    struct tally *tally = fastpaxos_tally((struct fastpaxos *)p, cell->slot);
    int order = cell->reported ? ballot_compare(vbal, cell->reported_vbal) : 1;
    multipaxos_report(p, cell, from, vbal, entry);
    if (order < 0 || vbal.kind != BALLOT_FAST)
        return;
    if (order > 0)
        *tally = (struct tally){.slot = cell->slot};
    if (ballot_compare(cell->vbal, vbal) == 0)
        count_report(tally, cell, p->my.self, cell->entry);
    count_report(tally, cell, from, entry);
}
