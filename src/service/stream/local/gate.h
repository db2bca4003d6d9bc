/* Lets a front end reserve memory for a taker's reply just before the TAKE is proposed, so that a
 * blocked taker holds none. It must live as long as the request. */
#ifndef SYNOD_SERVICE_STREAM_LOCAL_GATE_H
#define SYNOD_SERVICE_STREAM_LOCAL_GATE_H

#include "base/base.h"

struct stream_gate {
    /* Returns the `bytes` that the taker has in the next TAKE. */
    uint64_t (*limit)(const struct stream_gate *gate);
    /* A size of 0 ends the reservation. False: the taker is postponed, and does not time out. */
    bool (*reserve)(struct stream_gate *gate, uint64_t size);
    void *owner;
    uint64_t bytes; /* the client's own limit; 0: none */
    /* Set while the taker is postponed. The owner calls `resume` once it has reserved `wanted`. */
    struct waiter *postponed;
    void (*resume)(struct waiter *postponed);
    uint64_t wanted;
};

#endif
