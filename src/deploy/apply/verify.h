/* Looks at what the hosts' scripts have done. A script sees its member only from its own host. */
#ifndef SYNOD_DEPLOY_APPLY_VERIFY_H
#define SYNOD_DEPLOY_APPLY_VERIFY_H

#include "deploy/apply/apply.h"

/* Waits briefly until the cluster can spare this member. False: `why` gets the reason. */
bool verify_may_stop(struct apply *apply, size_t index);
/* Does the cluster take a write through this listed host now? It changes no key and no revision. */
bool verify_takes_writes(struct apply *apply, size_t index);
/* After an install, a member that answered must still answer, and one that took writes must still
 * take them. False: `why` has the cause. */
bool verify_install(struct apply *apply, size_t index, bool took_writes);
/* Before the install of `next`: do the members work that an earlier run has given these settings?
 * `takes_writes` is that of `next`. False: `why` has the cause. */
bool verify_earlier_installs(struct apply *apply, size_t next, bool takes_writes);
/* The check before "Done", after a round with nothing left to do: the hosts are one cluster, it
 * takes writes, no access outlives the description, and the passwords are set. */
enum round verify_cluster(struct apply *apply);
/* Waits until each member that is not gone has reported at least this revision. A failure is
 * reported. */
enum exit_code verify_restore(struct apply *apply, int64_t revision);

#endif
