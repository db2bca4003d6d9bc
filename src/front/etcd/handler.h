/* Private declarations of the handlers of etcd's API. Their contract with the server is struct
 * method (server.h). */
#ifndef SYNOD_FRONT_ETCD_HANDLER_H
#define SYNOD_FRONT_ETCD_HANDLER_H

#include "front/etcd/etcd.h"
#include "front/grpc/encoding.h"
#include "front/grpc/grpc.h"
#include "protobuf/records.h"
#include "service/kv/local/lessor.h"
#include "service/lock/local/locks.h"
#include "service/users/command.h"

#include <etcd_election.pb-c.h>
#include <health.pb-c.h>
#include <synod.pb-c.h>
#include <synod_barrier.pb-c.h>
#include <synod_lock.pb-c.h>

/* --- pair.c ------------------------------------------------------------------------------------*/

/* The size of a pair as a field of a message, with a number below 16. */
size_t pair_size(const struct kv *kv);
/* Writes that field, and returns its end. The pair must still be borrowed from the store. */
uint8_t *pair_write(const struct store *store, const struct kv *kv, unsigned field, uint8_t *at);
/* The same into the space from call_extend, with call_copy_value. */
uint8_t *pair_send(struct call *call, const struct kv *kv, unsigned field, uint8_t *at);

/* --- watch_events.c ----------------------------------------------------------------------------*/

struct watch_events {
    struct buffer marks; /* one for each event */
    uint32_t count;
    struct buffer encoded; /* repeated `events` fields of a WatchResponse */
};

struct watch_cache {
    struct watch_events batches[64]; /* by the revision of their first event */
    size_t size;                     /* of their buffers */
};

void watch_cache_init(struct watch_cache *cache, struct mem *mem);
void watch_cache_release(struct watch_cache *cache);
/* Encodes the batch, unless the cache has it. The result is valid until the next call. NULL: it is
 * too large for a message. */
const struct watch_events *watch_cache_get(struct watch_cache *cache, const struct store *store,
                                           const struct watch_batch *batch);
/* The size that the batch would have when encoded. */
uint64_t watch_events_size(const struct watch_batch *batch);
/* The encoding of the events from `from` up to, but excluding, `to`. */
struct bytes watch_events_encoded(const struct watch_events *events, uint32_t from, uint32_t to);

/* --- keep_alive.c: the handlers of LeaseKeepAlive ----------------------------------------------*/

void keep_alive_request(struct call *call, const void *message);
void keep_alive_half_closed(struct call *call);
void keep_alive_over(struct call *call);

/* --- The services ------------------------------------------------------------------------------*/

/* How a read knew that the local state was fresh enough. */
enum read_kind {
    READ_BY_QUORUM,
    READ_BY_LEASE,
    READ_BOUNDED,
    READ_SERIALIZABLE,
    READ_KINDS,
};

/* What the handlers keep between calls. */
struct etcd {
    struct front *front;
    Etcdserverpb__ResponseHeader header; /* of the message that is being sent */
    struct watch_cache watch_cache;
    uint32_t snapshots;      /* being sent */
    uint32_t space_walks;    /* running now (front/synod/space.c) */
    uint64_t watches_behind; /* of those, with events that they have not been sent yet */
    uint64_t events;         /* sent to watches, since the start */
    uint64_t reads[READ_KINDS];
    struct list ended_streams; /* whose watches are still being closed */
    struct timer drop_timer;
    void (*on_snapshot)(struct front *front, bool refused); /* for the status; may be NULL */
    struct protected_log *protected_log; /* see front/synod/protected_log.c; may be NULL */
};

static inline struct etcd *etcd_of(const struct front *front)
{
    return front->api_state;
}

/* May the call's client see protected znodes? Only for a method with ACCESS_ROOT, which admits
 * every client while authentication is disabled. */
bool protected_znodes_visible(const struct call *call);
/* The beginning of the path that the call's client may learn (znode_listable_part). */
struct bytes protected_znodes_cut(const struct call *call, struct bytes path);
/* Fails the call with an error that names the ways to get at them. */
void protected_znodes_refuse(struct call *call);

