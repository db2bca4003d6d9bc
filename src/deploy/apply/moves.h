/* Keeps a restore from undoing the move of a prefix between shards. A source that forgets a move is
 * the prefix's second owner, and a target that forgets it leaves the prefix without one. */
#ifndef SYNOD_DEPLOY_APPLY_MOVES_H
#define SYNOD_DEPLOY_APPLY_MOVES_H

#include "deploy/apply/apply.h"

/* Adds the finished moves of the member in use to DIR/bootstrapped. A member that does not list
 * them is no error. False: the file cannot be written, and `why` says so. */
bool moves_record(struct apply *apply);
/* Does the backup have every move that DIR/bootstrapped or a member knows? If not, `why` says so,
 * or with --force `warnings` does. It follows hosts_ask. */
bool moves_allow_restore(struct apply *apply, const char *file, bool has_quorum,
                         struct lines *warnings);

#endif
