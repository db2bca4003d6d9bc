/* Zab's durable state: the history (term_log.h), acceptedEpoch and currentEpoch, all in one log.
 *
 * Invariant: currentEpoch is recorded after the history that it vouches for. The paper sets both
 * atomically. Here a crash may leave part of the new history under the old currentEpoch, which is
 * safe because it understates how recent the history is. The opposite order loses committed
 * transactions (ZOOKEEPER-4643). */
#include "consensus/zab/zab.h"

struct lsn zab_persist(struct zab *z, uint8_t flags, struct effects *fx)
{
    struct zab_header header = {.flags = flags, .epoch = z->accepted_epoch};
    header.current = z->current_epoch;
    header.delivered_upto = z->log.delivered_upto;
    uint64_t slot = flags == ZAB_FLAG_JUMP ? z->log.delivered_upto : flags != 0 ? z->log.last : 0;
    return effects_persist(fx, RECORD_HARD, slot, effects_header(fx, &zab_records, &header), NULL);
}

void zab_accept_epoch(struct zab *z, uint64_t epoch, struct effects *fx)
{
    if (epoch <= z->accepted_epoch)
        return;
    zab_step_down(z);
    z->accepted_epoch = epoch;
    z->promised_to = NODE_NONE;
    z->history.verified = z->history.known_upto = 0;
    if (z->my.started)
        z->election.ballot_lsn = zab_persist(z, 0, fx);
}

static void truncate_behind(struct zab *z, uint64_t slot)
{
    term_log_truncate(&z->history, (slot > z->history.commit ? slot : z->history.commit) + 1);
}

struct lsn zab_accept_history(struct zab *z, uint64_t upto, struct effects *fx)
{
    truncate_behind(z, upto);
    z->current_epoch = z->accepted_epoch;
    return zab_persist(z, ZAB_FLAG_TRUNC, fx);
}

bool zab_write(struct zab *z, uint64_t slot, uint64_t epoch, struct blob *entry, struct effects *fx)
{
    struct zab_header header = {.epoch = epoch, .delivered_upto = z->log.delivered_upto};
    if (!term_log_make_space(&z->history, slot))
        return false;
    term_log_append(&z->history, epoch, entry)->lsn =
        effects_persist(fx, RECORD_ENTRY, slot, effects_header(fx, &zab_records, &header), entry);
    return true;
}

bool zab_take(struct zab *z, const struct zab_message *m, struct effects *fx)
{
    if (term_log_holds(&z->history, m->header.slot, m->header.slot_epoch))
        return true; /* keep later entries: they may have been acknowledged */
    return !term_log_refuses(&z->history, m->header.slot, fx) &&
           zab_write(z, m->header.slot, m->header.slot_epoch, m->entry, fx);
}

void zab_on_record(void *engine, const struct input *input, struct effects *fx)
{
    struct zab *z = engine;
    struct zab_header header;
    ensure(!z->my.started);
    z->my.durable = input->lsn;
    if ((input->type != RECORD_ENTRY && input->type != RECORD_HARD) ||
        input->slot > HEADER_NUMBER_MAX || !header_decode(&zab_records, input->header, &header)) {
        term_log_damaged(&z->history);
        return;
    }
    zab_accept_epoch(z, header.epoch, fx);
    z->current_epoch = max_u64(z->current_epoch, header.current);
    if (header.flags & ZAB_FLAG_JUMP)
        term_log_replay_jump(&z->history, input->slot);
    else
        term_log_replay_upto(&z->history, header.delivered_upto, fx);
    if (header.flags & ZAB_FLAG_TRUNC)
        truncate_behind(z, input->slot);
    if (input->type == RECORD_ENTRY)
        term_log_replay_entry(&z->history, input, header.epoch);
}

/* Fetched transactions leave currentEpoch unchanged, because they may be only part of an initial
 * history. */
void zab_on_chosen(void *engine, const struct input *input, struct effects *fx)
{
    struct zab *z = engine;
    struct zab_header header;
    z->missing.arriving = true;
    if (!z->my.started || !header_decode(&zab_records, input->header, &header) ||
        header.epoch == 0) {
        z->my.counters.dropped++;
    } else if (term_log_chosen(&z->history, input->slot, header.epoch, input->entry)) {
        if (zab_leads(z))
            zab_step_down(z); /* a later leader has committed it */
        zab_accept_epoch(z, header.epoch, fx);
        z->source = NODE_NONE; /* what was pulled is cut */
        if (zab_write(z, input->slot, header.epoch, input->entry, fx))
            z->history.commit = input->slot;
    }
}

void zab_on_snapshot(void *engine, const struct input *input, struct effects *fx)
{
    struct zab *z = engine;
    uint64_t epoch;
    if (input->slot > z->history.commit && z->election.phase != PHASE_FOLLOWING)
        zab_step_down(z);
    if (input->slot > z->log.delivered_upto && term_mark_decode(input->header, &epoch))
        zab_accept_epoch(z, epoch, fx);
    bool jump = term_log_snapshot(&z->history, input);
    if (z->my.started)
        zab_persist(z, jump ? ZAB_FLAG_JUMP : 0, fx);
}
