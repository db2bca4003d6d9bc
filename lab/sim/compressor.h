/* Value compression in the simulator: a deterministic compressor, and each member's mode. */
#ifndef SYNOD_SIM_COMPRESSOR_H
#define SYNOD_SIM_COMPRESSOR_H

#include "replica/replica.h"
#include "sim/options.h"

struct sim;

/* Its output does not depend on any library. */
/* The compressor of the release with this cluster version; 0 selects the current release. */
struct compressor *sim_compressor(uint16_t cluster_version);
/* With the option `compression`, the first machine turns it on, and the others have any mode. */
enum compression_mode sim_compression_mode(const struct sim *sim, uint32_t index);
/* Restarts the members of older releases with this one, so that the run ends with compression.
 * If nothing has been compressed yet, all members are restarted with it turned on. */
void compression_upgrade_all(struct sim *sim);
/* True if clients should go on for a while, because nothing has been compressed yet. */
bool compression_awaited(const struct sim *sim);

#endif
