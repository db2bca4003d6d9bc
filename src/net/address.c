/* Parses, compares, prints and resolves network addresses (address.h). Only net_address_resolve
 * uses the name service. */
#include "net/address.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <strings.h>
#include <sys/un.h>
#include <unistd.h>

static const struct scheme {
    const char *text;
    bool local;
    bool tls;
} schemes[] = {
    {"http://", false, false}, {"https://", false, true}, {"unix://", true, false},
    {"unixs://", true, true},  {"unix:", true, false}, /* only with an absolute path */
    {"unixs:", true, true},
};

static const char *parse_path(const char *path, struct net_address *address)
{
    size_t size = strlen(path);
    if (size == 0 || size >= sizeof((struct sockaddr_un *)0)->sun_path)
        return "it must contain a socket path of at most 107 characters, as in "
               "unix:///run/synod.sock";
    memcpy(address->host, path, size + 1);
    return NULL;
}

/* An IPv4-mapped address becomes IPv4, and the "%25" before a zone (RFC 6874) becomes "%". */
static void normalize_ipv6(char host[NET_HOST_MAX])
{
    struct in6_addr number;
    char *zone = strstr(host, "%25");
    if (zone != NULL && zone[3] != '\0')
        memmove(zone + 1, zone + 3, strlen(zone + 3) + 1);
    if (inet_pton(AF_INET6, host, &number) == 1 && IN6_IS_ADDR_V4MAPPED(&number))
        (void)inet_ntop(AF_INET, &number.s6_addr[12], host, NET_HOST_MAX);
}

static const char *parse_host(const char *host, struct net_address *address)
{
    bool bracket = host[0] == '[';
    const char *end = bracket ? strchr(host, ']') : strchr(host, ':');
    const char *colon = end == NULL ? NULL : end + bracket;
    char *rest = NULL;
    host += bracket;
    if (colon == NULL || *colon != ':' || colon[1] < '0' || colon[1] > '9')
        return "it must include a port, as in http://127.0.0.1:2379";
    long port = strtol(colon + 1, &rest, 10);
    if (port > UINT16_MAX)
        return "the port must be at most 65535";
    if (*rest != '\0')
        return "unexpected text after the port";
    if (end == host)
        return "it must include a host, as in http://127.0.0.1:2379";
    if (end - host >= NET_HOST_MAX)
        return "the host name exceeds the DNS limit of 253 characters";
    memcpy(address->host, host, (size_t)(end - host));
    if (bracket)
        normalize_ipv6(address->host);
    address->port = (uint16_t)port;
    return NULL;
}

const char *net_address_parse(const char *url, struct net_address *ret_address)
{
    memset(ret_address, 0, sizeof *ret_address);
    for (size_t i = 0; i < COUNT_OF(schemes); i++) {
        size_t size = strlen(schemes[i].text);
        if (strncasecmp(url, schemes[i].text, size) != 0 ||
            (url[size - 1] == ':' && url[size] != '/'))
            continue;
        struct net_address address = {.local = schemes[i].local, .tls = schemes[i].tls};
        const char *problem =
            address.local ? parse_path(url + size, &address) : parse_host(url + size, &address);
        if (problem == NULL)
            *ret_address = address;
        return problem;
    }
    return "it must begin with http://, https://, unix:// or unixs://";
}

const char *net_address_parse_as(const char *url, const char *scheme,
                                 struct net_address *ret_address)
{
    char buffer[2 * NET_HOST_MAX];
    struct text http = text_of(buffer, sizeof buffer);
    bool named = strncasecmp(url, scheme, strlen(scheme)) == 0;
    const char *rest = named ? url + strlen(scheme) : url;
    const char *slashes = strstr(rest, "://");
    text_add(&http, named ? "http" : "");
    if (slashes != NULL && slashes[3] == ':' && strncasecmp(url, "unix", 4) != 0) {
        text_print(&http, "%.*s://0.0.0.0", (int)(slashes - rest), rest);
        rest = slashes + 3;
    }
    text_add(&http, rest);
    return net_address_parse(http.truncated ? url : buffer, ret_address);
}

bool net_address_equal(const struct net_address *a, const struct net_address *b)
{
    return a->port == b->port && a->local == b->local && a->tls == b->tls &&
           strcmp(a->host, b->host) == 0;
}

void net_address_text(const struct net_address *address, struct text *text)
{
    bool bracket = !address->local && strchr(address->host, ':') != NULL;
    text_print(text, "%s%s%s", bracket ? "[" : "", address->host, bracket ? "]" : "");
    if (address->local)
        return;
    text_add(text, ":");
    text_u64(text, address->port);
}

/* A zone is the name of an interface, or its number. */
static uint32_t zone_index(const char *zone)
{
    uint32_t index = if_nametoindex(zone);
    return index != 0 ? index : (uint32_t)strtoul(zone, NULL, 10);
}

bool net_address_numeric(const struct net_address *address, struct sockaddr_storage *ret)
{
    /* RFC 6761 fixes the meaning of localhost, and a minimal system may have no /etc/hosts. */
    const char *host = strcmp(address->host, "localhost") == 0 ? "127.0.0.1" : address->host;
    memset(ret, 0, sizeof *ret);
    if (address->local) {
        struct sockaddr_un *at = (struct sockaddr_un *)ret;
        at->sun_family = AF_UNIX;
        memcpy(at->sun_path, address->host, strlen(address->host) + 1);
        return true;
    }
    struct sockaddr_in *four = (struct sockaddr_in *)ret;
    *four = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = htons(address->port)};
    if (inet_pton(AF_INET, host, &four->sin_addr) == 1)
        return true;
    char number[NET_HOST_MAX] = "";
    size_t size = strcspn(host, "%"); /* an interface may follow */
    struct sockaddr_in6 *six = (struct sockaddr_in6 *)ret;
    *six = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = htons(address->port)};
    six->sin6_scope_id = host[size] == '%' ? zone_index(host + size + 1) : 0;
    return inet_pton(AF_INET6, memcpy(number, host, size), &six->sin6_addr) == 1;
}

