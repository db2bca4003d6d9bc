/* Reading the ZooKeeper tree of a state machine. Results are borrowed until the next command is
 * applied. Before its first command the tree has no nodes, not even the root, and its zxid is 0. */
#ifndef SYNOD_SERVICE_ZNODE_READ_H
#define SYNOD_SERVICE_ZNODE_READ_H

#include "service/znode/command.h"

struct znode {
    struct znode_stat stat;
    struct bytes data;
    bool null;
    enum znode_mode mode; /* never a sequential one */
    uint64_t ttl_ms;      /* of a container or a TTL node */
    uint64_t acl;         /* the number of its ACL */
    bool parent;          /* it has, or had, children */
    uint32_t creates;     /* children ever created: the next sequence number */
};

#define ZNODE_NAME_SHORT 32u /* names up to this size are prefix-compressed */

/* An iterator over a pack: siblings that share a row (pack.c). */
struct znode_pack {
    struct bytes stem; /* the row's key is this and the first name */
    struct bytes first;
    struct reader left;
    uint8_t name[ZNODE_NAME_SHORT];
};

/* An iterator over names or paths, in byte order. A copy iterates independently. */
struct znode_names {
    uint32_t count; /* names that are left */
    uint32_t rows;
    size_t skip;    /* bytes of a key before its name; 0: the rows are packs */
    struct row row; /* the next row */
    struct znode_pack pack;
};

/* Bounds the work of one request. A small operation can be expensive (a long ACL times many
 * identities, or a quota's whole subtree), and a multi could repeat it thousands of times. Zero it,
 * and use it for one client and one zxid. All members must count identically, so the weights are
 * part of a command's semantics. */
struct znode_effort {
    int64_t spent; /* roughly nanoseconds, minus the allowance of its operations */
    uint64_t acl;  /* the ACL that was searched last */
    uint32_t granted;
    uint32_t denied; /* with `granted`: the cached results for that ACL */
};

struct znode_totals {
    uint64_t nodes; /* including the root, once */
    uint64_t ephemerals;
    uint64_t sessions;
    uint64_t bytes; /* of all rows */
    uint64_t digest;
};

uint64_t znode_zxid(const struct machine *machine);
/* Accepts any bytes as a path. Returns false if there is no such node. */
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
/* Counts the descendants, in one step for each that has had children. Unless `ret_bytes` is NULL,
 * it also sums their data, in one step for each descendant. */
uint64_t znode_descendants(const struct machine *machine, struct bytes path, uint64_t *ret_bytes);
/* Up to `max` paths at and below this one, the deepest first, in `arena`. Returns how many. */
uint32_t znode_leaves(const struct machine *machine, struct bytes path, struct arena *arena,
                      struct bytes *ret_paths, uint32_t max);

/* Finds an ACL by its number, and iterates over its entries. */
struct reader znode_acl_list(const struct machine *machine, uint64_t acl);
bool znode_acl_next(struct reader *list, struct znode_acl *ret_entry);
/* Returns whether the ACL grants any of these permissions to any of `ids`. */
bool znode_allows(const struct machine *machine, uint64_t acl, struct znode_ids ids,
                  uint32_t rights, struct znode_effort *effort);
/* A node is *protected* if ZooKeeper's protocol hides some of it from an anonymous client: its data
 * and children, or the password hashes in its ACL. */
bool znode_acl_protects(const struct machine *machine, uint64_t acl);
/* Is any node protected now? */
bool znode_any_protected(const struct machine *machine);
/* Was one in the state that was loaded last, or in a command since? In constant time. */
bool znode_was_protected(const struct machine *machine);
/* How much of the path an anonymous client finds by listing children, from its ancestor `top` on:
 * all of it, or up to the first node that the client may not read. An empty `top` is the root. */
struct bytes znode_listable_part(const struct machine *machine, struct bytes top,
                                 struct bytes path);
/* Call it before each operation. Returns false if the earlier ones have used up the budget. */
bool znode_affords(struct znode_effort *effort);

bool znode_session(const struct machine *machine, uint64_t id, struct znode_session *ret_session);
/* Replaces the session by the one with the next id; begin with id 0. False: there is none. */
bool znode_session_next(const struct machine *machine, struct znode_session *session);
/* The ID that a new session gets if nothing changes the tree before it. */
uint64_t znode_session_predict(const struct machine *machine);
/* When it expires by the log clock (replicated time), unless it is touched or the leader
 * changes. */
uint64_t znode_session_due(const struct machine *machine, uint64_t id);
/* What a member has announced, with its number filled in. Returns false if it has not announced
 * itself. */
bool znode_server(const struct machine *machine, uint64_t member, struct znode_server *ret_server);
/* In logarithmic time. */
struct znode_totals znode_totals(const struct machine *machine);

/* By ZooKeeper's rules, and no longer than ZNODE_PATH_MAX. */
bool znode_path_valid(struct bytes path);
/* Returns whether it is one of the four built-in nodes. */
bool znode_permanent(struct bytes path);
/* The part before the last slash, or "/" if that is empty. Empty if there is no slash. */
struct bytes znode_parent(struct bytes path);

#endif
