/* The state of batches.c, forwarded.c and pacing.c, which alone may touch it. struct replica embeds
 * it, because every write uses it. */
#ifndef SYNOD_REPLICA_PROPOSALS_STATE_H
#define SYNOD_REPLICA_PROPOSALS_STATE_H

#include "consensus/resend.h"
#include "replica/proposals/queues.h"

#define BATCHES_INFLIGHT_MAX 8u
/* A distant member may have further small batches in flight: one for each part of its round trip.
 */
#define BATCHES_EXTRA_MAX 56U
#define BATCH_EXTRA_EVERY_NS (4 * MILLISECOND)
#define BATCH_EXTRA_BYTES 16384U

struct pacing {
    uint32_t group_count; /* slices of the current group, which is full above `group_max` */
    uint32_t group_max;
    uint64_t group_lsn; /* a full group is sent once this record is durable; 0: not known yet */
    bool group_is_out;
    uint64_t until_ns; /* batches may be held back until then */
    uint64_t wake_ns;
};

struct proposals {
    uint64_t sequence_next; /* of the open batch */
    struct buffer open;     /* the open batch, as an unfinished blob */
    struct list open_requests;
    uint32_t open_count;
    uint32_t open_writes; /* of those commands, the ones that change client data */
    uint64_t open_copies; /* operation_copies() of it; already in backlog_bytes */
    uint64_t open_saved;  /* bytes that compression took out of it; also in backlog_bytes */
    struct arena scratch; /* for compressing; empty between commands */
    uint64_t open_ns;
    uint64_t timed;      /* sequence of the last batch that has a TICK; 0: none */
    uint64_t timed_ns;   /* when that batch was opened */
    struct list batches; /* closed and not yet applied here, in sequence order */
    uint32_t batches_count;
    uint32_t extra_count; /* those of them that do not count against BATCHES_INFLIGHT_MAX */
    uint64_t backlog_bytes;
    size_t entry_max;    /* the limit for an entry with one large write of keys */
    size_t entry_usual;  /* the limit for any other entry */
    size_t batch_target; /* a batch is closed at this size, */
    size_t closes_at;    /* or at this smaller one while the member paces */
    struct pacing pacing;
    uint16_t proposer; /* the member to which the batches in flight were sent */
    bool reverted;     /* the log has a batch of this incarnation that this process did not send */
    uint64_t resend_pause;
    struct resend_wait busy_wait;
    uint64_t resend_held_ns;    /* no batch times out before, because the link was busy */
    uint64_t gap_ignored_until; /* further reports of a gap are echoes until then */
    struct list forwarded;      /* batches of other members, for this leader to propose */
    uint64_t forwarded_bytes;
    uint16_t origin_last; /* of the batch that this member has last proposed */
    struct write_queues queues;
    uint64_t held_ns;   /* when the last write arrived below the floor */
    uint64_t overtaken; /* bytes of clients' renewals since the queues were last served */
};

#endif
