/* The oracles of ZooKeeper's tree. They stand where the front does, and hear all that a connection
 * is told, in the order in which it is told.
 *
 *     tree     a member's nodes and sessions, and every answer, are the model's in each field
 *     line     answers come in order; a read sees the writes of its connection before it and none
 *              behind it; a sync sees all that was acknowledged; nothing waits without a reason
 *     zxid     it never falls for a client, wherever it connects; nor after a backup is restored
 *     event    one for each watch that fires, before any answer with its zxid or a later one;
 *              after a return exactly what was missed; no watch outlives its connection
 *     session  it lasts its timeout, in true time, from a ping that was answered; whatever the
 * client sends keeps it alive; once it has ended or moved, nobody is served in its name */
#ifndef SYNOD_SIM_ZNODE_ORACLE_H
#define SYNOD_SIM_ZNODE_ORACLE_H

#include "service/znode/local/znodes.h"
#include "sim/workload_internal.h"
#include "sim/znode/model.h"

#define TREE_LINE_MAX 16u
#define TREE_WATCHES_MAX 32u

struct tree_oracle {
    struct workload *w;
    struct sim *sim;
    struct tree_model *model;
    uint64_t acknowledged; /* the greatest zxid of a write that was answered */
    struct buffer backup;
    uint64_t backup_zxid;
};

struct tree_watch {
    const struct tree_place *place;
    unsigned kinds;
    bool missing; /* was the node when its data was watched */
};

struct tree_asked {
    enum znode_request_kind kind;
    uint64_t since;
    bool round;
    uint64_t acknowledged; /* when it was asked */
};

/* A connection as its client knows it. A request's tag, and its label, is its number there. */
struct tree_link {
    struct znode_client client;
    struct tree_oracle *oracle;
    uint32_t place;
    uint64_t wanted; /* the session that it asked for */
    bool open;
    bool expired;  /* it was told that its session is gone */
    uint64_t seen; /* zxid */
    struct tree_asked line[TREE_LINE_MAX];
    uint32_t asked;
    uint32_t answered;
    uint64_t ping_ns;  /* when the connection or the one ping under way was begun; 0: none is */
    uint64_t heard_ns; /* the first request since the model last touched the session */
    struct tree_watch watches[TREE_WATCHES_MAX];
    uint32_t watches_count;
    uint32_t change; /* the first of the model's that its watches have not met */
    uint64_t missed; /* hash of the events that a REWATCH has sent */
};

/* `link->client` is filled in, but for its callbacks. */
void tree_link_connect(struct tree_link *link);
void tree_link_ask(struct tree_link *link, struct znode_request *request);
/* Its member is between two events. */
void tree_link_check(struct tree_link *link, const struct machine *machine);

/* A member has applied a slot, or has `installed` a snapshot. */
void tree_oracle_state(struct oracle *oracle, const struct machine *machine, bool installed);
void tree_oracle_back_up(struct tree_oracle *o, struct machine *machine);
/* All clients are gone. */
void tree_oracle_judge(struct tree_oracle *o);

/* For link.c. */
bool tree_stat_equal(const struct znode_stat *a, const struct znode_stat *b);
bool tree_node_equal(const struct znode *node, const struct tree_version *v);
void tree_check_promise(struct sim *sim, const struct tree_session *session);

#endif
