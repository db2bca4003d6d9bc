/* The local part of znodes.
 *
 *     connection.c  the hooks; attaching to a session, keeping it alive, closing
 *     pipeline.c    the order of a connection's requests
 *     reads.c       the read operations
 *     watches.c     watches and their events
 *
 * A closed connection is freed in a later tick. After calling a front end's callback, it is
 * therefore enough to check that `client` is not NULL. */
#ifndef SYNOD_SERVICE_ZNODE_LOCAL_CONNECTION_H
#define SYNOD_SERVICE_ZNODE_LOCAL_CONNECTION_H

#include "service/local/part.h"
#include "service/znode/local/znodes.h"

struct znode_connection {
    struct replica *replica;
    struct znodes *znodes;
    struct znode_client *client; /* NULL: closed */
    struct list link;
    uint64_t number;        /* unique at this member */
    struct id_node session; /* in `by_session` while it is open and has an epoch */
    uint64_t epoch;         /* its connection epoch; 0: none yet, or read-only */
    bool read_only;

    struct request touch; /* its CONNECT, and then each TOUCH */
    struct heap_item due; /* while touching: when to give up; else when to touch */
    bool touching;
    bool active;            /* the client has sent something since the last TOUCH */
    uint64_t touched_ns;    /* when that TOUCH was submitted */
    uint32_t pings;         /* unanswered */
    uint32_t pings_covered; /* of those, the ones that the TOUCH in flight answers */
    uint64_t ping_tag;

    struct list pipeline; /* unanswered requests, oldest first */
    struct list *barrier; /* the first request that may hold back writes, or `&pipeline` */
    uint32_t length;
    uint32_t writes; /* in flight */
    size_t bytes;
    bool advancing;

    size_t watch_bytes;
    uint64_t last_change;       /* the last change that fired one of its watches */
    struct znode_effort effort; /* spent on ACL checks for events */
    uint64_t effort_zxid;       /* the zxid of those events */
};

struct znodes {
    struct replica *replica;
    struct list open;
    struct list closed;
    struct map numbered;       /* all connections, by number */
    struct id_tree by_session; /* open connections that have an epoch */
    struct heap due;
    uint64_t connections;   /* opened so far */
    uint64_t resumes_ahead; /* see znode_resumes_ahead */
    bool cut_off;           /* the open connections are read-only */
    uint64_t warn_ns;       /* no quota warning is logged before this time */
    struct arena scratch;   /* for one request */

    struct keyspace *watches;
    struct znode_watch_totals totals;
    uint64_t recursive; /* watches of that kind */
    uint64_t changes;   /* numbers the changes */
};

/* connection.c */
/* Does nothing if it is already closed. */
void znode_close(struct znode_connection *c, enum znode_closed why);
/* Closes the connection because a request failed or was refused. */
void znode_close_for(struct znode_connection *c, enum status status, const struct result *result);
void znode_ping(struct znode_connection *c, uint64_t tag);
/* Sends the answer with the current zxid, unless the connection is closed. */
void znode_answer(struct znode_connection *c, struct znode_answer *answer);

/* pipeline.c */
/* Cancels the requests at once, so that no queued write is applied after an earlier one has failed.
 */
void znode_pipeline_cancel(struct znode_connection *c);
void znode_pipeline_release(struct znode_connection *c);

/* reads.c */
/* Returns whether the read must be linearizable. */
bool znode_needs_round(const struct znode_connection *c, const struct znode_read *read);
/* Answers a read request from the current state, using the client's first `ids` identities. */
void znode_read(struct znode_connection *c, const struct znode_request *request, uint32_t ids);
/* Checks the cluster's permissions (RBAC), but no ACL. */
bool znode_user_may_read(const struct znode_connection *c, struct bytes path);

/* watches.c */
void znodes_on_change(struct znodes *z, const struct znode_change *change);
/* Adds and removes kinds of watches (enum znode_watch) on a path, and returns the previous kinds.
 * Closes the connection if its watches exceed a memory limit. */
uint8_t znode_watch(struct znode_connection *c, struct bytes path, unsigned add, unsigned remove);
/* Removes one of the connection's watches. Returns false if it has none. */
bool znode_unwatch_one(struct znode_connection *c);

#endif
