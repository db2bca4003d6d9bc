/* What the handlers of synod.v1.Stream share. */
#ifndef SYNOD_FRONT_SYNOD_STREAMS_H
#define SYNOD_FRONT_SYNOD_STREAMS_H

#include "front/synod/internal.h"
#include "service/stream/local/waiting.h"

#define FIELD_GUARDS 6u           /* protobuf field numbers: of PublishRequest and PurgeRequest */
#define FIELD_TXN 4u              /* of SettleRequest */
#define DELAYED_PREFIX "delayed-" /* of the ID of a delayed job */

const struct keyspace *call_streams(const struct call *call);
/* These three check a part of the request. False: the call has failed. An empty id is 0-0. */
bool call_stream_name(struct call *call, ProtobufCBinaryData name);
bool call_stream_id(struct call *call, const char *text, struct stream_id *ret_id);
bool call_few_enough(struct call *call, size_t count);
/* As call_decode, but the guards or the transaction are taken out first and go to convert_txn,
 * which bounds their depth and size. Without any, `ret_txn->kind` is 0. */
void *decode_with_txn(struct call *call, struct bytes message, uint64_t number,
                      struct command *ret_txn);
char *message_stream_id(struct arena *arena, struct stream_id id);
Synod__V1__Entry *message_entry(struct arena *arena, const struct stream_entry *entry);
/* A job's error as a protobuf string: at most STREAM_ERROR_MAX bytes of valid UTF-8. */
char *message_job_error(struct arena *arena, struct bytes error);

#endif
