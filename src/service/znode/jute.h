/* Jute, ZooKeeper's serialization format on the wire and in its files. Numbers are big-endian.
 * Strings, buffers and vectors follow their length, which is -1 for null. A bool is one byte. */
#ifndef SYNOD_SERVICE_ZNODE_JUTE_H
#define SYNOD_SERVICE_ZNODE_JUTE_H

#include "service/znode/command.h"

/* The types of requests, and of transactions in ZooKeeper's log. */
enum jute_opcode {
    JUTE_CLOSE_SESSION = -11,
    JUTE_CREATE_SESSION = -10,
    JUTE_ERROR = -1,
    JUTE_CREATE = 1,
    JUTE_DELETE = 2,
    JUTE_EXISTS = 3,
    JUTE_GET_DATA = 4,
    JUTE_SET_DATA = 5,
    JUTE_GET_ACL = 6,
    JUTE_SET_ACL = 7,
    JUTE_GET_CHILDREN = 8,
    JUTE_SYNC = 9,
    JUTE_PING = 11,
    JUTE_GET_CHILDREN2 = 12,
    JUTE_CHECK = 13,
    JUTE_MULTI = 14,
    JUTE_CREATE2 = 15,
    JUTE_RECONFIG = 16,
    JUTE_CHECK_WATCHES = 17,
    JUTE_REMOVE_WATCHES = 18,
    JUTE_CREATE_CONTAINER = 19,
    JUTE_DELETE_CONTAINER = 20,
    JUTE_CREATE_TTL = 21,
    JUTE_MULTI_READ = 22,
    JUTE_AUTH = 100,
    JUTE_SET_WATCHES = 101,
    JUTE_SASL = 102,
    JUTE_GET_EPHEMERALS = 103,
    JUTE_GET_ALL_CHILDREN_NUMBER = 104,
    JUTE_SET_WATCHES2 = 105,
    JUTE_ADD_WATCH = 106,
    JUTE_WHO_AM_I = 107,
};

#define JUTE_XID_EVENT (-1)
#define JUTE_XID_AUTH (-4)

int32_t jute_read_int(struct reader *r);
uint64_t jute_read_long(struct reader *r);
/* A string or a buffer, borrowed. Null is empty, and sets `*ret_null` unless that is NULL. */
struct bytes jute_read_bytes(struct reader *r, bool *ret_null);
/* The length of a vector whose items take at least `least` bytes each; null is 0. */
uint32_t jute_read_count(struct reader *r, size_t least);
/* A vector of ACLs, into the operation. Its strings are borrowed. */
void jute_read_acl(struct reader *r, struct arena *arena, struct znode_op *op);
/* Reads a Stat, or with `persisted` a snapshot's StatPersisted, which lacks dataLength and
 * numChildren. */
void jute_read_stat(struct reader *r, bool persisted, struct znode_stat *ret_stat);

void jute_int(struct buffer *buffer, int32_t value);
void jute_long(struct buffer *buffer, uint64_t value);
void jute_bytes(struct buffer *buffer, struct bytes bytes);
void jute_stat(struct buffer *buffer, const struct znode_stat *stat);

#endif
