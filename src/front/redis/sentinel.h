/* Redis Sentinel. Every member acts as a sentinel, the leader as the master, and the others as its
 * replicas. sentinel.c answers questions, notices.c announces changes, and gossip.c exchanges what
 * the replicated state does not record. */
#ifndef SYNOD_FRONT_REDIS_SENTINEL_H
#define SYNOD_FRONT_REDIS_SENTINEL_H

#include "front/server/call.h"
#include "service/stream/local/waiting.h"

#define SENTINEL_GOSSIP "__sentinel__:hello" /* the channel */
#define SENTINEL_NAME_MAX 256u               /* bytes in a master name */
#define SENTINEL_NAMES_FIXED 2u
#define SENTINEL_NAMES                                                                             \
    18u /* the fixed ones, and those that clients have asked for most recently                     \
         */

struct redis_client;
struct redis_front;

struct master_name {
    char text[SENTINEL_NAME_MAX + 1];
};

/* A member's ports of --listen-redis-urls, without and with TLS; 0: none. */
struct redis_ports {
    uint64_t member;
    uint16_t of[2];
    bool relayed; /* learned from another member */
};

struct gossip {
    struct subscription subscription;
    struct request request;
    bool subscribed; /* or about to be */
    bool active;
    bool sending;
    unsigned due; /* enum gossip_flag */
    unsigned sent;
    uint64_t named_term; /* the last term in which this member has named the master */
    uint64_t named;      /* the member that it named then */
    struct redis_ports own;
    struct redis_ports heard[MEMBERS_MAX];
};

struct node {
    uint64_t id;
    bool up;
    struct net_address address;
};

/* The members that clients can reach over TCP. */
struct nodes {
    uint32_t count;
    struct node of[MEMBERS_MAX];
};

struct sentinel {
    bool running;
    struct timer timer;
    uint64_t leader;    /* as last announced */
    struct nodes nodes; /* likewise */
    uint64_t interim;   /* another leader that clients have seen since then; 0: none */
    struct master_name names[SENTINEL_NAMES];
    bool named;       /* clients were told that this member is the master, and may still be here */
    uint64_t move_ns; /* when their connections are closed; 0: not planned */
    struct net_address loopback; /* see redis_front_set_ports */
    struct gossip gossip;
};

/* sentinel.c */
void nodes_collect(const struct redis_front *front, bool tls, struct nodes *nodes);
/* NULL if it is not among them. */
const struct node *nodes_find(const struct nodes *nodes, uint64_t id);
void node_name(const struct node *node, bool as_sentinel, struct text *text);
uint32_t sentinel_quorum(const struct redis_front *front);

/* notices.c */
/* Call it when a client learns of the leader, or begins to listen for the next one. */
void sentinel_note_leader(struct redis_front *front);
void sentinel_init(struct sentinel *sentinel);
/* Is it a channel on which only the member itself publishes? */
bool sentinel_owns(struct bytes channel);
/* Is it a channel that Sentinel clients subscribe to along with those? */
bool sentinel_resembles(struct bytes channel);
/* The channels of notices that a subscription to this name or pattern receives, as bits. */
unsigned sentinel_notices(struct bytes name, bool pattern);

/* gossip.c */
void gossip_start(struct redis_front *front);
void gossip_stop(struct redis_front *front);
/* Subscribes and sends, if that is due or has failed. */
void gossip_continue(struct redis_front *front);
/* Tells the leader, once in a term, that a client was sent to it. */
void gossip_named(struct redis_front *front);
/* 0 if the member has no such port, or has not said so. A relayed port counts only while
 * the member is not `up`, because it may have restarted without that port. */
uint16_t gossip_port(const struct redis_front *front, uint64_t member, bool up, bool tls);

#endif
