/*
 * The oracles of ZooKeeper's tree. They take the place of the front end, and see everything that is
 * sent to a connection, in order.
 *
 * - tree: a member's nodes and sessions, and every answer, equal the model's in every field.
 * - line: answers come in request order. A read sees its connection's earlier writes and none of
 *   its later ones. A sync sees every acknowledged write. No request waits without a reason.
 * - zxid: a client's zxid never decreases, wherever it connects, even after a backup is restored.
 * - event: each watch that fires sends one event, before any answer with that zxid or a later one.
 *   After a reconnect, the client gets exactly the events that it missed. No watch outlives its
 *   connection.
 * - session: a session lasts its timeout from an answered ping, in true time without outages. Any
 *   request keeps it alive. Once it has ended or moved, its old connection is not served.
 */
#ifndef SYNOD_SIM_ZNODE_ORACLE_H
#define SYNOD_SIM_ZNODE_ORACLE_H

#include "service/znode/local/znodes.h"
#include "sim/workload_internal.h"
#include "sim/znode/model.h"

#define TREE_PIPELINE_MAX 16u
#define TREE_WATCHES_MAX 32u

struct tree_oracle {
    struct workload *w;
    struct sim *sim;
    struct tree_model *model;
    uint64_t acknowledged; /* the highest zxid of an acknowledged write */
    struct buffer backup;
    uint64_t backup_zxid;
    struct era backup_era;
};

struct tree_watch {
    const struct tree_node *node;
    unsigned kinds;
    bool missing; /* the node did not exist when its data watch was set */
};

struct tree_asked {
    enum znode_request_kind kind;
    uint64_t since;
    bool round;
    uint64_t acknowledged; /* the oracle's value when the request was sent */
};

/* A connection as its client sees it. A request's tag and label are its sequence number. */
struct tree_link {
    struct znode_client client;
    struct tree_oracle *oracle;
    uint32_t member;
    uint64_t wanted; /* the session that it asked for */
    bool open;
    bool expired;  /* it was told that its session is gone */
    uint64_t seen; /* the highest zxid that it has seen */
    struct tree_asked pipeline[TREE_PIPELINE_MAX];
    uint32_t asked;
    uint32_t answered;
    uint64_t ping_ns;  /* start of the connect or the one pending ping; 0: none */
    uint64_t heard_ns; /* the first request since the model last touched the session */
    struct tree_watch watches[TREE_WATCHES_MAX];
    uint32_t watches_count;
    uint32_t change; /* the model's first change not yet matched against its watches */
    uint64_t missed; /* hash of the events that a REWATCH has sent */
};

/* The caller fills in `link->client`, except for its callbacks. */
void tree_link_connect(struct tree_link *link);
void tree_link_ask(struct tree_link *link, struct znode_request *request);
/* Call between two events of its member: checks that nothing is overdue. */
void tree_link_check(struct tree_link *link, const struct machine *machine);

/* A member has applied a slot, or has `installed` a snapshot. */
void tree_oracle_state(struct oracle *oracle, const struct machine *machine, bool installed);
void tree_oracle_back_up(struct tree_oracle *o, struct machine *machine);
/* The final checks, once all clients have disconnected. */
void tree_oracle_judge(struct tree_oracle *o);

/* For link.c. */
bool tree_stat_equal(const struct znode_stat *a, const struct znode_stat *b);
bool tree_node_equal(const struct znode *node, const struct tree_version *v);
void tree_check_promise(struct sim *sim, const struct tree_session *session);

#endif
