/* Reports writes that a forked history may have replaced without a conflict that history.c could
 * prove.
 *
 * That happens in two ways, both of which are ordinary unless a disk was rolled back. The last
 * entries before a restart may have been acknowledged, but replay cannot know that they were
 * chosen. And a member may catch up from a peer that no longer has a digest to compare. So the
 * member notes the slot, and reports it only when a rollback comes to light. It forgets the slot
 * once all peers have been up for a while without one. */
#include "replica/recovery/state.h"

#define EXPIRY                                                                                     \
    50 /* heartbeats; a rollback may be visible only to another member, which needs time */

void doubt_replay(struct replica *r, const struct journal_record *record)
{
    struct doubt *doubt = &r->handshakes->doubt;
    struct batch_header header;
    if (record->type != RECORD_ENTRY || record->slot < doubt->slot ||
        batch_header_load(blob_bytes(record->entry), &header) != STATUS_OK)
        return;
    doubt->slot = record->slot;
    doubt->batch = (struct last_batch){header.origin, header.incarnation, header.sequence};
}

void doubt_start(struct replica *r)
{
    if (r->handshakes->doubt.slot <= machine_slot(r->machine))
        r->handshakes->doubt = (struct doubt){0};
}

void doubt_on_batch(struct replica *r, struct last_batch batch)
{
    struct doubt *doubt = &r->handshakes->doubt;
    if (doubt->batch.sequence != 0 && batch.node == doubt->batch.node &&
        batch.incarnation == doubt->batch.incarnation && batch.sequence >= doubt->batch.sequence)
        *doubt = (struct doubt){0};
}

void doubt_on_applied(struct replica *r)
{
    struct last_batch batch = r->handshakes->doubt.batch;
    if (batch.sequence == 0)
        return;
    batch.sequence = machine_session(r->machine, batch.node, batch.incarnation);
    doubt_on_batch(r, batch);
}

/* Has every peer answered this incarnation, from an incarnation that this member accepts? */
static bool peers_are_current(const struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        if (i != self_index(r) &&
            (!r->handshakes->of[i].known ||
             r->handshakes->histories[i].latest != r->metadata->met[i].incarnation))
            return false;
    }
    return true;
}

void doubt_on_uncompared(struct replica *r)
{
    struct doubt *doubt = &r->handshakes->doubt;
    if (doubt->rollback) /* the member on the old disk has already reported any conflict */
        return;
    doubt->slot = max_u64(doubt->slot, machine_slot(r->machine));
    doubt->batch = (struct last_batch){0};
}

/* This member's own rollback cannot have replaced an entry that the old disk holds. */
void doubt_on_rollback(struct replica *r, uint32_t index)
{
    struct doubt *doubt = &r->handshakes->doubt;
    doubt->rollback |= doubt->slot != 0 && (index != self_index(r) || doubt->batch.sequence == 0);
}

void doubt_tick(struct replica *r, uint64_t now)
{
    struct doubt *doubt = &r->handshakes->doubt;
    if (doubt->slot == 0 || doubt->rollback || !peers_are_current(r))
        doubt->expiry_ns = 0;
    else if (doubt->expiry_ns == 0)
        doubt->expiry_ns = now + EXPIRY * r->config.heartbeat_ns;
    else if (now >= doubt->expiry_ns)
        *doubt = (struct doubt){0};
    doubt_on_applied(r); /* the batch may have come with a snapshot */
    if (!doubt->rollback || doubt->reported || machine_slot(r->machine) <= doubt->slot)
        return;
    doubt->reported = true;
    replica_log_with(r, LOG_WARN,
                     "acknowledged writes may be lost: a member ran on an old copy of its disk, "
                     "and the cluster could not confirm the last writes that this member had "
                     "before it caught up; check the writes from around the restore",
                     ",\"slot\":%" PRIu64, doubt->slot);
}

uint64_t doubt_slot(const struct replica *r)
{
    return r->handshakes->doubt.reported ? r->handshakes->doubt.slot : 0;
}
