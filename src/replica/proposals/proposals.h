/* What clients ask for (request.h): writes, reads, leases and time. */
#ifndef SYNOD_REPLICA_SERVING_H
#define SYNOD_REPLICA_SERVING_H

#include "replica/message.h"
#include "replica/replica.h"

/* --- propose.c: batches are collected, sent to the proposer, sent again, answered ------------- */

/* A batch is closed at an eighth of this, and no entry is larger, but for one write of keys. */
#define ENTRY_BYTES_USUAL (4u * 1024 * 1024)
/* Links and the log take no more. */
#define ENTRY_BYTES_MAX (REPLICA_WRITE_BYTES_MAX + 1024 * 1024)
#define BATCH_COMMANDS_MAX 8192u /* unless more were submitted together */
#define BATCHES_INFLIGHT_MAX 8u  /* own batches on their way at once */
#define RESEND_NS (2 * SECOND)   /* and twice as long with every time in vain, up to */
#define RESEND_NS_MAX (32 * SECOND)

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
    uint64_t resend_held_ns;    /* no batch times out before: the link was busy */
    uint64_t gap_ignored_until; /* echoes of a gap that has been answered by sending again */
    struct list forwarded;      /* batches of other members, to be proposed by this leader */
    uint64_t forwarded_bytes;
};

void proposals_init(struct replica *r);
void proposals_release(struct replica *r);
/* This start of the member goes on under another number. */
void proposals_renew(struct replica *r);
void propose_dispatch(struct replica *r);
/* The way to the leader changed: what is under way must be sent again, in order. */
void propose_resend(struct replica *r);
void propose_forwarded(struct replica *r, struct blob *entry);
void propose_on_result(void *owner, uint64_t sequence, uint32_t index, const struct result *result);
void propose_on_batch(void *owner, uint64_t sequence, enum batch_outcome outcome);
/* A snapshot was installed: batches up to this sequence were applied without their results. */
void propose_skip(struct replica *r, uint64_t sequence);
void propose_expire(struct replica *r, uint64_t now);
uint64_t propose_wake(const struct replica *r);
/* Is the entry no larger than one may be? */
bool propose_fits(const struct replica *r, const struct blob *entry);
/* Batches that are closed and not applied here. */
uint32_t propose_pending(const struct replica *r);

/* --- read.c: linearizable reads in shared rounds ---------------------------------------------- */

#define READ_ROUNDS_MAX 8u

struct read_round {
    uint64_t token; /* 0: free */
    uint64_t slot;
    uint64_t asked_ns;
    uint64_t until; /* what is read is right if the clock is still below that afterwards */
    bool confirmed; /* waits only for `slot` to be applied */
    struct list requests;
};

struct reads {
    struct list waiting; /* not in a round yet */
    struct read_round rounds[READ_ROUNDS_MAX];
    uint64_t token_last;
    uint64_t retry_ns; /* no round is asked for before */
    /* How old the state is, for whoever takes an older one (replica_config.staleness_ns). */
    struct list recent;  /* they wait until it is younger */
    uint64_t fresh_ns;   /* all that was complete then is applied here; 0: nobody has said so */
    uint64_t refresh_ns; /* no round is asked for its sake before */
};

void reads_init(struct replica *r);
void reads_dispatch(struct replica *r);
void reads_on_ok(struct replica *r, uint64_t token, uint64_t slot, uint64_t until);
void reads_on_fail(struct replica *r, uint64_t token);
void reads_on_applied(struct replica *r);
/* Nothing that was confirmed so far counts any more. */
void reads_ask_again(struct replica *r);
void reads_expire(struct replica *r, uint64_t now);
uint64_t reads_wake(const struct replica *r);
/* The next round need not wait. */
void reads_retry(struct replica *r);
/* Whether what was worked out by a lease may be given out: the clock is read anew, after the work.
 */
bool reads_hold(const struct replica *r, uint64_t until);

/* --- lessor.c: choosing the member that times the leases -------------------------------------- */

struct lessor_claims {
    uint64_t claimed;     /* the round of this incarnation's last claim, */
    uint32_t claimed_era; /* and its configuration number */
    uint64_t claim_ns;    /* no new claim is considered before */
};

/* The machine was loaded from a snapshot. */
void lessor_adopt(struct replica *r);
void lessor_on_change(void *owner, uint16_t node, uint64_t round);
/* Proposes that this member is the lessor. */
void lessor_claim(struct replica *r);
void lessor_tick(struct replica *r, uint64_t now);

/* --- timekeeper.c: this member's clocks and the log's ----------------------------------------- */

struct timekeeper {
    uint64_t keeper;   /* its name in stamps; 0: none is drawn for this leadership yet */
    uint64_t shift;    /* the log's, as it was seen last, */
    uint64_t shift_ns; /* and when that was first seen */
    uint64_t seen;     /* the log's clock, */
    uint64_t seen_ns;  /* and when that, or the shift, was first seen */
    uint64_t used_ns;  /* when it last stamped for a client */
    uint64_t tick_ns;  /* no TICK before */
    struct request tick;
    struct list waits; /* for the wall clock, by request.until in milliseconds */
};

void timekeeper_init(struct replica *r);
void timekeeper_stop(struct replica *r);
/* This member has become the leader. */
void timekeeper_take_office(struct replica *r);
/* A reference to what is to be proposed now: the batch, or a stamped copy if it has a TICK. */
struct blob *timekeeper_stamp(struct replica *r, struct blob *entry);
/* How far this member's wall clock may be from the true time, in milliseconds; at least 1. */
uint16_t timekeeper_uncertainty(const struct replica *r);
void timekeeper_tick(struct replica *r, uint64_t now);
uint64_t timekeeper_wake(const struct replica *r);

#endif
