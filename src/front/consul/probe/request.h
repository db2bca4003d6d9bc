/* The request of an HTTP probe, and the name of a probe in a check's output. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_REQUEST_H
#define SYNOD_FRONT_CONSUL_PROBE_REQUEST_H

#include "front/consul/target.h"

/* Fits every valid definition. Escaping can triple the URL, and separators can double the headers.
 */
#define PROBE_REQUEST_MAX (8 * CONSUL_TEXT_MAX)
#define PROBE_LABEL_MAX 1024u

/* The definition's method and headers were validated when it was registered. */
void probe_request_write(const struct consul_definition *definition,
                         const struct consul_target *target, struct buffer *out);
/* Appends "HTTP GET URL", with the password hidden, or "TCP connect HOST:PORT". */
void probe_label(const struct consul_definition *definition, const struct consul_target *target,
                 struct text *text);

#endif
