/* Watcher: one watch that goes on over failures of members.
 *
 * The stream is opened again at the revision after the last one that was handed on, so nothing
 * comes twice or is left out as long as the history reaches back that far. */
#ifndef SYNOD_CLI_WATCHER_H
#define SYNOD_CLI_WATCHER_H

#include "cli/session.h"

/* All events of one revision, borrowed; each has its `kv`. None: all that has come is handed on.
 * Returning false ends the watch. */
typedef bool (*watcher_events_fn)(void *owner, Mvccpb__Event *const *events, size_t count);

/* Watches until `on_events` has had enough or SIGINT or SIGTERM comes, then EXIT_CODE_OK; any other
 * code after a message. Leaves in create->start_revision the first revision that `on_events` has
 * not accepted. */
enum exit_code watcher_run(struct session *session, Etcdserverpb__WatchCreateRequest *create,
                           watcher_events_fn on_events, void *owner);

#endif
