/* Invariant checks and the state fingerprint of Multi-Paxos.
 *
 * Tests and the simulator run the check after every step. It covers everything that one member can
 * verify alone; they check cluster-wide properties (one chosen value per slot) themselves. The
 * fingerprint hashes all state that affects future behaviour. Times enter it only as the results of
 * the comparisons that the code makes, such as "was the leader heard recently?". */
#include "consensus/multipaxos/multipaxos.h"

static void check_cell(const struct multipaxos *p, const struct window_cell *cell)
{
    ensure(ballot_compare(cell->vbal, p->promised) <= 0);
    ensure(ballot_compare(cell->vbal, p->recorded) <= 0);
    if (cell->reported)
        ensure(ballot_compare(cell->reported_vbal, p->ballot) < 0);
    if (multipaxos_leads(p) && (cell->acks & p->my.self) != 0 && cell->slot > p->log.delivered_upto)
        ensure(cell->lsn.value <= p->my.durable.value);
}

static void check_log(const struct multipaxos *p)
{
    window_check(&p->log);
    for (uint32_t i = 0; i < p->log.capacity; i++)
        if (p->log.cells[i].slot != 0)
            check_cell(p, &p->log.cells[i]);
    const struct window_cell *next = window_find(&p->log, p->log.delivered_upto + 1);
    if (p->my.started && !p->my.again)
        ensure(next == NULL || !next->chosen || next->slot > read_index_limit(&p->reads, &p->my));
}

/* A ballot has one leader, which proposes within its window and has accepted all its own
 * proposals. */
static void check_leader(const struct multipaxos *p)
{
    ensure(ballot_compare(p->ballot, p->promised) == 0);
    ensure(p->ballot.node == p->my.config.self);
    ensure(ballot_compare(p->ballot, p->recorded) <= 0);
    if (p->election.phase == PHASE_CANDIDATE || p->variant->shares_ballot)
        return;
    ensure(p->next_slot > p->log.delivered_upto);
    ensure(p->next_slot <= p->log.delivered_upto + p->my.config.window_slots + 1);
    uint64_t end = p->election.phase == PHASE_LEADING ? p->next_slot : p->takeover_next;
    for (uint64_t slot = p->log.delivered_upto + 1; slot < end; slot++) {
        const struct window_cell *cell = window_find(&p->log, slot);
        ensure(cell != NULL);
        ensure(cell->accepted);
        ensure(cell->chosen || ballot_compare(cell->vbal, p->ballot) == 0);
    }
}

void multipaxos_check(const void *engine)
{
    const struct multipaxos *p = engine;
    check_log(p);
    read_index_check(&p->reads, multipaxos_reads(p), p->barrier);
    if (p->election.phase >= PHASE_CANDIDATE)
        check_leader(p);
    ensure(ballot_compare(p->recorded, p->promised) <= 0);
    ensure(!multipaxos_leads(p) || p->election.leader == NODE_NONE);
}

static uint64_t fold_learner(uint64_t hash, const struct multipaxos *p)
{
    hash = FOLD(hash, p->log.base, p->log.delivered_upto, p->log.last);
    hash = fold_ballot(hash, p->known_ballot);
    hash = FOLD(hash, p->known_upto, p->replay_upto, p->jumped_upto, p->hole_upto);
    return missing_fold(&p->missing, &p->my, hash);
}

static uint64_t fold_acceptor(uint64_t hash, const struct multipaxos *p)
{
    hash = fold_ballot(hash, p->promised);
    hash = fold_ballot(hash, p->recorded);
    hash = local_fold_lsn(&p->my, hash, p->election.ballot_lsn);
    hash = hash_fold(hash, (uint64_t)p->restate << 1 | (uint64_t)p->paging);
    if (p->paging)
        hash = hash_fold(fold_ballot(hash, p->page_ballot), p->page_next);
    return hash;
}

static uint64_t fold_election(uint64_t hash, const struct multipaxos *p)
{
    hash = election_fold(&p->election, &p->my, hash);
    hash = hash_fold(hash, p->round_max);
    if (p->election.phase == PHASE_PRE_CANDIDATE)
        hash = hash_fold(hash, p->willing);
    if (p->election.phase < PHASE_CANDIDATE)
        return hash;
    hash = fold_ballot(hash, p->ballot);
    if (p->election.phase == PHASE_CANDIDATE)
        return hash_fold(hash, p->promises);
    return FOLD(hash, p->takeover_next, p->next_slot, p->barrier, p->self_acked, p->announced_upto);
}

static uint64_t fold_peer(uint64_t hash, const struct multipaxos *p,
                          const struct multipaxos_acceptor *acceptor)
{
    hash = fold_ballot(hash, acceptor->promised);
    hash = hash_fold(hash, acceptor->floor);
    if (p->my.config.direct_acks)
        hash = FOLD(fold_ballot(hash, acceptor->votes.ballot), acceptor->votes.first,
                    acceptor->votes.last);
    hash = hash_fold(hash, p->election.phase == PHASE_CANDIDATE ? acceptor->pages_upto : 0);
    if (!multipaxos_leads(p))
        return hash;
    return FOLD(hash, acceptor->acked_upto, acceptor->resend_next,
                acceptor->resend_next != 0 ? acceptor->resend_end : 0, acceptor->unacked_slot,
                p->my.now >= acceptor->resend_at);
}

static uint64_t fold_cell(uint64_t hash, const struct multipaxos *p, const struct window_cell *cell)
{
    hash = hash_fold(hash, cell->slot);
    if (cell->slot == 0)
        return hash;
    hash = hash_fold(hash, (uint64_t)cell->accepted | (uint64_t)cell->chosen << 1 |
                               (uint64_t)cell->reported << 2);
    hash = fold_ballot(hash, cell->vbal);
    hash = fold_entry(hash, cell->entry);
    hash = local_fold_lsn(&p->my, hash, cell->lsn);
    if (cell->reported)
        hash = fold_entry(fold_ballot(hash, cell->reported_vbal), cell->reported_entry);
    if (multipaxos_leads(p))
        hash = hash_fold(hash, cell->acks);
    return hash;
}

uint64_t multipaxos_fingerprint(const void *engine)
{
    const struct multipaxos *p = engine;
    uint64_t hash = local_fold(&p->my, 0);
    hash = fold_acceptor(hash, p);
    hash = fold_learner(hash, p);
    hash = fold_election(hash, p);
    peers_each (peer, &p->my)
        hash = fold_peer(hash, p, &p->acceptors[peer->index]);
    for (uint32_t i = 0; i < p->log.capacity; i++)
        hash = fold_cell(hash, p, &p->log.cells[i]);
    return read_index_fold(&p->reads, &p->my, hash);
}
