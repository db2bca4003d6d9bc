/* The state of reads.c and prefixes.c, which alone may touch it. struct replica embeds it, because
 * every read uses it. */
#ifndef SYNOD_REPLICA_READS_STATE_H
#define SYNOD_REPLICA_READS_STATE_H

#include "base/base.h"

#define READ_ROUNDS_MAX 8u /* of each kind */

/* Each kind has its own rounds, so that a covered read never waits for the others. */
enum reads_kind {
    READS_WHOLE,   /* the state must have every complete write */
    READS_COVERED, /* only those to this member's prefixes (prefixes.c) */
    READS_KINDS,
};

/* A read round is a batched ReadIndex: reads that arrive together ask the engine once for a log
 * position, and are served when this member has applied it. */
struct read_round {
    uint64_t token; /* 0: unused */
    uint64_t slot;  /* that log position, once `confirmed` */
    uint64_t asked_ns;
    uint64_t until; /* end of the read lease, if one was used; a read must finish before it */
    uint32_t era;   /* the number of the configuration in which the round began */
    bool confirmed; /* the engine has answered; waits only for `slot` to be applied */
    struct list requests;
};

struct reads {
    struct blob *scope;               /* this member's prefixes; NULL: none */
    uint32_t kinds;                   /* in use: without prefixes only the first */
    struct list waiting[READS_KINDS]; /* not in a round yet */
    uint64_t timeout_max_ns;          /* the longest that a request has had, for reads_check */
    struct read_round rounds[READS_KINDS * READ_ROUNDS_MAX]; /* ordered by kind */
    uint64_t token_last;
    uint64_t retry_ns; /* no round begins before */
    bool served;       /* a round was served since the member started */
    /* For bounded staleness (replica_config.staleness_ns). */
    struct list recent;  /* requests that wait for a fresher state */
    uint64_t fresh_ns;   /* every write that was complete then is applied here; 0: unknown */
    uint64_t refresh_ns; /* no round begins for freshness alone before */
};

#endif
