/* Full disks. A member whose own disk is full refuses writes until there is space again, and tells
 * its peers. All members refuse writes when so many disks are full that no quorum can store them.
 * Also seals the log (journal_seal) when it has become idle, and upgrades its format. */
#include "replica/storage/storage.h"

#define CLUSTER_VERSION_SEEDED_LOG 10
#define FULL_NS (3 * SECOND) /* a member with a full disk reports it every second */
#define SEAL_AFTER_NS SECOND /* without a new record */

struct disks {
    bool own_full;
    uint64_t look_ns;              /* when to check again for free space */
    uint64_t full_ns[MEMBERS_MAX]; /* until when each peer's disk counts as full */
    uint64_t full_last_ns;         /* the latest of those */
    uint64_t seal_lsn;             /* the last record that was seen */
    uint64_t seal_ns;              /* when to seal the log after it */
};

void disks_init(struct replica *r)
{
    r->disks = arena_zero(&r->parts, sizeof *r->disks);
}

void disks_on_peer_full(struct replica *r, int index)
{
    r->disks->full_ns[index] = r->disks->full_last_ns = replica_now(r) + FULL_NS;
}

void disks_on_reconfigured(struct replica *r)
{
    memset(r->disks->full_ns, 0, sizeof r->disks->full_ns);
}

static void report_full(struct replica *r)
{
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        if (node != r->self)
            replica_send(r, node, &(struct message){.kind = MESSAGE_FULL}, NULL);
    }
}

member_set disks_with_space(const struct replica *r, uint64_t now)
{
    member_set with_space = 0;
    for (uint32_t i = 0; i < r->era.configuration.count; i++)
        with_space |= (member_set)(r->disks->full_ns[i] <= now) << i;
    return with_space;
}

bool replica_writable(const struct replica *r)
{
    return replica_proposer(r) != NODE_NONE && !journal_full(r->journal) &&
           quorum_phase2(&r->era.configuration.quorums, disks_with_space(r, replica_now(r)));
}

static void note(struct replica *r, bool *known, bool full, const char *begins, const char *ends)
{
    if (full != *known)
        replica_log(r, full ? LOG_WARN : LOG_INFO, full ? begins : ends);
    *known = full;
}

/* A seal takes up to a block, so it never uses the space that is reserved for votes. A log that
 * waits for a sync is not idle: a seal right after that sync would delay the next step of an
 * election by another one. */
static void seal_if_idle(struct replica *r, uint64_t now)
{
    struct disks *s = r->disks;
    uint64_t last = journal_last_appended(r->journal);
    if (last != s->seal_lsn || journal_durable(r->journal) < last ||
        (now >= s->seal_ns && journal_low_on_space(r->journal))) {
        s->seal_lsn = last;
        s->seal_ns = now + SEAL_AFTER_NS;
    } else if (now >= s->seal_ns) {
        s->seal_ns = TIME_NEVER;
        journal_seal(r->journal);
    }
}

void disks_tick(struct replica *r, uint64_t now)
{
    struct disks *s = r->disks;
    if (r->era.cluster_version >= CLUSTER_VERSION_SEEDED_LOG)
        journal_upgrade(r->journal);
    seal_if_idle(r, now);
    bool full = journal_full(r->journal);
    if (full && time_for(&s->look_ns, now, SECOND)) {
        journal_retry(r->journal);
        if (journal_low_on_space(r->journal))
            report_full(r);
    }
    note(r, &r->quorum_disks_full,
         now < s->full_last_ns &&
             !quorum_phase2(&r->era.configuration.quorums, disks_with_space(r, now)),
         "the disks of other members are full: refusing writes until they have free space",
         "the disks of other members have free space again: accepting writes");
    note(r, &s->own_full, full,
         "the disk is full: this member refuses writes until there is free space",
         "the disk has free space again: this member accepts writes");
}

uint64_t disks_wake(const struct replica *r)
{
    return min_u64(journal_full(r->journal) ? r->disks->look_ns : TIME_NEVER, r->disks->seal_ns);
}
