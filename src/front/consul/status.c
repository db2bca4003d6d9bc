/* The endpoints that describe the cluster and the caller, from this member's own knowledge. */
#include "front/consul/api.h"

#include "front/consul/agent_node.h"
#include "front/consul/encode.h"
#include "front/consul/snapshot.h"
#include "monitor/monitor.h"

#define UNKNOWN_TIME "0001-01-01T00:00:00Z" /* Go's zero time */
#define UNKNOWN_DURATION "-1ns"             /* as in Consul's autopilot */
#define SERF_ALIVE 1u
#define SERF_FAILED 4u
#define MONITOR_UNAVAILABLE 2u
#define TRAILING_SLOTS_MAX 250u /* Consul's default for MaxTrailingLogs */

/* A member, as Consul would describe a server. */
struct server {
    const struct command_member *member;
    struct consul_node node; /* as in the catalog, if it is there */
    struct net_address peer;
    char id[CONSUL_UUID_TEXT + 1];
    char address[NET_HOST_MAX + 8]; /* HOST:PORT */
    bool leads;
    bool votes;
    bool alive;
    uint64_t slot;       /* the last that it has reported as chosen */
    uint64_t contact_ns; /* TIME_NEVER: this member has not heard it since its start */
};

/* Clients expect an IP address. The catalog has one if the peer URL has a name. */
static void locate_server(struct query *query, struct server *server)
{
    const struct command_member *member = server->member;
    struct text address = text_of(server->address, sizeof server->address);
    struct consul_ip ip;
    bool has_url = member->peer_urls_count > 0 &&
                   net_address_parse(arena_string(query_arena(query), member->peer_urls[0]),
                                     &server->peer) == NULL;
    if (!consul_node(query_machine(query), member->name, &server->node) ||
        server->node.member != member->id)
        server->node = (struct consul_node){.name = member->name,
                                            .id = bytes_text(server->id),
                                            .address = bytes_text(server->peer.host)};
    else if (!server->peer.local && !consul_ip_parse(bytes_text(server->peer.host), &ip))
        (void)bytes_to_string(server->node.address, server->peer.host, sizeof server->peer.host);
    if (has_url)
        net_address_text(&server->peer, &address);
}

static uint64_t contact_with(const struct front *front, const struct replica_peer *peer)
{
    if (peer->up)
        return peer->round_trip_ns;
    if (peer->contact == NULL)
        return TIME_NEVER;
    return replica_now(front->replica) - peer->contact->report_ns;
}

static struct server *list_servers(struct query *query, uint32_t *ret_count)
{
    struct front *front = query->call->front;
    const struct replica_status *status = front_status(front);
    const struct command_member *members =
        replica_members(front->replica, &front->arena, ret_count);
    struct server *servers = arena_zero(&front->arena, *ret_count * sizeof *servers);
    for (uint32_t i = 0; i < *ret_count; i++) {
        struct server *server = &servers[i];
        uint64_t id = members[i].id;
        server->member = &members[i];
        (void)consul_member_uuid(id, server->id);
        locate_server(query, server);
        server->leads = id == status->leader;
        server->votes = !replica_learns(front->replica, id);
        server->alive = id == status->member;
        server->slot = status->slot_chosen;
        for (uint32_t k = 0; k < status->peers_count; k++) {
            const struct replica_peer *peer = &status->peers[k];
            if (peer->id != id)
                continue;
            server->alive |= peer->up;
            server->contact_ns = contact_with(front, peer);
            if (front->config.monitor != NULL)
                server->slot -= min_u64(
                    server->slot, monitor_peer_lag(front->config.monitor, peer, server->slot));
        }
    }
    return servers;
}

static struct bytes leader_address(const struct server *servers, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        if (servers[i].leads)
            return bytes_text(servers[i].address);
    }
    return BYTES_EMPTY;
}

