/* The log in memory (window.h), as Raft has it: no gaps, and a term for every slot.
 *
 *        base            delivered_upto      commit        last
 *         |   the tail:      |   being      |   may yet   |
 *         |   delivered      |   delivered  |   be cut    |
 *
 * Invariant: terms never decrease along it, and nothing that is committed is ever cut. */
#include "consensus/raft/raft.h"

#include "base/panic.h"

uint64_t raft_log_term(const struct raft *p, uint64_t slot)
{
    if (slot == p->log.base)
        return p->log.base_term;
    const struct window_cell *cell = window_find(&p->log, slot);
    return cell == NULL ? 0 : cell->term;
}

uint64_t raft_log_last_term(const struct raft *p)
{
    return raft_log_term(p, p->log.last);
}

bool raft_log_covered_by(const struct raft *p, uint64_t term, uint64_t slot)
{
    uint64_t own = raft_log_last_term(p);
    return term != own ? term > own : slot >= p->log.last;
}

struct window_cell *raft_log_append(struct raft *p, uint64_t term, struct blob *entry)
{
    ensure(term >= raft_log_last_term(p));
    struct window_cell *cell = window_claim(&p->log, p->log.last + 1);
    cell->term = term;
    window_store(&p->log, cell, entry);
    return cell;
}

void raft_log_truncate(struct raft *p, uint64_t slot)
{
    ensure(slot > p->commit);
    window_cut(&p->log, slot);
    if (p->verified > p->log.last)
        p->verified = p->log.last;
}

bool raft_log_jump(struct raft *p, uint64_t slot, uint64_t term)
{
    uint64_t own = raft_log_term(p, slot);
    bool keep = slot <= p->log.last && (slot <= p->commit || own == term);
    if (!keep)
        window_cut(&p->log, p->log.delivered_upto + 1);
    window_jump(&p->log, slot);
    p->log.base_term = keep ? own : term;
    if (p->commit < slot)
        p->commit = slot;
    if (p->verified > p->log.last)
        p->verified = p->log.last;
    return keep;
}
