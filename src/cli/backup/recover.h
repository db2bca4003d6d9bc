/* A member goes on without the others, who are lost for good: what `synod recover` and
 * `synod serve --force-new-cluster` do to a data directory before anybody is started on it. */
#ifndef SYNOD_CLI_RECOVER_H
#define SYNOD_CLI_RECOVER_H

#include "base/base.h"

#include <stdio.h>

struct recovery;

/* Reads the directory of a member that does not run, and changes nothing that matters. NULL, and
 * what is wrong with it. */
struct recovery *recovery_open(const char *directory, struct text *error);
/* Is there anybody else in its cluster? */
bool recovery_needed(const struct recovery *recovery);
/* Who it is, what it has, and what may be lost. */
void recovery_describe(const struct recovery *recovery, FILE *out);
/* Makes it a cluster of its own, of a new generation: the others cannot come back. Takes some
 * seconds. If it is interrupted it may be repeated. False, and what went wrong. */
bool recovery_run(struct recovery *recovery, struct text *error);
const char *recovery_name(const struct recovery *recovery);
/* NULL is allowed. */
void recovery_close(struct recovery *recovery);

/* All of it at once, for a flag that is easily left where it is: nothing is done in a directory
 * without a member, nor to one that is alone; one to which it was done before, and which has others
 * since, is refused. False, and what went wrong. */
bool recovery_force(const char *directory, bool *ret_done, struct text *error);

#endif
