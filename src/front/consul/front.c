/* Opening and stopping Consul's API. */
#include "front/consul/api.h"

#include "front/consul/answers.h"
#include "front/consul/metrics.h"
#include "front/consul/reaper.h"
#include "front/consul/snapshot.h"
#include "front/grpc/grpc.h"

#include <ctype.h>

/* For bodies other than values and transactions. */
#define BODY_BYTES_MAX ((uint64_t)1024 * 1024)
#define DEFAULT_ADDRESS "127.0.0.1"

static bool name_valid(const char *name, const char *punctuation)
{
    size_t size = strlen(name);
    for (size_t i = 0; i < size; i++) {
        if (!isalnum((unsigned char)name[i]) && strchr(punctuation, name[i]) == NULL)
            return false;
    }
    return size > 0 && size < 64 && name[0] != '.' && strstr(name, "..") == NULL;
}

static bool settings_valid(struct consul_front *api, struct text *error)
{
    const struct consul_config *config = &api->config;
    if (!name_valid(config->datacenter, "-_"))
        return text_fail(error, "--consul-datacenter takes 1 to 63 letters, digits, hyphens and "
                                "underscores, such as dc1");
    if (!name_valid(config->domain, "-_."))
        return text_fail(error, "--consul-domain takes a DNS name of up to 63 characters, such as "
                                "consul");
    struct consul_ip ip;
    if (config->advertised != NULL && (consul_ip_parse(bytes_text(config->advertised), &ip)
                                           ? consul_ip_is_unspecified(&ip)
                                           : !name_valid(config->advertised, "-_.")))
        return text_fail(error, "--advertise-consul-address takes the IP address or host name of "
                                "this machine, without a port");
    return consul_guard_add_all(&api->guard, config->check_networks, config->check_networks_count,
                                error);
}

/* Agents send their DNS queries over HTTP, so a member without a DNS listener needs this too. */
static bool prepare_dns(struct consul_front *api, struct text *error)
{
    api->dns = consul_dns_new(api->mem, &api->config, api->directory, error);
    return api->dns != NULL;
}

struct consul_front *consul_front_new(struct mem *mem, const struct consul_config *config,
                                      struct text *error)
{
    struct consul_front *api = mem_zero(mem, sizeof *api);
    api->mem = mem;
    api->config = *config;
    api->directory = directory_new(mem, hash_u64(uv_hrtime()));
    api->answers = answers_new(mem);
    api->guard.member_address = api->address;
    if (!settings_valid(api, error) || !prepare_dns(api, error)) {
        consul_front_free(api);
        return NULL;
    }
    snprintf(api->too_large, sizeof api->too_large,
             "Request body is too large, max size: %" PRIu64
             " bytes. See --consul-max-value-bytes.",
             config->value_bytes_max);
    struct http_route route = {.path = "*",
                               .handle = consul_dispatch,
                               .needs_data = consul_needs_data,
                               .decodes_path = true};
    api->routes[0] = api->routes[1] = route;
    api->routes[0].method = "GET";
    api->routes[0].waits = true;
    api->routes[1].body_max = (size_t)max_u64(config->value_bytes_max, BODY_BYTES_MAX);
    api->routes[1].too_large = api->too_large;
    http_router_init(&api->router, http_transports);
    http_router_add(&api->router, consul_snapshot_routes, api);
    http_router_add(&api->router, api->routes, api);
    api->router.status_of = consul_status_of;
    api->router.exact_errors = true;
    api->router.protocol.errors = &consul_errors;
    api->router.protocol.metrics = consul_metrics_write;
    return api;
}

struct front_protocol *consul_front_http(struct consul_front *api)
{
    return api != NULL ? &api->router.protocol : NULL;
}

struct consul_dns *consul_front_dns(struct consul_front *api)
{
    return api != NULL ? api->dns : NULL;
}

/* Returns this member's record, allocated in the arena. */
static struct command_member own_record(struct front *front, struct arena *arena)
{
    uint32_t count;
    const struct command_member *members = replica_members(front->replica, arena, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == front_status(front)->member)
            return members[i];
    }
    return (struct command_member){0};
}

/* Uses the first address of the host that other machines can reach. */
static bool adopt_address(struct consul_front *api, const struct net_address *address)
{
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count = 0;
    if (address->local || net_address_resolve(address, found, &count) != 0)
        return false;
    for (uint32_t i = 0; i < count; i++) {
        struct consul_ip ip;
        const struct sockaddr *at = (const struct sockaddr *)&found[i];
        if (consul_ip_of(at, &ip) && !consul_ip_is_loopback(&ip))
            return uv_ip_name(at, api->address, sizeof api->address) == 0;
    }
    return false;
}

