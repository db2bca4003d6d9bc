/* One pass over a complete head. Lines end in CR LF, names are tokens, nothing is folded, a body is
 * only noticed. See doc/decisions/0003-http1-parser.md for why it is written here. */
#include "front/http/parser.h"

static bool is_token(uint8_t c)
{
    if ((c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9'))
        return true;
    return c != 0 && strchr("!#$%&'*+-.^_`|~", c) != NULL;
}

static bool is_visible(uint8_t c)
{
    return c > 0x20 && c < 0x7f;
}

static bool is_field_content(uint8_t c)
{
    return c == '\t' || (c >= 0x20 && c != 0x7f);
}

static bool all(struct bytes bytes, bool (*is)(uint8_t c))
{
    for (size_t i = 0; i < bytes.size; i++) {
        if (!is(bytes.data[i]))
            return false;
    }
    return true;
}

static uint8_t lower(uint8_t c)
{
    return c >= 'A' && c <= 'Z' ? (uint8_t)(c + 32) : c;
}

static bool equal_ignoring_case(struct bytes bytes, const char *text)
{
    if (bytes.size != strlen(text))
        return false;
    for (size_t i = 0; i < bytes.size; i++) {
        if (lower(bytes.data[i]) != (uint8_t)text[i])
            return false;
    }
    return true;
}

/* Takes up to the first `c`, which is dropped; false if there is none. */
static bool take_until(struct bytes *input, uint8_t c, struct bytes *ret)
{
    const uint8_t *at = input->size > 0 ? memchr(input->data, c, input->size) : NULL;
    if (at == NULL)
        return false;
    size_t size = (size_t)(at - input->data);
    *ret = bytes_of(input->data, size);
    *input = bytes_of(at + 1, input->size - size - 1);
    return true;
}

static bool take_line(struct bytes *input, struct bytes *ret)
{
    if (!take_until(input, '\n', ret) || ret->size == 0 || ret->data[ret->size - 1] != '\r')
        return false;
    ret->size--;
    return true;
}

static enum http_parsed parse_version(struct bytes version, struct http_request *request)
{
    if (bytes_equal(version, bytes_text("HTTP/1.1")))
        request->keep_alive = true;
    else if (bytes_equal(version, bytes_text("HTTP/1.0")))
        request->keep_alive = false;
    else
        return HTTP_PARSED_VERSION;
    return HTTP_PARSED_REQUEST;
}

static enum http_parsed parse_request_line(struct bytes line, struct http_request *request)
{
    struct bytes target;
    if (!take_until(&line, ' ', &request->method) || !take_until(&line, ' ', &target) ||
        request->method.size == 0 || !all(request->method, is_token) || target.size == 0 ||
        target.data[0] != '/' || !all(target, is_visible))
        return HTTP_PARSED_BAD;
    request->query = BYTES_EMPTY;
    struct bytes rest = target;
    if (take_until(&rest, '?', &request->path))
        request->query = rest;
    else
        request->path = target;
    return parse_version(line, request);
}

static struct bytes trim(struct bytes bytes)
{
    while (bytes.size > 0 && (bytes.data[0] == ' ' || bytes.data[0] == '\t'))
        bytes = bytes_of(bytes.data + 1, bytes.size - 1);
    while (bytes.size > 0 &&
           (bytes.data[bytes.size - 1] == ' ' || bytes.data[bytes.size - 1] == '\t'))
        bytes.size--;
    return bytes;
}

/* A decimal number, or a hexadecimal one; false if it is none, or has no end. */
static bool parse_size(struct bytes text, unsigned base, uint64_t *ret_size)
{
    static const char digits[] = "0123456789abcdef";
    uint64_t size = 0;
    for (size_t i = 0; i < text.size; i++) {
        const char *digit = strchr(digits, lower(text.data[i]));
        if (digit == NULL || *digit == '\0' || digit - digits >= (int)base || size >> 56 != 0)
            return false;
        size = size * base + (uint64_t)(digit - digits);
    }
    *ret_size = size;
    return text.size > 0;
}

/* Of two lengths, or a length and chunks, a proxy may have believed the other. */
static bool parse_length(struct bytes value, struct http_request *request, unsigned *lengths)
{
    bool number = parse_size(value, 10, &request->body_size);
    request->has_body |= request->body_size > 0;
    return number && ++*lengths == 1;
}

static bool parse_field(struct bytes line, struct http_request *request, unsigned *hosts,
                        unsigned *lengths)
{
    struct bytes name;
    if (!take_until(&line, ':', &name) || name.size == 0 || !all(name, is_token) ||
        !all(line, is_field_content))
        return false;
    struct bytes value = trim(line);
    if (equal_ignoring_case(name, "host")) {
        ++*hosts;
        request->host = value;
    } else if (equal_ignoring_case(name, "transfer-encoding")) {
        request->has_body = request->chunked = true;
        return ++*lengths == 1 && equal_ignoring_case(value, "chunked");
    } else if (equal_ignoring_case(name, "content-length"))
        return parse_length(value, request, lengths);
    else if (equal_ignoring_case(name, "authorization"))
        request->authorization = value;
    else if (equal_ignoring_case(name, "expect"))
        request->waits = equal_ignoring_case(value, "100-continue");
    else if (equal_ignoring_case(name, "origin")) {
        request->from_page = true;
        request->origin = value;
    } else if (equal_ignoring_case(name, "connection") && equal_ignoring_case(value, "close"))
        request->keep_alive = false;
    else if (equal_ignoring_case(name, "connection") && equal_ignoring_case(value, "keep-alive"))
        request->keep_alive = true;
    return true;
}

static enum http_parsed parse_head(struct bytes head, struct http_request *request)
{
    struct bytes line;
    unsigned hosts = 0;
    unsigned lengths = 0;
    if (!take_line(&head, &line))
        return HTTP_PARSED_BAD;
    enum http_parsed parsed = parse_request_line(line, request);
    if (parsed != HTTP_PARSED_REQUEST)
        return parsed;
    bool modern = request->keep_alive;
    while (take_line(&head, &line) && line.size > 0) {
        if (!parse_field(line, request, &hosts, &lengths))
            return HTTP_PARSED_BAD;
    }
    if (line.size > 0 || head.size > 0)
        return HTTP_PARSED_BAD; /* a line that ends in a bare LF */
    return hosts == 1 || (hosts == 0 && !modern) ? HTTP_PARSED_REQUEST : HTTP_PARSED_BAD;
}

enum http_parsed http_parse(struct bytes input, struct http_request *ret_request, size_t *ret_used)
{
    size_t searched = input.size < HTTP_HEAD_MAX ? input.size : HTTP_HEAD_MAX;
    const uint8_t *end = searched > 0 ? memmem(input.data, searched, "\r\n\r\n", 4) : NULL;
    if (end == NULL)
        return input.size >= HTTP_HEAD_MAX ? HTTP_PARSED_TOO_LARGE : HTTP_PARSED_MORE;
    *ret_request = (struct http_request){.has_body = false};
    *ret_used = (size_t)(end - input.data) + 4;
    return parse_head(bytes_of(input.data, *ret_used), ret_request);
}

/* One chunk, or the last, which is empty and may have fields behind it: those do not count. */
static enum http_parsed parse_chunk(struct bytes *input, struct bytes *ret_chunk)
{
    struct bytes line;
    struct bytes size_text;
    uint64_t size;
    struct bytes rest = *input;
    if (!take_until(&rest, '\n', &line))
        return input->size > HTTP_HEAD_MAX ? HTTP_PARSED_BAD : HTTP_PARSED_MORE;
    if (line.size == 0 || line.data[line.size - 1] != '\r')
        return HTTP_PARSED_BAD;
    line.size--;
    if (!take_until(&line, ';', &size_text))
        size_text = line;
    if (!parse_size(trim(size_text), 16, &size))
        return HTTP_PARSED_BAD;
    if (size > 0 && rest.size < size + 2)
        return HTTP_PARSED_MORE;
    *ret_chunk = bytes_of(rest.data, (size_t)size);
    rest = bytes_of(rest.data + size, rest.size - (size_t)size);
    do { /* behind a chunk there is an empty line; behind the last one it ends the fields */
        if (!take_until(&rest, '\n', &line))
            return input->size - size > HTTP_HEAD_MAX ? HTTP_PARSED_BAD : HTTP_PARSED_MORE;
    } while (size == 0 && !bytes_equal(line, bytes_text("\r")));
    *input = rest;
    return bytes_equal(line, bytes_text("\r")) ? HTTP_PARSED_REQUEST : HTTP_PARSED_BAD;
}

enum http_parsed http_parse_body(struct bytes input, const struct http_request *request,
                                 struct buffer *room, struct bytes *ret_body, size_t *used)
{
    struct bytes rest = bytes_of(input.data + *used, input.size - *used);
    struct bytes chunk;
    if (!request->chunked) {
        if (input.size < request->body_size)
            return HTTP_PARSED_MORE;
        *used = (size_t)request->body_size;
        *ret_body = bytes_of(input.data, *used);
        return HTTP_PARSED_REQUEST;
    }
    do {
        enum http_parsed parsed = parse_chunk(&rest, &chunk);
        *used = input.size - rest.size;
        if (parsed != HTTP_PARSED_REQUEST)
            return parsed;
        buffer_append(room, chunk);
    } while (chunk.size > 0);
    *ret_body = buffer_bytes(room);
    return HTTP_PARSED_REQUEST;
}

/* Takes parameters up to the next one of this name; false if there is none. */
static bool query_next(struct bytes *query, const char *name, struct bytes *ret_value)
{
    while (query->size > 0) {
        if (!take_until(query, '&', ret_value)) {
            *ret_value = *query;
            query->size = 0;
        }
        struct bytes key;
        if (!take_until(ret_value, '=', &key)) {
            key = *ret_value;
            *ret_value = BYTES_EMPTY;
        }
        if (bytes_equal(key, bytes_text(name)))
            return true;
    }
    return false;
}

bool http_query_has(struct bytes query, const char *name, const char *value)
{
    struct bytes found;
    while (query_next(&query, name, &found)) {
        if (value == NULL || bytes_equal(found, bytes_text(value)))
            return true;
    }
    return false;
}

bool http_query_number(struct bytes query, const char *name, int64_t *ret_number)
{
    struct bytes text;
    uint64_t size;
    if (!query_next(&query, name, &text) || text.size == 0)
        return false;
    bool negative = text.data[0] == '-';
    if (!parse_size(bytes_of(text.data + negative, text.size - negative), 10, &size))
        return false;
    *ret_number = negative ? -(int64_t)size : (int64_t)size;
    return true;
}
