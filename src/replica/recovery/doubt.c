/* Warns that acknowledged writes may have been lost, in the cases where that cannot be proved.
 *
 * A member that runs on an old copy of its disk (a rollback) can form a quorum with lagging members
 * and fill some log positions (slots) a second time. history.c detects such a fork by comparing
 * what the members have applied. It misses two cases:
 *
 * - The last entries in this member's log before a restart may have been acknowledged. But replay
 *   cannot know that they were committed, so they are not applied, and not compared.
 * - This member catches up from a peer that no longer has the hash of the history at this member's
 *   last slot.
 *
 * Both are harmless without a rollback. So the member only notes the last such slot (the *doubt*),
 * and warns when a rollback comes to light. It drops the doubt if the cluster confirms the entries,
 * or once all peers have been up for a while without a rollback. */
#include "replica/recovery/state.h"

/* In heartbeats. A rollback may be visible only to another member, which needs time to find it. */
#define EXPIRY 50

/* Notes the log's last entry. An entry is a batch of commands, identified by the member that
 * proposed it, that member's incarnation (which grows with each start) and a sequence number. */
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

/* After replay: entries that are already applied are not in doubt. */
void doubt_start(struct replica *r)
{
    if (r->handshakes->doubt.slot <= machine_slot(r->machine))
        r->handshakes->doubt = (struct doubt){0};
}

/* This member or a peer has applied `batch`. If it is the noted one, or a later one of the same
 * incarnation, the cluster has kept the entries. */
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

/* The second case: all that this member has applied is in doubt, and no batch can confirm it. */
void doubt_on_uncompared(struct replica *r)
{
    struct doubt *doubt = &r->handshakes->doubt;
    if (doubt->rollback) /* the member on the old disk has already reported any conflict */
        return;
    doubt->slot = max_u64(doubt->slot, machine_slot(r->machine));
    doubt->batch = (struct last_batch){0};
}

/* The member with that index is on an old disk. If it is this member, and the doubt is about a
 * replayed entry, that does not count: the old disk has the entry, so the rollback kept it. */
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
