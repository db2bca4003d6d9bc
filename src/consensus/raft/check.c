/* Check: every invariant that one member can see by itself, walked from end to end. Tests and the
 * simulator call this after every step; what only the whole cluster can see (one leader a term, one
 * log) is theirs to compare. And the fingerprint: what decides about the future, in one number. */
#include "consensus/raft/raft.h"

#include "base/hash.h"
#include "base/panic.h"

/* Log matching, from inside: no gap, terms that never decrease, records in the order of the slots.
 */
static void check_log(const struct raft *p)
{
    uint64_t term = p->log.base_term;
    uint64_t lsn = 0;
    window_check(&p->log);
    ensure(p->log.delivered_upto <= p->commit);
    ensure(p->commit <= p->log.last);
    ensure(p->log.last <= p->log.base + p->log.capacity);
    ensure((p->log.base == 0) == (p->log.base_term == 0) || p->my.nonvoting);
    for (uint64_t slot = p->log.base + 1; slot <= p->log.last; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        ensure(cell != NULL);
        ensure(cell->accepted);
        ensure(cell->term >= term);
        ensure(cell->lsn.value > lsn);
        term = cell->term;
        lsn = cell->lsn.value;
    }
    ensure(term <= p->term);
    ensure(p->verified <= p->log.last);
    if (p->my.started && !p->my.again)
        ensure(p->log.delivered_upto == p->commit);
}

/* Leader append-only, and `match` is what was acknowledged of this very log. */
static void check_leader(const struct raft *p)
{
    ensure(p->vote == p->my.config.self);
    ensure(p->election.ballot_lsn.value <= p->my.durable.value);
    ensure(p->election.leader == NODE_NONE);
    ensure(p->term_leader == p->my.config.self);
    ensure(p->barrier > p->log.base || p->log.delivered_upto >= p->barrier);
    ensure(p->barrier <= p->log.last);
    if (p->barrier > p->log.base)
        ensure(raft_log_term(p, p->barrier) == p->term);
    ensure(raft_log_last_term(p) == p->term);
    if (p->self_acked > p->log.delivered_upto)
        ensure(window_find(&p->log, p->self_acked)->lsn.value <= p->my.durable.value);
    peers_each (peer, &p->my) {
        const struct raft_progress *progress = &p->progress[peer->place];
        ensure(progress->match <= p->log.last);
        ensure(progress->next <= p->log.last + 1);
        ensure(progress->next > progress->match || progress->stream == RAFT_LAGGING);
        ensure(progress->stream != RAFT_STREAMING || progress->next > p->log.base);
    }
}

static void check_election(const struct raft *p)
{
    ensure(p->election.phase == PHASE_FOLLOWING || p->election.leader == NODE_NONE);
    ensure(p->election.leader == NODE_NONE || p->election.leader == p->term_leader);
    if (p->election.phase == PHASE_CANDIDATE) {
        ensure(p->vote == p->my.config.self);
        ensure(p->term_leader == NODE_NONE);
    }
    if (p->election.phase != PHASE_FOLLOWING)
        ensure(raft_may_vote(p));
    if (!raft_follows(p) && p->my.nonvoting)
        ensure(p->verified == 0);
}

void raft_check(const void *engine)
{
    const struct raft *p = engine;
    struct read_index_view view = raft_reads(p);
    check_log(p);
    check_election(p);
    read_index_check(&p->reads, &view, p->barrier);
    if (raft_leads(p))
        check_leader(p);
}

static uint64_t fold_log(const struct raft *p, uint64_t hash)
{
    hash = hash_fold(hash, p->log.base);
    hash = hash_fold(hash, p->log.base_term);
    hash = hash_fold(hash, p->log.delivered_upto);
    hash = hash_fold(hash, p->commit);
    hash = hash_fold(hash, p->log.last);
    for (uint64_t slot = p->log.base + 1; slot <= p->log.last; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        hash = hash_fold(hash, cell->term);
        hash = hash_bytes(hash, blob_bytes(cell->entry));
        hash = local_fold_lsn(&p->my, hash, cell->lsn);
    }
    return hash;
}

static uint64_t fold_progress(const struct raft *p, uint64_t hash)
{
    for (uint32_t i = 0; i < p->my.config.configuration->count; i++) {
        const struct raft_progress *progress = &p->progress[i];
        hash = hash_fold(hash, progress->term);
        if (!raft_leads(p))
            continue;
        uint64_t round_trip_ns = p->my.peers[i].round_trip_ns;
        bool answerable = local_passed(&p->my, progress->missed_ns, round_trip_ns);
        hash = hash_fold(hash, (uint64_t)progress->stream << 2 | (uint64_t)progress->asked << 1 |
                                   (uint64_t)answerable);
        hash = hash_fold(hash, progress->next);
        hash = hash_fold(hash, progress->match);
    }
    return hash;
}

uint64_t raft_fingerprint(const void *engine)
{
    const struct raft *p = engine;
    uint64_t hash = local_fold(&p->my, 0);
    hash = election_fold(&p->election, &p->my, hash);
    hash = missing_fold(&p->missing, &p->my, hash);
    hash = hash_fold(hash, p->term);
    hash = hash_fold(hash, p->vote);
    hash = local_fold_lsn(&p->my, hash, p->election.ballot_lsn);
    hash = hash_fold(hash, (uint64_t)p->restate << 3 | (uint64_t)p->ordered << 2 |
                               (uint64_t)p->detached << 1 | (uint64_t)p->hole);
    hash = hash_fold(hash, p->replay_upto > p->log.delivered_upto ? p->replay_upto : 0);
    hash = hash_fold(hash, p->term_leader);
    hash = hash_fold(hash, p->verified);
    hash = hash_fold(hash, p->known_upto);
    hash = hash_fold(hash, p->behind_upto);
    if (p->election.phase == PHASE_PRE_CANDIDATE || p->election.phase == PHASE_CANDIDATE) {
        hash = hash_fold(hash, p->granted);
        hash = hash_fold(hash, p->refused);
    }
    if (raft_leads(p)) {
        hash = hash_fold(hash, p->barrier);
        hash = hash_fold(hash, p->self_acked);
        hash = hash_fold(hash, p->announced_upto);
    }
    hash = fold_log(p, hash);
    hash = fold_progress(p, hash);
    return read_index_fold(&p->reads, &p->my, hash);
}
