/* What start-up scripts and service managers expect of the process: etcd's name and version, the
 * destinations of the log, and the report of a failed start. */
#ifndef SYNOD_CLI_SERVE_STAND_IN_H
#define SYNOD_CLI_SERVE_STAND_IN_H

#include "terminal/terminal.h"

struct serve;

/* True if the program was started under the name "etcd", in any directory. */
bool serve_runs_as_etcd(void);
void serve_print_version(void);
/* Opens --log-outputs. One that cannot be opened is replaced by standard error, with a warning. */
void serve_open_log_outputs(const struct serve *s);

/* Reports `s->error`. Returns EXIT_CODE_FAILED, or EXIT_CODE_USAGE for MEMBER_BAD_SETTING if
 * SYNOD_STRICT_EXIT_CODE=1, as in the systemd unit. */
enum exit_code serve_start_failed(const struct serve *s);

#endif
