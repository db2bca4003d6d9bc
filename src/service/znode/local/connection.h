/* What the files of this folder share.
 *
 *     connection.c  taking a seat, keeping the session alive, closing
 *     line.c        the order of a connection's requests
 *     reads.c       what each read finds
 *     watches.c     who is told of a change
 *
 * A connection that is closed is freed in a later turn of the loop. So whoever has called a front
 * only has to see whether `client` is still there. */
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
    struct id_node session; /* in `seated` while it is open and has a seat */
    uint64_t seat;          /* 0: none yet, or read-only */
    bool read_only;

    struct request touch; /* its SEAT, and then each TOUCH */
    struct heap_item due; /* while touching: when to give up; else when to touch */
    bool touching;
    bool heard;           /* since the last one was submitted, */
    uint64_t touched_ns;  /* which was then */
    uint32_t pings;       /* not answered; */
    uint32_t pings_touch; /* so many came before it */
    uint64_t ping_tag;

    struct list line;  /* requests that are not answered, oldest first */
    struct list *held; /* the first that is not passed yet (line.c), or `&line` */
    uint32_t length;
    uint32_t writes; /* under way */
    size_t bytes;
    bool advancing;

    size_t watch_bytes;
    uint64_t told;              /* the last change of which it was told */
    struct znode_effort effort; /* of judging the events */
    uint64_t effort_zxid;       /* that have this */
};

struct znodes {
    struct replica *replica;
    struct list open;
    struct list closed;
    struct map numbered;   /* all of them */
    struct id_tree seated; /* by session */
    struct heap due;
    uint64_t connections; /* ever */
    bool cut_off;         /* as the open ones found it */
    uint64_t warn_ns;     /* nothing is logged about quotas before */
    struct arena scratch; /* for one request */

    struct keyspace *watches;
    struct znode_watch_totals totals;
    uint64_t recursive; /* watches of that kind */
    uint64_t changes;   /* ever */
};

/* connection.c */
/* Harmless if it is closed. */
void znode_close(struct znode_connection *c, enum znode_closed why);
/* For a command that has failed, or was refused. */
void znode_close_for(struct znode_connection *c, enum status status, const struct result *result);
void znode_ping(struct znode_connection *c, uint64_t tag);
/* With the zxid of now; nothing if it is closed. */
void znode_answer(struct znode_connection *c, struct znode_answer *answer);

/* line.c */
void znode_line_release(struct znode_connection *c);

/* reads.c */
/* Does it wait until this member has all that was complete when it came? */
bool znode_needs_round(const struct znode_connection *c, const struct znode_read *read);
/* Answers it from the state as it is, for the first `ids` identities of the client. */
void znode_read(struct znode_connection *c, const struct znode_request *request, uint32_t ids);
/* By the cluster's users, not by ACLs. */
bool znode_user_may_read(const struct znode_connection *c, struct bytes path);

/* watches.c */
void znodes_on_change(struct znodes *z, const struct znode_change *change);
/* Adds and removes kinds (enum znode_watch), and returns those that it had. May close it. */
uint8_t znode_watch(struct znode_connection *c, struct bytes path, unsigned add, unsigned remove);
/* Removes one of its watches. False: it has none. */
bool znode_unwatch_one(struct znode_connection *c);

#endif
