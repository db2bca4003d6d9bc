/* Messages: protobuf into an arena, and the pieces that all answers share. */
#ifndef SYNOD_FRONT_ETCD_MESSAGE_H
#define SYNOD_FRONT_ETCD_MESSAGE_H

#include "front/etcd/watch_events.h"
#include "front/server/call.h"

#include <etcd_rpc.pb-c.h>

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
    struct locks *locks; /* who waits here for locks and barriers */
    struct timer locks_timer;
    struct watch_events watch_events;
    uint32_t snapshots;      /* being sent */
    uint64_t watches;        /* open now */
    uint64_t watches_behind; /* of those, with events that they have not been sent yet */
    uint64_t events;         /* sent to watches, since the start */
    uint64_t reads[READ_KINDS];
};

static inline struct etcd *etcd_of(const struct front *front)
{
    return front->api_state;
}

/* The command that grants a lease; with `id` 0 a new one. Its time to live may be longer. */
struct command front_lease_grant(struct front *front, int64_t id, int64_t ttl);
/* Keys were read for the client: counts that by its kind, and tells the age where there is one. */
void call_has_read(struct call *call, bool serializable);
/* A header as the outermost message of an answer has it. */
Etcdserverpb__ResponseHeader message_header(struct front *front, int64_t revision);
/* The same with the store's current revision. */
Etcdserverpb__ResponseHeader message_header_now(struct front *front);

static inline struct bytes message_bytes(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

static inline ProtobufCBinaryData message_data(struct bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size, (uint8_t *)(uintptr_t)bytes.data};
}

/* Borrows the key's and the value's bytes. */
void message_kv(Mvccpb__KeyValue *into, const struct kv *kv);
/* An array of pointers to messages of them, in the arena. */
Mvccpb__KeyValue **message_kvs(struct arena *arena, const struct kv *kvs, size_t count);
/* A terminated copy in the arena. */
char *message_text(struct arena *arena, struct bytes text);

#endif
