/* Decides whether a copy may write, for the imports, the mirror and the split. Each source only
 * collects the evidence.
 *
 * 1. The source is not the target.
 * 2. The source is the one that the copy came from, and has not gone back.
 * 3. A repeated import does not undo what clients have written since an earlier one. */
#ifndef SYNOD_MIGRATE_COPY_GUARD_H
#define SYNOD_MIGRATE_COPY_GUARD_H

#include "migrate/import.h"

#include <synod_import.pb-c.h>

extern const struct rpc_method rpc_import_clients;

/* An entry is a key or a node. */
struct evidence {
    bool is_target;
    bool same_id;            /* its cluster ID is the target's, which alone proves nothing */
    uint64_t held;           /* entries that the copy has from a source */
    uint64_t confirmed;      /* of those, the ones that this source still has */
    char contradiction[400]; /* the first sign that the source has another history; or empty */

    /* Only for guard_start. */
    bool filled;     /* the target has entries at the path or prefix, */
    bool changed;    /* which its clients have changed since an import, */
    uint64_t newer;  /* and this many of them would be deleted or overwritten */
    bool unsure;     /* those may also have been written by a run that was killed */
    bool same_scope; /* an earlier import is known to have had this path or prefix */
};

/* The text completes "the source ...". Only the first call counts. */
void evidence_contradict(struct evidence *evidence, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Rules 1 and 2, for the evidence that was collected after a reconnect. It fails the import. */
void guard_source(struct import *import, const struct evidence *evidence);
/* All rules, for an import that can replace data. Call it after record_load and the other
 * checks, because it may ask the operator, and before check_conclude. */
void guard_start(struct import *import, const struct evidence *evidence);
/* For --check: reports an unfinished import, and appends `more`. guard_start calls it. */
void guard_unfinished(struct import *import, const char *more);

/* Sends the request to every member of the cluster, and passes on each response. Returns the name
 * of a running member that has not answered, or an empty name. */
struct check_name
guard_ask_members(struct session *session, const Synod__V1__ImportClientsRequest *request,
                  void (*take)(void *owner, const Synod__V1__ImportClientsResponse *response),
                  void *owner);

#endif
