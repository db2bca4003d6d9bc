/* Eras: the log of a cluster is a row of logs, each with members, quorums and an algorithm that
 * never change (Lamport, Malkhi and Zhou 2008: reconfiguring a state machine by stopping it). An
 * entry ends one, and the next begins behind it.
 *
 * Which era it is is decided by the log and kept by the replicated state machine, so it is part of
 * every snapshot. Its number stands in every record and every message: what belongs to another era
 * is never seen by an engine. Format: doc/formats/command.md. */
#ifndef SYNOD_QUORUM_ERA_H
#define SYNOD_QUORUM_ERA_H

#include "base/base.h"
#include "quorum/members.h"

/* Members of different versions work together, so what is new may only be said when all know it. A
 * *level* stands for all commands, messages and parts of snapshots that came with one release. This
 * is the newest that this program knows. An era has the one that all of its members do: it begins
 * with 1 and rises when somebody wants more (command_level in service/command.h,
 * replica/cluster/level.c).
 */
#define ERA_LEVEL 3 /* 2: users, three more engines; 3: time in the log, locks, streams */
#define ERA_LEVEL_DIRECT_ACKS 3
#define ERA_LEVEL_LARGE 3 /* entries beyond 4 MiB, transactions deeper than 8 */

/* Nobody will ever know more: numbers made of a level have room. */
#define ERA_LEVEL_MAX 60000u

struct era {
    uint32_t number; /* from 1 */
    uint16_t level;
    uint64_t slot;   /* its log begins behind this one, */
    uint64_t round;  /* and its ballots above this: the highest that its proposer knew, or more */
    uint16_t engine; /* engine_ops.id */
    uint16_t first;  /* this node stands for leader at once, the others wait for it; 0: none */
    uint16_t node_last; /* the highest number that a member ever had */
    bool direct_acks;   /* acceptors answer every voter, and not the leader alone */
    struct configuration configuration;
};

void era_encode(struct buffer *buffer, const struct era *era);
/* Latches the reader's failure for what no encoder made. */
void era_decode(struct reader *reader, struct era *ret_era);
/* Members with numbers of their own, in order, and quorums that meet. */
bool era_valid(const struct era *era);

#endif
