/* Compares peer URLs after name resolution. Equal URLs never need the name service. */
#include "member/internal.h"

#include <strings.h>

#define ADVERTISED "initial-advertise-peer-urls"
/* In Kubernetes a pod's DNS record appears some seconds after the pod has started. */
#define RESOLVE_NS (30 * SECOND)
#define RETRY_MS 1000

bool address_parse(const char *url, struct net_address *ret_address, struct text *error)
{
    const char *problem = net_address_parse(url, ret_address);
    return problem == NULL || text_fail(error, "bad URL \"%s\": %s", url, problem);
}

enum url_match peer_address_match(const struct net_address *a, const struct net_address *b)
{
    struct sockaddr_storage found[2][NET_ADDRESSES_MAX] = {0};
    uint32_t counts[2];
    if (net_address_equal(a, b))
        return URLS_MATCH;
    if (a->tls != b->tls || a->port != b->port || a->local || b->local)
        return URLS_DIFFER;
    if (strcasecmp(a->host, b->host) == 0)
        return URLS_MATCH;
    if (net_address_resolve(a, found[0], &counts[0]) != 0 ||
        net_address_resolve(b, found[1], &counts[1]) != 0)
        return URLS_UNRESOLVED;
    for (uint32_t i = 0; i < counts[0]; i++)
        for (uint32_t j = 0; j < counts[1]; j++)
            if (bytes_equal(bytes_of(&found[0][i], sizeof **found),
                            bytes_of(&found[1][j], sizeof **found)))
                return URLS_MATCH;
    return URLS_DIFFER;
}

static enum url_match find(const char *url, struct string_list list)
{
    struct net_address wanted;
    struct net_address other;
    enum url_match best = URLS_DIFFER;
    for (size_t i = 0; i < list.count; i++) {
        if (strcmp(url, list.of[i]) == 0)
            return URLS_MATCH;
    }
    for (size_t i = 0; i < list.count && best != URLS_MATCH; i++) {
        if (net_address_parse(url, &wanted) != NULL ||
            net_address_parse(list.of[i], &other) != NULL)
            continue;
        enum url_match match = peer_address_match(&wanted, &other);
        best = match > best ? match : best;
    }
    return best;
}

/* Every URL of each list must be in the other. `ret_url` is the first that is not. */
static enum url_match compare(const struct string_list lists[2], const char **ret_url)
{
    for (size_t side = 0; side < 2; side++) {
        for (size_t i = 0; i < lists[side].count; i++) {
            *ret_url = lists[side].of[i];
            enum url_match match = find(*ret_url, lists[1 - side]);
            if (match != URLS_MATCH)
                return match;
        }
    }
    return URLS_MATCH;
}

bool peer_urls_check(struct string_list advertised, const struct identity_member *self,
                     struct local_member *m, struct text *error)
{
    const char *listed[IDENTITY_URLS_MAX];
    struct string_list lists[2] = {advertised, {listed, self->peer_urls_count}};
    struct net_address address;

    for (size_t i = 0; i < advertised.count; i++) {
        if (!address_parse(advertised.of[i], &address, error))
            return text_fail(error, " (" ADVERTISED ")");
    }
    for (uint32_t u = 0; u < self->peer_urls_count; u++)
        listed[u] = self->peer_urls[u];
    const char *url = "";
    uint64_t deadline = uv_hrtime() + RESOLVE_NS;
    enum url_match match = compare(lists, &url);
    if (match == URLS_UNRESOLVED && m != NULL)
        member_warn(m, "url", url,
                    "cannot compare --" ADVERTISED " with --initial-cluster until their host names "
                    "resolve; retrying for 30 s");
    while (match == URLS_UNRESOLVED && uv_hrtime() < deadline) {
        uv_sleep(RETRY_MS);
        match = compare(lists, &url);
    }
    if (m != NULL)
        (void)check_resource(m, match != URLS_UNRESOLVED);
    return match == URLS_MATCH ||
           text_fail(error,
                     "--initial-cluster and --" ADVERTISED
                     " must have the same URLs for %s, but %s is in only one of them%s",
                     self->name, url,
                     match == URLS_UNRESOLVED ? ", and a host name did not resolve in 30 s" : "");
}

static void add_spelling(struct spellings *spellings, const char *url)
{
    for (uint32_t i = 0; i < spellings->count; i++) {
        if (strcmp(spellings->urls[i], url) == 0)
            return;
    }
    if (spellings->count < SPELLINGS_MAX &&
        bytes_to_string(bytes_text(url), spellings->urls[spellings->count], IDENTITY_URL_MAX))
        spellings->count++;
}

static void add_resolved(struct spellings *spellings, const char *url)
{
    struct net_address address;
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    /* A name with several addresses may stand for other members too. */
    if (net_address_parse(url, &address) != NULL || address.local ||
        net_address_resolve(&address, found, &count) != 0 ||
        (count > 1 && (count > 2 || found[0].ss_family == found[1].ss_family)))
        return;
    for (uint32_t i = 0; i < count; i++) {
        char buffer[IDENTITY_URL_MAX];
        struct text resolved = text_of(buffer, sizeof buffer);
        (void)uv_ip_name((struct sockaddr *)&found[i], address.host, sizeof address.host);
        text_add(&resolved, address.tls ? "https://" : "http://");
        net_address_text(&address, &resolved);
        add_spelling(spellings, buffer);
    }
}

void peer_urls_spellings(struct string_list advertised, const struct identity_member *self,
                         struct spellings *ret_spellings)
{

    ret_spellings->count = 0;
    for (uint32_t u = 0; u < self->peer_urls_count; u++)
        add_spelling(ret_spellings, self->peer_urls[u]);
    for (size_t i = 0; i < advertised.count; i++)
        add_spelling(ret_spellings, advertised.of[i]);
    for (uint32_t i = 0, written = ret_spellings->count; i < written; i++)
        add_resolved(ret_spellings, ret_spellings->urls[i]);
}
