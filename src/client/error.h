/* The server errors that clients act on. etcd's protocol tells them apart only by their texts, and
 * this is the only place that matches those. */
#ifndef SYNOD_CLIENT_ERROR_H
#define SYNOD_CLIENT_ERROR_H

enum server_error {
    ERROR_OTHER, /* or no error */
    ERROR_TOKEN_OLD,
    ERROR_NO_USER,
    ERROR_PASSWORD_WRONG,
    ERROR_PASSWORDLESS,
    ERROR_AUTH_DISABLED,
    ERROR_DENIED,
    ERROR_NO_LEADER,
    ERROR_STOPPED,     /* the outcome is unknown */
    ERROR_INTERRUPTED, /* timed out or cancelled: the outcome is unknown */
    ERROR_CORRUPT,
    ERROR_LEARNER,   /* a learner does not serve this method */
    ERROR_UNHEALTHY, /* a definite refusal of a membership change, despite its code */
    ERROR_CUSTOM_QUORUMS,
    ERROR_TOO_MANY_MEMBERS,
    ERROR_OVERLOADED,
    ERROR_RATE_LIMIT,
    ERROR_SPACE_LIMIT,
    ERROR_NO_SPACE,
    ERROR_TOO_MANY_OPS,
    ERROR_REQUEST_TOO_LARGE,
    ERROR_RESPONSE_TOO_LARGE,          /* a write may have been applied */
    ERROR_RESPONSE_WOULD_BE_TOO_LARGE, /* nothing was changed */
    ERROR_COMPACTED,
    ERROR_NO_TIMESTAMPS,
    ERROR_LEASE_EXISTS,
    ERROR_PREFIX_MOVED,
    ERROR_PREFIX_MOVING,
    ERROR_MOVED_DURING_CALL,
    ERROR_CANNOT_FOLLOW, /* from route.c, not a server: the move's target is unusable */
    ERROR_OUTSIDE_SHARD,
    ERROR_NOT_THE_TARGET,
    ERROR_PROXY_REFUSES,   /* a proxy does not forward this method */
    ERROR_PROXY_NO_MEMBER, /* nothing was changed */
    ERROR_PAUSED,          /* likewise: the request has waited through a pause of the server */
};

/* Classifies a status message, or the reason with which a watch was cancelled. */
enum server_error error_from_text(const char *text);
/* Does a member refuse the request because it serves only root until authentication is enabled?
 * The error is then ERROR_NO_USER or ERROR_DENIED. */
bool error_is_setup(const char *text);
/* Does the text end with etcd's "permission denied", which says neither to whom nor for what? */
bool error_is_bare_denial(const char *text);
/* Skips the "rpc error: code = ... desc = " with which Go prints a status. */
const char *error_unwrap(const char *text);

#endif
