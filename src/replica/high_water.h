/* For tools that read a data directory without opening a replica. */
#ifndef SYNOD_REPLICA_HIGH_WATER_H
#define SYNOD_REPLICA_HIGH_WATER_H

#include "replica/identity.h"

#define ORIGIN_NAME "origin"
#define HIGH_WATER_NAME "high-water"

/* Whether the file "origin", with these contents, is the one that a member wrote, and no copy. */
bool origin_matches(struct bytes contents, struct file_origin found);
/* The record that the log must reach, given a file "origin" that matches; 0: unknown. */
uint64_t high_water_decode(struct bytes contents, const struct identity *identity,
                           struct file_origin origin);

#endif
