/* Rate limits by user and by host: token buckets for writes, write bytes and read bytes.
 *
 * A request is admitted while its buckets are not in debt, and may then overdraw them by any
 * amount. So a request that is larger than a bucket still gets through. */
#ifndef SYNOD_FRONT_SERVER_RATES_H
#define SYNOD_FRONT_SERVER_RATES_H

#include "front/server/client_limit.h"
#include "front/server/io_thread.h"
#include "front/server/meter.h"

/* A bucket holds the tokens of this much time. */
#define RATE_BURST_NS (200 * MILLISECOND)

struct rate_bucket {
    uint64_t rate;    /* tokens per second; 0: unlimited */
    uint64_t full_ns; /* when it will be full again */
};

/* The time until the bucket is out of debt. */
uint64_t rate_wait_ns(const struct rate_bucket *bucket, uint64_t now_ns);
void rate_take(struct rate_bucket *bucket, uint64_t now_ns, uint32_t amount);

/* Replaces all limits, and ignores those of prefixes. An unchanged limit keeps its buckets. */
void rates_set(struct front *front, const struct client_limit *limits, uint32_t count);
/* The requests that the limit has refused, delayed or warned about since it was set. */
uint64_t rates_exceeded(const struct front *front, const struct client_limit *limit);
void rates_metrics_write(const struct front *front, struct buffer *out);
void rates_free(struct front *front);

/* Is it an operation on the store that only deletes, or the transaction with which Kubernetes
 * begins a compaction? No rate or space limit applies to those. */
bool rates_exempts(const struct command *command);
/* Counts the call's request. False: it exceeds a limit, and the call has failed. */
bool rates_admit(struct call *call);
void rates_charge_read(struct call *call, size_t size);

/* The state of a connection whose protocol has no error for excess requests. Zeroed at first. */
struct rate_delay {
    struct call *call;
    struct list link;
    struct timer timer;
    bool write;             /* of the request that waits */
    uint32_t request_bytes; /* likewise */
    bool waiting;           /* its next request must not start yet */
    bool paid;              /* that request has waited, and has its tokens */
};

/* Counts the request and returns true if it may start. Otherwise the call is woken later, and must
 * then ask again for the same request. */
bool rates_pace(struct call *call, struct meter *meter, struct rate_delay *delay);
/* Must be called when the connection ends. Returns the tokens of a request that still waits. */
void rates_cancel(struct rate_delay *delay);

#endif
