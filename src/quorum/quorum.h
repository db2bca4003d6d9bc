/* Quorum systems: predicates over sets of members.
 *
 * Every rule of every engine is one line over two of them: Q1 (phase 1: election, takeover) and Q2
 * (phase 2: a value is chosen). Invariant: for every set S, not both Q1(S) and Q2(all but
 * S); quorum_system_valid() checks it before a configuration is used (Flexible Paxos, Howard et al.
 * 2016). Specifications are trees, so that majority, weighted, hierarchical and grid systems
 * are the same data type. */
#ifndef SYNOD_QUORUM_QUORUM_H
#define SYNOD_QUORUM_QUORUM_H

#include "base/base.h"

#define QUORUM_NODES_MAX 32
#define QUORUM_CHECKED_MEMBERS_MAX 20 /* validity is checked over all 2^n subsets up to here */

enum quorum_kind {
    QUORUM_COUNT,    /* at least `threshold` members of `set` */
    QUORUM_WEIGHT,   /* members of `set` whose weights add up to at least `threshold` */
    QUORUM_CHILDREN, /* at least `threshold` of the child predicates hold (AND: all, OR: one) */
};

struct quorum_node {
    enum quorum_kind kind;
    uint32_t threshold;
    uint64_t set;         /* COUNT, WEIGHT */
    uint8_t weights[32];  /* WEIGHT: by place */
    uint16_t child_first; /* CHILDREN: consecutive nodes of the same system, all after this one */
    uint16_t child_count;
};

struct quorum_system {
    uint16_t count;
    uint16_t phase1; /* index of the root of Q1 */
    uint16_t phase2; /* index of the root of Q2 */
    struct quorum_node nodes[QUORUM_NODES_MAX];
};

/* Q1 = Q2 = more than half of the first `members` places. */
struct quorum_system quorum_majority(uint32_t members);
/* The same of the members of a set that is not empty; others have no vote. */
struct quorum_system quorum_majority_of(uint64_t set);
/* Q1 = Q2 = every member of a set that is not empty. */
struct quorum_system quorum_all_of(uint64_t set);
/* Q1 = any `phase1` members, Q2 = any `phase2` members. */
struct quorum_system quorum_flexible(uint32_t members, uint32_t phase1, uint32_t phase2);
/* Q1 = Q2 = more than half of the weight. */
struct quorum_system quorum_weighted(uint32_t members, const uint8_t *weights);
/* Q1 = Q2 = a majority in a majority of the groups; group i is the set groups[i]. */
struct quorum_system quorum_hierarchical(const uint64_t *groups, uint32_t groups_count);
/* Q1 = some full row, Q2 = one member of each row; row i is the set rows[i]. */
struct quorum_system quorum_grid(const uint64_t *rows, uint32_t rows_count);
/* The same system over other places: whoever was at place i is at places[i]. */
struct quorum_system quorum_placed(const struct quorum_system *system, const uint8_t *indexes);

/* Whose word counts in some quorum. */
uint64_t quorum_voters(const struct quorum_system *system);
bool quorum_phase1(const struct quorum_system *system, uint64_t set);
bool quorum_phase2(const struct quorum_system *system, uint64_t set);
/* Both: these can elect a leader and choose by themselves. */
bool quorum_suffices(const struct quorum_system *system, uint64_t set);
/* Is a Q2 left, whichever `failures` voters fail? Tries each choice of them, so they must be few.
 */
bool quorum_survives(const struct quorum_system *system, uint32_t failures);
/* Does every Q1 meet every Q2 within this set? Then nobody outside it is missed if it forgets.
 * Takes 2^n steps for a set of n, so n must be small: false beyond QUORUM_CHECKED_MEMBERS_MAX. */
bool quorum_meets_in(const struct quorum_system *system, uint32_t members, uint64_t set);
/* Do any two Q1 meet? In Raft two members could otherwise lead in the same term. Of a valid system;
 * beyond QUORUM_CHECKED_MEMBERS_MAX members only flat ones are known to. */
bool quorum_phase1_meets(const struct quorum_system *system, uint32_t members);
/* Does every Q1 meet every Q2, is the tree well formed, and can all members together decide? */
bool quorum_system_valid(const struct quorum_system *system, uint32_t members);

