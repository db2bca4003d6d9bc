/* Tells how far a stopped ZooKeeper server has come, without loading its tree. A member reports
 * that for the server that it replaces, so that an import can tell which files are the newest. */
#ifndef SYNOD_WORLD_ZOOKEEPER_DIR_H
#define SYNOD_WORLD_ZOOKEEPER_DIR_H

#include "base/base.h"

struct zookeeper_dir {
    bool has_snapshot;
    bool has_log;
    bool in_ensemble; /* it has the file currentEpoch, which a standalone server does not write */
    bool unreadable;  /* so `zxid` may be too low */
    /* Of its last transaction, or the first of its epoch if that is higher. As in ZooKeeper's own
     * election, the highest among a quorum belongs to a server with every committed write. */
    uint64_t zxid;
};

/* Either path may also be its subdirectory version-2. `log_dir` is NULL if there is none. */
struct zookeeper_dir zookeeper_dir_read(const char *data_dir, const char *log_dir);

#endif
