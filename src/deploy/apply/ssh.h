/* Runs the operator's own ssh and scp, over one connection to each host. */
#ifndef SYNOD_DEPLOY_APPLY_SSH_H
#define SYNOD_DEPLOY_APPLY_SSH_H

#include "deploy/apply/apply.h"

#define SSH_FAILED 255 /* ssh's own exit status */
/* Commands that report the login, and then last until this process ends. */
#define SSH_HOLD "echo; echo synod-holds; exec cat"

/* These return the exit status, or -1 if the program cannot run; `why` then has the cause. ssh and
 * scp print to the terminal. */

/* Logs in, unless this run is connected to the host already. */
int ssh_connect(struct apply *apply, const char *host);
/* The same, with a `line` that ends with SSH_HOLD. `output` gets what it prints before that. A
 * failed login is not repeated in this run. */
int ssh_hold(struct apply *apply, const char *host, const char *line, struct text *output);
/* Does that line still run? */
bool ssh_holds(struct apply *apply, const char *host);
/* `line` is for the host's login shell. With `terminal`, it can ask for a password. */
int ssh_run(struct apply *apply, const char *host, bool terminal, const char *line);
int ssh_copy(struct apply *apply, const char *path, const char *host, const char *target);

/* The last line that ssh printed when it could not log in; "": none. */
const char *ssh_reason(struct apply *apply, const char *host);
/* Has the host shown that it is up, if only by refusing the login? */
bool ssh_host_answered(struct apply *apply, const char *host);
void ssh_close(struct apply *apply);

#endif
