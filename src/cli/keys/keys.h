/* Helpers that the key commands share with each other, and with other commands. */
#ifndef SYNOD_CLI_KEYS_KEYS_H
#define SYNOD_CLI_KEYS_KEYS_H

#include "cli/cli.h"
#include "session/as_of.h"
#include "session/watcher.h"

/* --- Watching, revision by revision ------------------------------------------------------------*/

/* Watches until `on_events` returns false or SIGINT or SIGTERM arrives, and returns EXIT_CODE_OK;
 * any other code after a message. Leaves in options->revision the first revision that `on_events`
 * has not accepted. */
enum exit_code watcher_run(struct session *session, const struct range *range,
                           struct synod_watch_options *options, watcher_events_fn on_events,
                           void *owner);
/* --- Revisions and the time of day: --as-of and --commit-wait ----------------------------------*/

extern const struct option as_of_flags[];
extern const struct option commit_wait_flags[];

/* session_call for a write, whose response begins with a header; then waits, with --commit-wait. */
enum exit_code write_and_wait(struct session *session, const struct options *options,
                              const struct rpc_method *method, const ProtobufCMessage *request);

/* --- Transactions as text, in the language of `synod help txn` ---------------------------------*/

struct txn_text {
    Etcdserverpb__TxnRequest request; /* valid after txn_text_parse */
    size_t line;                      /* of the error, from 1 */
    size_t all_keys_line;             /* the last one that deletes the empty prefix; 0: none */
    char error[200];
    struct arena arena; /* of the messages */
};

/* Parses text of `size` bytes, which is changed and must stay until the release. False with line
 * and error set. Release in either case. */
bool txn_text_parse(struct txn_text *txn, char *text, size_t size);
void txn_text_release(struct txn_text *txn);

#endif
