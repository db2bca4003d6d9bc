/* Loans: the best log is of no use where its owner cannot lead.
 *
 * Raft elects nobody whose log is behind that of its voters. When only one member reaches a quorum,
 * and the others do not reach each other, it may be the one who is behind: then nobody could ever
 * lead. So who refuses a candidate for that reason, and reaches no quorum itself, lends it the
 * entries that it lacks.
 *
 * Invariant: what a member has acknowledged to the leader of a term, and what that leader
 * commits with it, now or later, stays in the log of that member. Elections rest on nothing else.
 * Let (T, s) be an entry of term T that the borrower B acknowledged in T, and that is committed in
 * T at any time. It takes over entries only from a log L that is at least as good as its own, by
 * the rule of every vote: so L ends in a term of at least T. If that is T, L is not shorter, and
 * two logs that hold an entry of the same leader are the same up to there: L holds (T, s). If it is
 * a later term, L holds an entry of a later leader, and all that this one had below it; and every
 * later leader has (T, s). So the two logs differ only behind it, and B lets go of nothing else.
 *
 * B may well let go of an entry that is committed by others: it does not belong to their quorum. If
 * it *knows* that the entry is committed it keeps it, and what differs there is not taken.
 *
 * Nobody acknowledges a loan. It is compared with the log of the next leader like everything else,
 * and is committed only by a leader, or because its owner has delivered it. */
#include "consensus/raft/raft.h"

#define LOAN_BYTES_MAX (4u << 20) /* for one question; the next one says how far it came */

void raft_lend(struct raft *p, uint16_t to, const struct raft_message *question, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_LEND);
    uint64_t bytes = 0;
    message.last = p->log.last;
    message.last_term = term_log_last_term(&p->history);
    message.slot = 1 + term_log_common(&p->history, question->slot, question->log_term,
                                       question->delivered_upto);
    if (message.slot <= p->log.base)
        return; /* it fetches what is chosen before it asks again */
    for (; message.slot <= p->log.last && bytes < LOAN_BYTES_MAX && local_may_add(&p->my, fx);
         message.slot++) {
        const struct window_cell *cell = window_find(&p->log, message.slot);
        message.log_term = cell->term;
        message.prev_term = term_log_term(&p->history, message.slot - 1);
        raft_send(p, fx, to, &message, cell->entry);
        bytes += blob_bytes(cell->entry).size;
    }
}

/* Takes the entry, and lets go of what is there instead. */
static bool loan_take(struct raft *p, const struct raft_message *message, struct blob *entry,
                      struct effects *fx)
{
    if (message->slot <= p->history.verified) {
        /* The leader of this term was told that something else is here, and may build on it. It
         * hears of a new term before it hears anything else from this member. */
        if (p->term >= HEAD_NUMBER_MAX)
            return false;
        raft_adopt_term(p, p->term + 1, fx);
    }
    ensure(message->slot > p->history.verified);
    if (!term_log_make_room(&p->history, message->slot))
        return false;
    raft_append(p, message->log_term, entry, fx);
    return true;
}

void raft_on_lend(struct raft *p, const struct raft_message *message, struct blob *entry,
                  struct effects *fx)
{
    bool free_to = p->election.phase <= PHASE_PRE_CANDIDATE && p->election.leader == NODE_NONE &&
                   term_log_may_vote(&p->history);
    bool better = raft_log_covered_by(p, message->last_term, message->last);
    if (!free_to || !better || message->slot <= p->history.commit ||
        message->slot > p->log.last + 1 ||
        term_log_term(&p->history, message->slot - 1) != message->prev_term)
        return;
    if (term_log_term(&p->history, message->slot) != message->log_term) {
        if (!loan_take(p, message, entry, fx))
            return;
        election_retry(&p->election, &p->my, message->slot == message->last);
    }
    if (message->slot <= message->delivered_upto)
        p->history.commit = message->slot;
}
