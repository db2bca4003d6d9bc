/* Connections to members: resolves their names, and keeps idle connections for reuse.
 *
 * Invariant: a connection to a learned member carries only inquiries until it has named the agent's
 * cluster, because another server may have taken over the address since the last connection. */
#include "agent/internal.h"

#include "front/consul/probe/lookup.h"
#include "front/consul/target.h"

#include <ctype.h>
#include <unistd.h>

#define IDLE_LINKS_MAX 64U
#define IDLE_MS 10000U /* far below the time after which a member closes a connection */
#define RESOLVE_MS 60000U

/* A request that waits for the response to an inquiry. */
struct held {
    struct http_client_request request;
    bool streams;
    size_t size;
    uint8_t storage[];
};

struct link {
    struct http_client client;
    struct held *held;
    bool confirmed; /* the server on this connection has named the agent's cluster */
    bool inquiring;
    struct upstream *upstream;
    struct list all; /* in `links` */
    struct list idle;
    uint64_t idle_ms;
    struct link_events events; /* zeroed once it is abandoned */
    void *owner;
};

/* A process has one agent. */
static struct {
    struct list all;
    uint64_t tls_reloads; /* net_tls_reloads when they were last checked */
} links = {.all = {&links.all, &links.all}};

/* --- Addresses -------------------------------------------------------------------------------- */

static bool same_address(const struct sockaddr_storage *a, const struct sockaddr_storage *b)
{
    return bytes_equal(bytes_of(a, sizeof(struct sockaddr_in6)),
                       bytes_of(b, sizeof(struct sockaddr_in6)));
}

static struct upstream *with_address(struct upstream *group, const struct sockaddr_storage *at)
{
    for (size_t i = 0; i < NET_ADDRESSES_MAX; i++) {
        if (same_address(&group[i].at, at))
            return &group[i];
    }
    return NULL;
}

bool upstream_is_learned(const struct upstream *upstream)
{
    const struct agent *agent = upstream->agent;
    return upstream >= agent->upstreams + agent->config.members.count * NET_ADDRESSES_MAX;
}

bool upstream_is_usable(const struct upstream *upstream)
{
    return upstream->at.ss_family != AF_UNSPEC &&
           (!upstream_is_learned(upstream) || agent_now() < upstream->trusted_ms);
}

void upstream_reset(struct upstream *upstream)
{
    link_abandon(&upstream->renewal);
    link_abandon(&upstream->inquiry);
    upstream->trusted_ms = 0;
}

/* An address keeps its position. The one in use stays until it fails. New ones start at a random
 * one, which spreads the agents over the members. */
static void on_resolved(void *owner, const struct lookup_result *result)
{
    static const struct sockaddr_storage unused = {0};
    struct upstream *group = owner;
    struct liveness *liveness = &group->agent->liveness;
    group->resolving = false;
    if (result->problem != NULL && !group->unresolved)
        agent_log(group->agent, LOG_WARN,
                  upstream_is_learned(group) ? "cannot resolve a member's name"
                                             : "cannot resolve a name in --join",
                  "reason", "%s: %s", group->address.host, result->problem);
    group->unresolved = result->problem != NULL;
    if (group->unresolved) {
        if (liveness->failures == 0)
            snprintf(liveness->problem, sizeof liveness->problem, "cannot resolve %s: %s",
                     group->address.host, result->problem);
        return;
    }
    for (struct upstream *upstream = group; upstream < group + NET_ADDRESSES_MAX; upstream++) {
        bool stays = upstream == liveness->current;
        for (uint32_t i = 0; i < result->count; i++)
            stays |= same_address(&upstream->at, &result->addresses[i]);
        if (!stays) {
            upstream_reset(upstream);
            upstream->at = unused;
        }
    }
    uint64_t first = hash_u64(uv_hrtime());
    for (uint32_t i = 0; i < result->count; i++) {
        const struct sockaddr_storage *at = &result->addresses[(first + i) % result->count];
        struct upstream *vacant = with_address(group, &unused);
        if (vacant != NULL && with_address(group, at) == NULL)
            vacant->at = *at;
    }
}

