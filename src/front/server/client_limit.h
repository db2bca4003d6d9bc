/* A limit that an operator has set with `synod limit`. Limits are not replicated: each member
 * enforces its own when it admits a request. */
#ifndef SYNOD_FRONT_SERVER_CLIENT_LIMIT_H
#define SYNOD_FRONT_SERVER_CLIENT_LIMIT_H

#include "base/base.h"

#define CLIENT_LIMITS_MAX 256U /* for each kind of subject */

enum limit_subject {
    SUBJECT_USER,
    SUBJECT_HOST,
    SUBJECT_PREFIX
};

/* An amount of 0 is unlimited. */
struct client_limit {
    enum limit_subject subject;
    struct bytes name;    /* a host is spelled as in front_session.remote */
    uint64_t writes;      /* of a user or host: per second */
    uint64_t write_bytes; /* likewise */
    uint64_t read_bytes;  /* likewise */
    uint64_t space;       /* of a prefix: the uncompressed bytes of its live etcd keys and values */
    bool warn_only;       /* excess is counted and logged, but not refused */
};

#endif
