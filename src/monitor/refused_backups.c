/* Remembers that this member has refused a backup because it has protected znodes. A job that fails
 * every night is easily missed, so the refusal counts until a backup of its kind succeeds. */
#include "monitor/internal.h"

/* A daily job renews the refusal in time, and a single attempt is forgotten. */
static constexpr uint64_t REFUSAL_NS = UINT64_C(25) * 3600 * SECOND;

/* It changes when any member has been told of such a backup, or the archiver is retired. */
static uint64_t progress_of(const struct report *own, enum backup_kind kind)
{
    if (kind == BACKUP_SNAPSHOT)
        return own->snapshot_sequence;
    return own->archive_covered_ms + own->archive_retired;
}

void monitor_note_backup(struct monitor *m, enum backup_kind kind, bool refused)
{
    m->refusals[kind] = (struct backup_refusal){
        .until_ns = refused ? replica_now(m->config.replica) + REFUSAL_NS : 0,
        .progress = progress_of(&m->own, kind)};
}

bool refused_backups_remain(const struct monitor *m)
{
    for (enum backup_kind kind = 0; kind < COUNT_OF(m->refusals); kind++) {
        const struct backup_refusal *refusal = &m->refusals[kind];
        bool is_recent = replica_now(m->config.replica) < refusal->until_ns;
        if (is_recent && refusal->progress == progress_of(&m->own, kind))
            return true;
    }
    return false;
}
