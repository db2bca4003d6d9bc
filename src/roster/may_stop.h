/* Decides from a status document whether the cluster can spare one member now. */
#ifndef SYNOD_ROSTER_MAY_STOP_H
#define SYNOD_ROSTER_MAY_STOP_H

#include "roster/roster.h"

/* The answer for the member that wrote this /status.json. It may stop if it has not joined
 * yet, or was removed. */
bool may_stop(const json_t *document);
/* The answer for another member. False if the document, which may be NULL, does not have it. */
bool may_stop_other(const json_t *document, const char *name);
/* The entry of `members`, or NULL. */
const json_t *status_member_named(const json_t *document, const char *name);

#endif
