/* The request of an HTTP probe, and the name of a probe in a check's output. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_REQUEST_H
#define SYNOD_FRONT_CONSUL_PROBE_REQUEST_H

#include "front/consul/target.h"
#include "net/http/client.h"

/* Fits the header fields of every valid definition. Separators can double their size. */
#define PROBE_FIELDS_MAX (8 * CONSUL_TEXT_MAX)
#define PROBE_LABEL_MAX 1024u

/* Writes the header fields to `fields`, which needs an allocator. The result borrows from all three
 * arguments. The definition's method and headers were validated when it was registered. */
struct http_client_request probe_request(const struct consul_definition *definition,
                                         const struct consul_target *target, struct buffer *fields);
/* Appends "HTTP GET URL", with the password hidden, "TCP connect HOST:PORT" or "gRPC check TARGET".
 */
void probe_label(const struct consul_definition *definition, const struct consul_target *target,
                 struct text *text);

#endif
