/* Any page in a browser may post to wherever its reader can reach. Browsers, and nothing else, say
 * which page it is, and only this member's own dashboard is let in.
 *
 * That the origin is the host that was asked is not enough: a foreign page can have its own name
 * resolve to this member (DNS rebinding). So the name must be one that no stranger controls. */
#include "front/server/call.h"

#include <strings.h>

static bool is_advertised(const struct front_config *config, const char *host)
{
    struct net_address address;
    for (uint32_t i = 0; i < config->client_urls_count; i++) {
        if (net_address_parse(config->client_urls[i], &address) == NULL &&
            strcasecmp(address.host, host) == 0)
            return true;
    }
    return false;
}

bool gateway_origin_allowed(const struct front_socket *socket, const struct http_request *request)
{
    const struct front_config *config = &socket->io->front->config;
    char url[NET_HOST_MAX + 32];
    struct text text = text_of(url, sizeof url);
    struct net_address address;
    struct sockaddr_storage numeric;
    if (!request->from_page)
        return true;
    text_bytes(&text, request->origin);
    const char *host = strstr(url, "://");
    if (host == NULL || !bytes_equal(bytes_text(host + 3), request->host))
        return false;
    if (net_address_parse(url, &address) != NULL)
        text_add(&text, ":80"); /* a browser leaves out the usual port */
    if (text.truncated || net_address_parse(url, &address) != NULL)
        return false;
    for (size_t i = 0; i < config->hosts_count; i++) {
        if (strcasecmp(config->hosts[i], address.host) == 0)
            return true; /* with either scheme: a proxy may end TLS */
    }
    if (address.tls != (socket->stream.secure != NULL))
        return false;
    /* Over TLS the browser has found the name in this member's certificate. */
    return address.tls || net_address_numeric(&address, &numeric) ||
           is_advertised(config, address.host);
}
