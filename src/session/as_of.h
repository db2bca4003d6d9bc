/* Converts the time of --as-of to a revision, through the Clock service. */
#ifndef SYNOD_SESSION_AS_OF_H
#define SYNOD_SESSION_AS_OF_H

#include "session/session.h"

extern const struct rpc_method rpc_moment;

/* The time of --as-of, in milliseconds since 1970; or a usage error. */
enum exit_code as_of_parse(const struct options *options, int64_t *ret_ms);

/* What the cluster knows about the time of --as-of. */
struct as_of {
    int64_t time_ms;
    int64_t revision;
    /* The revisions that may have been current then. They differ only if a clock was wrong. */
    int64_t earliest;
    int64_t latest;
    int64_t compacted;       /* 0: never, or unknown */
    int64_t member_ahead_ms; /* of this machine's clock; 0: unknown */
};

/* Asks for the revision that --as-of means. Failures are printed, here and below. */
enum exit_code as_of_ask(struct session *session, const struct options *options,
                         struct as_of *ret_as_of);
/* The same for a read: it only warns of a wrong clock. */
enum exit_code revision_as_of(struct session *session, const struct options *options,
                              int64_t *ret_revision);

#endif
