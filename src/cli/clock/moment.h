/* Revisions and the time of day on the command line: --as-of and --commit-wait (doc/time.md). */
#ifndef SYNOD_CLI_CLOCK_MOMENT_H
#define SYNOD_CLI_CLOCK_MOMENT_H

#include "cli/session.h"

extern const struct rpc_method rpc_moment;
extern const struct option as_of_flags[];
extern const struct option commit_wait_flags[];

/* Asks for the revision that --as-of means. Failures are printed, here and below. */
enum exit_code revision_as_of(struct session *session, const struct options *options,
                              int64_t *ret_revision);
/* session_call for a write, whose response begins with a header; then waits, with --commit-wait. */
enum exit_code write_and_wait(struct session *session, const struct options *options,
                              const struct rpc_method *method, const ProtobufCMessage *request);

#endif
