/* One pass over a complete head. Lines end in CR LF, names are tokens, nothing is folded, a body is
 * only noticed. See src/front/http/README.md for why it is written here. */
#include "front/http/parser.h"

#include <strings.h>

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

static bool equal_ignoring_case(struct bytes bytes, const char *text)
{
    return bytes.size == strlen(text) &&
           strncasecmp((const char *)bytes.data, text, bytes.size) == 0;
}

/* Takes up to the first `c`, which is dropped; false if there is none, and all was taken. */
static bool take_until(struct bytes *input, char c, struct bytes *ret)
{
    size_t before = input->size;
    *ret = bytes_cut(input, c);
    return ret->size < before;
}

static bool take_line(struct bytes *input, struct bytes *ret)
{
    if (!take_until(input, '\n', ret) || ret->size == 0 || ret->data[ret->size - 1] != '\r')
        return false;
    ret->size--;
    return true;
}

/* A client that takes the member for a proxy sends a whole URL: returns its path and query. */
static struct bytes without_authority(struct bytes target)
{
    struct reader r = reader_of(target);
    if (!read_if(&r, "http://") && !read_if(&r, "https://"))
        return target;
    target = read_rest(&r);
    while (target.size > 0 && target.data[0] != '/' && target.data[0] != '?')
        target = bytes_from(target, 1);
    return target.size > 0 ? target : bytes_text("/");
}

bool http_request_target(struct http_request *request, struct bytes method, struct bytes target)
{
    if (method.size == 0 || !all(method, is_token) || target.size == 0 || !all(target, is_visible))
        return false;
    bool whole_server = bytes_is(method, "OPTIONS") && bytes_is(target, "*");
    target = without_authority(target);
    request->method = method;
    request->path = bytes_cut(&target, '?');
    request->query = target;
    return whole_server || bytes_begin(request->path, bytes_text("/"));
}

static enum http_parsed parse_request_line(struct bytes line, struct http_request *request)
{
    struct bytes method;
    struct bytes target;
    if (!take_until(&line, ' ', &method) || !take_until(&line, ' ', &target) ||
        !http_request_target(request, method, target))
        return HTTP_PARSED_BAD;
    request->keep_alive = bytes_is(line, "HTTP/1.1");
    request->http_1_0 = bytes_is(line, "HTTP/1.0");
    return request->keep_alive || request->http_1_0 ? HTTP_PARSED_REQUEST : HTTP_PARSED_VERSION;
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
    struct reader r = reader_of(text);
    *ret_size = read_digits(&r, base, INT64_MAX);
    return reader_done(&r);
}

static bool list_has(struct bytes list, const char *item)
{
    while (list.size > 0) {
        if (equal_ignoring_case(trim(bytes_cut(&list, ',')), item))
            return true;
    }
    return false;
}

static void parse_cookies(struct bytes cookies, struct http_request *request)
{
    while (cookies.size > 0 && request->cookie_token.size == 0) {
        struct bytes value = trim(bytes_cut(&cookies, ';'));
        if (!bytes_is(bytes_cut(&value, '='), "token"))
            continue;
        bool quoted = value.size >= 2 && value.data[0] == '"' && value.data[value.size - 1] == '"';
        request->cookie_token = quoted ? bytes_of(value.data + 1, value.size - 2) : value;
    }
}

void http_request_field(struct http_request *request, struct bytes name, struct bytes value)
{
    if (equal_ignoring_case(name, "host")) {
        request->host = value;
    } else if (equal_ignoring_case(name, "origin")) {
        request->from_page = true;
        request->origin = value;
    } else if (equal_ignoring_case(name, "authorization") ||
               equal_ignoring_case(name, "grpc-metadata-authorization")) {
        request->authorization = value;
    } else if (equal_ignoring_case(name, "grpc-metadata-token")) {
        request->token = value;
    } else if (equal_ignoring_case(name, "grpc-metadata-hasleader")) {
        request->requires_leader = bytes_is(value, "true");
    } else if (equal_ignoring_case(name, "grpc-timeout")) {
        request->timeout = value;
    }
}

/* A browser cannot add fields to a WebSocket handshake, so there the token may also be a cookie, or
 * follow the subprotocol "Bearer". */
struct bytes http_request_token(const struct http_request *request)
{
    struct reader protocol = reader_of(request->websocket_protocol);
    if (request->websocket && request->cookie_token.size > 0)
        return request->cookie_token;
    if (request->websocket && read_if(&protocol, "Bearer,"))
        return trim(read_rest(&protocol));
    return request->token.size > 0 ? request->token : request->authorization;
}

