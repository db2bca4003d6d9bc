/* Cluster: what the machine knows of its members: who they are, which alarms are raised, who keeps
 * the leases, and what digest each has stated. Plain sorted arrays: there are few of everything. */
#ifndef SYNOD_SERVICE_CLUSTER_CLUSTER_H
#define SYNOD_SERVICE_CLUSTER_CLUSTER_H

#include "service/machine.h"

/* Statements of a member that are kept; more than one, for members do not state in step. */
#define STATEMENTS_PER_MEMBER 4u
#define STATEMENTS_MAX 256u

struct cluster {
    struct command_member *members; /* by id; the bytes of each are one copy */
    uint32_t members_count;
    struct alarm *alarms; /* by member, then kind */
    uint32_t alarms_count;
    struct command_lessor lessor;
    uint64_t term;                               /* the highest round of any lessor */
    struct statement statements[STATEMENTS_MAX]; /* oldest first */
    uint32_t statements_count;
};

void cluster_release(struct machine *machine);
/* It and the era, in the machine's record of a snapshot. */
void code_cluster(struct codec *c, struct machine *machine, uint16_t format);

#endif
