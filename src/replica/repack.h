/* Returning the memory that deletions have left in sparse pages. It is local to one member. */
#ifndef SYNOD_REPLICA_REPACK_H
#define SYNOD_REPLICA_REPACK_H

#include "base/packer.h"

struct replica;

/* From now on the replica repacks its data when needed. The packer describes `config.mem`. */
void replica_use_packer(struct replica *replica, struct packer *packer);
/* Asks for a whole pass, and returns its number for replica_repacked. */
uint64_t replica_repack(struct replica *replica);
/* OK: that pass is complete. BUSY: ask again later. Otherwise the replica has stopped. */
enum status replica_repacked(const struct replica *replica, uint64_t pass);

#endif
