/* Counts fast votes, to decide when a value is chosen and, in phase 1, which value may have been.
 *
 * If classic rounds survive any F failures, a fast quorum is the coordinator plus all but E = F / 2
 * voters (the paper's N > 2E + F, for quorums of any shape). The members that answer a phase 1
 * intersect every classic quorum, so there are more than F of them, and F is at least 2E. At most E
 * of them are outside a given fast quorum.
 *
 * Invariant: a value chosen in a fast round has more than half of that round's votes among the
 * reports of any phase 1.
 *
 * E is derived from the phase 2 quorums (Q2), not from the size of Q1. A member that lost its disk
 * may answer again as soon as the quorums intersect without it (replica/recovery/rules.c), so all
 * that is known of the members with intact state is that they intersect every Q2. */
#include "consensus/fastpaxos/fastpaxos.h"

/* Computing E tries every set of 2E voters, so E is capped. Majority quorums would allow more only
 * from 13 voters up. */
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
    if (tally->id != id) { /* the votes so far were for another proposal */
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

void fastpaxos_peer_lost(struct fastpaxos *f, const struct peer *peer)
{
    for (uint32_t i = 0; i < f->classic.my.config.window_slots; i++)
        f->tallies[i].votes &= ~peer_bit(peer);
}

/* --- Phase 1 --------------------------------------------------------------------------------- */

/* Boyer-Moore majority vote (1991): different values cancel out, and a value with a majority
 * remains. So a candidate stores one value per slot, however many are reported. */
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
 * nothing was chosen, and any remaining value is safe. */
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
