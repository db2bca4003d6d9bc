/* The learner: what is chosen, in order, without gaps.
 *
 * Replay rests on one rule: an ENTRY record replaces everything from its slot on. So the log at any
 * record of the disk is what reading up to it builds, and each record says how far its writer had
 * delivered by then: reading delivers the same slots with the same values, and the memory needed
 * stays as small as it was.
 *
 * A snapshot may be ahead of the records, or of some of them: then what they build above it does
 * not continue it, unless they bring the very entry that it ends with. Until then they are
 * *detached* and count for nothing. Where the log begins anew behind a snapshot (JUMP), and that
 * snapshot is lost, there is a hole: what lies behind it was acknowledged and cannot be kept, so
 * the member has no vote until it has fetched as much again. */
#include "consensus/raft/raft.h"

#include "base/panic.h"

static void learner_nonvoting(struct raft *p)
{
    p->my.nonvoting = true;
    p->verified = 0;
    p->my.counters.dropped++;
}

static void learner_must_reach(struct raft *p, uint64_t slot)
{
    if (slot > p->replay_upto)
        p->replay_upto = slot;
}

static void learner_cut(struct raft *p)
{
    if (p->log.last > p->commit)
        raft_log_truncate(p, p->commit + 1);
}

static void learner_replay_entry(struct raft *p, const struct input *input, uint64_t term)
{
    if (input->slot == 0 || input->slot > HEAD_NUMBER_MAX || term == 0) {
        learner_nonvoting(p);
        return;
    }
    if (input->slot <= p->log.delivered_upto) {
        /* In the snapshot. What came before it on the disk, above it, is replaced by it. */
        learner_cut(p);
        p->detached =
            input->slot < p->log.delivered_upto || raft_log_term(p, p->log.delivered_upto) != term;
        if (!p->detached)
            p->hole = false;
        return;
    }
    if (p->detached) {
        if (p->hole)
            learner_must_reach(p, input->slot);
        return;
    }
    if (input->slot <= p->commit || input->slot > p->log.last + 1) {
        learner_nonvoting(p);
        return;
    }
    if (input->slot <= p->log.last)
        raft_log_truncate(p, input->slot);
    if (term < raft_log_last_term(p) || !window_reach(&p->log, p->log.last + 1)) {
        learner_nonvoting(p);
        return;
    }
    raft_log_append(p, term, input->entry)->lsn = input->lsn;
}

/* The log began anew behind that slot. */
static void learner_replay_jump(struct raft *p, uint64_t slot)
{
    learner_cut(p);
    p->detached = slot != p->log.delivered_upto;
    p->hole = slot > p->log.delivered_upto;
    if (p->hole)
        learner_must_reach(p, slot);
}

/* Delivers what the writer of the next record had delivered. */
static void learner_replay_upto(struct raft *p, uint64_t upto, struct effects *fx)
{
    learner_must_reach(p, upto);
    if (p->detached)
        return;
    if (upto > p->commit)
        p->commit = upto < p->log.last ? upto : p->log.last;
    raft_pump_deliveries(p, fx);
}

void raft_on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    struct raft_record record;
    bool known = input->type == RECORD_ENTRY || input->type == RECORD_HARD;
    if (p->my.started || !known || !head_decode(&raft_records, input->head, &record)) {
        learner_nonvoting(p);
        return;
    }
    p->my.durable = input->lsn;
    bool hard = input->type == RECORD_HARD;
    bool jump = hard && (record.flags & RAFT_FLAG_JUMP) != 0;
    if (!jump)
        learner_replay_upto(p, record.delivered_upto, fx);
    if (record.term > p->term) {
        p->term = record.term;
        p->vote = NODE_NONE;
    }
    if (hard && record.term == p->term && record.vote != NODE_NONE)
        p->vote = record.vote;
    if (!hard)
        learner_replay_entry(p, input, record.term);
    if (jump)
        learner_replay_jump(p, input->slot);
}

