/* Value compression in the simulator: a deterministic compressor, and each member's mode. */
#ifndef SYNOD_SIM_COMPRESSOR_H
#define SYNOD_SIM_COMPRESSOR_H

#include "replica/replica.h"
#include "sim/options.h"

struct sim;

/* Its output does not depend on any library. */
struct compressor *sim_compressor(void);
/* With the option `compression`, the first machine turns it on, and the others have any mode. */
enum compression_mode sim_compression_mode(const struct sim *sim, uint32_t index);

#endif