static unsigned get_leader(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    json_str(out, NULL, leader_address(servers, count));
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
        if (server->contact_ns == TIME_NEVER)
            json_str(out, "LastContact", bytes_text(UNKNOWN_DURATION));
        else
            json_print(out, "LastContact", "\"%" PRIu64 "ms\"", server->contact_ns / MILLISECOND);
        json_u64(out, "LastTerm", current ? status->term : 0);
        json_u64(out, "LastIndex", server->slot);
        json_bool(out, "Healthy", current);
        json_bool(out, "Voter", server->votes);
        json_str(out, "StableSince", bytes_text(UNKNOWN_TIME));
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

/* Tags and statistics are strings. */
static void encode_count(struct json *out, const char *name, uint64_t count)
{
    json_print(out, name, "\"%" PRIu64 "\"", count);
}

static void encode_flag(struct json *out, const char *name, bool flag)
{
    json_str(out, name, bytes_text(flag ? "true" : "false"));
}

/* `server` is NULL for a client, which Consul would call a node. */
static void encode_member(struct query *query, const struct consul_node *node,
                          const struct server *server, bool alive, struct json *out)
{
    json_object_begin(out, NULL);
    json_str(out, "Name", node->name);
    json_str(out, "Addr", node->address);
    json_u64(out, "Port", server != NULL ? server->peer.port : 0);
    json_raw(out, NULL, "\"Tags\":{\"build\":\"" CONSUL_API_VERSION ":synod\"");
    encode_count(out, "acls", front_users(query->call->front)->enabled);
    json_str(out, "dc", bytes_text(query->api->config.datacenter));
    json_str(out, "id", node->id);
    json_str(out, "role", bytes_text(server != NULL ? "consul" : "node"));
    if (server != NULL) {
        encode_count(out, "port", server->peer.port);
        encode_count(out, "raft_vsn", 3);
    }
    json_raw(out, NULL,
             "\"segment\":\"\",\"synod\":\"" SYNOD_VERSION
             "\",\"vsn\":\"2\",\"vsn_max\":\"3\",\"vsn_min\":\"2\"}");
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
            encode_member(query, &node, NULL, liveness == AGENT_ALIVE, out);
    }
}

static unsigned get_members(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    json_array_begin(out, NULL);
    for (const struct server *server = servers; server < servers + count; server++)
        encode_member(query, &server->node, server, server->alive, out);
    if (!query_has(query, "wan"))
        encode_agents(query, out);
    json_array_end(out);
    return 200;
}

static void encode_node_stats(struct query *query, struct bytes node, struct json *out)
{
    struct consul_cursor instances = consul_node_instances(query_machine(query), node);
    struct consul_cursor checks = consul_checks(query_machine(query), node);
    uint64_t instances_count = 0;
    uint64_t all = 0;
    uint64_t scripts = 0;
    uint64_t ttls = 0;
    for (struct consul_instance instance; consul_instances_next(&instances, &instance);)
        instances_count++;
    for (struct consul_check check; consul_checks_next(&checks, &check);) {
        if (consul_is_liveness(check.id))
            continue;
        all++;
        scripts += bytes_is(check_type_name(&check), "script");
        ttls += bytes_is(check_type_name(&check), "ttl");
    }
    json_object_begin(out, "agent");
    encode_count(out, "check_monitors", scripts);
    encode_count(out, "check_ttls", ttls);
    encode_count(out, "checks", all);
    encode_count(out, "services", instances_count);
    json_object_end(out);
}

static void encode_raft_stats(const struct replica_status *status, const struct server *servers,
                              uint32_t count, struct json *out)
{
    uint64_t voting_peers = 0;
    for (uint32_t i = 0; i < count; i++)
        voting_peers += servers[i].votes && servers[i].member->id != status->member;
    json_object_begin(out, "raft");
    encode_count(out, "applied_index", status->slot_applied);
    encode_count(out, "commit_index", status->slot_chosen);
    encode_count(out, "last_log_index", max_u64(status->slot_proposed, status->slot_chosen));
    encode_count(out, "last_snapshot_index", status->snapshot_slot);
    encode_count(out, "num_peers", voting_peers);
    encode_count(out, "protocol_version", 3);
    json_str(out, "state", bytes_text(status->leading ? "Leader" : "Follower"));
    encode_count(out, "term", status->term);
    json_object_end(out);
}

