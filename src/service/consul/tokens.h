/* Changes a machine's ACL tokens outside the log, to write or restore a backup. */
#ifndef SYNOD_SERVICE_CONSUL_TOKENS_H
#define SYNOD_SERVICE_CONSUL_TOKENS_H

#include "service/consul/read.h"

/* Gives `machine` exactly the tokens of `other`. It must apply no more entries. */
void consul_replace_tokens(struct machine *machine, const struct machine *other);
/* Only before the machine's first entry. */
void consul_remove_tokens(struct machine *machine);
/* Removes the tokens of users that the machine lacks. It must apply no more entries. */
void consul_remove_ownerless_tokens(struct machine *machine);

#endif
