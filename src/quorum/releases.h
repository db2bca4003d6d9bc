/* Which release a cluster version needs. doc/operations/upgrade.md has the same table. */
#ifndef SYNOD_QUORUM_RELEASES_H
#define SYNOD_QUORUM_RELEASES_H

#include "quorum/quorum.h"

_Static_assert(CLUSTER_VERSION_LATEST == 9,
               "add the release of the new cluster version to oldest_release");

/* The oldest release that can run in a cluster of this version. Rollback support began with 0.2. */
static inline const char *oldest_release(uint16_t cluster_version)
{
    if (cluster_version < CLUSTER_VERSION_LEASE_CHECKPOINTS)
        return "0.2.0";
    if (cluster_version >= CLUSTER_VERSION_STREAM_EXPIRY)
        return "0.6.0";
    return cluster_version == CLUSTER_VERSION_LEASE_CHECKPOINTS ? "0.3.0" : "0.3.0+99dc942e";
}

#endif
