/* Replaces a machine's ACL tokens outside the log, to write a backup that has other tokens. */
#ifndef SYNOD_SERVICE_CONSUL_TOKENS_H
#define SYNOD_SERVICE_CONSUL_TOKENS_H

#include "service/consul/read.h"

/* Gives `machine` exactly the tokens of `other`. It must apply no more entries. */
void consul_replace_tokens(struct machine *machine, const struct machine *other);

#endif
