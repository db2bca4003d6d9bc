/* Redis Sentinel's commands. A Sentinel client is given several addresses, and asks any of them
 * where to connect. All members serve every command, so an outdated answer loses no data. */
#include "front/redis/internal.h"

#include <inttypes.h>

#define RUN_ID "%040" PRIx64 /* a member ID, at the length of Redis's */

/* --- The members ------------------------------------------------------------------------------ */

/* The member's first advertised address that uses TLS if and only if the client does. Otherwise
 * its first address, with the port of such a Redis listener if it has one. If only this
 * member has one, the client cannot use the other. If neither has, a proxy may terminate TLS. */
static bool address_of(const struct redis_front *front, const struct command_member *member,
                       bool up, bool tls, struct net_address *ret)
{
    bool found = false;
    for (uint32_t i = 0; i < member->client_urls_count; i++) {
        char buffer[2 * NET_HOST_MAX];
        struct text url = text_of(buffer, sizeof buffer);
        struct net_address address;
        text_bytes(&url, member->client_urls[i]);
        if (net_address_parse(buffer, &address) != NULL || address.local)
            continue;
        if (!found || (address.tls == tls && ret->tls != tls))
            *ret = address;
        found = true;
    }
    if (!found || ret->tls == tls)
        return found;
    /* The client is on this host, and can use no other address. */
    if (!tls && front->sentinel.gossip.own.of[tls] == 0 && front->sentinel.loopback.port != 0 &&
        front->carrier->config.tls != NULL) {
        *ret = front->sentinel.loopback;
        return member->id == front_status(front->carrier)->member;
    }
    uint16_t port = gossip_port(front, member->id, up, tls);
    ret->port = port != 0 ? port : ret->port;
    return port != 0 || front->sentinel.gossip.own.of[tls] == 0;
}

static bool is_up(const struct replica_status *status, uint64_t id)
{
    bool up = id == status->member;
    for (uint32_t i = 0; i < status->peers_count; i++)
        up |= status->peers[i].id == id && status->peers[i].up;
    return up;
}

void nodes_collect(const struct redis_front *front, bool tls, struct nodes *nodes)
{
    struct front *carrier = front->carrier;
    const struct replica_status *status = front_status(carrier);
    uint32_t count;
    const struct command_member *members =
        replica_members(carrier->replica, &carrier->slice, &count);
    nodes->count = 0;
    for (uint32_t i = 0; i < count && nodes->count < MEMBERS_MAX; i++) {
        struct node *node = &nodes->of[nodes->count];
        node->id = members[i].id;
        node->up = is_up(status, node->id);
        if (address_of(front, &members[i], node->up, tls, &node->address))
            nodes->count++;
    }
    arena_reset(&carrier->slice);
}

const struct node *nodes_find(const struct nodes *nodes, uint64_t id)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->of[i].id == id)
            return &nodes->of[i];
    }
    return NULL;
}

void node_name(const struct node *node, bool as_sentinel, struct text *text)
{
    if (as_sentinel)
        text_print(text, RUN_ID, node->id);
    else
        net_address_text(&node->address, text);
}

uint32_t sentinel_quorum(const struct redis_front *front)
{
    struct replica_agreement agreement;
    replica_agreement(front->carrier->replica, &agreement);
    return agreement.voters / 2 + 1;
}

/* --- Questions -------------------------------------------------------------------------------- */

struct view {
    const struct redis_front *front;
    struct nodes nodes;
    const struct node *master; /* NULL: this member has had no leader for too long */
};

/* Remembers the name for notices: on this connection, and for clients that listen on another. */
static bool note_name(struct redis_request *request, struct bytes word)
{
    struct redis_client *client = request->client;
    struct master_name *names = client->front->sentinel.names;
    struct master_name name;
    if (!bytes_to_string(word, name.text, sizeof name.text))
        return redis_fail(request, "ERR a master name is limited to 256 bytes");
    if (client->master_name == NULL)
        client->master_name = mem_alloc(client->front->mem, sizeof name);
    *client->master_name = name;
    size_t at = 0;
    while (at < SENTINEL_NAMES - 1 && strcmp(names[at].text, name.text) != 0)
        at++;
    if (at >= SENTINEL_NAMES_FIXED) {
        names += SENTINEL_NAMES_FIXED;
        memmove(names + 1, names, (at - SENTINEL_NAMES_FIXED) * sizeof name);
        names[0] = name;
    }
    return true;
}

/* Returns false if the request has an error, or waits. It waits for the outcome of an election,
 * because a client that is sent to another member would stay there. */
static bool look(struct redis_request *request, struct view *view)
{
    struct redis_client *client = request->client;
    struct front *carrier = client->front->carrier;
    const struct replica_status *status = front_status(carrier);
    bool leaderless = front_leaderless(carrier);
    client->uses_sentinel = true;
    if ((request->count > 2 && !note_name(request, request->words[2])) ||
        !redis_spend(request, MEMBERS_MAX) ||
        (!leaderless && !request->queued && !is_up(status, status->leader) &&
         !redis_fresh(request)))
        return false;
    view->front = client->front;
    sentinel_note_leader(client->front);
    nodes_collect(client->front, client->call->stream.session->secure, &view->nodes);
    view->master = nodes_find(&view->nodes, status->leader);
    if (view->master != NULL)
        gossip_named(client->front);
    else if (!leaderless) /* the leader has no address for this client */
        view->master = nodes_find(&view->nodes, status->member);
    return true;
}

static void named_decimal(struct resp *out, const char *name, uint64_t number)
{
    resp_text(out, name);
    resp_decimal(out, number);
}

/* Begins a map with the fields of all roles; `more` will follow. Sentinel's statistics and
 * settings have no counterpart, but libraries parse them as numbers. */
