/* The temporary member behind `synod agent --dev`. */
#ifndef SYNOD_CLI_AGENT_DEV_H
#define SYNOD_CLI_AGENT_DEV_H

#include "terminal/terminal.h"

#include <limits.h>
#include <sys/types.h>

struct dev_member { /* all zero: none runs */
    pid_t guard;
    char url[32];             /* of its Consul port */
    char directory[PATH_MAX]; /* removed when this process ends, however it ends */
};

/* Returns when the member is ready. If the member exits later, this process gets SIGTERM. */
bool dev_member_start(struct dev_member *member, const struct options *options, struct text *error);
/* Returns when the member and its directory are gone. False if it had exited by itself. */
bool dev_member_stop(struct dev_member *member);

#endif
