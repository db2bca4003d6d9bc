/* Log repair: lets a candidate catch up from a member that has a better log but cannot lead.
 *
 * Raft elects no candidate whose log is behind those of its voters. If only one member reaches a
 * quorum, because the others cannot reach each other, and that member is behind, no leader could
 * ever be elected. So a member that refuses a candidate for its log, and reaches no quorum itself,
 * sends it the missing entries (LEND).
 *
 * Invariant: an entry that a member acknowledged to a term's leader, and that this leader commits,
 * now or later, stays in that member's log. Elections rely on nothing else.
 *
 * Proof. Let (T, s) be an entry of term T that the candidate C acknowledged in T, and that is
 * committed in T at any time. C takes entries only from a log L that is at least as up to date as
 * its own, by the voting rule, so L ends in a term of at least T. If that term is T, L is not
 * shorter, and two logs with an entry from the same leader are identical up to there, so L holds
 * (T, s). If it is a later term, L holds an entry of a later leader and everything that this leader
 * had before it, and every later leader has (T, s). So the two logs differ only after (T, s), and C
 * discards only entries after it.
 *
 * C may discard an entry that others committed, because it was not part of their quorum. If it
 * knows that an entry is committed, it keeps it and ignores a conflicting one.
 *
 * Repaired entries are never acknowledged. They are matched against the next leader's log like any
 * others, and are committed only by a leader, or because their sender has delivered them. */
#include "consensus/raft/raft.h"

#define REPAIR_BYTES_MAX (4u << 20) /* per PreVote; the next one shows the progress */

void raft_repair(struct raft *p, uint16_t to, const struct raft_message *query, struct effects *fx)
{
    struct raft_message message = raft_compose(p, RAFT_LEND);
    uint64_t bytes = 0;
    message.last = p->log.last;
    message.last_term = term_log_last_term(&p->history);
    message.slot =
        1 + term_log_common(&p->history, query->slot, query->log_term, query->delivered_upto);
    if (message.slot <= p->log.base)
        return; /* the candidate fetches committed slots before it asks again */
    for (; message.slot <= p->log.last && bytes < REPAIR_BYTES_MAX && local_may_add(&p->my, fx);
         message.slot++) {
        const struct window_cell *cell = window_find(&p->log, message.slot);
        message.log_term = cell->term;
        message.prev_term = term_log_term(&p->history, message.slot - 1);
        raft_send(p, fx, to, &message, cell->entry);
        bytes += blob_bytes(cell->entry).size;
    }
}

/* Appends the entry, and discards any that conflict with it. */
static bool repair_take(struct raft *p, const struct raft_message *message, struct blob *entry,
                        struct effects *fx)
{
    if (message->slot <= p->history.verified) {
        /* This term's leader was told that a different entry is here, and may rely on that. Move to
         * a new term, which that leader sees before anything else from this member. */
        if (p->term >= HEADER_NUMBER_MAX)
            return false;
        raft_adopt_term(p, p->term + 1, fx);
    }
    ensure(message->slot > p->history.verified);
    if (!term_log_make_space(&p->history, message->slot))
        return false;
    raft_append(p, message->log_term, entry, fx);
    return true;
}

void raft_on_repair(struct raft *p, const struct raft_message *message, struct blob *entry,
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
        if (!repair_take(p, message, entry, fx))
            return;
        election_retry(&p->election, &p->my, message->slot == message->last);
    }
    if (message->slot <= message->delivered_upto)
        p->history.commit = message->slot;
}
