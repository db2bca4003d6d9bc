/* Tries a command that needs a higher cluster version, so that a refused request does not raise
 * the version. A trial never changes the replicated state. */
#ifndef SYNOD_MACHINE_TRIAL_H
#define SYNOD_MACHINE_TRIAL_H

#include "machine/service.h"

struct trial {
    /* The command would be refused, or would leave the client's data as it is. */
    bool futile;
    const struct result *result; /* if futile: the command's; valid until trial_end */
    struct machine *copy;
};

/* May be called from the machine's callbacks. */
struct trial trial_run(struct machine *machine, const struct command *command);
void trial_end(struct trial *trial);

#endif
