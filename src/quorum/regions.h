/* Regions: how far apart the places are where members may stand. For whoever plans a cluster, and
 * for the simulator; nothing decides by it. */
#ifndef SYNOD_QUORUM_REGIONS_H
#define SYNOD_QUORUM_REGIONS_H

#include <stdint.h>

#define REGIONS 13

/* "virginia", ... */
extern const char *const region_names[REGIONS];
/* By its name, or the first three letters of that; REGIONS if there is none. */
uint32_t region_find(const char *name);
/* Milliseconds there and back: 0 within one. */
uint32_t region_round_trip_ms(uint32_t a, uint32_t b);

#endif
