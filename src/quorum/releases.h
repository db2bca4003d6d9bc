/* The releases that can share a cluster. */
#ifndef SYNOD_QUORUM_RELEASES_H
#define SYNOD_QUORUM_RELEASES_H

#include "quorum/quorum.h"

/* The release whose newest cluster version is CLUSTER_VERSION_FLOOR, */
#define PREVIOUS_RELEASE "0.8.0"
/* and the first one that has CLUSTER_VERSION_LATEST. */
#define LATEST_VERSION_RELEASE "0.9.0"

/* Until this command has raised an upgraded cluster's version, the cluster can be rolled back. */
#define FINISH_UPGRADE_COMMAND "synod upgrade finish"

/* The oldest release that can run in a cluster of this version. */
static inline const char *oldest_release(uint16_t cluster_version)
{
    return cluster_version > CLUSTER_VERSION_FLOOR ? LATEST_VERSION_RELEASE : PREVIOUS_RELEASE;
}

#endif