static void resolve_names(struct agent *agent)
{
    agent->resolved_ms = agent_now();
    for (size_t i = 0; i < agent->upstreams_count; i += NET_ADDRESSES_MAX) {
        struct upstream *group = &agent->upstreams[i];
        struct sockaddr_storage numeric;
        if (group->address.port == 0 && upstream_is_learned(group)) /* vacant */
            continue;
        if (net_address_numeric(&group->address, &numeric)) {
            group->at = numeric;
        } else if (!group->resolving) {
            group->resolving = true;
            (void)lookup_start(&agent->loop, &group->address, on_resolved, group);
        }
    }
}

static bool same_member(const struct net_address *a, const struct net_address *b)
{
    return a->port == b->port && a->tls == b->tls && strcmp(a->host, b->host) == 0;
}

/* Does --join have this member, as it is written or among the addresses of a name? */
static bool is_joined(const struct agent *agent, const struct net_address *address)
{
    struct sockaddr_storage at;
    bool numeric = net_address_numeric(address, &at);
    for (size_t i = 0; i < agent->config.members.count * NET_ADDRESSES_MAX; i++) {
        const struct upstream *upstream = &agent->upstreams[i];
        if (same_member(&upstream->address, address) ||
            (numeric && same_address(&upstream->at, &at)))
            return true;
    }
    return false;
}

/* The member in use stays until it fails. */
static void forget_member(struct upstream *group)
{
    struct agent *agent = group->agent;
    const struct upstream *current = agent->liveness.current;
    if (group->resolving ||
        (current != NULL && current >= group && current < group + NET_ADDRESSES_MAX))
        return;
    for (size_t i = 0; i < NET_ADDRESSES_MAX; i++) {
        upstream_reset(&group[i]);
        group[i] = (struct upstream){.agent = agent};
    }
}

/* False if the agent has the member already, or has no free space. */
static bool add_member(struct agent *agent, const struct net_address *address)
{
    size_t vacant = agent->upstreams_count;
    for (size_t i = 0; i < agent->upstreams_count; i += NET_ADDRESSES_MAX) {
        const struct upstream *group = &agent->upstreams[i];
        if (same_member(&group->address, address))
            return false;
        vacant = upstream_is_learned(group) && group->address.port == 0 ? i : vacant;
    }
    if (vacant == COUNT_OF(agent->upstreams))
        return false;
    for (size_t i = 0; i < NET_ADDRESSES_MAX; i++)
        agent->upstreams[vacant + i] = (struct upstream){.agent = agent, .address = *address};
    agent->upstreams_count = max_u64(agent->upstreams_count, vacant + NET_ADDRESSES_MAX);
    return true;
}

void links_set_learned(struct agent *agent, const struct net_address *addresses, size_t count)
{
    bool added = false;
    for (size_t i = agent->config.members.count * NET_ADDRESSES_MAX; i < agent->upstreams_count;
         i += NET_ADDRESSES_MAX) {
        struct upstream *group = &agent->upstreams[i];
        bool stays = false;
        for (size_t k = 0; k < count; k++)
            stays |= same_member(&group->address, &addresses[k]);
        if (!stays || is_joined(agent, &group->address))
            forget_member(group);
    }
    for (size_t i = 0; i < count; i++)
        added |= addresses[i].port != 0 && !is_joined(agent, &addresses[i]) &&
                 add_member(agent, &addresses[i]);
    if (added)
        resolve_names(agent);
}

size_t links_addresses(const struct agent *agent)
{
    size_t count = 0;
    for (size_t i = 0; i < agent->upstreams_count; i++)
        count += agent->upstreams[i].at.ss_family != AF_UNSPEC;
    return count;
}

