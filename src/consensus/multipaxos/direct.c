/* Direct acknowledgements: acceptors tell every voter what they accept, and each counts for itself
 * (Lamport 2001, section 2.3). The member that took a request need not wait for the leader's
 * COMMIT: a write from afar takes one round trip to the leader instead of two. Whatever is lost
 * here, that COMMIT makes up for.
 *
 * Others may then deliver a slot before the leader does, so to its reads every slot that it
 * proposes is exposed (read_index.h).
 *
 * Invariant: a member counts only votes of the ballot in which it accepted the slot itself, and
 * only when its own is durable. A voter that lost its disk asks the other voters how far their
 * logs reach (replica/recovery/); so whoever counted a vote that is forgotten is asked, and
 * has the slot in its log. Learners are not asked, and do not count. */
#include "consensus/multipaxos/multipaxos.h"

void multipaxos_direct_tell(const struct multipaxos *p, uint64_t slot, struct effects *fx)
{
    peers_each (peer, &p->my)
        if ((p->my.voters & peer_bit(peer)) != 0)
            multipaxos_send_accepted(p, peer->node, slot, fx);
}

/* A vote may come before the ACCEPT that it answers, so it is kept with its voter and not with the
 * slot. Votes come in a row; behind a gap a new row begins. */
void multipaxos_direct_hear(struct multipaxos_votes *votes, const struct multipaxos_message *vote)
{
    bool same = ballot_compare(vote->ballot, votes->ballot) == 0;
    if (same && vote->slot == votes->last + 1)
        votes->last = vote->slot;
    else if (!same || vote->slot > votes->last)
        *votes = (struct multipaxos_votes){vote->ballot, vote->slot, vote->slot};
}

bool multipaxos_direct_chosen(const struct multipaxos *p, const struct window_cell *cell)
{
    member_set set = p->my.self;
    if (!p->my.started || !multipaxos_may_vote(p) || cell->lsn.value > p->my.durable.value)
        return false;
    peers_each (peer, &p->my) {
        const struct multipaxos_votes *votes = &p->acceptors[peer->index].votes;
        if (ballot_compare(votes->ballot, cell->vbal) == 0 && votes->first <= cell->slot &&
            cell->slot <= votes->last)
            set |= peer_bit(peer);
    }
    return local_phase2(&p->my, set);
}
