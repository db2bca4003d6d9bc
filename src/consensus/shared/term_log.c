/* The gapless log of Raft and Zab (term_log.h): matching, truncation, snapshots and replay.
 *
 * Replay relies on one rule: an ENTRY record replaces everything from its slot on. So reading up to
 * any record rebuilds the log as it was then. Each record also stores how far its writer had
 * delivered, so replay delivers the same slots with the same values, and needs no more memory than
 * the writer did.
 *
 * A snapshot may be ahead of some or all records. Entries above it then do not continue it, unless
 * the records include the very entry that it ends with. Until that entry appears they are
 * "detached", and ignored.
 *
 * If the log restarted after a snapshot (a JUMP record) and that snapshot is lost, there is a hole.
 * The entries after it were acknowledged but cannot be kept, so the member does not vote until it
 * has fetched as far again. Only this replay sees the hole, so it is reported to the host
 * (engine_status.forgot), which remembers it and tells the other members. */
#include "consensus/shared/term_log.h"

void term_log_init(struct term_log *t, struct local *my, struct window *log)
{
    *t = (struct term_log){.my = my, .log = log, .commit = log->delivered_upto};
}

uint64_t term_log_term(const struct term_log *t, uint64_t slot)
{
    if (slot == t->log->base)
        return t->log->base_term;
    const struct window_cell *cell = window_find(t->log, slot);
    return cell == NULL ? 0 : cell->term;
}

uint64_t term_log_last_term(const struct term_log *t)
{
    return term_log_term(t, t->log->last);
}

bool term_log_holds(const struct term_log *t, uint64_t slot, uint64_t term)
{
    return slot < t->log->base || (slot <= t->log->last && term_log_term(t, slot) == term);
}

uint64_t term_log_common(const struct term_log *t, uint64_t last, uint64_t term, uint64_t delivered)
{
    return last >= t->log->base && term_log_holds(t, last, term) ? last : delivered;
}

uint64_t term_log_durable(const struct term_log *t, uint64_t upto)
{
    upto = max_u64(upto, t->log->delivered_upto);
    while (upto < t->log->last && window_find(t->log, upto + 1)->lsn.value <= t->my->durable.value)
        upto++;
    return upto;
}

bool term_log_may_vote(const struct term_log *t)
{
    return !t->my->nonvoting && t->log->delivered_upto >= t->replay_upto;
}

bool term_log_follows(const struct term_log *t)
{
    return term_log_may_vote(t) || (t->my->observes && t->log->delivered_upto >= t->replay_upto);
}

void term_log_truncate(struct term_log *t, uint64_t slot)
{
    ensure(slot > t->commit);
    window_cut(t->log, slot);
    t->verified = min_u64(t->verified, t->log->last);
}

bool term_log_make_space(struct term_log *t, uint64_t slot)
{
    ensure(slot <= t->log->last + 1);
    term_log_truncate(t, slot);
    return window_reach(t->log, slot);
}

struct window_cell *term_log_append(struct term_log *t, uint64_t term, struct blob *entry)
{
    ensure(term >= term_log_last_term(t));
    struct window_cell *cell = window_claim(t->log, t->log->last + 1);
    cell->term = term;
    window_store(t->log, cell, entry);
    return cell;
}

void term_log_deliver(struct term_log *t, struct effects *fx)
{
    while (t->log->delivered_upto < t->commit) {
        if (!local_may_add(t->my, fx))
            return;
        uint8_t buffer[TERM_MARK_SIZE];
        struct window_cell *cell = window_find(t->log, t->log->delivered_upto + 1);
        ensure(cell != NULL);
        effects_deliver(fx, cell->slot, term_mark_encode(cell->term, buffer), cell->entry);
        cell->chosen = true;
        window_deliver(t->log);
    }
}

/* --- Input from other members ----------------------------------------------------------------- */

