/* Keeps web pages of other sites away from the routes that expose or change data.
 *
 * Any page can send requests to every address that its visitor can reach. An origin that equals the
 * Host header is not enough, because a page can make its own name resolve to this member (DNS
 * rebinding). So the name must be one that no attacker controls. */
#ifndef SYNOD_FRONT_HTTP_ORIGIN_H
#define SYNOD_FRONT_HTTP_ORIGIN_H

#include "front/http/router.h"

#define HTTP_BROWSER_REFUSAL                                                                       \
    "Synod refuses browser requests from other sites or under unknown host names. Open this "      \
    "server by its IP address, or add its host name to --host-whitelist.\n"

/* Was the page with this Origin served by the listener that got this Host, under a trusted name?
 * `secure`: the connection uses TLS. */
bool http_origin_allowed(const struct front_config *config, bool secure, struct bytes origin,
                         struct bytes host);
/* Applies that rule to a browser's request, with or without an Origin header. Other clients always
 * pass. Only the request's headers, and the configuration's client URLs and hosts, are read. */
bool http_browser_allowed(const struct front_config *config, bool secure,
                          const struct route_request *request);
/* The same for a call. False: it has failed with status 403 and HTTP_BROWSER_REFUSAL. */
bool http_admit_browser(struct call *call, const struct route_request *request);
/* Does the request's Origin name the host of a member's client or peer URL, or a whitelisted host?
 * The scheme and the port may be any. Core thread only. */
bool http_origin_in_cluster(const struct front *front, const struct route_request *request);

#endif
