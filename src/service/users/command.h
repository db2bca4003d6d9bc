/* The command that changes users and roles. The state machine keeps them (machine/auth), because
 * it authorizes the commands of every service. */
#ifndef SYNOD_SERVICE_USERS_COMMAND_H
#define SYNOD_SERVICE_USERS_COMMAND_H

#include "machine/command.h"

#define SERVICE_USERS 4u

#define COMMAND_USERS COMMAND_KIND(SERVICE_USERS, 1)

#define USERS_COMMAND(command) PAYLOAD_AS(struct users_change, command)
#define USERS_PAYLOAD(...) PAYLOAD_OF(struct users_change, {__VA_ARGS__})
COMMAND_PAYLOAD_FITS(struct users_change);

#endif