/* What the fields of a head add up to. */
struct field_counts {
    unsigned hosts;
    unsigned lengths;
    bool upgrade; /* Connection lists it */
};

static void parse_connection_field(struct bytes name, struct bytes value,
                                   struct http_request *request, struct field_counts *counts)
{
    if (equal_ignoring_case(name, "connection")) {
        request->keep_alive =
            !list_has(value, "close") && (request->keep_alive || list_has(value, "keep-alive"));
        counts->upgrade |= list_has(value, "upgrade");
    } else if (equal_ignoring_case(name, "expect")) {
        request->waits = equal_ignoring_case(value, "100-continue");
    } else if (equal_ignoring_case(name, "upgrade")) {
        request->websocket |= list_has(value, "websocket"); /* others, such as h2c, are ignored */
    } else if (equal_ignoring_case(name, "sec-websocket-version")) {
        request->websocket_13 = list_has(value, "13");
    } else if (equal_ignoring_case(name, "sec-websocket-key")) {
        request->websocket_key = value.size <= HTTP_WEBSOCKET_KEY_MAX ? value : BYTES_EMPTY;
    } else if (equal_ignoring_case(name, "sec-websocket-protocol")) {
        request->websocket_protocol = value;
    } else if (equal_ignoring_case(name, "cookie")) {
        parse_cookies(value, request);
    }
}

/* Of two lengths, or a length and chunks, a proxy may have believed the other. */
static bool parse_field(struct bytes line, struct http_request *request,
                        struct field_counts *counts)
{
    struct bytes name;
    if (!take_until(&line, ':', &name) || name.size == 0 || !all(name, is_token) ||
        !all(line, is_field_content))
        return false;
    struct bytes value = trim(line);
    if (equal_ignoring_case(name, "transfer-encoding")) {
        request->chunked = true;
        return ++counts->lengths == 1 && equal_ignoring_case(value, "chunked");
    }
    if (equal_ignoring_case(name, "content-length"))
        return ++counts->lengths == 1 && parse_size(value, 10, &request->body_size);
    counts->hosts += equal_ignoring_case(name, "host");
    parse_connection_field(name, value, request, counts);
    http_request_field(request, name, value);
    return true;
}

/* The lines after the first, up to and including the empty one. */
static bool parse_fields(struct bytes fields, struct http_request *request,
                         struct field_counts *counts)
{
    struct bytes line;
    request->fields = fields;
    while (take_line(&fields, &line) && line.size > 0) {
        if (!parse_field(line, request, counts))
            return false;
    }
    request->has_body = request->chunked || request->body_size > 0;
    return line.size == 0 && fields.size == 0; /* otherwise a line ends in a bare LF */
}

static enum http_parsed parse_head(struct bytes head, struct http_request *request)
{
    struct bytes line;
    struct field_counts counts = {0};
    if (!take_line(&head, &line))
        return HTTP_PARSED_BAD;
    enum http_parsed parsed = parse_request_line(line, request);
    if (parsed != HTTP_PARSED_REQUEST)
        return parsed;
    if (!parse_fields(head, request, &counts))
        return HTTP_PARSED_BAD;
    request->websocket &= counts.upgrade && !request->has_body && bytes_is(request->method, "GET");
    return counts.hosts == 1 || (counts.hosts == 0 && request->http_1_0) ? HTTP_PARSED_REQUEST
                                                                         : HTTP_PARSED_BAD;
}

static enum http_parsed find_head(struct bytes input, size_t *ret_size)
{
    size_t searched = input.size < HTTP_HEAD_MAX ? input.size : HTTP_HEAD_MAX;
    const uint8_t *end = searched > 0 ? memmem(input.data, searched, "\r\n\r\n", 4) : NULL;
    if (end == NULL)
        return input.size >= HTTP_HEAD_MAX ? HTTP_PARSED_TOO_LARGE : HTTP_PARSED_MORE;
    *ret_size = (size_t)(end - input.data) + 4;
    return HTTP_PARSED_REQUEST;
}

enum http_parsed http_parse(struct bytes input, struct http_request *ret_request, size_t *ret_used)
{
    enum http_parsed parsed = find_head(input, ret_used);
    if (parsed != HTTP_PARSED_REQUEST)
        return parsed;
    *ret_request = (struct http_request){.has_body = false};
    return parse_head(bytes_of(input.data, *ret_used), ret_request);
}

