/* Quorum systems, cluster configurations and cluster versions.
 *
 * A quorum system is two predicates over sets of members, in which all engines express their rules:
 * Q1 (phase 1: enough to elect a leader) and Q2 (phase 2: enough to choose a value). Each is a
 * tree, so majority, weighted, hierarchical and grid systems are one data type. A set is a bitmask
 * of member indexes.
 *
 * Invariant: every Q1 intersects every Q2 (Flexible Paxos, Howard et al. 2016). quorum_system_valid
 * checks this before a configuration is used. */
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
    uint8_t weights[32];  /* WEIGHT: by member index */
    uint16_t child_first; /* CHILDREN: consecutive nodes of the same system, all after this one */
    uint16_t child_count;
};

struct quorum_system {
    uint16_t count;
    uint16_t phase1; /* index of the root of Q1 */
    uint16_t phase2; /* index of the root of Q2 */
    struct quorum_node nodes[QUORUM_NODES_MAX];
};

/* Q1 = Q2 = more than half of the first `members` members. */
struct quorum_system quorum_majority(uint32_t members);
/* The same for the members of a non-empty set. The others have no vote. */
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
/* The same system with renumbered members: index i becomes indexes[i]. */
struct quorum_system quorum_reindexed(const struct quorum_system *system, const uint8_t *indexes);

/* The members that count in some quorum. */
uint64_t quorum_voters(const struct quorum_system *system);
bool quorum_phase1(const struct quorum_system *system, uint64_t set);
bool quorum_phase2(const struct quorum_system *system, uint64_t set);
/* The number of members in the smallest Q2 of a valid system whose groups do not overlap. */
uint32_t quorum_phase2_size(const struct quorum_system *system);
/* Both Q1 and Q2: these members can elect a leader and choose values on their own. */
bool quorum_suffices(const struct quorum_system *system, uint64_t set);
/* Whether a Q2 remains if any `failures` voters fail. Tries every combination, so the number must
 * be small. */
bool quorum_survives(const struct quorum_system *system, uint32_t failures);
/* Whether every Q1 intersects every Q2 within this set. If so, members outside it may lose their
 * state safely. Takes 2^n steps for a set of n, and returns false beyond
 * QUORUM_CHECKED_MEMBERS_MAX. */
bool quorum_intersects_in(const struct quorum_system *system, uint32_t members, uint64_t set);
/* Whether any two Q1 intersect. Raft needs this, or two members could lead in the same term. The
 * system must be valid. Beyond QUORUM_CHECKED_MEMBERS_MAX members, only flat systems can pass. */
bool quorum_phase1_intersects(const struct quorum_system *system, uint32_t members);
/* Whether the tree is well formed, all members together are a quorum, and every Q1 intersects every
 * Q2. */
bool quorum_system_valid(const struct quorum_system *system, uint32_t members);

/* The text form of a quorum system: one line, used in flags, commands and status output.
 *
 *     majority                                any majority elects a leader, and accepts a value
 *     q1=4 q2=2                               any 4 members elect, any 2 accept
 *     weights m1=2 m2=1 m3=1 m4=1             members with more than half of the weight
 *     groups eu=m1+m2+m3 us=m4+m5+m6 m7       a majority in a majority of the groups
 *
 * The caller supplies the members' names, by index. A group's label is only for readability, and is
 * not stored.
 *
 * Invariant: a parsed system is safe, and printing and parsing it gives the same system again. */

/* Supports up to 32 members. Returns false if the line is malformed or its quorums would not
 * intersect. `error` then names the wrong word and says what is allowed. */
bool quorum_text_parse(const char *line, const char *const *names, uint32_t members,
                       struct quorum_system *ret_system, struct text *error);
/* Appends the line for a valid system. Returns false and appends nothing if it is none of the four
 * kinds, such as a grid. */
bool quorum_text_print(const struct quorum_system *system, const char *const *names,
                       uint32_t members, struct text *text);
/* Adds the names of a set of members, with a separator between them. */
void quorum_text_members(uint64_t set, const char *const *names, const char *separator,
                         struct text *text);

/* A configuration lists the members and the quorum system over them. A member's index in the array
 * is its bit in every member set. */

#define MEMBERS_MAX 32
/* The most members that a cluster may get. One that joins or was removed needs a further index. */
#define CLUSTER_MEMBERS_MAX (MEMBERS_MAX - 1)
#define NODE_NONE 0 /* no member has this node number */
/* The default rank. A leader transfers leadership to an up-to-date member of higher rank. A member
 * of rank 0 is a witness: it leads only if no other member can. */
#define RANK_DEFAULT 1