void term_log_learn(struct term_log *t, uint64_t upto)
{
    local_told(t->my, upto);
    t->known_upto = max_u64(t->known_upto, upto);
    uint64_t commit = t->known_upto < t->verified ? t->known_upto : t->verified;
    if (commit > t->commit)
        t->commit = commit;
}

void term_log_verify(struct term_log *t, uint64_t slot)
{
    t->verified = max_u64(t->verified, slot);
    term_log_learn(t, t->known_upto);
}

/* A correct leader never contradicts a committed entry, unless it was deposed and does not know it
 * yet. */
bool term_log_refuses(const struct term_log *t, uint64_t slot, struct effects *fx)
{
    bool settled = slot <= t->commit || slot <= t->verified;
    if (slot <= t->verified || (settled && slot <= t->my->told_upto))
        effects_conflict(fx, slot);
    return settled;
}

bool term_log_chosen(struct term_log *t, uint64_t slot, uint64_t term, const struct blob *entry)
{
    if (slot <= t->commit)
        return false;
    /* A member on an old disk can lead a term for the second time, with other entries. */
    const struct window_cell *cell = window_find(t->log, slot);
    bool differs = cell != NULL && !bytes_equal(blob_bytes(cell->entry), blob_bytes(entry));
    if (!differs && term_log_holds(t, slot, term)) {
        t->commit = slot; /* the same entry, so the same log up to here */
        return false;
    }
    /* The entry follows a gap or conflicts with this log, so no uncommitted entry can be trusted to
     * precede it. */
    bool next = slot == t->commit + 1 && term >= term_log_term(t, t->commit);
    if (!next)
        t->my->counters.dropped++;
    return next;
}

/* Installs a snapshot. Later entries are kept only if the log holds the snapshot's slot with the
 * same term. Returns true if they were kept. */
static bool jump(struct term_log *t, uint64_t slot, uint64_t term)
{
    uint64_t own = term_log_term(t, slot);
    bool keep = slot <= t->log->last && (slot <= t->commit || own == term);
    if (!keep)
        window_cut(t->log, t->log->delivered_upto + 1);
    window_jump(t->log, slot);
    t->log->base_term = keep ? own : term;
    t->commit = max_u64(t->commit, slot);
    if (!keep)
        t->verified = 0; /* the leader that it was compared with may be deposed */
    return keep;
}

bool term_log_snapshot(struct term_log *t, const struct input *input)
{
    bool restarted = false;
    if (input->slot > t->log->delivered_upto) {
        uint64_t term = 0;
        if (!term_mark_decode(input->header, &term) && input->slot > t->commit)
            term_log_damaged(t); /* without the term, later entries cannot be matched */
        restarted = !jump(t, input->slot, term);
    }
    if (!t->my->started) {
        t->restate = true; /* the vote has not been replayed yet */
        /* Or replay is complete, and new records continue the snapshot, not the log. */
        t->detached |= restarted && t->my->durable.value != 0;
    }
    return restarted;
}

/* --- Replay ----------------------------------------------------------------------------------- */

void term_log_damaged(struct term_log *t)
{
    t->my->nonvoting = true;
    t->verified = 0;
    t->my->counters.dropped++;
}

static void must_reach(struct term_log *t, uint64_t slot)
{
    t->replay_upto = max_u64(t->replay_upto, slot);
}

static void cut(struct term_log *t)
{
    if (t->log->last > t->commit)
        term_log_truncate(t, t->commit + 1);
}

void term_log_replay_upto(struct term_log *t, uint64_t upto, struct effects *fx)
{
    must_reach(t, upto);
    if (t->detached)
        return;
    if (upto > t->commit)
        t->commit = upto < t->log->last ? upto : t->log->last;
    term_log_deliver(t, fx);
}

