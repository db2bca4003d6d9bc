/*
 * A child command that may run only while this process holds a lock or a job.
 *
 * Invariant: all its descendants are killed if it is killed, if it ends after child_signal, or if
 * this process dies. If it exits by itself, only those that have started a new session survive.
 * It counts as running until all the others have ended, including those that cannot be killed.
 */
#ifndef SYNOD_CLI_CHILD_H
#define SYNOD_CLI_CHILD_H

#include "base/base.h"

#include <sys/types.h>

struct child { /* all zero: none runs */
    pid_t group;
    int64_t limit_ms; /* when it is killed, on the monotonic clock */
    int code;         /* once ended, as in a shell: 128 + signal, 126, 127 (not found) */
};

/* Starts argv[0], found in PATH; argv ends with NULL. `variables` are alternating names and values,
 * up to a NULL name, and are added to its environment. It reads `input`, or our standard input if
 * that is NULL. `ms` is its first child_limit. On failure, prints an error, sets child->code and
 * returns false. */
bool child_start(struct child *child, char *const *argv, const char *const *variables,
                 const struct bytes *input, int64_t ms);
/* Does not block. Once it returns false, child->code is set. */
bool child_running(struct child *child);
/* Signals the command and its session, or with SIGKILL all its descendants. Does not wait for that,
 * and does nothing if none runs. */
void child_signal(const struct child *child, int number);
/* Kills the command in `ms` milliseconds, even if this process is stopped, unless called again.
 * Never shortens the limit, and is cheap unless it extends it. Does nothing if none runs. */
void child_limit(struct child *child, int64_t ms);

#endif
