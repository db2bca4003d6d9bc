/* The ID that tells a cluster from others with the same settings. Every member learns the initial
 * disks by its first handshake, and keeps them after the initial members have left. */
#include "replica/feed.h"
#include "replica/recovery/state.h"

/* Random disk IDs are odd. A cluster from the first release has only placeholders, so there each
 * member stands for itself. */
static uint64_t fold_disks(const struct replica *r, bool *ret_random)
{
    const struct identity *identity = r->config.identity;
    uint64_t lineage = identity->generation;
    *ret_random = false;
    for (uint32_t i = 0; i < identity->initial_members; i++) {
        lineage = hash_fold(lineage, r->metadata->disks[i]);
        *ret_random |= r->metadata->disks[i] % 2 == 1;
    }
    return lineage;
}

uint64_t lineage_of_disks(const struct replica *r)
{
    bool random;
    uint64_t lineage = fold_disks(r, &random);
    return random ? lineage | 1 : 0;
}

uint64_t replica_lineage(const struct replica *r)
{
    bool random;
    uint64_t lineage = fold_disks(r, &random);
    if (!random)
        lineage = hash_fold(lineage, r->config.identity->disk);
    return lineage | 1;
}
