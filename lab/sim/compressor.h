/* A compressor whose output does not depend on any library. */
#ifndef SYNOD_SIM_COMPRESSOR_H
#define SYNOD_SIM_COMPRESSOR_H

#include "replica/replica.h"
#include "sim/options.h"

struct compressor *sim_compressor(void);
/* The first machine always turns compression on. The others have any mode. */
enum compression_mode sim_compression_mode(const struct sim_options *options, uint32_t place);

#endif
