/* Any bytes are a response or are refused, and it does not matter where they are split. */
#include "front/http/parser.h"
#include "world/real.h"

/* Parses the body as a client does that first has `split` bytes of it, and then all. */
static enum http_parsed parse_body(struct bytes input, const struct http_response_head *response,
                                   size_t split, uint64_t *ret_hash)
{
    struct buffer chunks;
    struct bytes body = BYTES_EMPTY;
    size_t used = 0;
    buffer_init(&chunks, mem_system(), input.size + 1);
    enum http_parsed parsed =
        http_parse_body(bytes_of(input.data, split), &response->framing, &chunks, &body, &used);
    if (parsed == HTTP_PARSED_MORE)
        parsed = http_parse_body(input, &response->framing, &chunks, &body, &used);
    ensure(used <= input.size && body.size <= used && !chunks.failed);
    *ret_hash = hash_bytes(0, body);
    buffer_release(&chunks);
    return parsed;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct http_response_head response;
    struct http_response_head partial;
    struct bytes value;
    size_t used;
    size_t ignored;
    uint64_t whole;
    uint64_t pieces;
    if (http_parse_response(bytes_of(data, size), &response, &used) != HTTP_PARSED_REQUEST)
        return 0;
    ensure(used <= size && response.status >= 200 && response.status <= 599);
    ensure(!response.until_close || !response.framing.keep_alive);
    ensure(http_parse_response(bytes_of(data, size % used), &partial, &ignored) ==
           HTTP_PARSED_MORE);
    if (http_response_field(&response, "x-consul-index", &value))
        ensure(value.size < used);
    struct bytes rest = bytes_of(data + used, size - used);
    if (parse_body(rest, &response, rest.size, &whole) == HTTP_PARSED_REQUEST &&
        rest.size <= HTTP_HEAD_MAX)
        ensure(parse_body(rest, &response, rest.size / 2, &pieces) == HTTP_PARSED_REQUEST &&
               pieces == whole);
    return 0;
}
