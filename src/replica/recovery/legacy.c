/* The metadata record of the first release, translated at replay (../README.md).
 *
 * The first release recognised a member that had lost its data by its disk ID: each member recorded
 * the first ID that it saw of every peer, and ignored a peer with another one. Here, all the time
 * that a disk spent under the first release counts as one incarnation, whose number is derived from
 * the disk ID. A member whose disk was replaced therefore does not know the incarnation that its
 * peers remember, and loses its vote by the usual rule (vote.c). */
#include "replica/recovery/state.h"

/* The first release had no agreement on the initial disks, and its members may remember different
 * ones. All use this ID instead. It is even, so it matches no new disk. */
#define DISK_UNKNOWN 2u

static uint64_t incarnation_of(uint64_t disk)
{
    return (uint32_t)(disk >> 32) | 1;
}

void legacy_replay(struct replica *r, const struct journal_record *record)
{
    struct metadata *metadata = r->metadata;
    const struct identity *identity = r->config.identity;
    struct reader reader = reader_of(record->header);
    uint64_t own = incarnation_of(identity->disk);
    bool took_part = identity->initial_members == 1;
    r->incarnation = read_u64(&reader);
    for (uint32_t count = read_u8(&reader); count > 0; count--) {
        int index = members_index(r, read_u16(&reader));
        uint64_t disk = read_u64(&reader);
        if (index < 0)
            continue;
        uint64_t incarnation = disk != 0 ? incarnation_of(disk) : 0;
        metadata->met[index] = (struct peer_record){
            .incarnation = incarnation, .voted = incarnation, .holds = own, .offered = own};
        took_part |= disk != 0;
    }
    metadata->incarnations = (struct incarnations){1, {{own, UINT64_MAX}}};
    metadata->era = record->era;
    metadata->lease_ns = LEASE_NS_BEFORE;
    metadata->legacy = LEGACY_READ;
    /* A member that never heard a peer has promised nothing, and its cluster may not exist. */
    metadata->vote = (struct vote){.status = took_part ? VOTER_INTACT : VOTER_NEW};
    for (uint32_t i = 0; i < identity->initial_members; i++)
        metadata->disks[i] = took_part ? DISK_UNKNOWN : 0;
}

/* 0.2.0 declared every member with such a log lost. Such a member has forgotten nothing, and has
 * not voted for as long as its records say so. The first of them lacks the initial disks, unlike
 * any that follows a migration. Later ones may have them from a peer that was upgraded earlier.
 * Any other initial disk shows that the member has joined a cluster that was bootstrapped again. */
void legacy_repair(struct metadata *metadata, const struct metadata *before)
{
    bool misread = before->legacy == LEGACY_MISREAD ||
                   (before->legacy == LEGACY_READ && metadata->disks[0] == 0);
    for (uint32_t i = 0; i < MEMBERS_MAX; i++)
        misread &= metadata->disks[i] == 0 || metadata->disks[i] == DISK_UNKNOWN;
    metadata->legacy = LEGACY_NONE;
    if (!misread || metadata->vote.status != VOTER_LOST || metadata->era != before->era)
        return;
    *metadata = *before;
    metadata->legacy = LEGACY_MISREAD;
}
