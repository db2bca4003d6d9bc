/* Reading the tree of a machine. What is returned is borrowed until the next command is applied.
 * Before its first command the tree has no nodes, not even the root, and its zxid is 0. */
#ifndef SYNOD_SERVICE_ZNODE_READ_H
#define SYNOD_SERVICE_ZNODE_READ_H

#include "service/znode/command.h"

struct znode {
    struct znode_stat stat;
    struct bytes data;
    bool null;
    enum znode_mode mode; /* never a sequential one */
    uint64_t ttl_ms;      /* of a container or a TTL node */
    uint64_t acl;         /* the number of its list */
    bool parent;          /* it has, or had, children; */
    uint32_t creates;     /* so many: the next sequence number */
};

#define ZNODE_NAME_SHORT 32u /* such names are stored without what they share with a sibling */

/* Siblings that share a row, being read. */
struct znode_pack {
    struct bytes stem; /* the row's key is this and the first name */
    struct bytes first;
    struct reader left;
    uint8_t name[ZNODE_NAME_SHORT];
};

/* Names or paths, in the order of their bytes. A copy walks by itself. */
struct znode_names {
    uint32_t count; /* that are left */
    uint32_t rows;
    size_t skip;    /* bytes of a key before its name; 0: the rows are packs */
    struct row row; /* the next */
    struct znode_pack pack;
};

/* A few bytes can ask for much: a long ACL times many identities, or a quota's whole subtree. This
 * keeps one request from doing so thousands of times. It begins as zero, and is for one client and
 * one zxid. Members count alike: the weights are part of a command's meaning. */
struct znode_effort {
    int64_t spent; /* roughly nanoseconds, less what its operations were allowed */
    uint64_t acl;  /* the list that was searched last, */
    uint32_t granted;
    uint32_t denied; /* and the rights that are known of it */
};

struct znode_totals {
    uint64_t nodes; /* with the root, once */
    uint64_t ephemerals;
    uint64_t sessions;
    uint64_t bytes; /* of all rows */
    uint64_t digest;
};

uint64_t znode_zxid(const struct machine *machine);
/* Any bytes may be asked for. False: there is no such node. */
bool znode_get(const struct machine *machine, struct bytes path, struct znode *ret_node);
/* The names of a node's children. */
struct znode_names znode_children(const struct machine *machine, struct bytes path);
/* The children whose names are at least `from`. `count` is only an upper bound. */
struct znode_names znode_children_from(const struct machine *machine, struct bytes path,
                                       struct bytes from);
/* The paths of a session's ephemeral nodes that have this prefix. */
struct znode_names znode_ephemerals(const struct machine *machine, uint64_t session,
                                    struct bytes prefix);
/* The name is valid until the next call. */
bool znode_names_next(struct znode_names *names, struct bytes *ret_name);
/* How many nodes are below this one, in a step for each that has had children. `ret_bytes`, unless
 * NULL: their data, in a step for each of them. */
uint64_t znode_descendants(const struct machine *machine, struct bytes path, uint64_t *ret_bytes);
/* Up to `max` paths at and below this one, the deepest first, in `arena`. Returns how many. */
uint32_t znode_leaves(const struct machine *machine, struct bytes path, struct arena *arena,
                      struct bytes *ret_paths, uint32_t max);

/* A list by its number, and its entries one by one. */
struct reader znode_acl_list(const struct machine *machine, uint64_t acl);
bool znode_acl_next(struct reader *list, struct znode_acl *ret_entry);
/* Does the list give any of `rights` to any of `ids`? */
bool znode_allows(const struct machine *machine, uint64_t acl, struct znode_ids ids,
                  uint32_t rights, struct znode_effort *effort);
/* Before each operation. False: those before it have taken too much. */
bool znode_affords(struct znode_effort *effort);

bool znode_session(const struct machine *machine, uint64_t id, struct znode_session *ret_session);
/* Replaces the session by the one with the next id; begin with id 0. False: there is none. */
bool znode_session_next(const struct machine *machine, struct znode_session *session);
/* The ID that a new session gets if nothing changes the tree before it. */
uint64_t znode_session_predict(const struct machine *machine);
/* When it expires by the log's clock, unless it is touched or the leader changes. */
uint64_t znode_session_due(const struct machine *machine, uint64_t id);
/* What a member has announced, with its number filled in. False: nothing. */
bool znode_server(const struct machine *machine, uint64_t member, struct znode_server *ret_server);
/* In logarithmic time. */
struct znode_totals znode_totals(const struct machine *machine);

/* By ZooKeeper's rules, and no longer than ZNODE_PATH_MAX. */
bool znode_path_valid(struct bytes path);
/* Is it one of the four nodes that every tree has? */
bool znode_permanent(struct bytes path);
/* What stands before the last slash, or "/" if nothing does; empty if there is no slash. */
struct bytes znode_parent(struct bytes path);

#endif
