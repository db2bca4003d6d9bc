/* Following a watch, a topic or an election for a user, who is told about outages. */
#ifndef SYNOD_CLI_FOLLOW_H
#define SYNOD_CLI_FOLLOW_H

#include "session/session.h"

enum follow_patience {
    FOLLOW_ALWAYS,
    FOLLOW_WHILE_REACHABLE, /* fails when no endpoint has accepted a connection for the timeout */
};

/* session_follow, which also reports the beginning and the end of an outage on standard error. */
enum exit_code follow_with_reports(struct session *session, struct synod_task *task,
                                   enum follow_patience patience,
                                   bool (*on_reply)(void *owner, const struct synod_reply *reply),
                                   void *owner);

#endif
