/* The endpoints that describe the cluster and the caller, from this member's own knowledge. */
#include "front/consul/api.h"

#include "front/consul/agent_node.h"
#include "front/consul/encode.h"
#include "front/consul/snapshot.h"
#include "monitor/monitor.h"

#define SERF_ALIVE 1u
#define SERF_FAILED 4u
#define MONITOR_UNAVAILABLE 2u
#define TRAILING_SLOTS_MAX 250u /* Consul's default for MaxTrailingLogs */

/* A member, as Consul would describe a server. */
struct server {
    const struct command_member *member;
    struct net_address peer;
    char id[CONSUL_UUID_TEXT + 1];
    char address[NET_HOST_MAX + 8]; /* HOST:PORT */
    bool leads;
    bool votes;
    bool alive;
    uint64_t slot; /* the last that it has reported as chosen */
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
        server->slot = status->slot_chosen;
        for (uint32_t k = 0; k < status->peers_count; k++) {
            const struct replica_peer *peer = &status->peers[k];
            if (peer->id != id)
                continue;
            server->alive |= peer->up;
            if (front->config.monitor != NULL)
                server->slot -= min_u64(
                    server->slot, monitor_peer_lag(front->config.monitor, peer, server->slot));
        }
    }
    return servers;
}

static unsigned get_leader(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    const char *address = "";
    for (uint32_t i = 0; i < count; i++)
        address = servers[i].leads ? servers[i].address : address;
    json_str(out, NULL, bytes_text(address));
    return 200;
}

static unsigned get_peers(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    json_array_begin(out, NULL);
    for (uint32_t i = 0; i < count; i++)
        json_str(out, NULL, bytes_text(servers[i].address));
    json_array_end(out);
    return 200;
}

static unsigned get_configuration(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    json_raw(out, NULL, "{\"Servers\":[");
    for (uint32_t i = 0; i < count; i++) {
        json_object_begin(out, NULL);
        json_str(out, "ID", bytes_text(servers[i].id));
        json_str(out, "Node", servers[i].member->name);
        json_str(out, "Address", bytes_text(servers[i].address));
        json_bool(out, "Leader", servers[i].leads);
        json_str(out, "ProtocolVersion", bytes_text("3"));
        json_bool(out, "Voter", servers[i].votes);
        json_object_end(out);
    }
    json_raw(out, NULL, "],\"Index\":0}");
    return 200;
}

/* As in Consul, the cluster is healthy if it has a leader and every server is healthy. The
 * monitor's other warnings, such as a nearly full quota, do not count. */
static unsigned get_health(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    struct front *front = query->call->front;
    const struct replica_status *status = front_status(front);
    struct monitor_health health = {0};
    if (front->config.monitor != NULL)
        health = monitor_health(front->config.monitor);
    bool healthy = status->leader != 0 && health.health != MONITOR_UNAVAILABLE &&
                   health.members_differing == 0;
    json_raw(out, NULL, "{\"Servers\":[");
    for (const struct server *server = servers; server < servers + count; server++) {
        bool current = server->alive && status->slot_chosen - server->slot <= TRAILING_SLOTS_MAX;
        healthy &= current;
        json_object_begin(out, NULL);
        json_str(out, "ID", bytes_text(server->id));
        json_str(out, "Name", server->member->name);
        json_str(out, "Address", bytes_text(server->address));
        json_str(out, "SerfStatus", bytes_text(server->alive ? "alive" : "failed"));
        json_str(out, "Version", bytes_text(CONSUL_API_VERSION));
        json_bool(out, "Leader", server->leads);
        json_u64(out, "LastIndex", server->slot);
        json_bool(out, "Healthy", current);
        json_bool(out, "Voter", server->votes);
        json_object_end(out);
    }
    json_array_end(out);
    json_bool(out, "Healthy", healthy);
    json_u64(out, "FailureTolerance", health.failures_tolerated);
    json_object_end(out);
    return healthy ? 200 : 429;
}

void consul_show_dashboard(struct call *call)
{
    struct front *front = call->front;
    uint32_t count;
    const struct command_member *members = replica_members(front->replica, &front->arena, &count);
    for (const struct command_member *member = members; member < members + count; member++) {
        for (uint32_t i = 0; i < member->client_urls_count; i++) {
            struct bytes url = member->client_urls[i];
            if (member->id != front_status(front)->member || !bytes_begin(url, bytes_text("http")))
                continue;
            const struct http_header headers[] = {{"Location", arena_string(&front->arena, url)},
                                                  {0}};
            http_respond(call, &(struct http_response){302, HTTP_TYPE_TEXT, headers, BYTES_EMPTY});
            return;
        }
    }
    call_fail_text(call, ERROR_404,
                   "The dashboard is on the client port, but this member has not advertised an "
                   "HTTP URL for it. See --advertise-client-urls.");
}

