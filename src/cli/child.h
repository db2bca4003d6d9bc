/* Child: a command that runs for as long as we have a right to something: a lock, a job.
 *
 * It has a session and a process group of its own, so that a signal reaches all that it has
 * started, short of a new session. Invariant: that session outlives neither the command nor this
 * process, however they end.
 */
#ifndef SYNOD_CLI_CHILD_H
#define SYNOD_CLI_CHILD_H

#include "base/base.h"

#include <sys/types.h>

struct child { /* all zero: none runs */
    pid_t group;
    int64_t limit_ms; /* when it is killed, on the monotonic clock */
    int code; /* when it has ended, as a shell tells it: 128 + signal, 126, 127 (not found) */
};

/* Starts argv[0], found in PATH; argv ends with NULL. `variables` are names and values in turn, up
 * to a NULL name, and are added to its environment. It reads `input`, or if that is NULL our
 * standard input. `ms` is its first child_limit. False after a message, with child->code set. */
bool child_start(struct child *child, char *const *argv, const char *const *variables,
                 const struct bytes *input, int64_t ms);
/* Does not wait. Once it is false, child->code is set and what the command left is killed. */
bool child_running(struct child *child);
/* To the command and all that it has started; harmless if none runs. */
void child_signal(const struct child *child, int number);
/* It is killed in so many milliseconds, even if this process is stopped, unless this is called
 * again. Never shortens its time; cheap unless it lengthens it. Harmless if none runs. */
void child_limit(struct child *child, int64_t ms);

#endif
