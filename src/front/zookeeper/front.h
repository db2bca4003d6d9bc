/* The ZooKeeper front: the tree for ZooKeeper's clients (doc/compatibility/zookeeper.md). It owns
 * no socket: it is a protocol whose connections front/server carries. */
#ifndef SYNOD_FRONT_ZOOKEEPER_FRONT_H
#define SYNOD_FRONT_ZOOKEEPER_FRONT_H

#include "front/server/server.h"
#include "front/zookeeper/config.h"

#define ZOOKEEPER_SCHEME "zk"

/* For the configuration of one etcd front. */
struct front_protocol *zookeeper_front_new(struct mem *mem, const struct zookeeper_config *config);
/* The following do nothing for NULL. When the member has joined its cluster: enters it in
 * /zookeeper/config, and keeps trying until that is done. */
void zookeeper_front_start(struct front_protocol *protocol, struct front *carrier);

enum zookeeper_comparison {
    ZOOKEEPER_LINES_UNKNOWN, /* this member is not in /zookeeper/config under its number yet */
    ZOOKEEPER_LINES_MATCH,
    ZOOKEEPER_LINES_DIFFER,
    ZOOKEEPER_LINES_FOLLOWED, /* they differ, and `request` has been used */
    ZOOKEEPER_LINES_CONFLICT, /* no series of changes leads to the lines */
};

/* Compares zookeeper_config.lines with the membership, and appends the commands that would make
 * them equal. With a `request`, it also begins a change: the first, or after `failures` a later
 * one, so that one server that is down blocks nothing. The protocol is not NULL. */
enum zookeeper_comparison zookeeper_front_compare(struct front_protocol *protocol,
                                                  struct front *carrier, const char *endpoint,
                                                  struct text *commands, struct request *request,
                                                  uint32_t failures);
/* Appends the peer URL of "server.N", from /zookeeper/config or else from the lines. The protocol
 * is not NULL. */
bool zookeeper_front_locate(struct front_protocol *protocol, struct front *carrier,
                            struct bytes name, struct buffer *answer);

/* The protocol of its admin server, which lives as long. */
struct front_protocol *zookeeper_front_admin(struct front_protocol *protocol);
/* Right before the carrier is closed. */
void zookeeper_front_stop(struct front_protocol *protocol);
/* After it has closed. */
void zookeeper_front_free(struct front_protocol *protocol);

#endif
