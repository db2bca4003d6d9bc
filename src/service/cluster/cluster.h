/* Cluster: what the machine knows of its members: who they are, which alarms are raised, who keeps
 * the leases, and what digest each has stated. Plain sorted arrays: there are few of everything. */
#ifndef SYNOD_SERVICE_CLUSTER_CLUSTER_H
#define SYNOD_SERVICE_CLUSTER_CLUSTER_H

#include "service/machine.h"

struct statement {
    uint64_t member;
    uint64_t slot;
    uint64_t digest;
};

/* Statements of a member that are kept; more than one, for members do not state in step. */
#define STATEMENTS_PER_MEMBER 4u
#define STATEMENTS_MAX 256u

struct cluster {
    struct mem *mem;
    struct command_member *members; /* by id; their bytes are copies */
    uint32_t members_count;
    struct alarm *alarms; /* by member, then kind */
    uint32_t alarms_count;
    uint16_t lessor;
    uint64_t lessor_round;
    uint32_t lessor_era;
    uint64_t term;                               /* the highest round of any lessor */
    struct statement statements[STATEMENTS_MAX]; /* oldest first */
    uint32_t statements_count;
};

/* What a majority says about a slot. */
struct verdict {
    bool reached;
    uint64_t slot;
    uint64_t digest;
};

void cluster_init(struct cluster *cluster, struct mem *mem);
void cluster_release(struct cluster *cluster);
/* Publishes a member, or replaces what it published before; without addresses for other members,
 * it keeps those that it has. Copies. */
void cluster_publish(struct cluster *cluster, const struct command_member *member);
/* Forgets members that are in neither configuration. */
void cluster_retain(struct cluster *cluster, const struct configuration *one,
                    const struct configuration *other);
void cluster_alarm(struct cluster *cluster, bool activate, const struct alarm *alarm);
bool cluster_alarmed(const struct cluster *cluster, enum alarm_kind kind);
/* Takes a new lessor if its era is later, or its round in the same one; false if it is not. */
bool cluster_appoint(struct cluster *cluster, uint16_t node, uint64_t round, uint32_t era);
/* Notes a statement; raises ALARM_CORRUPT for those whom a majority of `voters` contradicts. */
struct verdict cluster_state_digest(struct cluster *cluster, const struct statement *statement,
                                    uint32_t voters);

#endif
