/* Finds the intact data among a member's files, including those in damaged/, and copies it.
 *
 * Invariant: the files are only read. A copy is a verified snapshot, and consecutive whole batches
 * of one log that continue it. Nothing after a missing record is used. */
#ifndef SYNOD_MEMBER_OFFLINE_SALVAGE_H
#define SYNOD_MEMBER_OFFLINE_SALVAGE_H

#include "replica/identity.h"

struct salvage;

/* Reads all files. The arguments are borrowed. NULL if a file cannot be read. */
struct salvage *salvage_open(const char *directory, const struct identity *identity,
                             struct text *error);
/* Selects the longest log that was not selected before, and finally the snapshot alone. Returns the
 * last slot of the selection, or 0 if nothing is left. */
uint64_t salvage_next(struct salvage *salvage);
/* Remembers the selection, and returns to it. */
void salvage_mark(struct salvage *salvage);
void salvage_select_marked(struct salvage *salvage);
/* Writes the selection into the empty directories "log" and "snap" of `target`. */
bool salvage_copy(struct salvage *salvage, const char *target);
/* The highest slot that any file mentions, intact or not. */
uint64_t salvage_slot_seen(const struct salvage *salvage);
void salvage_close(struct salvage *salvage);

#endif
