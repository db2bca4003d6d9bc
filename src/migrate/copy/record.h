/* Records the state of an import in the target, as reserved leases (store/import_leases.h).
 * Everything here does nothing after a failure. */
#ifndef SYNOD_MIGRATE_COPY_RECORD_H
#define SYNOD_MIGRATE_COPY_RECORD_H

#include "migrate/import.h"

#define RECORD_MARK_STEP (UINT64_C(1) << 32) /* a mark is a multiple of this */

/* What a finished import has left in a slot of IMPORT_FINISHED. */
struct record {
    bool exists;
    bool own;      /* that import had this one's scope */
    uint64_t mark; /* a number of the source's choice */
};

struct record_leases {
    int64_t ids[IMPORT_SLOTS];
    int64_t ttls[IMPORT_SLOTS];
    size_t count;
};

/* Sets import->earlier and import->replaces. Returns the record in the source's `finished_slot`. */
struct record record_load(struct import *import);
struct record record_slot_read(struct import *import, uint32_t slot);
void record_slot_write(struct import *import, uint32_t slot, uint64_t mark);
void record_slot_erase(struct import *import, uint32_t slot);
/* Does the target have leases besides the records? */
bool record_finds_leases(struct import *import);
/* A move's target must have no lease at all, and lease lists omit the reserved ones. The first
 * reports unfinished imports. The second revokes the records of finished ones, and adds them to
 * `leases`, for the mover to set again once the target is receiving. */
void record_check_none(struct import *import);
void record_lift(struct import *import, struct record_leases *leases);
/* If the target has not begun to receive. It also works after a failure. */
void record_put_back(struct import *import, const struct record_leases *leases);
/* Creates the record of an unfinished import. Call it after the checks. */
void record_begin(struct import *import);
/* Fails the import if that record is gone, so that a forgotten run does not overwrite what clients
 * have written since the switch. */
void record_before_write(struct import *import);
/* After the last write and the comparison: fills the source's `finished_slot`, unless an earlier
 * import has, and this one has copied only a part. */
void record_success(struct import *import, uint64_t mark);
/* Removes the record of this unfinished import. */
void record_finish(struct import *import);

#endif
