/* The HTTP front's own shape, shared by its files. */
#ifndef SYNOD_FRONT_HTTP_INTERNAL_H
#define SYNOD_FRONT_HTTP_INTERNAL_H

#include "front/http/http.h"
#include "front/http/parser.h"

#define HEALTH_CHECKS 4

/* How a check of health has gone. */
struct health_count {
    uint64_t good;
    uint64_t bad;
    bool holds; /* the last time */
};

struct http_front {
    struct http_front_config config;
    double started_s; /* since 1970 */
    struct health_count health;
    struct health_count checks[2][HEALTH_CHECKS]; /* of /livez, of /readyz */
};

struct http_session {
    struct http_front *front;
    void *owner;
    void (*on_output)(void *owner);
    struct buffer input;
    struct buffer output;
    struct request request;   /* the linearizable read that a page waits for */
    struct http_request head; /* of the request that waits; borrows from `input` */
    size_t head_size;
    struct buffer body; /* what has come of it, if it comes in chunks, */
    size_t body_used;   /* out of so much of the input */
    bool waiting;
    bool ended;
    bool told;    /* to go on, and send its body */
    bool looping; /* what is answered now goes on by itself */
    bool piecewise;
    size_t held; /* of the input, and counted */
};

struct http_answer {
    unsigned status;
    const char *type;
    struct bytes body;
};

void http_answer(struct http_session *session, const struct http_answer *answer);
/* With further header fields, each ended by CR LF. */
void http_answer_with(struct http_session *session, const struct http_answer *answer,
                      const char *fields);
/* To the request for /, and for /status.json. */
void http_dashboard_answer(struct http_session *session);
void http_status_answer(struct http_session *session);

/* --- Health pages -----------------------------------------------------------------------------*/

/* Whether the path is one of /health, /livez, /readyz and their parts. */
bool http_health_is(struct bytes path);
/* Must the answer wait for a linearizable read? */
bool http_health_needs_read(struct http_front *front, const struct http_request *request);
/* `read` is how the linearizable read went, if there was one. */
void http_health_answer(struct http_session *session, const struct http_request *request,
                        enum status read);

/* --- Metrics ----------------------------------------------------------------------------------*/

void http_stream_metrics(struct replica *replica, struct buffer *out);
/* Appends all metrics in Prometheus' text form. */
void http_metrics_write(struct http_front *front, struct buffer *out);
/* Parts of them: how the health pages were answered, and what the process takes of its machine. */
void http_health_metrics(const struct http_front *front, struct buffer *out);
void http_process_metrics(const struct http_front *front, struct buffer *out);

#endif
