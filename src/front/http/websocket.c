/* WebSocket frames (RFC 6455) for the JSON gateway: an incremental reader that validates and
 * unmasks a client's frames in constant memory, and a writer. */
#include "front/http/websocket.h"

#define FINAL 0x80
#define RESERVED 0x70
#define OPCODE 0x0f
#define CONTROL 0x08
#define MASKED 0x80
#define LENGTH 0x7f
#define LENGTH_16 126
#define LENGTH_64 127
#define MASK_SIZE 4

/* The size of the header, as far as its first bytes tell. */
static size_t header_size(const struct websocket_reader *reader)
{
    if (reader->header_size < 2 || !(reader->header[1] & MASKED))
        return 2;
    unsigned length = reader->header[1] & LENGTH;
    return 2 + MASK_SIZE + (length == LENGTH_64 ? 8U : length == LENGTH_16 ? 2U : 0U);
}

/* Interprets a complete header. False: it violates the protocol. */
static bool begin_frame(struct websocket_reader *reader)
{
    const uint8_t *header = reader->header;
    unsigned opcode = header[0] & OPCODE;
    bool final = (header[0] & FINAL) != 0;
    if ((header[0] & RESERVED) != 0 || !(header[1] & MASKED))
        return false;
    reader->payload_size = (header[1] & LENGTH) < LENGTH_16 ? header[1] & LENGTH : 0;
    for (size_t i = 2; i + MASK_SIZE < reader->header_size; i++)
        reader->payload_size = reader->payload_size << 8 | header[i];
    reader->payload_read = 0;
    reader->in_payload = true;
    if (opcode & CONTROL)
        return opcode <= WEBSOCKET_PONG && final && reader->payload_size <= WEBSOCKET_CONTROL_MAX;
    bool in_order = reader->fragmented == (opcode == WEBSOCKET_CONTINUATION);
    reader->fragmented = !final;
    return in_order && opcode <= WEBSOCKET_BINARY && reader->payload_size <= INT64_MAX;
}

static void unmask(struct websocket_reader *reader, struct bytes masked, uint8_t *into)
{
    const uint8_t *mask = reader->header + reader->header_size - MASK_SIZE;
    for (size_t i = 0; i < masked.size; i++)
        into[i] = masked.data[i] ^ mask[(reader->payload_read + i) % MASK_SIZE];
    reader->payload_read += masked.size;
}

/* The body of a Close frame is empty, or a status code that may be sent and a reason in UTF-8. */
static bool is_valid_close(struct bytes body)
{
    unsigned code = body.size >= 2 ? (unsigned)body.data[0] << 8 | body.data[1] : 0;
    struct bytes reason = bytes_from(body, 2);
    while (reason.size > 0 && utf8_size(reason) > 0)
        reason = bytes_from(reason, utf8_size(reason));
    bool defined = (code >= 1000 && code <= 1003) || (code >= 1007 && code <= 1014);
    return body.size == 0 || (reason.size == 0 && (defined || (code >= 3000 && code <= 4999)));
}

static enum websocket_event read_payload(struct websocket_reader *reader, struct bytes *input,
                                         struct buffer *scratch, struct bytes *ret_payload)
{
    unsigned opcode = reader->header[0] & OPCODE;
    size_t size = (size_t)min_u64(reader->payload_size - reader->payload_read, input->size);
    buffer_clear(scratch);
    if (opcode & CONTROL) {
        unmask(reader, bytes_take(input, size), reader->control + reader->payload_read);
    } else if (size > 0) {
        size = (size_t)min_u64(size, scratch->limit);
        unmask(reader, bytes_take(input, size), buffer_extend(scratch, size));
    }
    if (reader->payload_read == reader->payload_size) {
        reader->in_payload = false;
        reader->header_size = 0;
    }
    if (!(opcode & CONTROL)) {
        *ret_payload = buffer_bytes(scratch);
        return size > 0 ? WEBSOCKET_EVENT_DATA : WEBSOCKET_EVENT_MORE;
    }
    if (reader->in_payload || opcode == WEBSOCKET_PONG)
        return WEBSOCKET_EVENT_MORE;
    *ret_payload = bytes_of(reader->control, (size_t)reader->payload_size);
    if (opcode == WEBSOCKET_CLOSE && !is_valid_close(*ret_payload))
        return WEBSOCKET_EVENT_ERROR;
    return opcode == WEBSOCKET_PING ? WEBSOCKET_EVENT_PING : WEBSOCKET_EVENT_CLOSE;
}

enum websocket_event websocket_read(struct websocket_reader *reader, struct bytes *input,
                                    struct buffer *scratch, struct bytes *ret_payload)
{
    enum websocket_event event = WEBSOCKET_EVENT_MORE;
    while (event == WEBSOCKET_EVENT_MORE && input->size > 0) {
        if (!reader->in_payload) {
            reader->header[reader->header_size++] = bytes_take(input, 1).data[0];
            if (reader->header_size < header_size(reader))
                continue;
            if (!begin_frame(reader))
                return WEBSOCKET_EVENT_ERROR;
        }
        event = read_payload(reader, input, scratch, ret_payload);
    }
    return event;
}

void websocket_write(struct buffer *out, enum websocket_opcode opcode, struct bytes payload)
{
    unsigned extra = payload.size > UINT16_MAX ? 8 : payload.size >= LENGTH_16 ? 2 : 0;
    buffer_u8(out, (uint8_t)(FINAL | opcode));
    buffer_u8(out, extra == 8 ? LENGTH_64 : extra == 2 ? LENGTH_16 : (uint8_t)payload.size);
    while (extra-- > 0)
        buffer_u8(out, (uint8_t)((uint64_t)payload.size >> 8 * extra));
    buffer_append(out, payload);
}
