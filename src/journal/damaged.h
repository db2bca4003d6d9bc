/* What is left of a log and its snapshots when some of it is damaged. The member begins anew and
 * learns everything from the others; until it has done so, the old files are kept in the directory
 * "damaged": if all members are damaged, they are all that there is.
 *
 * Invariant: a file is either where it was or there, whole, whenever the power goes. */
#ifndef SYNOD_JOURNAL_DAMAGED_H
#define SYNOD_JOURNAL_DAMAGED_H

#include "world/world.h"

/* Moves all files of the log and the snapshots away; `number` tells them from those of another
 * time. For boot; may be repeated if it was interrupted. */
enum status damaged_set_aside(struct world *world, struct mem *mem, uint64_t number,
                              struct text *error) MUST_CHECK;
/* They are not needed any more. Nobody waits for it. */
void damaged_discard(struct world *world, struct mem *mem);

#endif
