/* The pages that operators, probes and Prometheus read: health, version, metrics, the dashboard. */
#ifndef SYNOD_FRONT_PAGES_PAGES_H
#define SYNOD_FRONT_PAGES_PAGES_H

#include "front/http/router.h"

enum check {
    CHECK_DATA_CORRUPTION,
    CHECK_SERIALIZABLE_READ,
    CHECK_LINEARIZABLE_READ,
    CHECK_NON_LEARNER,
    CHECK_PEER_LINKS,
    CHECK_DISK,
    CHECKS,
};

/* The results of a health check. */
struct health_count {
    uint64_t good;
    uint64_t bad;
    bool holds; /* the last result */
};

struct http_pages {
    struct front *front;
    const struct error_texts *errors; /* of the front's API, for failed health checks */
    const char *api_version;          /* of etcd's API, for /version */
    uint64_t started_s;               /* Unix time */
    struct health_count health;
    struct health_count checks[2][CHECKS]; /* of /livez and of /readyz */
};

void http_pages_init(struct http_pages *pages, struct front *front, const char *api_version);
/* The owner of these routes is a struct http_pages. They match every request, so add them last. */
extern const struct http_route http_page_routes[];
/* The handler for OPTIONS. */
void http_options(struct call *call, const struct route_request *request);

/* The handler for /version. */
void http_version(struct call *call, const struct route_request *request);
/* Responds with the metrics that `write` appends, unless a browser fails the host check. */
void http_respond_metrics(struct call *call, const struct route_request *request,
                          void (*write)(struct http_pages *pages, struct buffer *out));
/* Appends the metrics of this process. */
void http_process_metrics(const struct http_pages *pages, struct buffer *out);

/* Appends the document that /status.json returns for this query. */
void http_status_write(const struct front *front, struct bytes query, struct buffer *out);

struct descriptors {
    uint64_t open;
    uint64_t most;
};

/* The file descriptors of this process. */
struct descriptors process_descriptors(void);

#endif
