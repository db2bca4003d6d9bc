/* Waiting for streams at one member: consumers for something to take, readers for new entries,
 * subscribers for broadcasts. Waiting is never in the log. Every front waits through these calls,
 * and so do the simulator's clients.
 *
 * They are requests (request.h): `done` comes exactly once, perhaps before the call returns, unless
 * replica_cancel comes first. Arguments are copied. A wait ends with NO_LEADER, and nothing was
 * changed, when the member has been without a leader for as long as a request may take. */
#ifndef SYNOD_SERVICE_STREAM_LOCAL_WAITING_H
#define SYNOD_SERVICE_STREAM_LOCAL_WAITING_H

#include "replica/request.h"
#include "service/stream/read.h"

/* As replica_submit for a TAKE with one taker, but it waits up to `wait_ms` (0: not at all;
 * STREAM_NEVER) for something to take. Finding nothing is a linearizable read. It may also record
 * in the log that the consumer is alive, which never fails the request. All who wait for the same
 * share one TAKE. The result has this taker's deliveries, none if the time is up, or the refusal,
 * also when the group goes meanwhile. What is taken for a request that was cancelled is given back,
 * if the group has a hold. A history never waits. */
void stream_take(struct replica *replica, struct request *request, const struct command *command,
                 uint64_t wait_ms);

/* Done with OK and no result when the local state has an entry behind `after` in one of the
 * streams, which need not exist yet, or after `wait_ms`. The front then checks rights and reads. */
void stream_await_entries(struct replica *replica, struct request *request,
                          const struct stream_source *sources, uint32_t count, uint64_t wait_ms);

/* Makes either wait time out now. `done` follows later, with the entries of a TAKE that is already
 * in flight. */
void stream_end_wait(struct request *request);

/* The front's, as is all that it points to, unchanged until stream_unsubscribe. */
struct subscription {
    /* Done with OK and a result (a refusal if `who` may not read the channel) once it hears what is
     * broadcast from now on, and nothing older. Those made together are done in their order. */
    struct request request;
    struct bytes channel;
    /* NULL; or `channel` is a pattern, and this says what it matches. */
    bool (*matches)(struct bytes pattern, struct bytes channel);
    /* In the log's order, at most once each, if `request.who` may read the channel at that moment.
     * It may end any subscription. */
    void (*on_message)(struct subscription *subscription, struct bytes channel,
                       struct bytes payload);
    /* the replica's */
    struct list link;
    struct name_watch *watch;
};

/* `request` is initialised, and the three fields behind it are set. */
void stream_subscribe(struct replica *replica, struct subscription *subscription);
/* At any time after stream_subscribe, also a second time. */
void stream_unsubscribe(struct replica *replica, struct subscription *subscription);

#endif
