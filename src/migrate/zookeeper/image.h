/* An in-memory ZooKeeper tree, rebuilt from a snapshot file and the transactions logged after it.
 * The image borrows from the bytes that it is given, and treats them as untrusted. */
#ifndef SYNOD_MIGRATE_ZOOKEEPER_IMAGE_H
#define SYNOD_MIGRATE_ZOOKEEPER_IMAGE_H

#include "service/znode/jute.h"
#include "service/znode/rows.h"

struct image {
    struct arena arena;
    struct keyspace *rows; /* nodes and sessions, with the tree's own keys */
    struct map acls;       /* of the snapshot */
    uint64_t zxid;

    /* For finding gaps. Within an epoch, zxids are consecutive. Where an epoch ends, they do not
     * show whether its last transactions are missing, so other evidence is checked. */
    uint64_t newest_in_snapshot; /* the highest zxid in any of its nodes */
    struct buffer epochs;        /* the last zxid of each epoch that the logs have left */
    bool skipped_version;        /* after such an epoch, a node's version advanced by more than 1 */
    bool has_digest;             /* the transaction `zxid` came with a digest of the tree: */
    uint64_t digest;
};

/* `zxid` is the one in the name of the snapshot. */
void image_init(struct image *image, struct mem *mem, uint64_t zxid);
void image_release(struct image *image);
/* These return NULL, or what is wrong with the file. Logs come in the order of their names. */
const char *image_snapshot(struct image *image, struct bytes file);
const char *image_log(struct image *image, struct bytes file);
/* Was this transaction, which is newer than the snapshot, in the logs? */
bool image_replayed(const struct image *image, uint64_t zxid);
/* Adler-32, which both kinds of file use. */
uint64_t image_checksum(struct bytes bytes);

/* False: there is no such node. */
bool image_stat(const struct image *image, struct bytes path, struct znode_stat *ret_stat);
/* Empty if there is no such node. */
struct bytes image_data(const struct image *image, struct bytes path);
/* After the last log: visits the tree in the order that an import request needs. Parents come
 * before their children, and ephemeral nodes last, after the sessions. */
void image_visit(struct image *image, void *owner,
                 void (*on_node)(void *owner, const struct znode_op *op),
                 void (*on_session)(void *owner, const struct znode_session *session));

#endif
