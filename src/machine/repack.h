/* Repacking all of a machine's bulk data (store/repack.h). */
#ifndef SYNOD_MACHINE_REPACK_H
#define SYNOD_MACHINE_REPACK_H

#include "store/repack.h"

struct machine;

/* Runs one slice of the pass, between two commands. True while there is more to do. */
bool machine_repack(struct machine *machine, struct repack *pass, uint64_t budget);

#endif
