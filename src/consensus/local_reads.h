/* Local reads: the messages by which shares (quorum_lease.h) are asked for, renewed and honoured.
 * They are the same for every engine, name no ballot, and wait for no disk; so a learner may hold
 * a share as well as a voter. A version that does not know them drops them, and grants nothing.
 *
 * All that an engine does for them: it passes them on, says which slot may be under way
 * (read_index_view.last), and lets nobody learn of a slot beyond read_index_limit(). */
#ifndef SYNOD_CONSENSUS_LOCAL_READS_H
#define SYNOD_CONSENSUS_LOCAL_READS_H

#include "consensus/local.h"
#include "consensus/quorum_lease.h"

/* Election timeouts after its last read at which a member stops making writes wait for it. */
#define SHARE_IDLE_TIMEOUTS 10

/* An answer repeats `life` and `stamp` of its question. */
enum share_kind {
    SHARE_ASK = HEAD_KIND_COMMON, /* life, stamp, lease: 0 if it only tries the link */
    SHARE_GRANT,                  /* life, stamp, slot, lease: 0 for none */
    SHARE_ANNOUNCE,               /* life, slot */
    SHARE_NOTED,                  /* life, slot */
    SHARE_MODE,                   /* to all, now and then: I am one that reads locally */
    SHARE_KINDS,
};

struct share_message {
    uint8_t kind;
    uint8_t flags;
    uint64_t life;  /* of the member that asks or announces */
    uint64_t stamp; /* its clock */
    uint64_t lease; /* nanoseconds */
    uint64_t slot;
};

extern const struct head_format share_messages; /* of struct share_message */

struct local_reads {
    uint64_t life; /* unlike that of any earlier start of this member */
    uint64_t wake; /* of local_reads_pump() */
    /* Holder. */
    struct share share;
    uint64_t wanted_until; /* it renews its share until then */
    uint64_t ask_at;
    uint64_t answered_ns; /* when it sent the last request that was answered */
    uint64_t told_ns;     /* and its last SHARE_MODE */
    /* Leader. */
    struct shares shares;
    uint64_t announced_upto;
};

struct read_index;
struct read_index_view;

/* A read has come. True if it is safe at local->share.slot. */
bool local_reads_use(struct local_reads *local, const struct local *my);
/* Handles an INPUT_MESSAGE if it is one of the above. False: it is the engine's to judge. */
bool local_reads_on_message(struct read_index *reads, const struct read_index_view *view,
                            const struct input *input, struct effects *fx);
/* Ends a step: announces new slots, and asks for a share when it is time. */
void local_reads_pump(struct read_index *reads, const struct read_index_view *view,
                      struct effects *fx);

#endif
