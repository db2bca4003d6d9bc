/* Changing the tree; for the files of this folder. An edit is all that happens under one zxid. It
 * changes the rows at once, so that each operation of a multi sees those before it, and can put
 * them back. Watches hear of it only at its end. */
#ifndef SYNOD_SERVICE_ZNODE_EDIT_H
#define SYNOD_SERVICE_ZNODE_EDIT_H

#include "machine/state.h"
#include "service/znode/rows.h"

struct znode_cache {
    uint64_t zxid; /* as in its row */
    bool quotas;   /* there may be some */
};

static inline struct znode_cache *znode_cache(const struct machine *machine)
{
    return machine_cache(machine, SERVICE_ZNODE);
}

/* Its lists live in the machine's scratch arena; so must the paths that it is given, or longer.
 * For rows that no client sees, one with only `machine` set will do: it takes no zxid. */
struct edit {
    struct machine *machine;
    uint64_t zxid;
    bool undoable; /* to be set before the first change */
    bool grafts;   /* parents only count their children */
    struct undo *undo;
    struct znode_change *changes;
    size_t changes_count;
    uint64_t *unused; /* lists that no node may have at its end */
    size_t unused_count;
    struct znode_effort effort;
};

/* edit.c */
/* Takes the next zxid, which is also above `floor`. The first edit makes the nodes that every tree
 * has. */
void edit_begin(struct edit *e, struct machine *machine, uint64_t floor);
/* Takes back all but the zxid. */
void edit_undo(struct edit *e);
void edit_end(struct edit *e);

/* Empty, to put a value together in. */
struct buffer *edit_buffer(struct edit *e);
void edit_put(struct edit *e, struct bytes key, struct bytes value);
void edit_put_number(struct edit *e, struct bytes key, uint64_t number);
void edit_delete(struct edit *e, struct bytes key);
/* Sets the timer of the row with this key to so long from now; CLOCK_NEVER stops it. */
void edit_timer(struct edit *e, struct bytes subject, uint64_t ms);

/* These check nothing. Afterwards the data of the nodes that they were given is not valid, nor that
 * of their siblings. */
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
void znode_apply_ops(struct machine *machine, const struct znode_command *command, bool graft);

/* acl.c */
/* The number of an operation's list, without duplicates and with "auth" replaced by `ids`. False:
 * the list is not valid. */
bool znode_acl_number(struct edit *e, const struct znode_op *op, struct znode_ids ids,
                      uint64_t *ret_acl);
/* One node more, or less, has it. */
void znode_acl_use(struct edit *e, uint64_t acl, int more);
/* Deletes the lists that this edit has left without a node. */
void znode_acl_sweep(struct edit *e);

/* address.c */
/* Is `range` an IPv4 or IPv6 address, perhaps with /BITS, and is `address` in it unless NULL? */
bool znode_address_matches(struct bytes range, const struct bytes *address);

/* quota.c */
struct znode_usage {
    int64_t count;
    int64_t bytes;
};

/* False: it would exceed a hard limit. Sets `*over` if it exceeds a soft one. */
bool znode_quota_admits(struct edit *e, struct bytes path, struct znode_usage more, bool *over);
/* After a node was added, changed or removed. */
void znode_quota_count(struct edit *e, struct bytes path, struct znode_usage more);

/* session.c */
enum refusal znode_apply_seat(struct machine *machine, const struct command *command);
/* Is this the session's connection? */
enum refusal znode_session_seated(const struct machine *machine, const struct znode_session *claim);
void znode_session_store(struct edit *e, const struct znode_session *session);
void znode_session_touch(struct machine *machine, uint64_t id);
/* Returns how many nodes went with it. Its connection is told, unless it has `asked` for this. */
uint32_t znode_session_end(struct machine *machine, uint64_t id, bool asked);
/* Its timer has run out. Returns as above. */
uint32_t znode_session_overdue(struct machine *machine, uint64_t id);

/* config.c */
void znode_announce(struct machine *machine, const struct znode_server *server);
/* Rewrites the config node if it is not true any more. `forget`: nobody has announced anything. */
void znode_configure(struct machine *machine, bool forget);

/* codec.c: the commands, and the parts of them that rows have too. */
void znode_code_command(struct codec *c, struct command *command);
void znode_code_acl(struct codec *c, struct znode_acl *entry);
void znode_code_session(struct codec *c, struct znode_session *session);
void znode_code_server(struct codec *c, struct znode_server *server);

#endif