void raft_on_end(void *engine, const struct input *input, struct effects *fx)
{
    learner_replay_upto(engine, input->slot, fx);
}

void raft_pump_deliveries(struct raft *p, struct effects *fx)
{
    while (p->log.delivered_upto < p->commit) {
        if (!local_may_add(&p->my, fx))
            return;
        uint8_t buffer[RAFT_MARK_SIZE];
        struct window_cell *cell = window_find(&p->log, p->log.delivered_upto + 1);
        ensure(cell != NULL);
        effects_deliver(fx, cell->slot, raft_mark_encode(cell->term, buffer), cell->entry);
        cell->chosen = true;
        window_deliver(&p->log);
    }
}

static void learner_take_chosen(struct raft *p, uint64_t slot, uint64_t term, struct blob *entry,
                                struct effects *fx)
{
    if (term > p->term)
        raft_adopt_term(p, term, fx);
    if (slot <= p->log.last && raft_log_term(p, slot) == term) {
        /* The same entry, so the same log up to here. */
        if (p->commit < slot)
            p->commit = slot;
        return;
    }
    /* Behind a gap, or not what was chosen: then nothing can be trusted to come before it. */
    if (slot != p->commit + 1 || term < raft_log_term(p, p->commit)) {
        p->my.counters.dropped++;
        return;
    }
    raft_give_way(p);
    if (p->log.last >= slot)
        raft_log_truncate(p, slot);
    if (!window_reach(&p->log, p->log.last + 1))
        return; /* deliveries lag: it is asked for again */
    raft_append(p, term, entry, fx);
    p->commit = slot;
}

void raft_on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    struct raft_record record;
    p->missing.arriving = true;
    if (!p->my.started || input->slot == 0 || input->slot > HEAD_NUMBER_MAX ||
        !head_decode(&raft_records, input->head, &record) || record.term == 0) {
        p->my.counters.dropped++;
        return;
    }
    if (input->slot > p->commit)
        learner_take_chosen(p, input->slot, record.term, input->entry, fx);
}

void raft_on_snapshot(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    uint64_t term = 0;
    uint8_t flags = 0;
    if (input->slot > p->log.delivered_upto) {
        bool known = raft_mark_decode(input->head, &term);
        if (input->slot > p->commit) {
            raft_give_way(p);
            if (!known)
                learner_nonvoting(p); /* its log would continue nothing that is known */
        }
        if (p->my.started && term > p->term)
            raft_adopt_term(p, term, fx);
        if (!raft_log_jump(p, input->slot, term))
            flags = RAFT_FLAG_JUMP;
    }
    if (!p->my.started) {
        p->restate = true; /* what was voted is not replayed yet */
        /* Or all is: then what comes next continues the snapshot, and not the log. */
        p->detached |= flags != 0 && p->my.durable.value != 0;
        p->term = term > p->term ? term : p->term;
        return;
    }
    raft_persist_hard(p, flags, fx);
}

/* The leader has nothing in memory up to behind_upto, so it is fetched; once it is here the leader
 * can go on. What is chosen is in the log of every leader that comes after. */
void raft_pump_fetch(struct raft *p, struct effects *fx)
{
    bool more = missing_more(&p->missing, &p->my, p->log.delivered_upto);
    if (raft_leads(p))
        return;
    bool behind = p->behind_upto > p->log.delivered_upto;
    if (p->behind_upto != 0 && !behind && p->election.leader != NODE_NONE && raft_follows(p)) {
        struct raft_message message = raft_compose(p, RAFT_APPENDED);
        if (p->verified < p->log.delivered_upto)
            p->verified = p->log.delivered_upto;
        message.slot = p->verified;
        raft_send_durable(fx, p->election.leader, &message);
        p->behind_upto = 0;
    }
    bool missing = behind || (!raft_follows(p) && p->known_upto > p->log.delivered_upto);
    if (more || (missing && !p->my.again && !missing_asked(&p->missing, &p->my)))
        missing_ask(&p->missing, &p->my, p->log.delivered_upto, fx);
}
