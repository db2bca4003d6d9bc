/* The HTTP/1.x response parser: a state machine that collects one line at a time, and copies body
 * data in bulk. */
#include "net/http/reply.h"

#include "net/http/syntax.h"

#define NOT_HTTP "the response is not HTTP/1.x"
#define BAD_CHUNK "the response has a malformed chunk"
#define PREVIEW_LINE_MAX 256 /* enough for the status line and the framing fields */
#define UNTIL_CLOSE UINT64_MAX

void http_reply_init(struct http_reply *reply, struct mem *mem, struct http_reply_options options)
{
    *reply = (struct http_reply){.options = options};
    buffer_init(&reply->body, mem, options.body_max);
    buffer_init(&reply->fields, mem, HTTP_REPLY_FIELDS_MAX);
    buffer_init(&reply->line, mem, options.preview ? PREVIEW_LINE_MAX : HTTP_REPLY_FIELDS_MAX + 8);
}

void http_reply_release(struct http_reply *reply)
{
    buffer_release(&reply->body);
    buffer_release(&reply->fields);
    buffer_release(&reply->line);
}

static void require(struct http_reply *reply, bool valid, const char *problem)
{
    if (valid)
        return;
    reply->outcome = HTTP_OUTCOME_MALFORMED;
    reply->problem = problem;
}

/* --- The header ------------------------------------------------------------------------------- */

static void take_status_line(struct http_reply *reply, struct bytes line)
{
    struct bytes version = bytes_cut(&line, ' ');
    struct bytes rest = http_trim(line);
    uint64_t code = 0;
    (void)bytes_to_string(rest, reply->status_text, sizeof reply->status_text);
    struct bytes digits = bytes_cut(&rest, ' ');
    require(reply,
            bytes_begin(version, bytes_text("HTTP/1.")) && digits.size == 3 &&
                http_parse_size(digits, 10, &code) && code >= 100,
            NOT_HTTP);
    reply->header =
        (struct http_reply_header){(unsigned)code, .http_1_0 = bytes_is(version, "HTTP/1.0")};
    reply->part = HTTP_PART_FIELDS;
    buffer_clear(&reply->fields);
    if (reply->options.preview && code / 100 == 3)
        reply->line.limit = HTTP_REPLY_FIELDS_MAX - 8; /* for Location, which then fits `fields` */
}

/* A length may be repeated, in a list or in several fields, but only with the same value. */
static void take_length(struct http_reply *reply, struct bytes list)
{
    do {
        uint64_t size;
        reply->header.bad_size |= !http_parse_size(http_trim(bytes_cut(&list, ',')), 10, &size) ||
                                  (reply->header.sized && size != reply->left);
        reply->header.sized = true;
        reply->left = size;
    } while (list.size > 0);
}

static void take_field(struct http_reply *reply, struct bytes line)
{
    struct bytes name = bytes_cut(&line, ':');
    struct bytes value = http_trim(line);
    bool first_location = reply->header.code / 100 == 3 && http_token_is(name, "location") &&
                          reply->fields.size == 0 && !reply->line.failed;
    if (!reply->options.preview || first_location) {
        buffer_sized(&reply->fields, name);
        buffer_sized(&reply->fields, value);
        require(reply, !reply->fields.failed, "the response's header exceeds 8 KiB");
    }
    if (http_token_is(name, "content-length")) {
        take_length(reply, value);
    } else if (http_token_is(name, "transfer-encoding")) {
        reply->header.encoded = true;
        while (value.size > 0) /* the last coding decides */
            reply->header.chunked = http_token_is(http_trim(bytes_cut(&value, ',')), "chunked");
    } else if (http_token_is(name, "connection")) {
        reply->header.close |= http_list_has(value, "close");
        reply->header.keep_alive |= http_list_has(value, "keep-alive");
    }
}

/* Decides how the body is framed, in the order of RFC 9112, section 6.3. */
static void end_header(struct http_reply *reply)
{
    const struct http_reply_header *header = &reply->header;
    unsigned code = header->code;
    if (code < 200 && code != 101) {
        reply->part = HTTP_PART_STATUS_LINE; /* an interim response */
        return;
    }
    if (reply->options.head_request || code == 101 || code == 204 || code == 304) {
        reply->left = 0;
    } else if (header->encoded || !header->sized) {
        reply->left = UNTIL_CLOSE;
    } else if (header->bad_size) {
        require(reply, false, "the response has an invalid Content-Length");
        return;
    }
    bool doubtful = code == 101 || (header->encoded && (header->sized || header->http_1_0));
    reply->keep_alive = !doubtful && !header->close && (!header->http_1_0 || header->keep_alive);
    reply->status = code;
    reply->part = header->chunked ? HTTP_PART_CHUNK_SIZE : HTTP_PART_BODY;
    if (reply->left == 0)
        reply->outcome = HTTP_OUTCOME_OK;
}