static bool is_wildcard(const struct sockaddr_storage *at)
{
    if (at->ss_family == AF_INET6)
        return IN6_IS_ADDR_UNSPECIFIED(&((const struct sockaddr_in6 *)at)->sin6_addr);
    return at->ss_family == AF_INET &&
           ((const struct sockaddr_in *)at)->sin_addr.s_addr == htonl(INADDR_ANY);
}

bool net_address_same_socket(const struct net_address *a, const struct net_address *b)
{
    struct sockaddr_storage at[2];
    if (a->local != b->local || a->port != b->port || (a->port == 0 && !a->local))
        return false;
    if (!net_address_numeric(a, &at[0]) || !net_address_numeric(b, &at[1]))
        return strcasecmp(a->host, b->host) == 0;
    return (is_wildcard(&at[0]) && is_wildcard(&at[1])) ||
           bytes_equal(bytes_of(&at[0], sizeof *at), bytes_of(&at[1], sizeof *at));
}

bool net_address_takes_ipv6(const struct net_address *address, const struct net_address *other)
{
    struct sockaddr_storage at;
    return other->port != 0 && other->port == address->port && net_address_numeric(other, &at) &&
           at.ss_family == AF_INET6 && !is_wildcard(&at);
}

/* libuv clears IPV6_V6ONLY, so net.ipv6.bindv6only does not matter. Where IPv6 is only disabled by
 * sysctl, [::] can still be bound, and accepts IPv4. */
void net_address_dual_stack(struct sockaddr_storage *at)
{
    struct sockaddr_in *four = (struct sockaddr_in *)at;
    struct sockaddr_in6 *six = (struct sockaddr_in6 *)at;
    if (!is_wildcard(at))
        return;
    in_port_t port = at->ss_family == AF_INET ? four->sin_port : six->sin6_port;
    int probe = socket(AF_INET6, SOCK_STREAM | SOCK_CLOEXEC, 0);
    memset(at, 0, sizeof *at);
    if (probe < 0) {
        *four = (struct sockaddr_in){.sin_family = AF_INET, .sin_port = port};
        return;
    }
    (void)close(probe);
    *six = (struct sockaddr_in6){.sin6_family = AF_INET6, .sin6_port = port};
}

static uint32_t collect_family(const struct addrinfo *found, int family, uint16_t port,
                               struct sockaddr_storage ret_addresses[static NET_ADDRESSES_MAX])
{
    uint32_t count = 0;
    for (; found != NULL && count < NET_ADDRESSES_MAX; found = found->ai_next) {
        struct sockaddr_storage address;
        memset(&address, 0, sizeof address);
        if (found->ai_addrlen > sizeof address || found->ai_addr->sa_family != family)
            continue;
        memcpy(&address, found->ai_addr, found->ai_addrlen);
        if (family == AF_INET)
            ((struct sockaddr_in *)&address)->sin_port = htons(port);
        else
            ((struct sockaddr_in6 *)&address)->sin6_port = htons(port);
        bool known = false;
        for (uint32_t i = 0; i < count; i++)
            known |= memcmp(&ret_addresses[i], &address, sizeof address) == 0;
        if (!known)
            ret_addresses[count++] = address;
    }
    return count;
}

uint32_t net_address_collect(const struct addrinfo *found, uint16_t port,
                             struct sockaddr_storage *ret_addresses)
{
    struct sockaddr_storage of[2][NET_ADDRESSES_MAX];
    bool six_first = found != NULL && found->ai_addr->sa_family == AF_INET6;
    const uint32_t counts[2] = {collect_family(found, six_first ? AF_INET6 : AF_INET, port, of[0]),
                                collect_family(found, six_first ? AF_INET : AF_INET6, port, of[1])};
    uint32_t count = 0;
    for (uint32_t i = 0; i < 2 * NET_ADDRESSES_MAX && count < NET_ADDRESSES_MAX; i++) {
        if (i / 2 < counts[i % 2])
            ret_addresses[count++] = of[i % 2][i / 2];
    }
    return count;
}

int net_address_resolve(const struct net_address *address, struct sockaddr_storage *ret_addresses,
                        uint32_t *ret_count)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM, .ai_family = AF_UNSPEC};
    struct addrinfo *found = NULL;
    *ret_count = 1;
    if (net_address_numeric(address, &ret_addresses[0]))
        return 0;
    *ret_count = 0;
    int error = getaddrinfo(address->host, NULL, &hints, &found);
    if (error != 0)
        return error;
    *ret_count = net_address_collect(found, address->port, ret_addresses);
    freeaddrinfo(found);
    return *ret_count > 0 ? 0 : EAI_NONAME;
}

void net_errno_text(int number, struct text *text)
{
    char *first = text->data + text->size;
    text_add(text, strerror(number)); /* thread-safe in glibc and musl, whose strerror_r differ */
    if (*first != '\0' && first[1] != '/') /* musl's "I/O error" */
        *first = (char)tolower((unsigned char)*first);
}
