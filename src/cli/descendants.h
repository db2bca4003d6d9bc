/* Finds the processes of a child command in /proc, and signals them. */
#ifndef SYNOD_CLI_DESCENDANTS_H
#define SYNOD_CLI_DESCENDANTS_H

#include <sys/types.h>

/* Signals the processes of a session that are outside the process group of its leader. */
void descendants_signal_session(pid_t session, int number);
/* Kills the processes of a session, except for its leader. Returns one that had not ended yet, or 0
 * if /proc shows none. */
pid_t descendants_kill_session(pid_t session);

/* The state of repeated attempts to end a command. */
struct sweep {
    bool spares_daemons; /* descendants that have left the session stay */
    bool probe_is_futile;
    pid_t survivor; /* one of the processes that are left; 0: /proc hides them */
};

/* Kills and reaps the descendants of this process. It must be a session leader and a subreaper
 * (prctl(2)), so that orphans remain its descendants. Returns true once all have ended. Until then,
 * call it again: a process may belong to another user, or hang in the kernel. */
bool descendants_sweep(struct sweep *sweep);

#endif
