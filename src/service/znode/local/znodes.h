/* The clients of ZooKeeper's tree at one member: their sessions, the order of their requests, and
 * their watches (src/service/znode/README.md). The front turns bytes into these calls and the
 * callbacks into bytes, in the order in which they come; the simulator's clients use the same
 * calls.
 *
 * Arguments are copied if they have to wait. What a callback is shown is borrowed for the call. Any
 * callback may come before the call that causes it returns. Inside one, the tree may be read and
 * znode_disconnect called for any client, but not znode_connect, znode_ask or znode_resume. */
#ifndef SYNOD_SERVICE_ZNODE_LOCAL_ZNODES_H
#define SYNOD_SERVICE_ZNODE_LOCAL_ZNODES_H

#include "replica/request.h"
#include "service/znode/read.h"

enum znode_watch {
    ZNODE_WATCH_DATA = 1, /* also of exists */
    ZNODE_WATCH_CHILDREN = 2,
    ZNODE_WATCH_PERSISTENT = 4,
    ZNODE_WATCH_RECURSIVE = 8,
    ZNODE_WATCH_ANY = 15,
};

/* With what each finds. */
enum znode_read_verb {
    ZNODE_EXISTS,          /* node */
    ZNODE_GET_DATA,        /* node */
    ZNODE_GET_CHILDREN,    /* node, names */
    ZNODE_GET_ACL,         /* node, masked */
    ZNODE_GET_DESCENDANTS, /* number */
    ZNODE_GET_EPHEMERALS,  /* names; the path is a prefix */
    ZNODE_SYNC,
    ZNODE_ADD_WATCH, /* also for the persistent watches of setWatches2 */
    ZNODE_CHECK_WATCHES,
    ZNODE_REMOVE_WATCHES,
    ZNODE_REWATCH_DATA, /* the three lists of setWatches */
    ZNODE_REWATCH_EXISTS,
    ZNODE_REWATCH_CHILDREN,
};

struct znode_read {
    enum znode_read_verb verb;
    /* EXISTS, GET_DATA, GET_CHILDREN: not 0 sets a watch. ADD, CHECK, REMOVE: enum znode_watch. */
    uint8_t watch;
    struct bytes path;
};

struct znode_found {
    struct znode_read read;
    enum znode_error error;
    struct znode node;
    struct znode_names names;
    uint64_t number;
    bool masked; /* the client has no ADMIN right: it must not see the hashes of digests */
};

enum znode_request_kind {
    /* Reads, of one state. With none it is just the front's turn to say something of its own. */
    ZNODE_REQUEST_READ,
    ZNODE_REQUEST_WRITE,
    ZNODE_REQUEST_PING,  /* the only one that may be answered out of turn */
    ZNODE_REQUEST_CLOSE, /* on_closed follows its answer */
};

struct znode_request {
    enum znode_request_kind kind;
    uint64_t tag; /* the front's; comes back in the answer */
    const struct znode_read *reads;
    const struct znode_op *ops;
    uint32_t count;
    uint64_t since; /* for REWATCH: the last zxid that the client saw */
};

struct znode_answer {
    enum znode_request_kind kind;
    uint64_t tag;
    uint64_t zxid;
    uint32_t count; /* as in the request */
    /* Of a write as a whole, which took no zxid and has no result: NOT_READ_ONLY; QUOTA_EXCEEDED if
     * the cluster is full; NO_AUTH if its users are enabled and `who` may not. */
    enum znode_error error;
    const struct znode_found *found; /* one for each read */
    const struct znode_result *written;
};

/* Only after UNKNOWN is the client told anything: that its session has expired. */
enum znode_closed {
    ZNODE_CLOSED_UNKNOWN, /* instead of on_open: no such session, or another password */
    ZNODE_CLOSED_AHEAD,   /* instead of on_open: it has seen a zxid that this member has not */
    ZNODE_CLOSED_ENDED,   /* its session was closed, or has expired */
    ZNODE_CLOSED_MOVED,   /* its session has another connection */
    ZNODE_CLOSED_WATCHES, /* they take too much memory or effort */
    ZNODE_CLOSED_MEMBER,  /* this member cannot serve it now; another one may */
};

struct znode_client;

struct znode_callbacks {
    void (*on_open)(struct znode_client *client);
    void (*on_answer)(struct znode_client *client, const struct znode_answer *answer);
    /* The zxid is UINT64_MAX for what a REWATCH finds. */
    void (*on_event)(struct znode_client *client, enum znode_event event, struct bytes path,
                     uint64_t zxid);
    /* The last: send what was answered, and close the connection. The client may be freed. */
    void (*on_closed)(struct znode_client *client, enum znode_closed why);
};

/* The front's, as is all that it points to. Zeroed, then filled in. */
struct znode_client {
    const struct znode_callbacks *callbacks;
    /* For a new session id 0 and a secret, random password; on_open finds id and seat here. */
    struct znode_session session;
    uint64_t zxid_seen;
    bool read_only; /* it may be served without a quorum; from on_open on: it is */

    /* These may change at any time. */
    struct znode_ids ids;        /* only grows; a request has those that were there when it came */
    const struct principal *who; /* needs the right to a path as to that key; NULL: nobody */
    bool linearizable;           /* every read is a round, as a sync is */
    bool hard_quotas;
    bool congested; /* reads wait if they can; after clearing it, call znode_resume */

    struct znode_connection *connection; /* the replica's; NULL once it is closed */
};

/* Opens the session or takes it over: on_open, or on_closed. */
void znode_connect(struct replica *replica, struct znode_client *client);
/* After on_open. Answered once, unless the connection is closed first. */
void znode_ask(struct znode_client *client, const struct znode_request *request);
/* False: too much waits; ask nothing more until an answer has come. */
bool znode_has_room(const struct znode_client *client);
void znode_resume(struct znode_client *client);
/* Keeps the session alive for bytes that lead to no znode_ask yet. */
void znode_heard(struct znode_client *client);
/* No callback comes any more; the session goes on. Harmless if it is closed or never connected. */
void znode_disconnect(struct znode_client *client);

/* Has this member been without a leader for so long that it takes only read-only clients? */
bool znode_cut_off(const struct replica *replica);

struct znode_watch_totals {
    uint64_t watches; /* pairs of a connection and a path */
    uint64_t paths;
    uint64_t connections;
};

struct znode_watch_totals znode_watch_totals(const struct replica *replica);
/* Shows the watches, grouped by path or else by session, until `visit` returns false. */
void znode_watches_visit(const struct replica *replica, bool paths_first,
                         bool (*visit)(void *context, uint64_t session, struct bytes path),
                         void *context);

#endif
