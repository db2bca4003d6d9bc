/* Releases a lock while the NOSPACE alarm is raised. */
#ifndef SYNOD_REPLICA_PROPOSALS_RELEASE_H
#define SYNOD_REPLICA_PROPOSALS_RELEASE_H

#include "replica/request.h"

/* Is it a release that adds little to the local state, although it has a cost? */
bool release_is_free(struct replica *r, const struct command *command);
/* For a request that the alarm has just refused; `encoded` is its command. If that is such a
 * release, this submits it again and returns true. */
bool release_retry(struct replica *r, struct request *request, struct bytes encoded);

#endif