void term_log_replay_entry(struct term_log *t, const struct input *input, uint64_t term)
{
    if (input->slot == 0 || input->slot > HEADER_NUMBER_MAX || term == 0) {
        term_log_damaged(t);
        return;
    }
    if (input->slot <= t->log->delivered_upto) {
        /* The slot is in the snapshot. The record still replaces earlier records of higher
         * slots. */
        cut(t);
        t->detached = input->slot < t->log->delivered_upto ||
                      term_log_term(t, t->log->delivered_upto) != term;
        if (!t->detached)
            t->hole = false;
        return;
    }
    if (t->detached) {
        if (t->hole)
            must_reach(t, input->slot);
        return;
    }
    if (input->slot <= t->commit || input->slot > t->log->last + 1) {
        term_log_damaged(t);
        return;
    }
    if (input->slot <= t->log->last)
        term_log_truncate(t, input->slot);
    if (term < term_log_last_term(t) || !window_reach(t->log, t->log->last + 1)) {
        term_log_damaged(t);
        return;
    }
    term_log_append(t, term, input->entry)->lsn = input->lsn;
}

void term_log_replay_jump(struct term_log *t, uint64_t slot)
{
    cut(t);
    t->detached = slot != t->log->delivered_upto;
    t->hole = slot > t->log->delivered_upto;
    if (t->hole)
        must_reach(t, slot);
}

bool term_log_start(struct term_log *t)
{
    bool restarted = t->detached;
    t->detached = t->hole = false;
    return restarted;
}

/* --- Marks, check and fingerprint ------------------------------------------------------------- */

struct bytes term_mark_encode(uint64_t term, uint8_t buffer[TERM_MARK_SIZE])
{
    store_u64(buffer, term);
    return bytes_of(buffer, TERM_MARK_SIZE);
}

bool term_mark_decode(struct bytes mark, uint64_t *ret_term)
{
    uint64_t term = mark.size == TERM_MARK_SIZE ? load_u64(mark.data) : 0;
    *ret_term = term <= HEADER_NUMBER_MAX ? term : 0;
    return *ret_term != 0;
}

/* The local part of Log Matching: no gaps, non-decreasing terms, and records in slot order. */
void term_log_check(const struct term_log *t, uint64_t term_max)
{
    uint64_t term = t->log->base_term;
    uint64_t lsn = 0;
    window_check(t->log);
    ensure(t->log->delivered_upto <= t->commit);
    ensure(t->commit <= t->log->last);
    ensure(t->log->last <= t->log->base + t->log->capacity);
    ensure((t->log->base == 0) == (t->log->base_term == 0) || t->my->nonvoting);
    for (uint64_t slot = t->log->base + 1; slot <= t->log->last; slot++) {
        const struct window_cell *cell = window_find(t->log, slot);
        ensure(cell != NULL);
        ensure(cell->accepted);
        ensure(cell->term >= term);
        ensure(cell->lsn.value > lsn);
        term = cell->term;
        lsn = cell->lsn.value;
    }
    ensure(term <= term_max);
    ensure(t->verified <= t->log->last);
    if (t->my->started && !t->my->again)
        ensure(t->log->delivered_upto == t->commit);
}

uint64_t term_log_fold(const struct term_log *t, uint64_t hash)
{
    hash =
        hash_fold(hash, (uint64_t)t->restate << 2 | (uint64_t)t->detached << 1 | (uint64_t)t->hole);
    hash = FOLD(hash, t->replay_upto > t->log->delivered_upto ? t->replay_upto : 0, t->verified,
                t->known_upto, t->log->base, t->log->base_term, t->log->delivered_upto, t->commit,
                t->log->last);
    for (uint64_t slot = t->log->base + 1; slot <= t->log->last; slot++) {
        const struct window_cell *cell = window_find(t->log, slot);
        hash = hash_fold(hash, cell->term);
        hash = hash_bytes(hash, blob_bytes(cell->entry));
        hash = local_fold_lsn(t->my, hash, cell->lsn);
    }
    return hash;
}
