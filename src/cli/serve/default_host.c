/* Chooses the address that a member advertises if it listens on 0.0.0.0 and was given none: as in
 * etcd, the IPv4 address of the interface with the default route. */
#include "cli/serve/default_host.h"

#include "cli/serve/stand_in.h"

#include <net/if.h>

/* Of several default routes, the kernel lists the one with the lowest metric first. The
 * link /proc/net does not exist under systemd's ProcSubset=pid, but its target does. */
static bool find_default_interface(char ret_name[IF_NAMESIZE])
{
    char line[256];
    char mask[9];
    bool found = false;
    FILE *routes = fopen("/proc/self/net/route", "re");
    if (routes == NULL)
        return false;
    while (!found && fgets(line, sizeof line, routes) != NULL)
        found = sscanf(line, "%15s %*s %*s %*s %*s %*s %*s %8s", ret_name, mask) == 2 &&
                strcmp(mask, "00000000") == 0;
    fclose(routes);
    return found;
}

static bool find_default_host(char ret_host[NET_HOST_MAX])
{
    char name[IF_NAMESIZE];
    uv_interface_address_t *all;
    int count;
    bool found = false;
    if (!find_default_interface(name) || uv_interface_addresses(&all, &count) != 0)
        return false;
    for (int i = 0; i < count && !found; i++)
        found = strcmp(all[i].name, name) == 0 && all[i].address.address4.sin_family == AF_INET &&
                uv_ip4_name(&all[i].address.address4, ret_host, NET_HOST_MAX) == 0;
    uv_free_interface_addresses(all, count);
    return found;
}

static void advertise_default_host(struct options *options, const char *listened,
                                   const char *advertised)
{
    size_t count;
    const char *const *urls = options_list(options, listened, &count);
    struct net_address address;
    if (options_given(options, advertised) || count == 0 ||
        net_address_parse(urls[0], &address) != NULL || address.local ||
        strcmp(address.host, "0.0.0.0") != 0 || !find_default_host(address.host))
        return;
    char buffer[IDENTITY_URL_MAX];
    char problem[256];
    struct text url = text_of(buffer, sizeof buffer);
    text_add(&url, address.tls ? "https://" : "http://");
    net_address_text(&address, &url);
    bool accepted = options_set(options, advertised, buffer, problem, sizeof problem);
    ensure(accepted);
}

/* Settings that work with localhost keep it, so that their member IDs stay the same: `synod serve`
 * without --initial-cluster, and a cluster on the loopback interface. */
void default_host_for_peers(struct options *options)
{
    const char *cluster = options_string(options, "initial-cluster");
    bool loopback = strstr(cluster, "//localhost:") != NULL || strstr(cluster, "//127.") != NULL;
    if (cluster[0] == '\0' ? serve_runs_as_etcd() : !loopback)
        advertise_default_host(options, "listen-peer-urls", "initial-advertise-peer-urls");
}

/* Outside --config-file, --listen-client-urls requires --advertise-client-urls. */
void default_host_for_clients(struct options *options)
{
    if (serve_runs_as_etcd() && options_source(options, "listen-client-urls") == OPTION_FROM_CALLER)
        advertise_default_host(options, "listen-client-urls", "advertise-client-urls");
}
