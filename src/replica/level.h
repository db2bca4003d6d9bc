/* What all members know, and what only some do. See level.c. */
#ifndef SYNOD_REPLICA_LEVEL_H
#define SYNOD_REPLICA_LEVEL_H

#include "service/service.h"

struct replica;

/* What a member says that ends for this reason. */
extern const char level_unknown[];

struct level {
    uint64_t complain_ns; /* not before */
};

/* May what came with this level be proposed, now or behind an era that has it? If not, `why`
 * says who is in the way; NULL: nobody wants to know. */
bool level_known(const struct replica *r, uint16_t level, struct text *why);
/* Before a command is proposed: lets the cluster have the level that it needs. False: some member
 * does not know it. */
bool level_reach(struct replica *r, uint16_t level);
/* The log has passed to a level of which this program knows nothing: true, and the member ends. */
bool level_surpassed(struct replica *r);
/* A member has sent something of which this program knows nothing. */
void level_on_unknown(struct replica *r, uint16_t from);

#endif
