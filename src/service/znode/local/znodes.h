/* ZooKeeper connections on one member: their sessions, the order of their requests, and their
 * watches (src/service/znode/README.md). The front end translates requests into these calls, and
 * callbacks into replies, both in order. The simulator's clients use the same calls.
 *
 * Arguments are copied if they have to wait. A callback's arguments are valid only during the
 * callback, which may run before the call that causes it returns. A callback may read the tree and
 * call znode_disconnect for any client, but must not call znode_connect, znode_submit or
 * znode_resume. */
#ifndef SYNOD_SERVICE_ZNODE_LOCAL_ZNODES_H
#define SYNOD_SERVICE_ZNODE_LOCAL_ZNODES_H

#include "replica/request.h"
#include "service/znode/read.h"

enum znode_watch {
    ZNODE_WATCH_DATA = 1, /* also set by EXISTS */
    ZNODE_WATCH_CHILDREN = 2,
    ZNODE_WATCH_PERSISTENT = 4,
    ZNODE_WATCH_RECURSIVE = 8,
    ZNODE_WATCH_ANY = 15,
};

/* The comments name the fields of struct znode_found that a read fills in. */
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
    bool masked; /* the client lacks ADMIN permission, so hide the hashes in digest ACLs */
};

enum znode_request_kind {
    /* `count` reads that all see the same state of the tree. With `count` 0, it only reserves a
     * position in the order for a reply of the front end's own. */
    ZNODE_REQUEST_READ,
    ZNODE_REQUEST_WRITE,
    ZNODE_REQUEST_PING,  /* the only kind that may be answered out of order */
    ZNODE_REQUEST_CLOSE, /* on_closed follows its answer */
};

struct znode_request {
    enum znode_request_kind kind;
    uint64_t tag; /* chosen by the front end, and returned in the answer */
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
    /* Set if a write was rejected as a whole, without a zxid or a result: NOT_READ_ONLY;
     * QUOTA_EXCEEDED if the cluster is full; NO_AUTH if authentication is enabled and `who` lacks
     * permission. */
    enum znode_error error;
    const struct znode_found *found; /* one for each read */
    const struct znode_result *written;
};

/* After UNKNOWN, the client is told that its session has expired. Otherwise it is only
 * disconnected. */
enum znode_closed {
    ZNODE_CLOSED_UNKNOWN, /* instead of on_open: no such session, or a wrong password */
    ZNODE_CLOSED_AHEAD,   /* instead of on_open: it has seen a zxid that this member has not */
    ZNODE_CLOSED_ENDED,   /* its session was closed, or has expired */
    ZNODE_CLOSED_MOVED,   /* its session has another connection */
    ZNODE_CLOSED_WATCHES, /* its watches use too much memory or processor time */
    ZNODE_CLOSED_MEMBER,  /* this member cannot serve it now; another one may */
};

struct znode_client;

struct znode_callbacks {
    void (*on_open)(struct znode_client *client);
    void (*on_answer)(struct znode_client *client, const struct znode_answer *answer);
    /* The zxid is UINT64_MAX for what a REWATCH finds. */
    void (*on_event)(struct znode_client *client, enum znode_event event, struct bytes path,
                     uint64_t zxid);
    /* Optional: its watches are about to take more memory, or less if `bytes` is negative. False
     * refuses more, which closes the connection. It is not called once the connection is closed. */
    bool (*on_watch_bytes)(struct znode_client *client, int32_t bytes);
    /* Optional; asked before a read that is able to wait. To make it wait, set `congested` and
     * return false. */
    bool (*may_read)(struct znode_client *client, const struct znode_request *request);
    /* The final callback. The front end sends the pending answers and closes the socket. It may
     * free the client. */
    void (*on_closed)(struct znode_client *client, enum znode_closed why);
};

/* The front end owns it and everything it points to. Zero it before filling it in. */
struct znode_client {
    const struct znode_callbacks *callbacks;
    /* For a new session, set id 0 and a secret, random password. The id and the connection epoch
     * (which numbers the session's connections) are filled in before on_open. */
    struct znode_session session;
    uint64_t zxid_seen;
    bool read_only; /* before on_open: it accepts read-only mode; afterwards: it is in that mode */

    /* These may change at any time. */
    /* Its identities for ACLs. Append-only; a request uses those present at its submission. */
    struct znode_ids ids;
    /* Its Synod user; NULL: anonymous. A path needs the same permission as a key of that name. */
    const struct principal *who;
    struct sender sender;
    bool linearizable; /* every read is linearizable, as after a sync */
    bool hard_quotas;  /* writes that exceed a hard quota fail (--zookeeper-enforce-quota) */
    bool congested;    /* reads wait if they can; after clearing it, call znode_resume */

    struct znode_connection *connection; /* private; NULL once it is closed */
};

/* Creates the session or takes it over. Either on_open or on_closed follows. */
void znode_connect(struct replica *replica, struct znode_client *client);
/* Call it only after on_open. The request is answered once, unless the connection is closed
 * first. */
void znode_submit(struct znode_client *client, const struct znode_request *request);
/* If false, the pipeline is full: submit nothing until the next answer. */
bool znode_has_capacity(const struct znode_client *client);
void znode_resume(struct znode_client *client);
/* Keeps the session alive when bytes arrive that do not yet complete a request. */
void znode_keep_alive(struct znode_client *client);
/* Ends all callbacks, but not the session. Does nothing if the client is not connected. */
void znode_disconnect(struct znode_client *client);

/* Returns whether this member has had no leader for so long that it accepts only read-only
 * clients. */
bool znode_cut_off(const struct replica *replica);

/* For callers that rely on znode_session_predict, the ID that the next new session will get. On a
 * lagging member, another client's session may already have that ID. This counts the requests to
 * resume a session with that ID or a later one that this member has submitted. It never decreases,
 * because such a request may be applied after its connection has closed. */
uint64_t znode_resumes_ahead(const struct replica *replica);

struct znode_watch_totals {
    uint64_t watches; /* pairs of a connection and a path */
    uint64_t paths;
    uint64_t connections;
};

struct znode_watch_totals znode_watch_totals(const struct replica *replica);
/* Visits the watches, grouped by path or by session, until `visit` returns false. */
void znode_watches_visit(const struct replica *replica, bool paths_first,
                         bool (*visit)(void *context, uint64_t session, struct bytes path),
                         void *context);

#endif
