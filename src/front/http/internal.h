/* The HTTP front's own shape, shared by its files. */
#ifndef SYNOD_FRONT_HTTP_INTERNAL_H
#define SYNOD_FRONT_HTTP_INTERNAL_H

#include "front/http/http.h"

enum check {
    CHECK_DATA_CORRUPTION,
    CHECK_SERIALIZABLE_READ,
    CHECK_LINEARIZABLE_READ,
    CHECK_NON_LEARNER,
    CHECKS,
};

/* How a check of health has gone. */
struct health_count {
    uint64_t good;
    uint64_t bad;
    bool holds; /* the last time */
};

struct http_front {
    struct http_front_config config;
    uint64_t started_s; /* since 1970 */
    struct health_count health;
    struct health_count checks[2][CHECKS]; /* of /livez, of /readyz */
};

/* health.c */
/* Is it a page of health whose answer must wait for a linearizable read? */
bool http_health_needs_read(struct http_front *front, const struct http_request *request);
/* Write /health; or /livez, /readyz or a part of them, and 404 for any other path. `read` is how
 * that read went, if there was one. Return the status. */
unsigned http_health_write(struct http_front *front, struct bytes query, enum status read,
                           struct buffer *out);
unsigned http_probe_write(struct http_front *front, const struct http_request *request,
                          enum status read, struct buffer *out);
/* How those pages were answered. */
void http_health_metrics(const struct http_front *front, struct buffer *out);

/* metrics.c */
void http_metrics_write(struct http_front *front, struct buffer *out);

#endif
