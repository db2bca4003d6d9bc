/* Runs a folder's install script on its host, with the operator's own ssh and scp. */
#ifndef SYNOD_DEPLOY_APPLY_REMOTE_H
#define SYNOD_DEPLOY_APPLY_REMOTE_H

#include "deploy/apply/apply.h"

enum remote_result {
    REMOTE_DONE,
    REMOTE_UNREACHABLE, /* ssh could not log in, so nothing has run */
    REMOTE_POSTPONED,   /* the files are installed, but the quorum needs the member, so it was not
                           restarted */
    REMOTE_UNANSWERED,  /* likewise, but the script got no answer whether the member may stop */
    REMOTE_FAILED,      /* the script has failed, or its result is unknown */
};

/* As an argument of the script: the path of the copy of `file` on the host. */
#define REMOTE_FILE "@file"

/* Logs in, and keeps other runs off this host until this one ends. It must be the first call for a
 * member's host. Sets *ret_record to the host's copy (history.h), unless ssh fails.
 * ROUND_PROGRESS: it has waited for another run. ROUND_WAIT: that has timed out; see `why`. */
enum round remote_lock(struct apply *apply, const char *host, const char **ret_record);
/* Can ssh log in there, and run a command as root? It changes nothing. */
enum remote_result remote_check(struct apply *apply, const char *host);
/* Copies DIR/FOLDER, and `file` unless it is NULL, runs the script as root, and deletes the copies.
 * `arguments` ends with NULL; each may have only letters, digits and "-_.,". ssh and the script
 * print to the terminal. After a failure, a sentence about the host is appended to `why`. */
enum remote_result remote_install(struct apply *apply, const char *folder, const char *host,
                                  const char *const *arguments, const char *file);
/* Prints a line of progress; with --json, on standard error. */
void remote_say(const struct apply *apply, const char *format, ...) PRINTF_LIKE(2);

#endif
