/* Decides which users, roles and Consul tokens a restore gives the cluster, so that access which
 * was taken away stays away.
 *
 * They are the running cluster's. If none can be read, they are the snapshot's, without all that
 * apply has taken away. The hosts get a copy of the snapshot that has them already, so the restored
 * cluster never serves any others. */
#ifndef SYNOD_DEPLOY_APPLY_RESTORED_USERS_H
#define SYNOD_DEPLOY_APPLY_RESTORED_USERS_H

#include "backup/database.h"
#include "deploy/apply/apply.h"

enum users_origin {
    USERS_OF_SNAPSHOT,
    USERS_OF_CLUSTER,
    USERS_OF_EARLIER_RUN, /* an interrupted run has read the cluster's, and has then stopped it */
};

struct restored_users {
    struct apply *apply;
    const struct database *snapshot;
    int64_t snapshot_revision;
    int64_t cluster_revision; /* 0: no member with a quorum can be asked */

    /* Set by restored_users_plan. */
    enum users_origin origin;
    struct machine *access;
    struct lines differences; /* from the snapshot; only the first ones */
    size_t differences_count;
};

/* A function that returns false has written the reason to `why`. */

/* Changes nothing, and may be repeated. It asks the member that the link has used last. */
bool restored_users_plan(struct restored_users *plan);
void restored_users_show(const struct restored_users *plan);
/* If the users differ from the snapshot's, writes a copy with them, and points `*file` at it. */
bool restored_users_write(const struct restored_users *plan, const char **file);
/* Also deletes that copy. */
void restored_users_release(struct restored_users *plan);
/* Deletes the users that were saved for a repetition of the restore. */
void restored_users_forget(struct apply *apply);

#endif
