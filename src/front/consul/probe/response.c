/* Parses the response to a probe. The server's parser (front/http/parser.h) does not fit: it needs
 * whole headers and chunks in memory, and rejects sloppy syntax that Consul accepts. */
#include "front/consul/probe/response.h"

#include <ctype.h>

#define NOT_HTTP "the response is not HTTP/1.x"

/* A problem in the body only ends it. */
static void give_up(struct probe_response *response, const char *problem)
{
    response->problem = response->status == 0 ? problem : NULL;
    response->part = RESPONSE_DONE;
}

static struct bytes trim(struct bytes text)
{
    while (text.size > 0 && isspace(text.data[0]))
        text = bytes_from(text, 1);
    while (text.size > 0 && isspace(text.data[text.size - 1]))
        text.size--;
    return text;
}

static bool parse_number(struct bytes text, unsigned base, uint64_t *ret_number)
{
    struct reader r = reader_of(text);
    *ret_number = read_digits(&r, base, INT64_MAX);
    return reader_done(&r);
}

static void take_status_line(struct probe_response *response, struct bytes line)
{
    struct bytes version = bytes_cut(&line, ' ');
    struct bytes text = trim(line);
    struct bytes rest = text;
    struct bytes digits = bytes_cut(&rest, ' ');
    uint64_t code;
    if (!bytes_begin(version, bytes_text("HTTP/1.")) || digits.size != 3 ||
        !parse_number(digits, 10, &code) || code < 100) {
        give_up(response, NOT_HTTP);
        return;
    }
    response->status_text_size = bytes_copy(response->status_text, text).size;
    response->code = (unsigned)code;
    response->chunked = false;
    response->left = UINT64_MAX; /* until the connection closes */
    response->part = RESPONSE_HEADER;
}

static void end_header(struct probe_response *response)
{
    unsigned code = response->code;
    if (code < 200 && code != 101) {
        response->part = RESPONSE_STATUS_LINE;
        return;
    }
    response->status = code;
    if (response->to_head || code == 101 || code == 204 || code == 304)
        response->part = RESPONSE_DONE;
    else if (response->chunked)
        response->part = RESPONSE_CHUNK_SIZE;
    else
        response->part = response->left > 0 ? RESPONSE_BODY : RESPONSE_DONE;
}

static void take_field(struct probe_response *response, struct bytes line)
{
    struct bytes name = bytes_cut(&line, ':');
    if (consul_same_name(name, bytes_text("transfer-encoding")))
        response->chunked = consul_same_name(trim(line), bytes_text("chunked"));
    else if (consul_same_name(name, bytes_text("content-length")) &&
             !parse_number(trim(line), 10, &response->left))
        give_up(response, "the response has an invalid Content-Length");
}

static void take_line(struct probe_response *response, struct bytes line)
{
    if (response->part == RESPONSE_STATUS_LINE) {
        take_status_line(response, line);
    } else if (response->part == RESPONSE_CHUNK_SIZE) {
        bool more = parse_number(trim(bytes_cut(&line, ';')), 16, &response->left);
        response->part = more && response->left > 0 ? RESPONSE_BODY : RESPONSE_DONE;
    } else if (response->part == RESPONSE_CHUNK_END) {
        response->part = trim(line).size == 0 ? RESPONSE_CHUNK_SIZE : RESPONSE_DONE;
    } else if (line.size == 0 || bytes_is(line, "\r")) {
        end_header(response);
    } else {
        take_field(response, line);
    }
}

static void feed_line(struct probe_response *response, struct bytes *input)
{
    size_t before = input->size;
    struct bytes piece = bytes_cut(input, '\n');
    bool complete = piece.size < before;
    piece = bytes_take(&piece, PROBE_LINE_MAX - response->line_size);
    response->line_size += bytes_copy(response->line + response->line_size, piece).size;
    struct bytes line = bytes_of(response->line, response->line_size);
    if (complete) {
        response->line_size = 0;
        take_line(response, line);
    } else if (response->part == RESPONSE_STATUS_LINE &&
               !bytes_begin(bytes_text("HTTP/1."), bytes_take(&line, strlen("HTTP/1.")))) {
        give_up(response, NOT_HTTP); /* another protocol may never send a line break */
    }
}

static void feed_body(struct probe_response *response, struct bytes *input)
{
    size_t space = sizeof response->body - response->body_size;
    struct bytes piece = bytes_take(input, (size_t)min_u64(response->left, space));
    response->body_size += bytes_copy(response->body + response->body_size, piece).size;
    response->left -= piece.size;
    if (piece.size == space)
        response->part = RESPONSE_DONE;
    else if (response->left == 0)
        response->part = response->chunked ? RESPONSE_CHUNK_END : RESPONSE_DONE;
}

bool probe_response_feed(struct probe_response *response, struct bytes input)
{
    input = bytes_take(&input, PROBE_RESPONSE_MAX - response->total);
    response->total += input.size;
    while (input.size > 0 && response->part != RESPONSE_DONE) {
        if (response->part == RESPONSE_BODY)
            feed_body(response, &input);
        else
            feed_line(response, &input);
    }
    if (response->part != RESPONSE_DONE && response->total == PROBE_RESPONSE_MAX)
        give_up(response, "the response's header exceeds 256 KiB");
    return response->part == RESPONSE_DONE;
}