/* Quorum systems as people write them: one line, in flags, commands and status.
 *
 *     majority                                any majority elects a leader, and accepts a value
 *     q1=4 q2=2                               any 4 members elect, any 2 accept
 *     weights m1=2 m2=1 m3=1 m4=1             members with more than half of the weight
 *     groups eu=m1+m2+m3 us=m4+m5+m6 m7       a majority in a majority of the groups
 *
 * Members have the names that the caller gives, by place. The label of a group helps whoever reads
 * the line, and is not kept. Invariant: what was parsed is safe, and its text gives the same system
 * again. */

/* For up to 32 members. False, and a sentence in `error` that names the wrong word and says what is
 * allowed, if the line means nothing or its quorums would not meet. */
bool quorum_text_parse(const char *line, const char *const *names, uint32_t members,
                       struct quorum_system *ret_system, struct text *error);
/* Adds the line to `text`. False, and nothing is added, if a valid system is none of the four
 * kinds: grids have no text. */
bool quorum_text_print(const struct quorum_system *system, const char *const *names,
                       uint32_t members, struct text *text);
/* Adds the names of a set of members, with a separator between them. */
void quorum_text_members(uint64_t set, const char *const *names, const char *separator,
                         struct text *text);

/* Members: who belongs to the cluster, as data. A configuration names its members and the quorum
 * system over them; a member's place in the array is its bit in every member set. */

#define MEMBERS_MAX 32
#define NODE_NONE 0 /* no member has this node number */
/* Who leads hands over to a member of higher rank that has kept up. One of rank 0 is a witness: it
 * leads only if nobody else can. */
#define RANK_USUAL 1

/* A set of members of one configuration: bit i is the member at place i. */
typedef uint64_t member_set;

struct member {
    uint64_t id;    /* the cluster-wide id that clients see */
    uint16_t node;  /* short stable number, from 1, never used twice; names the member in ballots */
    bool awaits;    /* it only learns so far, and is to vote as soon as it has caught up */
    uint8_t rank;   /* RANK_USUAL, unless somebody chose another */
    uint64_t start; /* in which it got its first vote; 0: from the beginning, or not yet */
};

struct configuration {
    uint32_t count;
    struct member members[MEMBERS_MAX];
    struct quorum_system quorums;
};

/* The place of a node, or -1. */
int configuration_index(const struct configuration *configuration, uint16_t node);
/* The member with this id, or NULL. */
const struct member *configuration_member(const struct configuration *configuration, uint64_t id);
/* Those that are in some quorum. The others only learn. */
member_set configuration_voters(const struct configuration *configuration);
/* Everybody. */
member_set configuration_all(const struct configuration *configuration);

/* Eras: the log of a cluster is a row of logs, each with members, quorums and an algorithm that
 * never change (Lamport, Malkhi and Zhou 2008: reconfiguring a state machine by stopping it). An
 * entry ends one, and the next begins behind it.
 *
 * Which era it is is decided by the log and kept by the replicated state machine, so it is part of
 * every snapshot. Its number stands in every record and every message: what belongs to another era
 * is never seen by an engine. Format: doc/formats/command.md. */

/* Members of different versions work together, so what is new may only be said when all know it. A
 * *level* stands for all commands, messages and parts of snapshots that came with one release. This
 * is the newest that this program knows. An era has the one that all of its members do: it begins
 * with 1 and rises when somebody wants more (command_cluster_version in machine/command.h,
 * replica/proposals/version.c).
 */
#define CLUSTER_VERSION_LATEST 8
/* 2: users, more engines; 3: log clock, locks, streams; 5: Consul; 6: shards */
#define CLUSTER_VERSION_FAST_COMPRESSION 8 /* LZ4, and compressed values in the log */
#define CLUSTER_VERSION_COMPRESSION 7
#define CLUSTER_VERSION_LEASE_CHECKPOINTS 4
#define CLUSTER_VERSION_DIRECT_ACKS 3
#define CLUSTER_VERSION_LARGE_WRITES 3 /* entries beyond 4 MiB, transactions deeper than 8 */

/* Nobody will ever know more: numbers made of a level have room. */
#define CLUSTER_VERSION_MAX 60000u

struct era {
    uint32_t number; /* from 1 */
    uint16_t cluster_version;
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

/* Regions: how far apart the places are where members may stand. For whoever plans a cluster, and
 * for the simulator; nothing decides by it. */

#define REGIONS 13

/* "virginia", ... */
extern const char *const region_names[REGIONS];
/* By its name, or the first three letters of that; REGIONS if there is none. */
uint32_t region_find(const char *name);
/* Milliseconds there and back: 0 within one. */
uint32_t region_round_trip_ms(uint32_t a, uint32_t b);

#endif
