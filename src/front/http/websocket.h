/* WebSocket framing (RFC 6455) for a server, without extensions. The reader turns data frames into
 * a byte stream and buffers nothing but one header and one control frame. */
#ifndef SYNOD_FRONT_HTTP_WEBSOCKET_H
#define SYNOD_FRONT_HTTP_WEBSOCKET_H

#include "base/base.h"

#define WEBSOCKET_HEADER_MAX 14
#define WEBSOCKET_CONTROL_MAX 125
#define WEBSOCKET_CLOSE_NORMAL 1000
#define WEBSOCKET_CLOSE_PROTOCOL_ERROR 1002
#define WEBSOCKET_CLOSE_INTERNAL_ERROR 1011

enum websocket_opcode {
    WEBSOCKET_CONTINUATION = 0,
    WEBSOCKET_TEXT = 1,
    WEBSOCKET_BINARY = 2,
    WEBSOCKET_CLOSE = 8,
    WEBSOCKET_PING = 9,
    WEBSOCKET_PONG = 10,
};

/* Starts zeroed. */
struct websocket_reader {
    uint8_t header[WEBSOCKET_HEADER_MAX];
    uint8_t header_size;
    bool in_payload;
    bool fragmented; /* the next data frame must be a continuation */
    uint64_t payload_size;
    uint64_t payload_read;
    uint8_t control[WEBSOCKET_CONTROL_MAX];
};

enum websocket_event {
    WEBSOCKET_EVENT_MORE, /* the input is used up */
    WEBSOCKET_EVENT_DATA, /* part of a text or binary message */
    WEBSOCKET_EVENT_PING,
    WEBSOCKET_EVENT_CLOSE,
    WEBSOCKET_EVENT_ERROR, /* a protocol violation; the reader must not be used again */
};

/* Takes bytes from the front of `input`. `ret_payload` is valid until the next call. Data is
 * unmasked into `scratch`, whose limit bounds the size of a part. */
enum websocket_event websocket_read(struct websocket_reader *reader, struct bytes *input,
                                    struct buffer *scratch, struct bytes *ret_payload);
/* Appends an unfragmented frame. */
void websocket_write(struct buffer *out, enum websocket_opcode opcode, struct bytes payload);

#endif