/* They describe the process that the client has asked, which is an agent or this member. */
static void encode_stats(struct query *query, struct bytes node, const struct server *servers,
                         uint32_t count, struct json *out)
{
    const struct replica_status *status = front_status(query->call->front);
    bool direct = query->agent_node.size == 0;
    json_object_begin(out, "Stats");
    encode_node_stats(query, node, out);
    json_raw(out, "build",
             "{\"prerelease\":\"\",\"revision\":\"synod\",\"version\":\"" CONSUL_API_VERSION "\"}");
    json_object_begin(out, "consul");
    json_str(out, "acl",
             bytes_text(front_users(query->call->front)->enabled ? "enabled" : "disabled"));
    if (direct) {
        encode_flag(out, "bootstrap", false);
        encode_count(out, "known_datacenters", 1);
        encode_flag(out, "leader", status->leading);
        json_str(out, "leader_addr", leader_address(servers, count));
    } else {
        encode_count(out, "known_servers", count);
    }
    encode_flag(out, "server", direct);
    json_object_end(out);
    if (direct)
        encode_raft_stats(status, servers, count, out);
    json_raw(out, "synod", "{\"version\":\"" SYNOD_VERSION "\"}");
    json_object_end(out);
}

/* Returns this member if the caller runs on its machine, and otherwise NULL. */
static const struct server *server_beside(struct query *query, const struct server *servers,
                                          uint32_t count)
{
    struct bytes address = caller_address(query);
    struct consul_ip ip;
    bool loopback = consul_ip_parse(address, &ip) && consul_ip_is_loopback(&ip);
    for (uint32_t i = 0; i < count && query->agent_node.size == 0; i++) {
        if (servers[i].member->id == front_status(query->call->front)->member &&
            (loopback || bytes_is(address, query->api->address) ||
             bytes_is(address, servers[i].peer.host)))
            return &servers[i];
    }
    return NULL;
}

/* The name is always that of the caller's node, because clients create sessions with it. A monitor
 * beside a member compares Member.Addr and Member.Tags.port with status/leader. */
static unsigned get_self(struct query *query, struct json *out)
{
    uint32_t count;
    const struct server *servers = list_servers(query, &count);
    const struct server *server = server_beside(query, servers, count);
    struct caller caller;
    const struct consul_node *node = query_caller(query, &caller);
    struct bytes datacenter = bytes_text(query->api->config.datacenter);
    if (query->agent_node.size > 0 && !query_may_use_agent(query, PERMISSION_READ))
        return query_deny(query);
    json_raw(out, NULL, "{\"Config\":{");
    json_str(out, "Datacenter", datacenter);
    json_str(out, "PrimaryDatacenter", datacenter);
    json_str(out, "NodeName", node->name);
    json_str(out, "NodeID", node->id);
    json_bool(out, "Server", server != NULL);
    json_raw(out, NULL,
             "\"Revision\":\"synod-" SYNOD_VERSION "\","
             "\"Version\":\"" CONSUL_API_VERSION "\"},\"DebugConfig\":{");
    json_str(out, "Datacenter", datacenter);
    json_str(out, "NodeName", node->name);
    json_str(out, "AdvertiseAddrLAN", node->address);
    json_bool(out, "ACLsEnabled", front_users(query->call->front)->enabled);
    json_raw(out, NULL, "\"ConnectEnabled\":false},\"Coord\":null");
    json_key(out, bytes_text("Member"));
    struct consul_node member = *node;
    if (server != NULL && !server->peer.local)
        member.address = bytes_text(server->peer.host);
    encode_member(query, &member, server, true, out);
    encode_stats(query, node->name, servers, count, out);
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
    {"snapshot", .get = consul_snapshot_get, .put = consul_snapshot_put, .any_age = true},
    {0},
};
