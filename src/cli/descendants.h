/* Finds the processes of a child command in /proc, and signals them. */
#ifndef SYNOD_CLI_DESCENDANTS_H
#define SYNOD_CLI_DESCENDANTS_H

#include <sys/types.h>

/* Signals the processes of a session. The process group of its leader gets only SIGKILL, and the
 * leader itself nothing. */
void descendants_signal_session(pid_t session, int number);
/* Kills and reaps all descendants of this process, whatever their session. It must be a session
 * leader and a subreaper (prctl(2)), so that orphans remain its descendants. Gives up after about
 * 2 s on those that it may not kill, or that hang in the kernel. */
void descendants_kill_all(void);

#endif
