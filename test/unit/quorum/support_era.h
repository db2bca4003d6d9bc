/* The first era of a cluster of so many members, which vote by majority. */
#ifndef SYNOD_TEST_SUPPORT_ERA_H
#define SYNOD_TEST_SUPPORT_ERA_H

#include "quorum/quorum.h"

static inline struct era era_of(uint32_t members)
{
    struct era era = {.number = 1, .cluster_version = CLUSTER_VERSION_LATEST, .engine = 1};
    era.node_last = (uint16_t)members;
    era.configuration.count = members;
    era.configuration.quorums = quorum_majority(members);
    for (uint32_t i = 0; i < members; i++)
        era.configuration.members[i] =
            (struct member){.id = i + 1, .node = (uint16_t)(i + 1), .rank = RANK_DEFAULT};
    return era;
}

#endif