/* Connecting a UDP socket sends nothing, so the result does not depend on which members are up. */
void links_choose_address(const struct upstream *upstream, char loopback[INET6_ADDRSTRLEN])
{
    struct agent *agent = upstream->agent;
    int family = agent->config.prefers_ipv6 ? AF_INET6 : AF_INET;
    for (size_t i = 0; i < agent->config.members.count * NET_ADDRESSES_MAX; i++) {
        const struct sockaddr_storage *to = &agent->upstreams[i].at;
        if (agent->address[0] != '\0' || upstream->at.ss_family == family ||
            to->ss_family != family)
            continue;
        struct sockaddr_storage own;
        struct consul_ip ip;
        char text[INET6_ADDRSTRLEN];
        socklen_t size = sizeof own;
        int fd = socket(family, SOCK_DGRAM | SOCK_CLOEXEC, 0);
        if (fd < 0)
            return;
        if (connect(fd, (const struct sockaddr *)to, sizeof *to) == 0 &&
            getsockname(fd, (struct sockaddr *)&own, &size) == 0 &&
            uv_ip_name((const struct sockaddr *)&own, text, sizeof text) == 0 &&
            consul_ip_parse(bytes_text(text), &ip))
            snprintf(consul_ip_is_loopback(&ip) ? loopback : agent->address, sizeof text, "%s",
                     text);
        (void)close(fd);
    }
}

bool links_open(struct agent *agent, struct text *error)
{
    struct agent_strings urls = agent->config.members;
    bool tls = false;
    if (urls.count == 0 || urls.count > AGENT_MEMBERS_MAX)
        return text_fail(error, "--join takes 1 to %u members, such as 10.0.0.1:8500",
                         AGENT_MEMBERS_MAX);
    for (size_t i = 0; i < urls.count; i++) {
        struct upstream upstream = {.agent = agent};
        const char *problem = net_address_parse(urls.of[i], &upstream.address);
        if (problem != NULL)
            return text_fail(error, "--join: \"%s\" is not an address such as 10.0.0.1:8500: %s",
                             urls.of[i], problem);
        tls |= upstream.address.tls;
        for (size_t k = 0; k < NET_ADDRESSES_MAX; k++)
            agent->upstreams[agent->upstreams_count++] = upstream;
    }
    if (tls && net_tls_open(&agent->config.members_tls, error, &agent->tls) != STATUS_OK)
        return false;
    resolve_names(agent);
    return true;
}

/* --- Connections ------------------------------------------------------------------------------ */

static void leave_pool(struct link *link)
{
    link->upstream->agent->idle_count -= !list_empty(&link->idle);
    list_remove(&link->idle);
}

static void free_held(struct link *link)
{
    if (link->held != NULL)
        mem_free(link->client.net->mem, link->held, sizeof *link->held + link->held->size);
    link->held = NULL;
}

static void on_closed(struct http_client *client)
{
    struct link *link = container_of(client, struct link, client);
    list_remove(&link->all);
    leave_pool(link);
    free_held(link);
    http_client_release(client);
    mem_free(client->net->mem, link, sizeof *link);
}

static void on_body(struct http_reply *reply, struct bytes piece, uint64_t left)
{
    struct link *link = container_of(reply, struct link, client.reply);
    if (link->events.piece != NULL)
        link->events.piece(link->owner, piece, left);
}

static void transmit(struct link *link, const struct http_client_request *request, bool streams)
{
    link->client.options.on_body = streams ? on_body : NULL;
    http_client_set_request(&link->client, request);
    http_client_send(&link->client);
}

static bool names_own_cluster(const struct link *link)
{
    const struct http_reply *reply = &link->client.reply;
    struct bytes body = buffer_bytes(&reply->body);
    json_t *root = json_loadb((const char *)body.data, body.size, 0, NULL);
    struct bytes cluster = json_bytes(json_object_get(root, "Cluster"));
    bool same = reply->outcome == HTTP_OUTCOME_OK && cluster.size > 0 &&
                bytes_is(cluster, link->upstream->agent->learned.cluster);
    json_decref(root);
    return same;
}

