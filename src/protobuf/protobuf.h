/* Reads protobuf in place, and keeps the messages of protobuf-c in an arena. */
#ifndef SYNOD_PROTOBUF_PROTOBUF_H
#define SYNOD_PROTOBUF_PROTOBUF_H

#include "base/base.h"

#include <protobuf-c/protobuf-c.h>

/* Fields of an encoded protobuf message, one by one, read in place. */

enum wire {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_BYTES = 2,
    WIRE_FIXED32 = 5,
};

struct wire_field {
    uint64_t number;
    enum wire wire;
    uint64_t value;
    struct bytes content;
};

/* False at the end, and for malformed input, which sets r->failed. */
bool field_next(struct reader *r, struct wire_field *ret);
/* Decodes a message. NULL: it is malformed, or would need more than 32 MiB. */
void *message_unpack(struct arena *arena, const ProtobufCMessageDescriptor *descriptor,
                     struct bytes message);

static inline struct bytes message_bytes(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

static inline ProtobufCBinaryData message_data(struct bytes bytes)
{
    return (ProtobufCBinaryData){bytes.size, (uint8_t *)(uintptr_t)bytes.data};
}

/* An empty message; an array of pointers to such. */
void *message_new(struct arena *arena, const ProtobufCMessageDescriptor *type);
void *message_list(struct arena *arena, const ProtobufCMessageDescriptor *type, size_t count);
struct bytes message_pack(struct arena *arena, const ProtobufCMessage *message);

/* Terminated copies. */
char **message_texts(struct arena *arena, const struct bytes *texts, size_t count);

#endif