enum http_parsed http_parse_response(struct bytes input, struct http_response_head *ret_response,
                                     size_t *ret_used)
{
    struct bytes protocol = bytes_text("HTTP/1.");
    if (!bytes_begin(input, protocol) && !bytes_begin(protocol, input))
        return HTTP_PARSED_BAD; /* another protocol may never send an empty line */
    enum http_parsed parsed = find_head(input, ret_used);
    if (parsed != HTTP_PARSED_REQUEST)
        return parsed;
    struct bytes head = bytes_of(input.data, *ret_used);
    struct bytes line;
    struct field_counts counts = {0};
    uint64_t status;
    if (!take_line(&head, &line))
        return HTTP_PARSED_BAD;
    struct bytes version = bytes_cut(&line, ' ');
    struct http_request framing = {.keep_alive = bytes_is(version, "HTTP/1.1"),
                                   .http_1_0 = bytes_is(version, "HTTP/1.0")};
    if (!framing.keep_alive && !framing.http_1_0)
        return HTTP_PARSED_VERSION;
    if (!parse_size(bytes_cut(&line, ' '), 10, &status) || status < 200 || status > 599 ||
        !parse_fields(head, &framing, &counts))
        return HTTP_PARSED_BAD;
    bool until_close = counts.lengths == 0 && status != 204 && status != 304;
    framing.keep_alive &= !until_close;
    *ret_response = (struct http_response_head){(unsigned)status, until_close, framing};
    return HTTP_PARSED_REQUEST;
}

bool http_response_field(const struct http_response_head *response, const char *name,
                         struct bytes *ret_value)
{
    struct bytes fields = response->framing.fields;
    struct bytes line;
    while (take_line(&fields, &line) && line.size > 0) {
        if (equal_ignoring_case(bytes_cut(&line, ':'), name)) {
            *ret_value = trim(line);
            return true;
        }
    }
    return false;
}

/* One chunk, or the last, which is empty and may have fields behind it: those do not count. */
static enum http_parsed parse_chunk(struct bytes *input, struct bytes *ret_chunk)
{
    struct bytes line;
    uint64_t size;
    struct bytes rest = *input;
    if (!take_until(&rest, '\n', &line))
        return input->size > HTTP_HEAD_MAX ? HTTP_PARSED_BAD : HTTP_PARSED_MORE;
    if (line.size == 0 || line.data[line.size - 1] != '\r')
        return HTTP_PARSED_BAD;
    line.size--;
    if (!parse_size(trim(bytes_cut(&line, ';')), 16, &size))
        return HTTP_PARSED_BAD;
    if (size > 0 && rest.size < size + 2)
        return HTTP_PARSED_MORE;
    *ret_chunk = bytes_take(&rest, (size_t)size);
    do { /* behind a chunk there is an empty line; behind the last one it ends the fields */
        if (!take_until(&rest, '\n', &line))
            return input->size - size > HTTP_HEAD_MAX ? HTTP_PARSED_BAD : HTTP_PARSED_MORE;
    } while (size == 0 && !bytes_is(line, "\r"));
    *input = rest;
    return bytes_is(line, "\r") ? HTTP_PARSED_REQUEST : HTTP_PARSED_BAD;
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

void http_request_headers(const struct http_request *request, struct buffer *out)
{
    struct bytes fields = request->fields;
    struct bytes line;
    while (take_line(&fields, &line) && line.size > 0) {
        buffer_sized(out, bytes_cut(&line, ':'));
        buffer_sized(out, trim(line));
    }
}

bool http_query_next(struct bytes *query, const char *name, struct bytes *ret_value)
{
    while (query->size > 0) {
        *ret_value = bytes_cut(query, '&');
        if (bytes_is(bytes_cut(ret_value, '='), name))
            return true;
    }
    return false;
}

bool http_query_has(struct bytes query, const char *name, const char *value)
{
    struct bytes found;
    while (http_query_next(&query, name, &found)) {
        if (value == NULL || bytes_is(found, value))
            return true;
    }
    return false;
}

bool http_query_number(struct bytes query, const char *name, int64_t *ret_number)
{
    struct bytes text;
    uint64_t size;
    if (!http_query_next(&query, name, &text) || text.size == 0)
        return false;
    bool negative = text.data[0] == '-';
    if (!parse_size(bytes_of(text.data + negative, text.size - negative), 10, &size))
        return false;
    *ret_number = negative ? -(int64_t)size : (int64_t)size;
    return true;
}
