/* Records the state of an import in the target, as reserved leases (store/import_leases.h).
 * Everything here does nothing after a failure. */
#ifndef SYNOD_MIGRATE_COPY_RECORD_H
#define SYNOD_MIGRATE_COPY_RECORD_H

#include "migrate/copy/progress.h"
#include "store/import_leases.h"

#define RECORD_MARK_STEP (UINT64_C(1) << 32) /* import->mark is a multiple of this */

struct record_leases {
    int64_t ids[IMPORT_SLOTS];
    int64_t ttls[IMPORT_SLOTS];
    size_t count;
};

/* Sets import->earlier and import->replaces. */
void record_load(struct import *import);
/* Does the target have leases besides the records? */
bool record_finds_leases(struct import *import);
/* A move's target must have no lease at all, and lease lists omit the reserved ones. The first
 * reports unfinished imports. The second revokes the records of finished ones, and adds them to
 * `leases`, for the mover to set again once the target is receiving. */
void record_check_none(struct import *import);
void record_lift(struct import *import, struct record_leases *leases);
/* If the target has not begun to receive. It also works after a failure. */
void record_put_back(struct import *import, const struct record_leases *leases);
/* The first call, after the checks, creates the record. Later ones fail the import if that is gone,
 * so that a forgotten run does not overwrite what clients have written since the switch. */
void record_before_write(struct import *import);
/* Records import->mark, at the end of a run from Consul. */
void record_mark(struct import *import);
/* Call it after the last write, and after the comparison. */
void record_finish(struct import *import);

#endif