extern const struct method range_methods[], shard_range_methods[], kv_methods[], watch_methods[],
    lease_methods[], etcd_lock_methods[], election_methods[], lock_methods[], lock_list_methods[],
    barrier_methods[], cluster_methods[], maintenance_methods[], snapshot_methods[], auth_methods[],
    health_methods[];
reword_fn election_reword;
reword_fn kv_reword;
/* synod.Cluster has these methods too. */
void call_member_add(struct call *call, const void *message);
void call_member_remove(struct call *call, const void *message);
void call_member_promote(struct call *call, const void *message);

struct etcd *etcd_open(struct front *front);
void etcd_metrics(struct front *front, struct buffer *out);
void etcd_free(struct front *front);
/* Closes up to `count` watches of streams that have ended. */
void watch_drop_ended(struct etcd *etcd, size_t count);
void watch_on_drop_timer(struct timer *timer);

void lock_metrics_write(struct front *front, struct buffer *out);
/* The command that grants a lease; `id` 0 chooses a new ID. The TTL is raised to the minimum. */
struct command lease_grant_command(const struct call *call, int64_t id, int64_t ttl);
/* REFUSAL_PREFIX_MOVING while this cluster is still receiving its keys and leases. */
enum refusal lease_receiving(const struct call *call);
/* Calls `then` once the local state is as fresh as this kind of read requires. `covered`: it is
 * within --local-read-prefix. */
void when_readable(struct call *call, bool serializable, bool covered, call_then_fn then);
/* Call it after reading, like call_read_holds. It also counts the read by its kind, and reports the
 * state's age if that is bounded. */
bool read_stands(struct call *call, bool serializable);
/* Fails a read that has begun, and whose revision is gone. */
struct store_reader;
void read_interrupted(struct call *call, const struct store_reader *reader);

/* --- failure.c ---------------------------------------------------------------------------------*/

extern const struct failure failure_no_leader, failure_not_leader, failure_stopped,
    failure_deadline, failure_too_many_requests, failure_upload_stalled, failure_not_taken;

/* Not for REFUSAL_NONE, nor for STATUS_OK. */
struct failure failure_of_refusal(enum refusal refusal);
struct failure failure_of_status(enum status status);

/* --- convert.c: results borrow the bytes of the input ----------------------------------------- */

/* These decode requests. INVALID: malformed. */
enum status convert_range(struct bytes message, struct range_query *ret_query) MUST_CHECK;
enum status convert_put(struct bytes message, struct command *ret_command) MUST_CHECK;
enum status convert_delete(struct bytes message, struct command *ret_command) MUST_CHECK;
/* TOO_LARGE: it is nested too deeply, has a list longer than `ops_max`, or would take too much
 * memory. That is detected before much is allocated. */
enum status convert_txn(struct bytes message, uint32_t ops_max, struct arena *arena,
                        struct command *ret_command) MUST_CHECK;

/* --- message.c: messages live in the arena, and borrow keys and values -------------------------*/

static inline int64_t revision_now(const struct call *call)
{
    return store_revision(front_store(call->front));
}

/* An array of pointers to messages of them, in the arena. */
Mvccpb__KeyValue **message_kvs(struct arena *arena, const struct kv *kvs, size_t count);
/* The response to a range, a put, a delete or a transaction, without its outermost header. */
ProtobufCMessage *message_result(struct arena *arena, const struct result *result);
Etcdserverpb__TxnResponse *message_txn(struct arena *arena, const struct result *result);

/* Sets the response's header, which is valid until the next call. */
ProtobufCMessage *with_header(struct call *call, ProtobufCMessage *message, int64_t revision);
/* Like call_send and call_reply, with a header that names this revision or the current one. */
void send_at(struct call *call, ProtobufCMessage *message, int64_t revision);
void reply_at(struct call *call, ProtobufCMessage *message, int64_t revision);
void reply_now(struct call *call, ProtobufCMessage *message);
/* For writes whose response is only a header. */
void reply_done(struct call *call, const struct result *result);

#endif
