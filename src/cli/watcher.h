/* Watcher: a watch of libsynod, revision by revision. */
#ifndef SYNOD_CLI_WATCHER_H
#define SYNOD_CLI_WATCHER_H

#include "cli/range.h"

/* All events of one revision, borrowed. None: all that has come is handed on.
 * Returning false ends the watch. */
typedef bool (*watcher_events_fn)(void *owner, const struct synod_pair *events, size_t count);

/* Watches until `on_events` has had enough or SIGINT or SIGTERM comes, then EXIT_CODE_OK; any other
 * code after a message. Leaves in options->revision the first revision that `on_events` has
 * not accepted. */
enum exit_code watcher_run(struct session *session, const struct range *range,
                           struct synod_watch_options *options, watcher_events_fn on_events,
                           void *owner);
/* As a message, which borrows from it. */
Mvccpb__KeyValue kv_of(const struct synod_pair *pair);

#endif
