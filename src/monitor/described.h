/* Advice for a cluster from `synod init`, whose hosts are changed through its directory. */
#ifndef SYNOD_MONITOR_DESCRIBED_H
#define SYNOD_MONITOR_DESCRIBED_H

#include "monitor/health.h"

#define APPLY "`synod apply DIR --ssh`"
#define APPLY_PRUNE "`synod apply DIR --ssh --prune`"
#define APPLY_RESTORE "`synod apply DIR --ssh --restore FILE`"

enum remedy {
    REMEDY_ADDED,
    REMEDY_LOST_HOST,
    REMEDY_INITIAL_MEMBERS,
    REMEDY_RESTORE,
    REMEDY_FOREIGN,
    REMEDY_CERTIFICATES,
    REMEDY_RENEWAL,
    REMEDY_EXPIRED,
    REMEDY_AUTHENTICATION,
    REMEDY_FORECAST,
    REMEDY_ARCHIVER,
};

/* In such a cluster, replaces the advice of the warning or notice that was added last. */
void described_advise(const struct view *view, struct cluster_health *health, enum remedy remedy);
/* Replaces the replica's explanation, if its remedy differs in such a cluster. */
void described_wait(struct replica_wait *wait);

#endif