/* False: it is not sent. Its owner then sees a failed connection, not the response. */
static bool send_held(struct link *link)
{
    struct http_client *client = &link->client;
    bool usable = link->confirmed && client->open && !client->stream.closing;
    if (!link->confirmed)
        link->upstream->trusted_ms = 0;
    if (usable) {
        transmit(link, &link->held->request, link->held->streams);
    } else if (client->reply.status != 0) {
        http_client_set_request(client, &(struct http_client_request){0});
        client->reply.outcome = HTTP_OUTCOME_NO_REPLY;
        client->error = UV_ECONNABORTED;
        snprintf(client->why, sizeof client->why, "the server has not confirmed the cluster ID");
    }
    free_held(link);
    return usable;
}

static void on_done(struct http_client *client)
{
    struct link *link = container_of(client, struct link, client);
    struct agent *agent = link->upstream->agent;
    if (client->reply.outcome == HTTP_OUTCOME_OK)
        agent->liveness.silent_ms = 0;
    if (link->inquiring) {
        link->inquiring = false;
        link->confirmed = names_own_cluster(link);
    }
    if (link->held != NULL && send_held(link))
        return;
    if (link->events.done != NULL)
        link->events.done(link->owner, client);
    if (!client->open || client->stream.closing || agent->idle_count == IDLE_LINKS_MAX) {
        http_client_close(client);
        return;
    }
    http_client_set_request(client, &(struct http_client_request){0}); /* frees both bodies */
    link_pause(link, false);
    link->idle_ms = agent_now();
    list_push(&agent->idle_links, &link->idle);
    agent->idle_count++;
}

/* Takes the connection that was used last, so that the others expire. */
static struct link *link_to(struct upstream *upstream)
{
    struct agent *agent = upstream->agent;
    for (struct list *at = agent->idle_links.prev; at != &agent->idle_links; at = at->prev) {
        struct link *link = container_of(at, struct link, idle);
        if (link->upstream == upstream && !link->client.stream.closing &&
            same_address(link->client.addresses, &upstream->at)) {
            leave_pool(link);
            return link;
        }
    }
    struct link *link = mem_zero(agent->mem, sizeof *link);
    link->upstream = upstream;
    link->client = (struct http_client){
        .net = &agent->probes.net,
        .address = upstream->address,
        .server_name = agent->config.server_name,
        .tls = agent->tls,
        .addresses = {upstream->at},
        .addresses_count = 1,
        .options.body_max = AGENT_RESPONSES_MAX,
        .read_buffer = net_vector(agent->probes.input, sizeof agent->probes.input),
        .on_done = on_done,
        .on_closed = on_closed};
    list_push(&links.all, &link->all);
    list_init(&link->idle);
    return link;
}

/* The response is the cluster ID. It needs neither a token nor a quorum. */
static void inquire(struct link *link)
{
    char storage[CONSUL_NAME_MAX + 64];
    struct text target = text_of(storage, sizeof storage);
    text_print(&target, AGENT_PATH_PREFIX "%s/v1/synod/renew", link->upstream->agent->node);
    link->inquiring = true;
    transmit(
        link,
        &(struct http_client_request){.method = bytes_text("PUT"), .target = bytes_text(storage)},
        false);
}

struct link *link_inquire(struct upstream *upstream, link_done_fn *done)
{
    struct link *link = link_to(upstream);
    link_hand_over(link, (struct link_events){.done = done}, upstream);
    link->client.at_most_once = false;
    inquire(link);
    return link;
}

static void hold(struct link *link, struct http_client_request request, bool streams)
{
    struct bytes *parts[] = {&request.method, &request.target, &request.fields, &request.body};
    size_t size = 0;
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        size += parts[i]->size;
    link->held = mem_alloc(link->client.net->mem, sizeof *link->held + size);
    struct writer w = writer_of(link->held->storage, size);
    for (size_t i = 0; i < COUNT_OF(parts); i++)
        *parts[i] = write_copy(&w, *parts[i]);
    link->held->request = request;
    link->held->streams = streams;
    link->held->size = size;
}

