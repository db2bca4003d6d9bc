/* Who holds and who waits, as tables or JSON. Each returns EXIT_CODE_NOTHING if there is nobody. */
#ifndef SYNOD_CLI_LOCK_SHOW_H
#define SYNOD_CLI_LOCK_SHOW_H

#include "cli/cli.h"

/* The line of a lock or an election; with `name` NULL, all that are in use. */
enum exit_code show_lock(struct session *session, const char *name, bool election);
enum exit_code show_barrier(struct session *session, const char *name);

#endif
