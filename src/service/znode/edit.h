/* Changing the ZooKeeper tree; private to this folder. An edit is all changes under one zxid. It
 * writes rows immediately, so that each operation of a multi sees the earlier ones, and it can undo
 * them. Watches are notified only at its end. */
#ifndef SYNOD_SERVICE_ZNODE_EDIT_H
#define SYNOD_SERVICE_ZNODE_EDIT_H

#include "machine/state.h"
#include "service/znode/rows.h"

struct znode_cache {
    uint64_t zxid; /* a copy of its row */
    bool quotas;   /* false: no quota exists */
    bool protects; /* see znode_was_protected; not replicated, so no command may depend on it */
};

static inline struct znode_cache *znode_cache(const struct machine *machine)
{
    return machine_cache(machine, SERVICE_ZNODE);
}

/* Its lists are in the machine's scratch arena, and paths passed to it must live at least as long.
 * To write rows that no client sees, set only `machine`: such an edit takes no zxid. */
struct edit {
    struct machine *machine;
    uint64_t zxid;
    bool undoable; /* to be set before the first change */
    bool imports;  /* an import: parents only count their children */
    struct undo *undo;
    struct znode_change *changes;
    size_t changes_count;
    uint64_t *unused; /* ACLs that may have no node at its end */
    size_t unused_count;
    struct znode_effort effort;
};

/* edit.c */
/* Takes the next zxid, which is also above `floor`. The first edit creates the built-in nodes. */
void edit_begin(struct edit *e, struct machine *machine, uint64_t floor);
/* Undoes everything except the zxid. */
void edit_undo(struct edit *e);
void edit_end(struct edit *e);

/* An empty buffer in which to build a value. */
struct buffer *edit_buffer(struct edit *e);
void edit_put(struct edit *e, struct bytes key, struct bytes value);
void edit_put_number(struct edit *e, struct bytes key, uint64_t number);
void edit_delete(struct edit *e, struct bytes key);
/* Sets the timer of the row with this key to expire after `ms`; CLOCK_NEVER stops it. */
void edit_timer(struct edit *e, struct bytes subject, uint64_t ms);

/* These validate nothing. They invalidate the borrowed data of the given nodes and of their
 * siblings. */
void edit_store(struct edit *e, struct bytes path, const struct znode *node);
void edit_store_family(struct edit *e, struct bytes path, const struct znode *node);
void edit_add(struct edit *e, struct bytes path, const struct znode *node, struct znode *parent);
void edit_replace(struct edit *e, struct bytes path, const struct znode *old,
                  const struct znode *node);
void edit_remove(struct edit *e, struct bytes path);

/* pack.c */
/* Stores an encoded node; an empty one deletes it. */
void znode_pack_put(struct edit *e, struct bytes path, struct bytes node);

/* write.c */
void znode_apply_ops(struct machine *machine, const struct znode_command *command, bool import);

/* acl.c */
/* Finds or stores an operation's ACL, without duplicates and with "auth" replaced by `ids`, and
 * sets its number. Returns false if the ACL is invalid. */
bool znode_acl_number(struct edit *e, const struct znode_op *op, struct znode_ids ids,
                      uint64_t *ret_acl);
/* Adds `more` to the ACL's reference count. */
void znode_acl_use(struct edit *e, uint64_t acl, int more);
/* Deletes the ACLs that this edit has left unused. */
void znode_acl_sweep(struct edit *e);

/* address.c */
/* Returns whether `range` is an IPv4 or IPv6 address, optionally with /BITS, that contains
 * `address`. With a NULL address, it only validates the range. */
bool znode_address_matches(struct bytes range, const struct bytes *address);

/* quota.c */
struct znode_usage {
    int64_t count;
    int64_t bytes;
};

/* Returns false if the change would exceed a hard limit. Sets `*over` if it exceeds a soft one. */
bool znode_quota_admits(struct edit *e, struct bytes path, struct znode_usage more, bool *over);
/* Updates the quota's usage after a node was added, changed or removed. */
void znode_quota_count(struct edit *e, struct bytes path, struct znode_usage more);

/* session.c */
enum refusal znode_apply_connect(struct machine *machine, const struct command *command);
/* Refuses a command unless it comes from the session's current connection. */
enum refusal znode_session_check(const struct machine *machine, const struct znode_session *claim);
void znode_session_store(struct edit *e, const struct znode_session *session);
void znode_session_touch(struct machine *machine, uint64_t id);
/* Ends a session, and returns the number of ephemeral nodes deleted. Its connection is notified,
 * unless it `asked` for this. */
uint32_t znode_session_end(struct machine *machine, uint64_t id, bool asked);
/* Call it when the session's timer has expired. Returns like znode_session_end. */
uint32_t znode_session_overdue(struct machine *machine, uint64_t id);

/* config.c */
void znode_announce(struct machine *machine, const struct znode_server *server);
/* Rewrites the config node if it is outdated. With `forget`, it first discards all
 * announcements. */
void znode_configure(struct machine *machine, bool forget);

/* codec.c: the commands, and those parts of them that are also stored in rows. */
void znode_code_command(struct codec *c, struct command *command);
void znode_code_acl(struct codec *c, struct znode_acl *entry);
void znode_code_session(struct codec *c, struct znode_session *session);
void znode_code_server(struct codec *c, struct znode_server *server);

#endif
