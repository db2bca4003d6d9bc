/* The moment of each revision: the time on the wall at which its batch was made, with a bound of
 * uncertainty, as in Spanner (Corbett and others, 2012). It maps times to revisions and back.
 *
 * No command depends on moments, and they are no part of the digest. So a member notes them at any
 * level; but snapshots have them only from CLOCK_LEVEL on, and backups never.
 *
 * Invariant: moments never fall as revisions grow. A batch from a clock that is behind gets the
 * moment of the batch before it, and is as much more uncertain. */
#ifndef SYNOD_MACHINE_MOMENTS_H
#define SYNOD_MACHINE_MOMENTS_H

#include "machine/machine.h"

struct moment {
    int64_t revision;
    uint64_t ms;             /* since 1970 */
    uint64_t uncertainty_ms; /* the true time was no further away; 0: not known */
};

/* False: the revision is in the future, or its moment is not kept (any more). */
bool moment_of(const struct machine *machine, int64_t revision, struct moment *ret_moment);
/* The last revision whose moment is not after `ms`. False: moments are not kept so far back. */
bool moment_as_of(const struct machine *machine, uint64_t ms, int64_t *ret_revision);
/* No revision to come will have an earlier moment: before this, moment_as_of is final. */
uint64_t moments_closed(const struct machine *machine);

/* A batch is about to be applied: who hears its results finds earlier moments closed. */
void moments_open(struct machine *machine, const struct batch_header *header);
/* It was applied, and found the store at the revision `before`. */
void moments_note(struct machine *machine, const struct batch_header *header, int64_t before);

#endif
