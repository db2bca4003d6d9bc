/* Puts the keys under a prefix back to an earlier state, from history or an archive. */
#ifndef SYNOD_UNDO_UNDO_H
#define SYNOD_UNDO_UNDO_H

#include "session/session.h"

/* Previews or applies an undo, as the checked flags of `synod undo` say. Prints the changes and any
 * error. */
enum exit_code undo_prefix(struct session *session, const struct options *options);

#endif
