/* *Former hosts*: those on which `synod apply --ssh` has installed a member or the archiver that
 * the description no longer places there. The record names them (FACT_HOST) until --ssh --prune has
 * *retired* them, which stops the service and erases its secrets. */
#ifndef SYNOD_DEPLOY_APPLY_FORMER_H
#define SYNOD_DEPLOY_APPLY_FORMER_H

#include "deploy/apply/apply.h"

/* A function that returns false has written the reason to `why`. */

/* Adds the hosts that the record must name after this run's next entry. */
void former_add_facts(struct apply *apply, struct facts *facts);
/* Adds the former hosts that this run leaves to `kept` or `unlisted`. */
void former_note(struct apply *apply);
/* Before the rounds: if the archiver moves, gives it a new password in DIR, which they then set. */
bool former_replace_password(struct apply *apply);
/* Call it before the archiver is installed, because two names may lead to one machine. */
bool former_retire_archivers(struct apply *apply);
/* Call it after all members are installed, for the same reason. */
bool former_retire_members(struct apply *apply);

#endif
