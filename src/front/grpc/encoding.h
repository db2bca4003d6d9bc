/* How messages are written: in frames, as protobuf, as JSON. Nothing here knows a connection. */
#ifndef SYNOD_FRONT_GRPC_ENCODING_H
#define SYNOD_FRONT_GRPC_ENCODING_H

#include "base/base.h"

#include <jansson.h>
#include <protobuf-c/protobuf-c.h>

/* --- Framing -----------------------------------------------------------------------------------*/

/* Framing: gRPC's messages inside a stream of bytes. Each is preceded by five bytes: whether it is
 * compressed, and its length, big-endian. Messages arrive cut at any place.
 *
 * Invariant: what is held is never larger than what has arrived, whatever the length says,
 * and never larger than the limit. */

#define FRAMING_HEAD_SIZE 5

struct framing {
    uint8_t head[FRAMING_HEAD_SIZE];
    uint8_t head_size;
    bool delivered;        /* the message in the buffer was handed out */
    bool gzip;             /* compressed messages are delivered, to be given to gzip_decompress */
    uint32_t size;         /* of the message, when the head is complete */
    struct buffer message; /* a message of which the first part arrived earlier */
};

enum framing_event {
    FRAMING_MORE,       /* the input is used up */
    FRAMING_MESSAGE,    /* a message, borrowed until the next call */
    FRAMING_COMPRESSED, /* a compressed message, without `gzip` */
    FRAMING_TOO_LARGE,  /* framing->size says how large it would have been */
};

void framing_init(struct framing *framing, struct mem *mem, size_t size_max);
void framing_release(struct framing *framing);
/* Takes bytes from the front of `input`. After COMPRESSED or TOO_LARGE it is of no use any more. */
enum framing_event framing_next(struct framing *framing, struct bytes *input,
                                struct bytes *ret_message);
/* Is a message only half there? */
bool framing_partial(const struct framing *framing);
/* Is the message that was delivered last compressed? */
static inline bool framing_compressed(const struct framing *framing)
{
    return framing->head[0] != 0;
}
/* Appends the content of one or more gzip members. TOO_LARGE: it exceeds the buffer's limit.
 * INVALID: the input is damaged or truncated. */
enum status gzip_decompress(struct bytes input, struct buffer *out) MUST_CHECK;
/* Writes a head for an uncompressed message. */
void framing_head_store(uint8_t at[FRAMING_HEAD_SIZE], uint32_t size);

/* Writes `text` as grpc-message wants it: bytes outside of printable ASCII, and '%', as %XX.
 * Returns its length; cuts the text where `size` is too small. */
size_t percent_encode(const char *text, char *at, size_t size);
/* The value of a grpc-timeout header in nanoseconds; false if it is not one. */
bool grpc_timeout_parse(struct bytes text, uint64_t *ret_ns);

/* --- Protobuf ----------------------------------------------------------------------------------*/

/* Fields of an encoded protobuf message, one by one, read where they lie. */

enum wire {
    WIRE_VARINT = 0,
    WIRE_FIXED64 = 1,
    WIRE_BYTES = 2,
    WIRE_FIXED32 = 5,
};

struct field_seen {
    uint64_t number;
    enum wire wire;
    uint64_t value;
    struct bytes content;
};

/* False at the end, and for nonsense, which the reader remembers. */
bool field_next(struct reader *r, struct field_seen *ret);
/* NULL for bytes that are no such message, or that would unfold to far more than they are. */
void *message_unfold(struct arena *arena, const ProtobufCMessageDescriptor *descriptor,
                     struct bytes message);

/* --- JSON --------------------------------------------------------------------------------------*/

/* Messages as JSON, both ways, by protobuf's descriptors and in the manner of etcd's gateway:
 * fields have the names of the schema, numbers of 64 bits are text, bytes base64, enumerations
 * names, and what has its default is left out. */

/* Appends the encoded message that an object describes. Fields that are not known are passed over,
 * and names may be written in camel case. False: `error` says which field is wrong. */
bool json_to_message(const json_t *object, const ProtobufCMessageDescriptor *type,
                     struct buffer *out, struct text *error);
/* Appends the object that an encoded message is. False: it is malformed. */
bool message_to_json(struct bytes message, const ProtobufCMessageDescriptor *type,
                     struct buffer *out);
/* Appends a text with its quotes. */
void json_quoted(struct buffer *out, struct bytes text);

#endif
