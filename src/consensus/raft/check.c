/* Invariant checks and the state fingerprint of Raft.
 *
 * Tests and the simulator run the check after every step. It covers everything that one member can
 * verify alone; they check cluster-wide properties (one leader per term, one log) themselves. The
 * fingerprint hashes all state that affects future behaviour. */
#include "consensus/raft/raft.h"

/* Leader Append-Only, and `match` refers to this leader's current log. */
static void check_leader(const struct raft *p)
{
    ensure(p->vote == p->my.config.self);
    ensure(p->election.ballot_lsn.value <= p->my.durable.value);
    ensure(p->election.leader == NODE_NONE);
    ensure(p->term_leader == p->my.config.self);
    ensure(p->barrier > p->log.base || p->log.delivered_upto >= p->barrier);
    ensure(p->barrier <= p->log.last);
    if (p->barrier > p->log.base)
        ensure(term_log_term(&p->history, p->barrier) == p->term);
    ensure(term_log_last_term(&p->history) == p->term);
    if (p->self_acked > p->log.delivered_upto)
        ensure(window_find(&p->log, p->self_acked)->lsn.value <= p->my.durable.value);
    peers_each (peer, &p->my) {
        const struct raft_progress *progress = &p->progress[peer->index];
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
        ensure(term_log_may_vote(&p->history));
    if (!term_log_follows(&p->history) && p->my.nonvoting)
        ensure(p->history.verified == 0);
}

void raft_check(const void *engine)
{
    const struct raft *p = engine;
    term_log_check(&p->history, p->term);
    check_election(p);
    read_index_check(&p->reads, raft_reads(p), p->barrier);
    if (raft_leads(p))
        check_leader(p);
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
        hash = FOLD(hash, progress->next, progress->match);
    }
    return hash;
}

uint64_t raft_fingerprint(const void *engine)
{
    const struct raft *p = engine;
    uint64_t hash = local_fold(&p->my, 0);
    hash = election_fold(&p->election, &p->my, hash);
    hash = missing_fold(&p->missing, &p->my, hash);
    hash = FOLD(hash, p->term, p->vote);
    hash = local_fold_lsn(&p->my, hash, p->election.ballot_lsn);
    hash = FOLD(hash, p->ordered, p->term_leader, p->behind_upto);
    if (p->election.phase == PHASE_PRE_CANDIDATE || p->election.phase == PHASE_CANDIDATE)
        hash = FOLD(hash, p->granted, p->refused);
    if (raft_leads(p))
        hash = FOLD(hash, p->barrier, p->self_acked, p->announced_upto);
    hash = term_log_fold(&p->history, hash);
    hash = fold_progress(p, hash);
    return read_index_fold(&p->reads, &p->my, hash);
}
