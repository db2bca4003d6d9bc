/* Compares a goal, the wanted list of ZooKeeper servers, with the cluster's membership, and finds
 * the changes between them. The list comes from a reconfig request (servers.c) or from zoo.cfg
 * (server_lines.c). */
#ifndef SYNOD_FRONT_ZOOKEEPER_ENSEMBLE_H
#define SYNOD_FRONT_ZOOKEEPER_ENSEMBLE_H

#include "front/zookeeper/internal.h"
#include "net/net.h"

#define ADDRESS_MAX (NET_HOST_MAX + 32)
#define ZK_STEPS_MAX (2 * MEMBERS_MAX)

struct line {
    struct znode_server server; /* `member` is 0 if it is not a member yet */
    struct bytes peer;          /* host:port */
    bool observer;
    bool moves; /* its member currently has another peer address */
};

struct goal {
    struct line lines[MEMBERS_MAX];
    uint32_t lines_count;
    bool whole; /* members without a line leave; otherwise those with one of these numbers */
    uint64_t numbers[MEMBERS_MAX];
    uint32_t numbers_count;
    bool tls;         /* new peer URLs use it */
    bool addresses;   /* the lines also set the election and client addresses of existing members */
    uint64_t version; /* of the config node; UINT64_MAX: any */
    /* From zk_goal_match: */
    uint64_t leaving[MEMBERS_MAX]; /* member IDs */
    uint32_t leaving_count;
    uint32_t staying; /* voters */
};

/* One membership change, or one line for /zookeeper/config. */
struct zk_step {
    bool announces;
    enum member_verb verb;   /* unless it announces */
    uint64_t member;         /* 0: it is added */
    const struct line *line; /* NULL: it is removed */
    struct bytes url;        /* in the front's arena; empty unless it is added or updated */
};

/* Returns whether the goal names a server number that two members share. */
bool zk_goal_ambiguous(struct zk_front *front, const struct goal *goal, uint64_t *ret_number);
/* Finds each line's member. False if a line has the address of another member, or would turn a
 * voter into an observer. */
bool zk_goal_match(struct zk_front *front, struct goal *goal);
/* The next step for each server of a matched goal, in the order in which to take them. */
uint32_t zk_goal_steps(struct zk_front *front, const struct goal *goal,
                       struct zk_step ret_steps[ZK_STEPS_MAX]);
void zk_step_begin(struct zk_front *front, const struct zk_step *step, struct request *request);

#endif
