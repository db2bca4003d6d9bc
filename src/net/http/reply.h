/* An incremental parser for HTTP/1.x responses (RFC 9112). It does no I/O, and the result does not
 * depend on how the input is split. Its memory is bounded by `body_max` plus about 16 KiB.
 *
 * It accepts what the RFC allows a client to accept, such as bare line feeds and folded fields. If
 * the framing of a response is doubtful, the connection is not reused. */
#ifndef SYNOD_NET_HTTP_REPLY_H
#define SYNOD_NET_HTTP_REPLY_H

#include "base/base.h"

/* Bounds all input that is not body data: interim responses, header, chunk lines and trailers. Each
 * byte of the body allows 8 more, so chunks may be arbitrarily small. */
#define HTTP_REPLY_OVERHEAD_MAX ((size_t)256 * 1024)
#define HTTP_REPLY_FIELDS_MAX ((size_t)8 * 1024) /* of the header fields, if they are kept */

enum http_outcome {
    HTTP_OUTCOME_PENDING,
    HTTP_OUTCOME_OK, /* a complete response, with any status */
    HTTP_OUTCOME_MALFORMED,
    HTTP_OUTCOME_TOO_LARGE, /* the body exceeds `body_max` */
    /* These two are set by the client, not by the parser. */
    HTTP_OUTCOME_NO_REPLY,  /* no connection, or it failed before the response began */
    HTTP_OUTCOME_TRUNCATED, /* it failed later */
};

enum http_reply_part {
    HTTP_PART_STATUS_LINE,
    HTTP_PART_FIELDS,
    HTTP_PART_BODY, /* or the data of a chunk */
    HTTP_PART_CHUNK_SIZE,
    HTTP_PART_CHUNK_END,
    HTTP_PART_TRAILERS,
};

#define HTTP_REPLY_UNSIZED UINT64_MAX

struct http_reply;

struct http_reply_options {
    size_t body_max;
    /* Keep no header field but the Location of a redirect, and end successfully as soon as the body
     * has `body_max` bytes. */
    bool preview;
    bool head_request; /* the request's method was HEAD, so there is no body */
    /* Optional. Gets the body of a response with status 200, which is then neither kept nor bound
     * by `body_max`. `left` more bytes follow; it is HTTP_REPLY_UNSIZED without a Content-Length.
     */
    void (*on_body)(struct http_reply *reply, struct bytes piece, uint64_t left);
};

struct http_reply {
    enum http_outcome outcome;
    const char *problem;   /* for HTTP_OUTCOME_MALFORMED; static text */
    unsigned status;       /* 0 until the final header is complete; a bad body does not reset it */
    char status_text[129]; /* such as "200 OK"; a longer one is cut */
    struct buffer body;
    size_t received; /* bytes of input so far */
    bool keep_alive; /* after HTTP_OUTCOME_OK: the connection can carry another request */

    /* Private. */
    struct http_reply_options options;
    enum http_reply_part part;
    struct buffer fields; /* names and values, each written by buffer_sized */
    struct buffer line;
    bool line_ended; /* `line` is a field, and the next byte shows whether it is folded */
    uint64_t left;   /* of the body or the chunk */
    uint64_t passed; /* bytes that `on_body` got */
    struct http_reply_header {
        unsigned code; /* may be that of an interim response */
        bool http_1_0, close, keep_alive, sized, bad_size, encoded, chunked;
    } header;
};

void http_reply_init(struct http_reply *reply, struct mem *mem, struct http_reply_options options);
/* Also accepts a zeroed struct. */
void http_reply_release(struct http_reply *reply);
/* Parses more input. Returns true once `outcome` is no longer HTTP_OUTCOME_PENDING. */
bool http_reply_feed(struct http_reply *reply, struct bytes input);
/* Would an orderly close of the connection now complete the response? */
bool http_reply_ends_at_close(const struct http_reply *reply);
/* Finds the first header field with this name, in any case. Trailers are not kept. */
bool http_reply_field(const struct http_reply *reply, const char *name, struct bytes *ret_value);

#endif