/* --- Lines and data --------------------------------------------------------------------------- */

static void take_line(struct http_reply *reply)
{
    struct bytes line = buffer_bytes(&reply->line);
    bool empty = http_trim(line).size == 0;
    if (reply->line.failed) /* it was cut, so its end must not pass for a number or a token */
        reply->line.data[line.size - 1] = '?';
    if (reply->part == HTTP_PART_STATUS_LINE) {
        take_status_line(reply, line);
    } else if (reply->part == HTTP_PART_FIELDS && !empty) {
        take_field(reply, line);
    } else if (reply->part == HTTP_PART_FIELDS) {
        end_header(reply);
    } else if (reply->part == HTTP_PART_CHUNK_SIZE) {
        require(reply, http_parse_size(http_trim(bytes_cut(&line, ';')), 16, &reply->left),
                BAD_CHUNK);
        reply->part = reply->left > 0 ? HTTP_PART_BODY : HTTP_PART_TRAILERS;
    } else if (reply->part == HTTP_PART_CHUNK_END) {
        require(reply, empty, BAD_CHUNK);
        reply->part = HTTP_PART_CHUNK_SIZE;
    } else if (empty) {
        reply->outcome = HTTP_OUTCOME_OK;
    }
    buffer_clear(&reply->line);
}

/* CR, NUL and the line break of a folded field each become a space. */
static void feed_line(struct http_reply *reply, uint8_t c)
{
    bool folded = reply->line_ended && (c == ' ' || c == '\t');
    if (reply->line_ended && !folded)
        take_line(reply);
    reply->line_ended = false;
    if (reply->outcome != HTTP_OUTCOME_PENDING)
        return;
    if (c != '\n')
        buffer_u8(&reply->line, folded || c == '\r' || c == '\0' ? ' ' : c);
    else if (reply->part == HTTP_PART_FIELDS && http_trim(buffer_bytes(&reply->line)).size > 0)
        reply->line_ended = true;
    else
        take_line(reply);
    /* Another protocol may never send a line break. */
    if (reply->part == HTTP_PART_STATUS_LINE && reply->line.size <= strlen("HTTP/1."))
        require(reply, bytes_begin(bytes_text("HTTP/1."), buffer_bytes(&reply->line)), NOT_HTTP);
    if (reply->outcome == HTTP_OUTCOME_PENDING)
        require(reply,
                reply->received < HTTP_REPLY_OVERHEAD_MAX + 9 * (reply->body.size + reply->passed),
                "the response's header exceeds 256 KiB");
}

static void feed_body(struct http_reply *reply, struct bytes *input)
{
    bool passes = reply->options.on_body != NULL && reply->status == 200;
    size_t space = passes ? SIZE_MAX : reply->body.limit - reply->body.size;
    bool sized = reply->left != UNTIL_CLOSE;
    if (!reply->options.preview && (sized ? reply->left : input->size) > space) {
        reply->outcome = HTTP_OUTCOME_TOO_LARGE;
        return;
    }
    struct bytes piece = bytes_take(input, (size_t)min_u64(reply->left, space));
    reply->received += piece.size;
    reply->left -= sized ? piece.size : 0;
    if (!passes) {
        buffer_append(&reply->body, piece);
    } else if (piece.size > 0) {
        reply->passed += piece.size;
        reply->options.on_body(reply, piece,
                               sized && !reply->header.chunked ? reply->left : HTTP_REPLY_UNSIZED);
    }
    if (reply->left == 0 && !reply->header.chunked) {
        reply->outcome = HTTP_OUTCOME_OK;
    } else if (reply->options.preview && piece.size == space) {
        reply->outcome = HTTP_OUTCOME_OK;
        reply->keep_alive = false; /* the rest of the body is unread */
    } else if (reply->left == 0) {
        reply->part = HTTP_PART_CHUNK_END;
    }
}

bool http_reply_feed(struct http_reply *reply, struct bytes input)
{
    while (input.size > 0 && reply->outcome == HTTP_OUTCOME_PENDING) {
        if (reply->part != HTTP_PART_BODY) {
            reply->received++;
            feed_line(reply, bytes_take(&input, 1).data[0]);
        }
        /* Also without input, so that a length above the limit fails at once. */
        if (reply->part == HTTP_PART_BODY && reply->outcome == HTTP_OUTCOME_PENDING)
            feed_body(reply, &input);
    }
    /* Bytes after the response answer no request. */
    reply->keep_alive &= input.size == 0 && !http_reply_ends_at_close(reply);
    return reply->outcome != HTTP_OUTCOME_PENDING;
}

bool http_reply_ends_at_close(const struct http_reply *reply)
{
    return reply->part == HTTP_PART_BODY && reply->left == UNTIL_CLOSE;
}

bool http_reply_field(const struct http_reply *reply, const char *name, struct bytes *ret_value)
{
    return http_fields_find(buffer_bytes(&reply->fields), name, ret_value);
}
