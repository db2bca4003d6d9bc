/* An incremental parser for the HTTP/1.x response to a probe. It keeps the status and the start of
 * the body, in constant memory. The connection is never reused, so it can be lenient. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_RESPONSE_H
#define SYNOD_FRONT_CONSUL_PROBE_RESPONSE_H

#include "service/consul/local/consul.h"

#define PROBE_RESPONSE_MAX ((size_t)256 * 1024) /* bytes read, including interim responses */
#define PROBE_LINE_MAX 128u                     /* the rest of a longer line is ignored */

enum probe_response_part {
    RESPONSE_STATUS_LINE,
    RESPONSE_HEADER,
    RESPONSE_BODY, /* or the data of a chunk */
    RESPONSE_CHUNK_SIZE,
    RESPONSE_CHUNK_END,
    RESPONSE_DONE,
};

/* Starts zeroed, apart from `to_head`. */
struct probe_response {
    bool to_head; /* the request's method was HEAD */

    unsigned status;     /* 0 until the header of the final response is complete */
    const char *problem; /* why there will be no status; or NULL */
    size_t status_text_size;
    size_t body_size;
    uint8_t status_text[PROBE_LINE_MAX]; /* such as "200 OK" */
    uint8_t body[CONSUL_OUTPUT_MAX];

    enum probe_response_part part;
    unsigned code; /* of the response that is being read, which may be an interim one */
    bool chunked;
    uint64_t left; /* of the body or the chunk */
    size_t total;
    size_t line_size;
    uint8_t line[PROBE_LINE_MAX];
};

/* Returns true when no more input is needed. Then either `status` or `problem` is set. As in
 * Consul, a malformed or incomplete body does not invalidate the status. */
bool probe_response_feed(struct probe_response *response, struct bytes input);

#endif