/* A host name that resolves to a loopback address here, as on Debian, stays a name. Otherwise the
 * members of different machines would seem to share one. */
static void choose_address(struct consul_front *api)
{
    const struct front_config *config = &api->front->config;
    struct net_address address;
    bool chosen = api->config.advertised != NULL;
    snprintf(api->address, sizeof api->address, "%s",
             chosen ? api->config.advertised : DEFAULT_ADDRESS);
    for (uint32_t i = 0; i < config->listen_urls_count; i++) {
        if (config->listen_protocols[i] != &api->router.protocol ||
            net_address_parse_as(config->listen_urls[i], "http", &address) != NULL)
            continue;
        bool reachable = !chosen && adopt_address(api, &address);
        api->port = api->port == 0 || reachable ? address.port : api->port;
        chosen |= reachable;
    }
    struct arena arena;
    arena_init(&arena, api->mem);
    struct command_member self = own_record(api->front, &arena);
    if (!chosen && self.peer_urls_count > 0 &&
        net_address_parse(arena_string(&arena, self.peer_urls[0]), &address) == NULL &&
        !address.local && strcmp(address.host, "localhost") != 0 && !adopt_address(api, &address))
        snprintf(api->address, sizeof api->address, "%s", address.host);
    arena_release(&arena);
}

static void on_indexing(struct timer *timer)
{
    struct consul_front *api = container_of(timer, struct consul_front, indexing);
    /* The end of an installation brings CONSUL_TOPIC_ALL. */
    if (front_readable(api->front) != STATUS_INSTALLING &&
        directory_step(api->directory, front_machine(api->front)))
        timer_set(front_timers(api->front), timer, 1);
}

static void on_change(void *owner, const struct consul_event *event)
{
    struct consul_front *api = owner;
    directory_note(api->directory, event);
    if (event->topic == CONSUL_TOPIC_ALL)
        consul_reaper_reset(api->reaper);
    bool marks = event->topic == CONSUL_TOPIC_INSTANCE || event->topic == CONSUL_TOPIC_ALL;
    if (marks && !heap_contains(&api->indexing.item))
        timer_set(front_timers(api->front), &api->indexing, 1);
}

bool consul_front_open(struct consul_front *api, struct front *front, struct text *error)
{
    if (api == NULL)
        return true;
    api->front = front;
    answers_attach(api->answers, front);
    timer_init(&api->indexing, on_indexing);
    consul_observe_instances(front->replica, on_change, api);
    on_change(api, &(struct consul_event){.topic = CONSUL_TOPIC_ALL});
    choose_address(api);
    return consul_dns_open(api->dns, front, error);
}

void consul_front_start(struct consul_front *api)
{
    if (api != NULL && bytes_is(bytes_text(api->address), DEFAULT_ADDRESS))
        choose_address(api); /* a member that has joined did not know its peer URL before */
    consul_dns_start(consul_front_dns(api));
    if (api == NULL || api->config.dns_only)
        return;
    struct arena arena;
    char id[24];
    arena_init(&arena, api->mem);
    struct command_member self = own_record(api->front, &arena);
    snprintf(id, sizeof id, "%" PRIx64, self.id);
    consul_announce(api->front->replica,
                    consul_name_valid(self.name, CONSUL_NAME_MAX) ? self.name : bytes_text(id),
                    bytes_text(api->address), api->port);
    arena_release(&arena);
    api->prober = consul_prober_start(api->front, &api->guard);
    api->reaper = consul_reaper_start(api);
}

void consul_front_stop(struct consul_front *api)
{
    if (api == NULL)
        return;
    consul_dns_stop(consul_front_dns(api));
    consul_prober_stop(api->prober);
    consul_reaper_stop(api->reaper);
    api->reaper = NULL;
    answers_attach(api->answers, NULL);
    if (api->front == NULL)
        return;
    consul_observe_instances(api->front->replica, NULL, NULL);
    timer_clear(front_timers(api->front), &api->indexing);
}

void consul_front_free(struct consul_front *api)
{
    if (api == NULL)
        return;
    consul_dns_free(consul_front_dns(api));
    consul_prober_free(api->prober);
    directory_free(api->directory);
    answers_free(api->answers);
    mem_free(api->mem, api, sizeof *api);
}