static void write_node(struct resp *out, struct bytes name, const struct node *node,
                       const char *role, int more)
{
    char buffer[48];
    resp_header(out, RESP_MAP, 11 + more);
    resp_text(out, "name");
    resp_bulk(out, name);
    resp_named_text(out, "ip", node->address.host);
    named_decimal(out, "port", node->address.port);
    snprintf(buffer, sizeof buffer, RUN_ID, node->id);
    resp_named_text(out, "runid", buffer);
    snprintf(buffer, sizeof buffer, node->up ? "%s" : "s_down,%s,disconnected", role);
    resp_named_text(out, "flags", buffer);
    named_decimal(out, "link-pending-commands", 0);
    named_decimal(out, "link-refcount", 1);
    named_decimal(out, "last-ping-sent", 0);
    named_decimal(out, "last-ok-ping-reply", 0);
    named_decimal(out, "last-ping-reply", 0);
    named_decimal(out, "down-after-milliseconds", 0);
}

static void write_role(struct resp *out, const char *role)
{
    named_decimal(out, "info-refresh", 0);
    resp_named_text(out, "role-reported", role);
    named_decimal(out, "role-reported-time", 0);
}

static void write_master(struct resp *out, struct bytes name, const struct view *view)
{
    write_node(out, name, view->master, "master", 9);
    write_role(out, "master");
    named_decimal(out, "config-epoch", front_status(view->front->carrier)->term);
    named_decimal(out, "num-slaves", view->nodes.count - 1);
    named_decimal(out, "num-other-sentinels", view->nodes.count - 1);
    named_decimal(out, "quorum", sentinel_quorum(view->front));
    named_decimal(out, "failover-timeout", 0);
    named_decimal(out, "parallel-syncs", 1);
}

static void write_replica(struct resp *out, struct bytes name, const struct node *node,
                          const struct node *master)
{
    write_node(out, name, node, "slave", 10);
    write_role(out, "slave");
    named_decimal(out, "master-link-down-time", 0);
    resp_named_text(out, "master-link-status", node->up && master != NULL ? "ok" : "err");
    resp_named_text(out, "master-host", master != NULL ? master->address.host : "?");
    named_decimal(out, "master-port", master != NULL ? master->address.port : 0);
    named_decimal(out, "slave-priority", 100);
    named_decimal(out, "slave-repl-offset", 0);
    named_decimal(out, "replica-announced", 1);
}

static void write_sentinel(struct resp *out, struct bytes name, const struct node *node)
{
    write_node(out, name, node, "sentinel", 3);
    named_decimal(out, "last-hello-message", 0);
    resp_named_text(out, "voted-leader", "?");
    named_decimal(out, "voted-leader-epoch", 0);
}

void redis_sentinel_address(struct redis_request *request, struct resp *out)
{
    struct view view;
    if (!look(request, &view))
        return;
    if (view.master == NULL) {
        resp_null(out, RESP_ARRAY);
        return;
    }
    resp_header(out, RESP_ARRAY, 2);
    resp_text(out, view.master->address.host);
    resp_decimal(out, view.master->address.port);
}

void redis_sentinel_master(struct redis_request *request, struct resp *out)
{
    struct view view;
    if (!look(request, &view))
        return;
    if (view.master == NULL)
        (void)redis_succeeded(request, STATUS_NO_LEADER, false);
    else
        write_master(out, word_next(request), &view);
}

void redis_sentinel_masters(struct redis_request *request, struct resp *out)
{
    struct view view;
    if (!look(request, &view))
        return;
    size_t count = view.master == NULL ? 0 : SENTINEL_NAMES_FIXED;
    resp_header(out, RESP_ARRAY, (int64_t)count);
    for (size_t i = 0; i < count; i++)
        write_master(out, bytes_text(view.front->sentinel.names[i].text), &view);
}

static void write_others(struct redis_request *request, bool replicas, struct resp *out)
{
    struct view view;
    int64_t count = 0;
    if (!look(request, &view))
        return;
    for (uint32_t i = 0; i < view.nodes.count; i++) {
        const struct node *node = &view.nodes.of[i];
        char buffer[2 * NET_HOST_MAX];
        struct text name = text_of(buffer, sizeof buffer);
        if (replicas ? node == view.master : node->id == front_status(view.front->carrier)->member)
            continue;
        node_name(node, !replicas, &name);
        if (replicas)
            write_replica(out, bytes_text(buffer), node, view.master);
        else
            write_sentinel(out, bytes_text(buffer), node);
        count++;
    }
    resp_header_at(out, 0, RESP_ARRAY, count);
}

void redis_sentinel_sentinels(struct redis_request *request, struct resp *out)
{
    write_others(request, false, out);
}

void redis_sentinel_replicas(struct redis_request *request, struct resp *out)
{
    write_others(request, true, out);
}

void redis_sentinel_myid(struct redis_request *request, struct resp *out)
{
    char buffer[48];
    snprintf(buffer, sizeof buffer, RUN_ID, front_status(request->client->front->carrier)->member);
    resp_text(out, buffer);
}

/* A read round proves that there is a quorum. */
void redis_sentinel_ckquorum(struct redis_request *request, struct resp *out)
{
    struct front *carrier = request->client->front->carrier;
    const struct replica_status *status = front_status(carrier);
    char buffer[128];
    uint32_t usable = 1;
    for (uint32_t i = 0; i < status->peers_count; i++)
        usable += status->peers[i].up;
    if (front_leaderless(carrier))
        redis_fail(request, "NOQUORUM This member has no leader: see `synod status`");
    if (request->error != NULL || !redis_fresh(request))
        return;
    snprintf(buffer, sizeof buffer,
             "OK %u usable Sentinels. Quorum and failover authorization can be reached", usable);
    resp_status(out, buffer);
}
