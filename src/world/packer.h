/* The packer (base/packer.h) of mem_system. */
#ifndef SYNOD_WORLD_PACKER_H
#define SYNOD_WORLD_PACKER_H

#include "base/packer.h"

struct packer *mem_system_packer(void);

#endif
