/* synod status --may-stop: can the cluster spare one member now? */
#ifndef SYNOD_CLI_STATUS_MAY_STOP_H
#define SYNOD_CLI_STATUS_MAY_STOP_H

#include "cli/cli.h"

/* The answer for the member that wrote this /status.json, which should include `history`. */
bool may_stop(const json_t *document);
/* Asks the session's only endpoint, and prints the answer. */
enum exit_code may_stop_ask(struct session *session, const struct options *options);

#endif
