/* Replaces a machine's users outside the log, to write a backup that has other users. */
#ifndef SYNOD_MACHINE_AUTH_REPLACE_H
#define SYNOD_MACHINE_AUTH_REPLACE_H

#include "machine/machine.h"

/* Copies the users, the roles and the authentication switch. The auth revision does not decrease,
 * so a restore invalidates the login tokens of both states. The machine must apply no more entries.
 */
void machine_replace_users(struct machine *machine, const struct users *users);

#endif
