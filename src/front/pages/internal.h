/* Declarations shared by pages.c, health.c and metrics.c, which serve the monitoring endpoints. */
#ifndef SYNOD_FRONT_PAGES_INTERNAL_H
#define SYNOD_FRONT_PAGES_INTERNAL_H

#include "front/pages/pages.h"
#include "monitor/monitor.h"

#define PAGE_BYTES_MAX ((size_t)2 * 1024 * 1024)

/* Responds with `body`, and releases it. */
void http_respond_page(struct call *call, struct http_response response, struct buffer *body);

/* health.c: the handlers of /health, and of /livez and /readyz with their checks. */
void http_health(struct call *call, const struct route_request *request);
void http_probe(struct call *call, const struct route_request *request);
void http_health_metrics(const struct http_pages *pages, struct buffer *out);

/* metrics.c */
void http_metrics_write(struct http_pages *pages, struct buffer *out);

#endif
