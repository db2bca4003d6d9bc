/* Redis Sentinel's commands. A Sentinel client is given several addresses, and asks any of them
 * where to connect. Every member acts as a sentinel, the leader as the master, and the others as
 * its replicas. All members serve every command, so an outdated answer is harmless. */
#include "front/redis/internal.h"

/* Any master name is accepted. These are used where the client names none. The second is from
 * Redis's examples, and most configurations have kept it. */
static const char *const master_names[] = {"synod", "mymaster"};
#define MASTER_NAMES (COUNT_OF(master_names))

/* The members that clients can reach over TCP. */
struct nodes {
    uint32_t count;
    uint64_t ids[MEMBERS_MAX];
    struct net_address addresses[MEMBERS_MAX];
};

/* The member's first address that uses TLS if and only if the client does; otherwise its first
 * address. */
static bool address_of(const struct command_member *member, bool tls, struct net_address *ret)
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
    return found;
}

static void nodes_collect(const struct redis_client *client, struct nodes *nodes)
{
    struct front *carrier = client->front->carrier;
    bool tls = client->call->stream.session->secure;
    uint32_t count;
    const struct command_member *members =
        replica_members(carrier->replica, &carrier->slice, &count);
    nodes->count = 0;
    for (uint32_t i = 0; i < count && nodes->count < MEMBERS_MAX; i++) {
        if (address_of(&members[i], tls, &nodes->addresses[nodes->count]))
            nodes->ids[nodes->count++] = members[i].id;
    }
    arena_reset(&carrier->slice);
}

static const struct net_address *nodes_find(const struct nodes *nodes, uint64_t id)
{
    for (uint32_t i = 0; i < nodes->count; i++) {
        if (nodes->ids[i] == id)
            return &nodes->addresses[i];
    }
    return NULL;
}

static bool is_up(const struct replica_status *status, uint64_t id)
{
    bool up = id == status->member;
    for (uint32_t i = 0; i < status->peers_count; i++)
        up |= status->peers[i].id == id && status->peers[i].up;
    return up;
}

/* During an election it is this member, where requests wait for the outcome. NULL if that has taken
 * too long: the client then asks the next sentinel. */
static const struct net_address *find_master(const struct redis_client *client, struct nodes *nodes)
{
    const struct replica_status *status = front_status(client->front->carrier);
    nodes_collect(client, nodes);
    if (front_leaderless(client->front->carrier))
        return NULL;
    const struct net_address *leader = nodes_find(nodes, status->leader);
    return leader != NULL && is_up(status, status->leader) ? leader
                                                           : nodes_find(nodes, status->member);
}

/* The first four fields of a map. */
static void write_node(struct resp *out, struct bytes name, const struct net_address *address,
                       const char *flags)
{
    resp_text(out, "name");
    resp_bulk(out, name);
    resp_named_text(out, "ip", address->host);
    resp_text(out, "port");
    resp_decimal(out, address->port);
    resp_named_text(out, "flags", flags);
}

static void write_master(struct resp *out, struct bytes name, const struct net_address *address,
                         uint32_t members)
{
    resp_header(out, RESP_MAP, 7);
    write_node(out, name, address, "master");
    resp_text(out, "num-slaves");
    resp_decimal(out, members - 1);
    resp_text(out, "num-other-sentinels");
    resp_decimal(out, members - 1);
    resp_text(out, "quorum");
    resp_decimal(out, members / 2 + 1);
}

void redis_sentinel_address(struct redis_request *request, struct resp *out)
{
    struct nodes nodes;
    const struct net_address *master = find_master(request->client, &nodes);
    if (master == NULL) {
        resp_null(out, RESP_ARRAY);
        return;
    }
    resp_header(out, RESP_ARRAY, 2);
    resp_text(out, master->host);
    resp_decimal(out, master->port);
}

void redis_sentinel_master(struct redis_request *request, struct resp *out)
{
    struct nodes nodes;
    const struct net_address *master = find_master(request->client, &nodes);
    if (master == NULL)
        (void)redis_succeeded(request, STATUS_NO_LEADER, false);
    else
        write_master(out, word_next(request), master, nodes.count);
}

void redis_sentinel_masters(struct redis_request *request, struct resp *out)
{
    struct nodes nodes;
    const struct net_address *master = find_master(request->client, &nodes);
    size_t count = master == NULL ? 0 : MASTER_NAMES;
    resp_header(out, RESP_ARRAY, (int64_t)count);
    for (size_t i = 0; i < count; i++)
        write_master(out, bytes_text(master_names[i]), master, nodes.count);
}

static void write_others(const struct redis_client *client, bool replicas, struct resp *out)
{
    static const char *const flags[2][2] = {{"s_down,sentinel", "sentinel"},
                                            {"s_down,slave", "slave"}};
    const struct replica_status *status = front_status(client->front->carrier);
    struct nodes nodes;
    const struct net_address *master = find_master(client, &nodes);
    int64_t count = 0;
    for (uint32_t i = 0; i < nodes.count; i++) {
        const struct net_address *address = &nodes.addresses[i];
        char buffer[2 * NET_HOST_MAX];
        struct text name = text_of(buffer, sizeof buffer);
        if (replicas ? address == master : nodes.ids[i] == status->member)
            continue;
        net_address_text(address, &name);
        resp_header(out, RESP_MAP, 4);
        write_node(out, bytes_text(buffer), address, flags[replicas][is_up(status, nodes.ids[i])]);
        count++;
    }
    resp_header_at(out, 0, RESP_ARRAY, count);
}

void redis_sentinel_sentinels(struct redis_request *request, struct resp *out)
{
    write_others(request->client, false, out);
}

void redis_sentinel_replicas(struct redis_request *request, struct resp *out)
{
    write_others(request->client, true, out);
}

void sentinel_announce(struct redis_client *client, uint64_t from, uint64_t to)
{
    struct nodes nodes;
    nodes_collect(client, &nodes);
    const struct net_address *before = nodes_find(&nodes, from);
    const struct net_address *now = nodes_find(&nodes, to);
    before = before != NULL ? before : now;
    for (size_t i = 0; i < MASTER_NAMES && now != NULL && client->subscribed > 0; i++) {
        char buffer[3 * NET_HOST_MAX];
        struct text text = text_of(buffer, sizeof buffer);
        struct resp *out = redis_out(client);
        text_print(&text, "%s %s %u %s %u", master_names[i], before->host, before->port, now->host,
                   now->port);
        resp_header(out, RESP_PUSH, 3);
        resp_text(out, "message");
        resp_named_text(out, SENTINEL_CHANNEL, buffer);
        redis_push(client);
    }
}
