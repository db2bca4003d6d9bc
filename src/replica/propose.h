/* Batches: collected, sent to the proposer, sent again, answered. See propose.c. */
#ifndef SYNOD_REPLICA_PROPOSE_H
#define SYNOD_REPLICA_PROPOSE_H

#include "replica/replica.h"
#include "wire/message.h"

/* A batch is closed at an eighth of this, and no entry is larger, but for one write of keys. */
#define ENTRY_BYTES_USUAL (4u * 1024 * 1024)
/* Links and the log take no more. */
#define ENTRY_BYTES_MAX (REPLICA_WRITE_BYTES_MAX + 1024 * 1024)
#define BATCH_COMMANDS_MAX 8192u /* unless more were submitted together */
#define BATCHES_INFLIGHT_MAX 8u  /* own batches on their way at once */
#define RESEND_NS (2 * SECOND)   /* and twice as long with every time in vain, up to */
#define RESEND_NS_MAX (32 * SECOND)

/* A closed batch of this member, from its first sending until it is applied here. */
struct batch {
    struct list link;
    struct list requests; /* those still waiting, in index order */
    struct blob *entry;
    uint64_t weight; /* in backlog_bytes: the entry, and the values that it will copy */
    uint64_t sequence;
    uint64_t opened_ns; /* when its first command came */
    uint64_t sent_ns;   /* last time */
    bool sent;          /* false: to be sent (again) */
    uint32_t count;
};

struct proposals {
    uint64_t sequence_next; /* of the batch that is open */
    struct buffer open;     /* the open batch: a blob that is begun */
    struct list open_requests;
    uint32_t open_count;
    uint64_t open_copies; /* operation_copies() of it; in backlog_bytes already */
    uint64_t open_ns;
    uint64_t timed;      /* sequence of the last batch that has a TICK; 0: none */
    uint64_t timed_ns;   /* when that was opened */
    struct list batches; /* closed and not applied here, in sequence order */
    uint32_t batches_count;
    uint64_t backlog_bytes;
    size_t entry_max;    /* no entry may be larger */
    size_t entry_usual;  /* only that of one write of keys is */
    size_t batch_target; /* a batch is closed when it has grown to this */
    uint16_t proposer;   /* to whom the batches under way were given */
    uint64_t resend_pause;
    uint64_t gap_ignored_until; /* echoes of a gap that has been answered by sending again */
    struct list forwarded;      /* batches of other members, to be proposed by this leader */
    uint64_t forwarded_bytes;
};

void proposals_init(struct replica *r);
void proposals_fail_all(struct replica *r, enum status status);
void proposals_release(struct replica *r);
/* This start of the member goes on under another number. */
void proposals_renew(struct replica *r);
/* A command of the replica's own, without anybody waiting for its result. */
void propose_internal(struct replica *r, const struct command *command);
/* So much waits to be proposed that what can wait should. */
bool propose_crowded(const struct replica *r);
void propose_dispatch(struct replica *r);
/* The way to the leader changed: what is under way must be sent again, in order. */
void propose_resend(struct replica *r);
/* Is it a batch of a member that is known, though not yet on the disk? */
bool propose_takes(const struct replica *r, uint16_t from, const struct message *message);
void propose_forwarded(struct replica *r, struct blob *entry);
void propose_on_result(struct replica *r, uint64_t sequence, uint32_t index,
                       const struct result *result);
void propose_on_batch(struct replica *r, uint64_t sequence, enum batch_outcome outcome);
/* A snapshot was installed: batches up to this sequence were applied without their results. */
void propose_skip(struct replica *r, uint64_t sequence);
void propose_expire(struct replica *r, uint64_t now);
uint64_t propose_wake(const struct replica *r);
/* Is the entry no larger than one may be? */
bool propose_fits(const struct replica *r, const struct blob *entry);
/* Batches that are closed and not applied here. */
uint32_t propose_pending(const struct replica *r);

#endif
