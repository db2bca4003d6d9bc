/*
 * --discovery-srv: a new member reads its --initial-cluster from the DNS SRV records that etcd
 * uses.
 *
 * Invariant: it continues with all records or not at all. Members that saw different subsets would
 * bootstrap different clusters.
 */
#include "cli/serve/serve.h"

#include <resolv.h>
#include <strings.h>

#define SRV_PORT_AT 4 /* after priority and weight */
#define SRV_TARGET_AT 6
#define LIST_MAX (MEMBERS_MAX * (IDENTITY_NAME_MAX + IDENTITY_URL_MAX))

struct discovery {
    const struct options *options;
    const char *domain;
    struct text cluster; /* NAME=URL, each followed by a comma */
    struct text own;     /* this member's URLs, likewise */
    uint32_t others;
    struct text *error;
};

static bool complain(struct text *error, const char *what, const char *problem)
{
    return text_fail(error, "--discovery-srv: %s%s", what, problem);
}

/* A record has a host name, while a member may advertise an IP address. So names are resolved for
 * the comparison, which may block. */
static bool is_own(const struct options *options, const struct net_address *address)
{
    size_t count;
    struct net_address own;
    const char *const *urls = options_list(options, "initial-advertise-peer-urls", &count);
    for (size_t i = 0; i < count; i++)
        if (net_address_parse(urls[i], &own) == NULL &&
            peer_address_match(&own, address) == URLS_MATCH)
            return true;
    return false;
}

/* If peers are verified against public CAs, the host must be within the discovery domain: an
 * attacker who forges a record can get a certificate for their own host from such a CA. */
static bool is_credible(const struct discovery *d, const char *host)
{
    size_t size = strlen(d->domain);
    size -= d->domain[size - 1] == '.';
    if (options_string(d->options, "peer-trusted-ca-file")[0] != '\0' ||
        options_bool(d->options, "peer-auto-tls"))
        return true;
    if (strlen(host) < size)
        return false;
    const char *end = host + strlen(host) - size;
    return strncasecmp(end, d->domain, size) == 0 && (end == host || end[-1] == '.');
}

/* Other members get placeholder names until they publish their own. */
static bool add_record(struct discovery *d, bool tls, const char *host, unsigned port)
{
    char url[NS_MAXDNAME + 32];
    struct net_address address;
    snprintf(url, sizeof url, "%s://%s:%u", tls ? "https" : "http", host, port);
    if (strchr(host, ',') != NULL || net_address_parse(url, &address) != NULL)
        return complain(d->error, url, " in an SRV record is not a valid address");
    if (tls && !is_credible(d, host))
        return complain(d->error, host,
                        " is outside the domain, which requires --peer-trusted-ca-file");
    if (is_own(d->options, &address)) {
        text_print(&d->cluster, "%s=%s,", options_string(d->options, "name"), url);
        text_print(&d->own, "%s,", url);
    } else {
        text_print(&d->cluster, "unnamed-%u=%s,", ++d->others, url);
    }
    return true;
}

static bool look_up(struct discovery *d, bool tls)
{
    uint8_t answer[NS_MAXMSG];
    char name[NS_MAXDNAME];
    char host[NS_MAXDNAME];
    ns_msg message;
    ns_rr record;
    const char *suffix = options_string(d->options, "discovery-srv-name");
    snprintf(name, sizeof name, "_etcd-server%s%s%s._tcp.%s", tls ? "-ssl" : "",
             suffix[0] != '\0' ? "-" : "", suffix, d->domain);
    int size = res_search(name, ns_c_in, ns_t_srv, answer, sizeof answer);
    if (size < 0)
        return h_errno == HOST_NOT_FOUND || h_errno == NO_DATA ||
               complain(d->error, name,
                        " cannot be looked up: check the name servers, and start again");
    bool whole = ns_initparse(answer, size, &message) == 0;
    for (int i = 0; whole && i < ns_msg_count(message, ns_s_an); i++) {
        whole = ns_parserr(&message, ns_s_an, i, &record) == 0;
        if (!whole || ns_rr_type(record) != ns_t_srv)
            continue;
        const uint8_t *data = ns_rr_rdata(record);
        whole = ns_rr_rdlen(record) > SRV_TARGET_AT &&
                dn_expand(answer, answer + size, data + SRV_TARGET_AT, host, sizeof host) > 0;
        /* The target "." says that there is no such service. */
        if (whole && host[0] != '\0' && !add_record(d, tls, host, ns_get16(data + SRV_PORT_AT)))
            return false;
    }
    return whole || complain(d->error, name, " has a malformed answer");
}

bool serve_discover(struct options *options, struct text *error)
{
    char cluster[LIST_MAX];
    char own[LIST_MAX];
    char unused[64];
    struct discovery d = {.options = options,
                          .domain = options_string(options, "discovery-srv"),
                          .cluster = text_of(cluster, sizeof cluster),
                          .own = text_of(own, sizeof own),
                          .error = error};
    if (options_text(options, "discovery")[0] != '\0' ||
        options_text(options, "discovery-endpoints")[0] != '\0' ||
        options_text(options, "discovery-token")[0] != '\0')
        return text_fail(error, "discovery services are not supported: list the members in "
                                "--initial-cluster, or in DNS with --discovery-srv");
    if (d.domain[0] == '\0')
        return true;
    if (options_string(options, "initial-cluster")[0] != '\0')
        return complain(error, "--initial-cluster", " is set too: use only one of the two flags");
    if (!look_up(&d, true) || !look_up(&d, false))
        return false;
    if (d.cluster.size == 0)
        return complain(error, d.domain,
                        " has no SRV records for _etcd-server._tcp or _etcd-server-ssl._tcp");
    if (d.own.size == 0)
        return complain(error, cluster,
                        " but none of these records leads to --initial-advertise-peer-urls");
    return options_set(options, "initial-cluster", cluster, unused, sizeof unused) &&
           options_set(options, "initial-advertise-peer-urls", own, unused, sizeof unused);
}
