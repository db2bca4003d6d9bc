/* The clients of time and streams to themselves: actor.c is their life, clients.c what each asks
 * and how it checks what it hears. */
#ifndef SYNOD_SIM_STREAM_ACTOR_H
#define SYNOD_SIM_STREAM_ACTOR_H

#include "service/stream/local/waiting.h"
#include "sim/draw.h"
#include "sim/stream/oracle.h"
#include "sim/workload_internal.h"

#define HANDFUL 3u /* entries that a client publishes or takes at once */

struct actor;

struct actor_role {
    /* Makes one request of a member that is running, by actor_request; or none. */
    void (*ask)(struct actor *a);
    /* It was answered with OK. NULL: the comparison with the model is all. */
    void (*hear)(struct actor *a, struct machine *machine, const struct result *result);
};

extern const struct actor_role operator_role, publisher_role, worker_role, reader_role,
    subscriber_role, historian_role;

struct actor {
    struct cast *cast;
    const struct actor_role *role;
    uint32_t index;
    uint32_t place;
    struct replica *replica; /* there, while it is busy or subscribed */
    uint64_t alarm;          /* the number of the one wake-up that counts */
    bool busy;
    uint64_t asked_ns;
    struct subscription subscription; /* its request serves all roles */
    bool subscribed;
    struct command command; /* the last one, or zeroed; it points to what follows */
    struct stream_new_entry entries[HANDFUL];
    struct stream_source sources[2];
    struct stream_taker taker;
    struct stream_settlement items[HANDFUL];
    struct compare guard;
    struct command put;
    struct txn txn;

    uint32_t stream; /* a worker's, and how many of `items` it holds there */
    uint32_t group;
    uint32_t holds;
    bool unsure;         /* a publisher has no answer */
    struct stream_id id; /* a reader's place; what others ask about */
    uint32_t behind;     /* turns for which the reader has waited in vain */
    uint64_t heard;      /* a subscriber's last broadcast */
    uint32_t step;       /* the historian's, about this write: */
    int64_t revision;
    uint64_t written_ns[2];
    uint64_t ms;
};

struct as_of {
    uint64_t ms;
    int64_t revision;
};

struct cast {
    struct workload *w;
    struct stream_oracle *oracle;
    struct prng prng;
    struct actor *actors;
    uint32_t count;
    struct stream_settings settings[STREAMS];
    struct group_settings groups[STREAMS][GROUPS];
    uint32_t made;    /* the streams, then a group; nobody else begins before all are, */
    uint64_t made_ns; /* which was then */
    uint64_t stopped_ns;
    bool judged;
    uint32_t sent; /* entries, repeats included */
    uint64_t jobs;
    bool acknowledged[ITEMS_MAX + 1]; /* by job, of the queue */
    uint64_t broadcasts;
    struct as_of answers[ITEMS_MAX];
    uint32_t answers_count;
};

/* The actor waits for this request from now on. */
struct request *actor_request(struct actor *a);

#endif
