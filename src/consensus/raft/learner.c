/* The Raft learner: replay, catch-up and snapshots. Records, fetched entries and snapshots go to
 * the log (term_log.h), which delivers committed entries in order. This file restores the term and
 * vote that they imply. */
#include "consensus/raft/raft.h"

void raft_on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    struct raft_record record;
    bool known = input->type == RECORD_ENTRY || input->type == RECORD_HARD;
    if (p->my.started || !known || !header_decode(&raft_records, input->header, &record)) {
        term_log_damaged(&p->history);
        return;
    }
    p->my.durable = input->lsn;
    bool hard = input->type == RECORD_HARD;
    bool jump = hard && (record.flags & RAFT_FLAG_JUMP) != 0;
    if (!jump)
        term_log_replay_upto(&p->history, record.delivered_upto, fx);
    if (record.term > p->term) {
        p->term = record.term;
        p->vote = NODE_NONE;
    }
    if (hard && record.term == p->term && record.vote != NODE_NONE)
        p->vote = record.vote;
    if (!hard)
        term_log_replay_entry(&p->history, input, record.term);
    if (jump)
        term_log_replay_jump(&p->history, input->slot);
}

void raft_on_end(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    term_log_replay_upto(&p->history, input->slot, fx);
}

static void learner_take_chosen(struct raft *p, uint64_t slot, uint64_t term, struct blob *entry,
                                struct effects *fx)
{
    if (term > p->term)
        raft_adopt_term(p, term, fx);
    if (!term_log_chosen(&p->history, slot, term, entry))
        return;
    raft_give_way(p);
    if (!term_log_make_space(&p->history, slot))
        return; /* delivery lags; the entry is fetched again later */
    raft_append(p, term, entry, fx);
    p->history.commit = slot;
}

void raft_on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    struct raft_record record;
    p->missing.arriving = true;
    if (!p->my.started || input->slot == 0 || input->slot > HEADER_NUMBER_MAX ||
        !header_decode(&raft_records, input->header, &record) || record.term == 0) {
        p->my.counters.dropped++;
        return;
    }
    if (input->slot > p->history.commit)
        learner_take_chosen(p, input->slot, record.term, input->entry, fx);
}

void raft_on_snapshot(void *engine, const struct input *input, struct effects *fx)
{
    struct raft *p = engine;
    uint64_t term;
    if (input->slot > p->history.commit)
        raft_give_way(p);
    if (input->slot > p->log.delivered_upto && term_mark_decode(input->header, &term) &&
        term > p->term) {
        if (p->my.started)
            raft_adopt_term(p, term, fx);
        else
            p->term = term;
    }
    uint8_t flags = term_log_snapshot(&p->history, input) ? RAFT_FLAG_JUMP : 0;
    if (p->my.started)
        raft_persist_hard(p, flags, fx);
}

/* Fetches slots up to behind_upto, which have left the leader's memory, then acknowledges them so
 * that the leader can resume. That is safe because every later leader's log holds all committed
 * entries. */
void raft_pump_fetch(struct raft *p, struct effects *fx)
{
    bool more = missing_more(&p->missing, &p->my, p->log.delivered_upto);
    if (raft_leads(p))
        return;
    bool behind = p->behind_upto > p->log.delivered_upto;
    if (p->behind_upto != 0 && !behind && p->election.leader != NODE_NONE &&
        term_log_follows(&p->history)) {
        p->history.verified = max_u64(p->history.verified, p->log.delivered_upto);
        raft_acknowledge(p, p->election.leader, fx);
        p->behind_upto = 0;
    }
    bool missing =
        behind || (!term_log_follows(&p->history) && p->history.known_upto > p->log.delivered_upto);
    if (more || (missing && !p->my.again && !missing_asked(&p->missing, &p->my)))
        missing_ask(&p->missing, &p->my, p->log.delivered_upto, fx);
}
