/* The guard against web pages of other sites (origin.h). */
#include "front/http/origin.h"

#include <strings.h>

#define ORIGIN_MAX (NET_HOST_MAX + 32)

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

static bool is_whitelisted(const struct front_config *config, const char *host)
{
    for (size_t i = 0; i < config->hosts_count; i++) {
        if (strcasecmp(config->hosts[i], host) == 0)
            return true;
    }
    return false;
}

/* The URL is `prefix` followed by `rest`. */
static bool parse_origin(const char *prefix, struct bytes rest, struct net_address *ret_address)
{
    char url[ORIGIN_MAX];
    struct text text = text_of(url, sizeof url);
    text_add(&text, prefix);
    text_bytes(&text, rest);
    if (net_address_parse(url, ret_address) != NULL)
        text_add(&text, ":80"); /* a browser leaves out the usual port */
    return !text.truncated && net_address_parse(url, ret_address) == NULL && !ret_address->local;
}

bool http_origin_allowed(const struct front_config *config, bool secure, struct bytes origin,
                         struct bytes host)
{
    struct net_address address;
    struct sockaddr_storage numeric;
    if (!parse_origin("", origin, &address) ||
        !bytes_equal(bytes_from(origin, strlen(address.tls ? "https://" : "http://")), host))
        return false;
    if (is_whitelisted(config, address.host))
        return true; /* with either scheme: a proxy may terminate TLS */
    if (address.tls != secure)
        return false;
    /* Over TLS the browser has found the name in this member's certificate. */
    return address.tls || net_address_numeric(&address, &numeric) ||
           is_advertised(config, address.host);
}

static bool is_loopback(const struct net_address *address)
{
    struct sockaddr_storage numeric;
    return net_address_numeric(address, &numeric) &&
           (strncmp(address->host, "127.", 4) == 0 || strcmp(address->host, "::1") == 0 ||
            strcmp(address->host, "localhost") == 0);
}

static bool has_host(const struct bytes *urls, uint32_t count, const char *host)
{
    struct net_address address;
    for (uint32_t i = 0; i < count; i++) {
        if (parse_origin("", urls[i], &address) && strcasecmp(address.host, host) == 0)
            return true;
    }
    return false;
}

static bool is_member_host(const struct front *front, const char *host)
{
    struct arena arena;
    uint32_t count;
    bool found = false;
    arena_init(&arena, front->mem);
    const struct command_member *members = replica_members(front->replica, &arena, &count);
    for (uint32_t i = 0; i < count && !found; i++)
        found = has_host(members[i].client_urls, members[i].client_urls_count, host) ||
                has_host(members[i].peer_urls, members[i].peer_urls_count, host);
    arena_release(&arena);
    return found;
}

bool http_origin_in_cluster(const struct front *front, const struct route_request *request)
{
    struct bytes value;
    struct net_address page;
    struct net_address target;
    if (!http_header_value(request, "Origin", &value) || !parse_origin("", value, &page))
        return false;
    if (is_whitelisted(&front->config, page.host))
        return true;
    /* A loopback address means the browser's machine, whichever member advertises it. */
    if (is_loopback(&page))
        return http_header_value(request, "Host", &value) &&
               parse_origin("http://", value, &target) && is_loopback(&target);
    return front->replica != NULL && is_member_host(front, page.host);
}

/* "Mozilla/" would also match PowerShell and some monitoring programs. */
static bool names_browser_engine(const struct route_request *request)
{
    struct bytes agent;
    (void)http_header_value(request, "User-Agent", &agent);
    while (agent.size > 0) {
        struct bytes product = bytes_cut(&agent, ' ');
        if (bytes_begin(product, bytes_text("AppleWebKit/")) ||
            bytes_begin(product, bytes_text("Gecko/")))
            return true;
    }
    return false;
}

/* Go's client sends a Referer when it follows a redirect of Consul's API, which serves no pages. */
static bool refers_to_page(const struct route_request *request)
{
    struct bytes url;
    if (!http_header_value(request, "Referer", &url))
        return false;
    for (unsigned slashes = 0; slashes < 3; slashes++)
        (void)bytes_cut(&url, '/');
    return !bytes_begin(url, bytes_text("v1/"));
}

/* Node's fetch sends "Accept-Language: *". */
static bool resembles_browser(const struct route_request *request)
{
    struct bytes value;
    return names_browser_engine(request) || refers_to_page(request) ||
           (http_header_value(request, "Accept-Language", &value) && !bytes_is(value, "*"));
}

/* A GET has no Origin unless a script of another origin wants its response. Sec-Fetch-Site is sent
 * only to TLS and loopback URLs, so a rebound page's GET has only weaker signs. */
bool http_browser_allowed(const struct front_config *config, bool secure,
                          const struct route_request *request)
{
    struct bytes host;
    struct bytes value;
    (void)http_header_value(request, "Host", &host);
    if (http_header_value(request, "Origin", &value))
        return http_origin_allowed(config, secure, value, host);
    if (!http_header_value(request, "Sec-Fetch-Site", &value)) {
        if (!resembles_browser(request))
            return true;
    } else if (!bytes_is(value, "same-origin") && !bytes_is(value, "none")) {
        (void)http_header_value(request, "Sec-Fetch-Dest", &value);
        if (!bytes_is(value, "document")) /* another site may link here, but not embed */
            return false;
    }
    char url[ORIGIN_MAX];
    struct text origin = text_of(url, sizeof url);
    text_add(&origin, secure ? "https://" : "http://");
    text_bytes(&origin, host);
    return http_origin_allowed(config, secure, bytes_text(url), host);
}

bool http_admit_browser(struct call *call, const struct route_request *request)
{
    bool allowed =
        http_browser_allowed(&call->front->config, call->stream.session->secure, request);
    if (!allowed)
        http_respond_text(call, 403, HTTP_BROWSER_REFUSAL);
    return allowed;
}