/* `port` is 0 for a client, which Consul would call a node. */
static void encode_member(struct query *query, const struct consul_node *node, uint16_t port,
                          bool alive, struct json *out)
{
    json_object_begin(out, NULL);
    json_str(out, "Name", node->name);
    json_str(out, "Addr", node->address);
    json_u64(out, "Port", port);
    json_raw(out, NULL, "\"Tags\":{\"build\":\"" CONSUL_API_VERSION ":synod\"");
    json_str(out, "dc", bytes_text(query->api->config.datacenter));
    json_str(out, "id", node->id);
    json_str(out, "role", bytes_text(node->member != 0 ? "consul" : "node"));
    json_raw(out, NULL, "\"segment\":\"\",\"synod\":\"" SYNOD_VERSION "\",\"vsn\":\"2\"}");
    json_u64(out, "Status", alive ? SERF_ALIVE : SERF_FAILED);
    json_raw(out, NULL,
             "\"ProtocolMin\":1,\"ProtocolMax\":5,\"ProtocolCur\":2,\"DelegateMin\":2,"
             "\"DelegateMax\":5,\"DelegateCur\":4}");
}

static void encode_agents(struct query *query, struct json *out)
{
    const struct machine *machine = query_machine(query);
    struct directory_cursor names =
        directory_nodes_with_id(query->api->directory, machine, bytes_text(CONSUL_AGENT_CHECK));
    struct consul_node node;
    for (struct bytes name; !out->failed && directory_nodes_next(&names, &name);) {
        enum agent_liveness liveness = agent_liveness(machine, name);
        if (liveness != AGENT_NONE && query_sees(query, CONSUL_RESOURCE_NODE, name) &&
            consul_node(machine, name, &node))
            encode_member(query, &node, 0, liveness == AGENT_ALIVE, out);
    }
}

/* Clients expect an IP address. The catalog has one if the peer URL has a name. */
static unsigned get_members(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    json_array_begin(out, NULL);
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
    if (!query_has(query, "wan"))
        encode_agents(query, out);
    json_array_end(out);
    return 200;
}

static unsigned get_self(struct query *query, struct json *out)
{
    struct caller caller;
    const struct consul_node *node = query_caller(query, &caller);
    struct bytes datacenter = bytes_text(query->api->config.datacenter);
    if (query->agent_node.size > 0 && !query_sees(query, CONSUL_RESOURCE_NODE, node->name))
        return query_deny(query);
    json_raw(out, NULL, "{\"Config\":{");
    json_str(out, "Datacenter", datacenter);
    json_str(out, "PrimaryDatacenter", datacenter);
    json_str(out, "NodeName", node->name);
    json_str(out, "NodeID", node->id);
    json_raw(out, NULL,
             "\"Revision\":\"synod-" SYNOD_VERSION "\",\"Server\":false,"
             "\"Version\":\"" CONSUL_API_VERSION "\"},\"DebugConfig\":{");
    json_str(out, "Datacenter", datacenter);
    json_str(out, "NodeName", node->name);
    json_str(out, "AdvertiseAddrLAN", node->address);
    json_bool(out, "ACLsEnabled", front_users(query->call->front)->enabled);
    json_raw(out, NULL, "\"ConnectEnabled\":false},\"Coord\":null");
    json_key(out, bytes_text("Member"));
    encode_member(query, node, 0, true, out);
    json_raw(out, NULL, "\"Stats\":{\"synod\":{\"version\":\"" SYNOD_VERSION "\"}}");
    encode_map(out, "Meta", node->meta, "{}");
    json_object_end(out);
    return 200;
}

const struct endpoint consul_status_endpoints[] = {
    {"status/leader", .get = get_leader, .local = true, .early = true, .anonymous = true},
    {"status/peers", .get = get_peers, .local = true, .early = true, .anonymous = true},
    {"agent/self", .get = get_self, .local = true, .early = true},
    {"agent/members", .get = get_members, .local = true},
    {"operator/raft/configuration", .get = get_configuration, .local = true},
    {"operator/autopilot/health", .get = get_health, .local = true},
    {"snapshot", .get = consul_snapshot_get, .put = consul_snapshot_put},
    {0},
};