/* A set of members of one configuration: bit i is the member at index i. */
typedef uint64_t member_set;

/* Iterates over the indexes in a set, in ascending order. The set is evaluated once, so the body
 * may change it. The outer loop only holds that copy: `break` and `continue` work as usual. */
/* NOLINTBEGIN(bugprone-macro-parentheses): the first argument is a name that is declared here */
#define members_each(index, set)                                                                   \
    for (member_set index##_left = (set); index##_left != 0; index##_left = 0)                     \
        for (uint32_t index;                                                                       \
             index##_left != 0 && (index = (uint32_t)__builtin_ctzll(index##_left), true);         \
             index##_left &= index##_left - 1)
/* NOLINTEND(bugprone-macro-parentheses) */

struct member {
    uint64_t id;   /* the cluster-wide id that clients see */
    uint16_t node; /* short stable number, from 1, never used twice; names the member in ballots */
    bool awaits;   /* a learner that is promoted as soon as it has caught up */
    uint8_t rank;  /* leader priority; RANK_DEFAULT by default */
    uint64_t incarnation; /* the incarnation that was promoted; 0: an initial member or a learner */
};

struct configuration {
    uint32_t count;
    struct member members[MEMBERS_MAX];
    struct quorum_system quorums;
};

/* The index of the member with this node number, or -1. */
int configuration_index(const struct configuration *configuration, uint16_t node);
/* The member with this id, or NULL. */
const struct member *configuration_member(const struct configuration *configuration, uint64_t id);
/* The members that are in some quorum. The others are learners. */
member_set configuration_voters(const struct configuration *configuration);
/* Members are added, promoted and removed only under majority quorums. */
bool configuration_by_majority(const struct configuration *configuration);
/* All members. */
member_set configuration_all(const struct configuration *configuration);

/* An era is a section of the log with fixed members, quorums and algorithm. A log entry ends one
 * era, and the next begins at the following slot (Lamport, Malkhi and Zhou 2008: reconfiguring a
 * state machine by stopping it).
 *
 * The current era is part of the replicated state, and so of every snapshot. Every record and
 * message carries its era's number, and an engine never sees those of another era. See
 * doc/formats/command.md for the format. */

/* A cluster version stands for the commands, messages and snapshot fields that one release added.
 * An era stores the version in effect. A log starts at version 1, and rises at least to the floor
 * before it takes a write (replica/proposals/version.c). */
#define CLUSTER_VERSION_LATEST 11
#define CLUSTER_VERSION_FLOOR 10 /* the newest that the previous release supports */

/* Only the state machine and the readers of stored data may ask about these.
 * 2: users, more engines; 3: log clock, locks, streams; 5: Consul; 6: shards */
#define CLUSTER_VERSION_STREAM_EXPIRY 9
#define CLUSTER_VERSION_FAST_COMPRESSION 8 /* LZ4, and compressed values in the log */
#define CLUSTER_VERSION_COMPRESSION 7
#define CLUSTER_VERSION_LEASE_CHECKPOINTS 4
#define CLUSTER_VERSION_DIRECT_ACKS 3
#define CLUSTER_VERSION_LARGE_WRITES 3 /* entries beyond 4 MiB, transactions deeper than 8 */

/* An upper bound for all future versions, so that numbers derived from one fit in 16 bits. */
#define CLUSTER_VERSION_MAX 60000u

struct era {
    uint32_t number; /* from 1 */
    uint16_t cluster_version;
    uint64_t slot;      /* its log begins after this slot */
    uint64_t round;     /* its ballots are above this; at least the highest its proposer knew */
    uint16_t engine;    /* engine_ops.id */
    uint16_t first;     /* this node campaigns at once, and the others wait for it; 0: none */
    uint16_t node_last; /* the highest node number ever assigned */
    bool direct_acks;   /* acceptors acknowledge to every voter, not only the leader */
    struct configuration configuration;
};

void era_encode(struct buffer *buffer, const struct era *era);
/* Sets the reader's `failed` for a malformed or invalid era. */
void era_decode(struct reader *reader, struct era *ret_era);
/* Checks, among other things, that node numbers are distinct and sorted, and that the quorums
 * intersect. */
bool era_valid(const struct era *era);

/* Round-trip times between cloud regions, for the placement planner and the simulator. A running
 * member never uses them. */

#define REGIONS 13

/* "virginia", ... */
extern const char *const region_names[REGIONS];
/* Finds a region by its name or the first three letters of it. Returns REGIONS if there is none. */
uint32_t region_find(const char *name);
/* The round-trip time in milliseconds; 0 within a region. */
uint32_t region_round_trip_ms(uint32_t a, uint32_t b);

#endif
