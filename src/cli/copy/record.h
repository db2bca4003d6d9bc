/* Records the state of an import in the target, as reserved leases (store/import_leases.h).
 * Everything here does nothing after a failure. */
#ifndef SYNOD_CLI_COPY_RECORD_H
#define SYNOD_CLI_COPY_RECORD_H

#include "cli/copy/progress.h"
#include "store/import_leases.h"

/* Adds the findings about earlier imports. Call it before check_conclude. */
void record_check(struct import *import);
/* For a move, whose target must have no lease at all. Lease lists omit the reserved ones. */
void record_check_none(struct import *import);
/* The first call, after the checks, creates the record. Later ones fail the import if that is gone,
 * so that a forgotten run does not overwrite what clients have written since the switch. */
void record_before_write(struct import *import);
/* Call it after the last write, and after the comparison. */
void record_finish(struct import *import);

#endif
