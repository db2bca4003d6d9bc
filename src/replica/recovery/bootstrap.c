/* The first start. A cluster begins with a *charter*: for each founder the number of the disk that
 * votes from the first slot on. Founders that were told to begin without different members would
 * write different ones, so the charter is chosen by single-decree Paxos (consensus/paxos.c). This
 * file is the host of that engine; standing.c says when to propose.
 *
 * A proposer's quorum, in both phases, is everybody whom it waits for, and a majority at least. Any
 * two such quorums meet. And since a member that knows of a cluster answers no more, one founder
 * that has data is enough to stop a second beginning, however many acceptors have lost their disks.
 *
 * Invariant: only a new member takes part, and what it says waits in the gate for its disk. */
#include "replica/internal.h"

static void paxos_make(struct replica *r)
{
    struct founding *f = &r->founding;
    if (f->paxos != NULL)
        return;
    f->founders = identity_era(r->config.identity).configuration;
    struct engine_config config = {.self = r->self,
                                   .configuration = &f->founders,
                                   .heartbeat_ns = r->config.heartbeat_ns,
                                   .election_ns = r->config.election_ns,
                                   .window_slots = 1,
                                   .seed = replica_random(r)};
    f->paxos_size = engine_paxos.size(&config);
    f->paxos = mem_zero(r->mem, f->paxos_size);
    engine_paxos.init(f->paxos, &config);
    engine_step(&engine_paxos, f->paxos, &(struct input){.kind = INPUT_START}, r->effects);
}

static void step(struct replica *r, struct input input)
{
    struct effects *fx = r->effects;
    struct blob *chosen = NULL;
    ensure(!r->stepping && fx->count == 0);
    paxos_make(r);
    input.now = replica_now(r);
    if (!r->booting)
        fx->lsn_last.value = journal_last(r->journal);
    engine_step(&engine_paxos, r->founding.paxos, &input, fx);
    for (const struct effect *e = fx->items; e < fx->items + fx->count; e++) {
        if (e->kind == EFFECT_PERSIST) {
            uint64_t lsn = replica_record(r, RECORD_FOUNDING, e->head, e->entry);
            ensure(lsn == e->lsn.value);
        } else if (e->kind == EFFECT_SEND) {
            gate_send(r, MESSAGE_FOUNDING, e->to, e->head, e->entry);
        } else if (e->kind == EFFECT_DELIVER) {
            chosen = blob_keep(e->entry);
        }
    }
    effects_clear(fx);
    if (chosen != NULL)
        standing_on_charter(r, blob_bytes(chosen));
    blob_drop(chosen);
}

void founding_replay(struct replica *r, const struct journal_record *record)
{
    if (record->type != RECORD_FOUNDING)
        return;
    step(r, (struct input){.kind = INPUT_RECORD,
                           .type = record->entry != NULL ? RECORD_ENTRY : RECORD_HARD,
                           .lsn = {record->lsn},
                           .head = record->head,
                           .entry = record->entry});
}

void founding_propose(struct replica *r, struct bytes charter, member_set needed)
{
    struct founding *f = &r->founding;
    ensure(standing_is_new(r));
    if (f->proposed)
        return;
    f->proposed = true;
    paxos_make(r);
    f->founders.quorums = quorum_all_of(needed);
    struct blob *value = blob_copy(r->mem, charter);
    step(r, (struct input){.kind = INPUT_PROPOSE, .entry = value});
    blob_drop(value);
}

void founding_on_message(struct replica *r, uint16_t from, struct bytes head, struct blob *charter)
{
    if (charter != NULL && charter->size != 8 * (size_t)r->config.identity->founders)
        return;
    if (standing_is_new(r))
        step(r,
             (struct input){.kind = INPUT_MESSAGE, .from = from, .head = head, .entry = charter});
}

void founding_tick(struct replica *r)
{
    if (r->founding.paxos == NULL)
        return;
    if (!standing_is_new(r)) {
        founding_release(r);
        return;
    }
    step(r, (struct input){.kind = INPUT_DURABLE, .lsn = {journal_durable(r->journal)}});
    step(r, (struct input){.kind = INPUT_TIME});
}

void founding_release(struct replica *r)
{
    struct founding *f = &r->founding;
    if (f->paxos != NULL)
        engine_paxos.release(f->paxos);
    mem_free(r->mem, f->paxos, f->paxos_size);
    f->paxos = NULL;
}
