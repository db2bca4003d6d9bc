/* Derives the next request of an HTTP probe from a redirect, as Go's HTTP client does. */
#ifndef SYNOD_FRONT_CONSUL_PROBE_REDIRECT_H
#define SYNOD_FRONT_CONSUL_PROBE_REDIRECT_H

#include "front/consul/target.h"

#define PROBE_REQUESTS_MAX 10u

/* Does the check follow a response with this status? */
bool redirect_is_followed(const struct consul_definition *definition, unsigned status);
/* Turns a definition with a valid URL into that of the next request. Its URL is written to the
 * empty buffer `url`. Returns NULL, or what is wrong with the location. */
const char *redirect_follow(struct consul_definition *definition, unsigned status,
                            struct bytes location, struct buffer *url);

#endif