struct link *link_send(struct upstream *upstream, const struct message *message,
                       struct link_events events, void *owner)
{
    char storage[2][4 * HTTP_HEADER_MAX];
    struct text target = text_of(storage[0], sizeof storage[0]);
    struct text fields = text_of(storage[1], sizeof storage[1]);
    struct link *link = link_to(upstream);
    if (message->for_node)
        text_print(&target, AGENT_PATH_PREFIX "%s", upstream->agent->node);
    text_bytes(&target, message->path);
    text_add(&target, message->query.size > 0 ? "?" : "");
    if (message->wait_ms > 0) /* the first of two parameters counts */
        text_print(&target, "wait=%" PRIu64 "ms&", message->wait_ms);
    text_bytes(&target, message->query);
    text_bytes(&fields, message->fields);
    if (message->token.size > 0)
        text_print(&fields, "X-Consul-Token: %.*s\r\n", (int)message->token.size,
                   (const char *)message->token.data);
    link_hand_over(link, events, owner);
    const struct http_client_request request = {.method = message->method,
                                                .target = bytes_text(target.data),
                                                .fields = bytes_text(fields.data),
                                                .body = message->body};
    /* The client would repeat a request on a new connection, which is not confirmed. */
    link->client.at_most_once = !message->repeatable || upstream_is_learned(upstream);
    if (upstream_is_learned(upstream) && !link->confirmed) {
        hold(link, request, message->streams);
        inquire(link);
    } else {
        transmit(link, &request, message->streams);
    }
    return link;
}

void link_hand_over(struct link *link, struct link_events events, void *owner)
{
    link->events = events;
    link->owner = owner;
}

void link_pause(struct link *link, bool paused)
{
    if (link->client.open)
        (void)net_stream_read(&link->client.stream, !paused);
}

const struct http_client *link_client(const struct link *link)
{
    return &link->client;
}

void link_abandon(struct link **link)
{
    if (*link == NULL)
        return;
    link_hand_over(*link, (struct link_events){0}, NULL);
    http_client_close(&(*link)->client);
    *link = NULL;
}

/* A handshake checks the CAs only once, and a busy connection never expires. A link is freed only
 * in a later callback, so the list stays intact. */
static void close_revoked(struct agent *agent)
{
    net_tls_refresh(agent->tls);
    if (links.tls_reloads == net_tls_reloads(agent->tls))
        return;
    links.tls_reloads = net_tls_reloads(agent->tls);
    list_each (at, &links.all) {
        struct http_client *client = &container_of(at, struct link, all)->client;
        if (client->open && !client->stream.closing && net_stream_is_revoked(&client->stream))
            http_client_abort(client, UV_ECONNABORTED);
    }
}

void links_tick(struct agent *agent)
{
    uint64_t now = agent_now();
    if (agent->tls != nullptr)
        close_revoked(agent);
    list_each (at, &agent->idle_links) {
        struct link *link = container_of(at, struct link, idle);
        if (now >= link->idle_ms + IDLE_MS)
            http_client_close(&link->client);
    }
    if (now >=
        agent->resolved_ms + (agent->liveness.current != NULL ? RESOLVE_MS : AGENT_PATIENCE_MS))
        resolve_names(agent);
}

/* --- Callers' text in requests ---------------------------------------------------------------- */

bool token_is_valid(struct bytes token)
{
    for (size_t i = 0; i < token.size; i++) {
        if (token.data[i] < ' ' || token.data[i] > '~')
            return false;
    }
    return token.size <= AGENT_TOKEN_MAX;
}

struct bytes url_with(struct arena *arena, const char *prefix, struct bytes text)
{
    size_t capacity = strlen(prefix) + 3 * text.size + 1;
    struct text url = text_of(arena_alloc(arena, capacity), capacity);
    text_add(&url, prefix);
    text_percent_encode(&url, text, "");
    return bytes_text(url.data);
}
