/* The endpoints that describe the cluster and the caller, from this member's own knowledge. */
#include "front/consul/api.h"

#include "front/consul/encode.h"

#define SERF_ALIVE 1u
#define SERF_FAILED 4u

/* A member, as Consul would describe a server. */
struct server {
    const struct command_member *member;
    struct net_address peer;
    char id[CONSUL_UUID_TEXT + 1];
    char address[NET_HOST_MAX + 8]; /* HOST:PORT */
    bool leads;
    bool votes;
    bool alive;
};

static struct server *list_servers(struct query *query, uint32_t *ret_count)
{
    struct front *front = query->call->front;
    const struct replica_status *status = front_status(front);
    const struct command_member *members =
        replica_members(front->replica, &front->arena, ret_count);
    struct server *servers = arena_zero(&front->arena, *ret_count * sizeof *servers);
    for (uint32_t i = 0; i < *ret_count; i++) {
        struct server *server = &servers[i];
        struct text address = text_of(server->address, sizeof server->address);
        uint64_t id = members[i].id;
        server->member = &members[i];
        (void)consul_member_uuid(id, server->id);
        if (members[i].peer_urls_count > 0 &&
            net_address_parse(arena_string(&front->arena, members[i].peer_urls[0]),
                              &server->peer) == NULL)
            net_address_text(&server->peer, &address);
        server->leads = id == status->leader;
        server->votes = !replica_learns(front->replica, id);
        server->alive = id == status->member;
        for (uint32_t k = 0; k < status->peers_count; k++)
            server->alive |= status->peers[k].id == id && status->peers[k].up;
    }
    return servers;
}

static unsigned get_leader(struct query *query, struct buffer *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    const char *address = "";
    for (uint32_t i = 0; i < count; i++)
        address = servers[i].leads ? servers[i].address : address;
    encode_string(out, NULL, bytes_text(address));
    return 200;
}

static unsigned get_peers(struct query *query, struct buffer *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    encode_raw(out, "[");
    for (uint32_t i = 0; i < count; i++)
        encode_string(out, NULL, bytes_text(servers[i].address));
    buffer_text(out, "]");
    return 200;
}

static unsigned get_configuration(struct query *query, struct buffer *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    encode_raw(out, "{\"Servers\":[");
    for (uint32_t i = 0; i < count; i++) {
        encode_raw(out, "{");
        encode_string(out, "ID", bytes_text(servers[i].id));
        encode_string(out, "Node", servers[i].member->name);
        encode_string(out, "Address", bytes_text(servers[i].address));
        encode_bool(out, "Leader", servers[i].leads);
        encode_string(out, "ProtocolVersion", bytes_text("3"));
        encode_bool(out, "Voter", servers[i].votes);
        buffer_text(out, "}");
    }
    buffer_text(out, "],\"Index\":0}");
    return 200;
}

/* `port` is 0 for a client, which Consul would call a node. */
static void encode_member(struct query *query, const struct consul_node *node, uint16_t port,
                          bool alive, struct buffer *out)
{
    encode_raw(out, "{");
    encode_string(out, "Name", node->name);
    encode_string(out, "Addr", node->address);
    encode_number(out, "Port", port);
    encode_raw(out, "\"Tags\":{\"build\":\"" CONSUL_API_VERSION ":synod\"");
    encode_string(out, "dc", bytes_text(query->api->config.datacenter));
    encode_string(out, "id", node->id);
    encode_string(out, "role", bytes_text(node->member != 0 ? "consul" : "node"));
    buffer_text(out, ",\"segment\":\"\",\"synod\":\"" SYNOD_VERSION "\",\"vsn\":\"2\"}");
    encode_number(out, "Status", alive ? SERF_ALIVE : SERF_FAILED);
    buffer_text(out, ",\"ProtocolMin\":1,\"ProtocolMax\":5,\"ProtocolCur\":2,\"DelegateMin\":2,"
                     "\"DelegateMax\":5,\"DelegateCur\":4}");
}

/* Clients expect an IP address. The catalog has one if the peer URL has a name. */
static unsigned get_members(struct query *query, struct buffer *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    encode_raw(out, "[");
    for (const struct server *server = servers; server < servers + count; server++) {
        struct consul_node node;
        if (!consul_node(query_machine(query), server->member->name, &node) ||
            node.member != server->member->id)
            node = (struct consul_node){.name = server->member->name,
                                        .id = bytes_text(server->id),
                                        .address = bytes_text(server->peer.host),
                                        .member = server->member->id};
        encode_member(query, &node, server->peer.port, server->alive, out);
    }
    buffer_text(out, "]");
    return 200;
}

static unsigned get_self(struct query *query, struct buffer *out)
{
    struct caller caller;
    const struct consul_node *node = query_caller(query, &caller);
    struct bytes datacenter = bytes_text(query->api->config.datacenter);
    encode_raw(out, "{\"Config\":{");
    encode_string(out, "Datacenter", datacenter);
    encode_string(out, "PrimaryDatacenter", datacenter);
    encode_string(out, "NodeName", node->name);
    encode_string(out, "NodeID", node->id);
    buffer_text(out, ",\"Revision\":\"synod-" SYNOD_VERSION "\",\"Server\":false,"
                     "\"Version\":\"" CONSUL_API_VERSION "\"},\"DebugConfig\":{");
    encode_string(out, "Datacenter", datacenter);
    encode_string(out, "NodeName", node->name);
    encode_string(out, "AdvertiseAddrLAN", node->address);
    encode_bool(out, "ACLsEnabled", front_users(query->call->front)->enabled);
    buffer_text(out, ",\"ConnectEnabled\":false},\"Coord\":null,\"Member\":");
    encode_member(query, node, 0, true, out);
    buffer_text(out, ",\"Stats\":{\"synod\":{\"version\":\"" SYNOD_VERSION "\"}},\"Meta\":{}}");
    return 200;
}

const struct endpoint consul_status_endpoints[] = {
    {"status/leader", .get = get_leader, .local = true, .early = true, .anonymous = true},
    {"status/peers", .get = get_peers, .local = true, .early = true, .anonymous = true},
    {"agent/self", .get = get_self, .local = true, .early = true},
    {"agent/members", .get = get_members, .local = true},
    {"operator/raft/configuration", .get = get_configuration, .local = true},
    {0},
};
