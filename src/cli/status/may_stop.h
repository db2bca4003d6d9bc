/* synod status --may-stop: can the cluster spare one member now? */
#ifndef SYNOD_CLI_STATUS_MAY_STOP_H
#define SYNOD_CLI_STATUS_MAY_STOP_H

#include "cli/cli.h"

/* Asks the session's only endpoint, and prints the answer. */
enum exit_code may_stop_ask(struct session *session, const struct options *options);

#endif
