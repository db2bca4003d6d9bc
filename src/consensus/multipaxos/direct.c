/* Direct acknowledgements: acceptors send their votes to every voter, and each voter counts them
 * itself (Lamport 2001, section 2.3). The member that took a request need not wait for the leader's
 * COMMIT, so a write through a follower takes one round trip to the leader instead of two. COMMIT
 * still covers for any lost vote.
 *
 * Other members may then deliver a slot before the leader does, so the leader's reads wait for
 * every slot that it has proposed ("exposed" in read_index.h).
 *
 * Invariant: a member counts only votes from the ballot in which it accepted the slot itself, and
 * only once its own vote is durable. A voter that lost its disk asks the other voters how far their
 * logs reach (replica/recovery/). So any member that counted a lost vote is asked, and has the slot
 * in its log. Learners are not asked, so they do not count votes. */
#include "consensus/multipaxos/multipaxos.h"

void multipaxos_direct_send(const struct multipaxos *p, uint64_t slot, struct effects *fx)
{
    peers_each (peer, &p->my)
        if ((p->my.voters & peer_bit(peer)) != 0)
            multipaxos_send_accepted(p, peer->node, slot, fx);
}

/* A vote may arrive before the ACCEPT that it answers, so it is stored per voter, not per slot.
 * Only the latest run of consecutive slots is kept; a gap starts a new run. */
void multipaxos_direct_note(struct multipaxos_votes *votes, const struct multipaxos_message *vote)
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
