/* The rows of the ZooKeeper tree. All its state is in one keyspace, so snapshots, backups, the
 * state's digest and the undo of a multi need no knowledge of it. To save memory, small sibling
 * nodes share one row, called a *pack*.
 *
 * The first byte of a key is the row's type. The comments give the rest of the key and, after a
 * colon, the value. */
#ifndef SYNOD_SERVICE_ZNODE_ROWS_H
#define SYNOD_SERVICE_ZNODE_ROWS_H

#include "service/znode/read.h"

enum znode_row {
    ZNODE_ROW_ACL = 'a',        /* number: the list */
    ZNODE_ROW_ACL_NUMBER = 'b', /* list: its number */
    ZNODE_ROW_ACL_USES = 'c',   /* number: how many nodes have it */
    ZNODE_ROW_DUE = 'd',        /* key of a node or a session: when its timer is due */
    ZNODE_ROW_EPHEMERAL = 'e',  /* session, path */
    /* path: the number of children ever created, the number now, and pzxid. They are kept apart
     * from the node, whose data may be large. */
    ZNODE_ROW_FAMILY = 'f',
    ZNODE_ROW_NODES = 'k',  /* (nothing): the number of nodes */
    ZNODE_ROW_SERVER = 'm', /* member: its line of /zookeeper/config */
    ZNODE_ROW_NODE = 'n',   /* depth, path: a pack; the depth makes siblings adjacent */
    /* id: the session, and which start (incarnation) of a member has its connection */
    ZNODE_ROW_SESSION = 's',
    ZNODE_ROW_TIMER = 't', /* when, key of a node or a session */
    ZNODE_ROW_ZXID = 'z',  /* (nothing): the last zxid */
};

#define ZNODE_KEY_NUMBERED 9u /* the first byte and a number */
#define ZNODE_KEY_NODE 3u     /* the first byte and a depth */
#define ZNODE_ACL_OPEN 0u     /* the open ACL (world:anyone, all permissions) has no rows */

/* A key under construction. An oversized one is truncated, and is then still longer than any stored
 * key. */
struct znode_key {
    size_t size;
    uint8_t data[ZNODE_PATH_MAX + 64];
};

/* These return the key so far. */
struct bytes znode_key(struct znode_key *key, enum znode_row row, struct bytes rest);
struct bytes znode_key_numbered(struct znode_key *key, enum znode_row row, uint64_t number,
                                struct bytes rest);
struct bytes znode_key_node(struct znode_key *key, struct bytes path);
struct bytes znode_key_family(struct znode_key *key, struct bytes path);
struct bytes znode_key_add(struct znode_key *key, struct bytes more);
/* The key prefix of a node's children (levels = 1), grandchildren (2), and so on. */
struct bytes znode_key_below(struct znode_key *key, struct bytes path, uint32_t levels);
/* The path in a node's key. */
struct bytes znode_key_path(struct bytes key);

/* The value of a row; a reader that fails if there is none. */
struct reader znode_row(const struct machine *machine, struct bytes key);
/* Iterates over the rows whose keys begin with `prefix`, which is overwritten. A row's name is its
 * key without the first `skip` bytes. */
struct znode_names znode_rows(const struct machine *machine, struct znode_key *prefix, size_t skip);

/* Walks the row of a pack (pack.c). A name is valid until the next step. */
struct znode_pack znode_pack_of(struct bytes key, struct bytes value);
bool znode_pack_next(struct znode_pack *pack, struct bytes *ret_name, struct bytes *ret_node);
/* The encoded node, valid until it or a sibling changes; empty if there is none. */
struct bytes znode_pack_get(const struct machine *machine, struct bytes path);

struct bytes znode_encode_node(struct arena *arena, const struct znode *node);
/* Decodes everything except the fields of its ZNODE_ROW_FAMILY. */
void znode_decode_node(struct bytes value, struct znode *ret_node);

#endif
