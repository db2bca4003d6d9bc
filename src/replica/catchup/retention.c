/* Trims the log and removes old snapshots, except what source.c has pinned.
 *
 * Invariant: the log before a snapshot is trimmed only when the snapshot is published, and the
 * engine's hard state and the metadata have been written again after it and are durable. The same
 * holds for the checkpoint that lets recovery skip damage in that part of the log. */
#include "replica/catchup/catchup.h"

#include "replica/recovery/recovery.h"

#define LOG_KEEP_BYTES_DEFAULT (UINT64_C(16) * 1024 * 1024)
#define SNAPSHOTS_KEPT 2

struct retention {
    uint64_t older_slot;  /* of the snapshot before the newest, until it is removed; 0: none */
    uint64_t restate_lsn; /* the log is trimmed once this record is durable; 0: no trim is due */
    uint64_t keep_lsn;    /* the first record that was written again; the trim spares it */
    uint64_t pinned_lsn;  /* restate_lsn of a trim that a pin held back; 0: none */
};

void retention_init(struct replica *r)
{
    r->retention = arena_zero(&r->parts, sizeof *r->retention);
}

void retention_publish(struct replica *r, const struct snapshot_info *info)
{
    if (info->slot > r->snapshot.slot)
        r->retention->older_slot = r->snapshot.slot;
    r->snapshot = *info;
    source_on_published(r, SNAPSHOTS_KEPT);
}

void retention_trim_after(struct replica *r, uint64_t first, uint64_t lsn)
{
    /* The trim must spare the last metadata record, and the promises of the engine. */
    ensure(lsn == 0 || (first <= lsn && lsn <= metadata_lsn(r) && r->engine_started));
    r->retention->keep_lsn = first;
    r->retention->restate_lsn = lsn;
    r->retention->pinned_lsn = 0;
}

bool retention_lacks_checkpoint(const struct replica *r)
{
    return r->retention->restate_lsn == 0 && journal_checkpoint_slot(r->journal) < r->snapshot.slot;
}

void retention_on_durable(struct replica *r, uint64_t lsn)
{
    struct retention *s = r->retention;
    if (s->restate_lsn == 0 || lsn < s->restate_lsn)
        return;
    ensure(r->snapshot.slot <= machine_slot(r->machine));
    ensure(s->restate_lsn <= journal_durable(r->journal));
    journal_checkpoint(r->journal, r->snapshot.slot, s->keep_lsn);
    uint64_t keep =
        r->config.log_keep_bytes != 0 ? r->config.log_keep_bytes : LOG_KEEP_BYTES_DEFAULT;
    for (;;) {
        journal_trim(r->journal, source_trim_slot(r), s->keep_lsn, keep);
        if (!source_limit_feed_pins(r))
            break;
        source_prune(r, SNAPSHOTS_KEPT);
    }
    s->pinned_lsn = source_trim_slot(r) < r->snapshot.slot ? s->restate_lsn : 0;
    s->restate_lsn = 0;
}

/* No further snapshot may fit on a full disk, so the log that was pinned goes now. */
static void trim_pinned_log(struct replica *r)
{
    struct journal_stats log;
    journal_stats(r->journal, &log);
    source_limit_pins(r, &log);
    r->retention->restate_lsn = r->retention->pinned_lsn;
    retention_on_durable(r, journal_durable(r->journal));
}

void retention_tick(struct replica *r)
{
    struct retention *s = r->retention;
    if (s->pinned_lsn != 0 && journal_full(r->journal))
        trim_pinned_log(r);
    /* Without the log behind it, recovery cannot use the older snapshot. */
    if (s->older_slot != 0 && journal_floor(r->journal) > s->older_slot &&
        !source_sends_snapshot(r)) {
        snapshot_remove(&r->snapshot_config, s->older_slot);
        s->older_slot = 0;
    }
}
