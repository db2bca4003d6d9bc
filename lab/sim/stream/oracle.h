/* The oracles of time and streams. `model` demands the model's state and answers. The others do not
 * trust the model's rules: they go by true time, by what clients asked for and heard, and by how a
 * member's state changed from one slot to the next.
 *
 *     job     an entry stays until a client settles or deletes it, a limit trims it, or it is a
 * dead letter; never a letter and still in the group held    no entry in two hands; the log's clock
 * never runs ahead; an old token settles nothing again   the clock keeps pace; what nobody settles
 * comes back, no more often than allowed; one letter a job; no member takes in vain without end
 *     order   ids grow; readers miss only what was cut; subscribers hear the log's order
 *     once    one entry for a repeat id; one result for a job, if and only if it was settled
 *     moment  a write's moment is within its uncertainty, and over everywhere after commit wait;
 *             the revision of a time never changes */
#ifndef SYNOD_SIM_STREAM_ORACLE_H
#define SYNOD_SIM_STREAM_ORACLE_H

#include "machine/service.h"
#include "sim/stream/model.h"

/* An entry that the topic had. */
struct published {
    struct stream_id id;
    uint64_t hash;
    uint64_t came;
    uint64_t gone; /* since this slot; 0: it is there */
};

struct stream_oracle {
    struct sim *sim;
    struct mem *mem;
    struct stream_model *model;
    uint64_t slot;                        /* that was looked at last, */
    struct stream_state *states[STREAMS]; /* what a member had behind it, */
    struct stream_state *before[STREAMS]; /* and before */
    uint64_t token;                       /* the greatest of those before */
    uint64_t clock;
    uint64_t proposed_ns; /* of the last stamped batch, and by whom */
    uint64_t proposer;
    int64_t lag_ns;      /* the most that the clock has been behind a fast one */
    uint64_t pace_shift; /* in which a stamp has counted: when, and to what */
    uint64_t pace_ns;
    uint64_t pace_clock;
    struct published published[ITEMS_MAX];
    uint32_t published_count;
    uint64_t takes;      /* that clients asked for */
    uint64_t changed_ns; /* when the state of streams last changed */
};

/* In memory of the run; the oracle and its truth call it from then on. */
struct stream_oracle *stream_oracle_new(struct oracle *oracle);
void stream_oracle_proposed(struct stream_oracle *o, uint32_t place, struct bytes entry);
void stream_oracle_applied(struct stream_oracle *o, const struct machine *machine);

/* A client hears of a delivery, at a member that is applying `slot`. */
void stream_oracle_delivered(struct stream_oracle *o, uint64_t slot, uint32_t stream,
                             uint32_t group, uint64_t owner,
                             const struct stream_delivery *delivery);
/* A client hears the answer to a SETTLE, from that machine. */
void stream_oracle_settled(struct stream_oracle *o, struct machine *machine,
                           const struct stream_settle *settle, const struct result *result);
/* What a reader of the topic has to get behind `after`, from a member at `slot`; NULL: nothing. */
const struct published *stream_oracle_next(const struct stream_oracle *o, uint64_t slot,
                                           struct stream_id after);
/* Is there nothing left that waiting consumers of the queue would get, now or later? */
bool stream_oracle_drained(const struct stream_oracle *o);

#endif
