/* The ZooKeeper front end serves the replicated tree (service/znode) over ZooKeeper's protocol
 * (doc/compatibility/zookeeper.md). It owns no socket: the client server (front/server), called
 * `carrier` here, runs its connections. */
#ifndef SYNOD_FRONT_ZOOKEEPER_FRONT_H
#define SYNOD_FRONT_ZOOKEEPER_FRONT_H

#include "front/server/server.h"
#include "front/zookeeper/config.h"

#define ZOOKEEPER_SCHEME "zk"

/* Returns a protocol for the front_config of one client server. */
struct front_protocol *zookeeper_front_new(struct mem *mem, const struct zookeeper_config *config);
/* Call it when the member has joined its cluster. It adds the member to /zookeeper/config, and
 * retries until that succeeds. Before the call, srvr reports that the member is not serving. This
 * and the following functions accept a NULL protocol, unless noted. */
void zookeeper_front_start(struct front_protocol *protocol, struct front *carrier);
/* From now on, a tree that only clients have written counts as missing. */
void zookeeper_front_require_import(struct front_protocol *protocol);
/* Does it refuse clients until an import has finished? False before the start. */
bool zookeeper_front_awaits_import(struct front_protocol *protocol);

/* Whether the tree can stand for that of the ZooKeeper which this member replaces. */
enum zookeeper_tree {
    ZOOKEEPER_TREE_MISSING,   /* no import has finished, or the member cannot read its state yet */
    ZOOKEEPER_TREE_UNCERTAIN, /* it may have been migrated, but no import has recorded that */
    ZOOKEEPER_TREE_IMPORTED,
};

enum zookeeper_tree zookeeper_front_tree(struct front_protocol *protocol);

enum zookeeper_comparison {
    ZOOKEEPER_LINES_UNKNOWN, /* this member is not in /zookeeper/config under its number yet */
    ZOOKEEPER_LINES_MATCH,
    ZOOKEEPER_LINES_DIFFER,
    ZOOKEEPER_LINES_FOLLOWED, /* they differ, and a change was submitted with `request` */
    ZOOKEEPER_LINES_CONFLICT, /* no series of changes leads to the lines */
};

/* Compares the server.N lines of zoo.cfg (zookeeper_config.lines) with the membership, and appends
 * the commands that would make them equal. With a `request`, it also submits one of the needed
 * changes. `failures` counts the failed tries and selects the change, round-robin, so that a server
 * that is down does not block the others. The protocol is not NULL. */
enum zookeeper_comparison zookeeper_front_compare(struct front_protocol *protocol,
                                                  struct front *carrier, const char *endpoint,
                                                  struct text *commands, struct request *request,
                                                  uint32_t failures);
/* Appends the peer URL of "server.N", from /zookeeper/config or else from the lines. The protocol
 * is not NULL. */
bool zookeeper_front_locate(struct front_protocol *protocol, struct front *carrier,
                            struct bytes name, struct buffer *answer);

/* The protocol of its admin server, which has the same lifetime. */
struct front_protocol *zookeeper_front_admin(struct front_protocol *protocol);
/* Call it just before the client server is closed. */
void zookeeper_front_stop(struct front_protocol *protocol);
/* Call it after the client server has closed. */
void zookeeper_front_free(struct front_protocol *protocol);

#endif
