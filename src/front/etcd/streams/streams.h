/* synod.v1.Stream (proto/synod_stream.proto): its handlers, and what they share. */
#ifndef SYNOD_FRONT_ETCD_STREAMS_STREAMS_H
#define SYNOD_FRONT_ETCD_STREAMS_STREAMS_H

#include "front/etcd/message.h"
#include "front/server/call.h"
#include "replica/streams.h"

#include <synod_stream.pb-c.h>

/* entries.c */
void call_stream_publish(struct call *call, struct bytes message);
void call_stream_take(struct call *call, struct bytes message);
void call_stream_settle(struct call *call, struct bytes message);
void call_stream_read(struct call *call, struct bytes message);
void call_stream_read_woken(struct call *call);
/* manage.c */
void call_stream_configure(struct call *call, struct bytes message);
void call_stream_describe(struct call *call, struct bytes message);
void call_stream_delete(struct call *call, struct bytes message);
void call_stream_retry(struct call *call, struct bytes message);

const struct keyspace *call_streams(const struct call *call);
/* These return false, and the call has failed, for an empty or too long name, and for what is no
 * id. An empty id is 0-0. */
bool call_stream_name(struct call *call, ProtobufCBinaryData name);
bool call_stream_id(struct call *call, const char *text, struct stream_id *ret_id);
/* In the arena. */
char *message_stream_id(struct arena *arena, struct stream_id id);
/* As call_written, but a failure says whether anything may have been changed. The front's arena for
 * replies is empty afterwards. */
struct call *call_stream_written(struct request *request, enum status status,
                                 const struct result *result);

#endif
