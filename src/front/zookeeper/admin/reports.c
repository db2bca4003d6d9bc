/* The reports of ZooKeeper's admin commands on the cluster, this member and its connections. A
 * field without an equivalent in Synod is omitted, not shown as 0. */
#include "front/zookeeper/admin/admin.h"

#include <sys/utsname.h>

/* Tools expect the ZooKeeper release whose protocol is served, and some parse its date. */
#define VERSION "3.9.4-synod-" SYNOD_VERSION ", built on 08/19/2025 19:53 UTC"
#define SILENT_NS (3 * SECOND) /* members report every second */

static void set_number(json_t *object, const char *name, uint64_t number)
{
    json_object_set_new(object, name, json_integer(LONG(number)));
}

uint64_t zk_wall_ms(const struct zk_front *front, uint64_t loop_ms)
{
    uv_timeval64_t now = {0};
    (void)uv_gettimeofday(&now);
    return (uint64_t)(now.tv_sec * 1000 + now.tv_usec / 1000) - uv_now(front->carrier->loop) +
           loop_ms;
}

/* --- The cluster ----------------------------------------------------------------------------- */

static const struct configuration *members_of(const struct zk_front *front)
{
    return &machine_era(zk_machine(front))->configuration;
}

static bool votes(const struct zk_front *front, uint64_t id)
{
    const struct configuration *all = members_of(front);
    const struct member *member = configuration_member(all, id);
    return member != NULL && (configuration_voters(all) >> (member - all->members) & 1);
}

const char *zk_mode(struct zk_front *front)
{
    const struct replica_status *status = front_status(front->carrier);
    if (front_corrupt(front->carrier) || front_readable(front->carrier) != STATUS_OK)
        return NULL;
    if (zk_awaits_import(front))
        return NULL;
    if (znode_cut_off(front->carrier->replica))
        return front->config.read_only ? "read-only" : NULL;
    if (!status->serving || status->leader == 0 || members_of(front)->count == 0)
        return NULL;
    if (!front->ready) /* until then, a new cluster still has an election ahead */
        return NULL;
    if (status->leading)
        return members_of(front)->count == 1 && !front->config.never_standalone ? "standalone"
                                                                                : "leader";
    return votes(front, status->member) ? "follower" : "observer";
}

static json_int_t number_of(const struct zk_front *front, uint64_t member)
{
    struct znode_server server;
    if (member == front_status(front->carrier)->member && front->config.id != ZNODE_SERVER_ANY)
        return LONG(front->config.id);
    return znode_server(zk_machine(front), member, &server) ? LONG(server.number) : -1;
}

/* The reachable peers that are voters, or those that are not. */
static json_t *peers_heard(struct zk_front *front, bool voters)
{
    const struct replica_status *status = front_status(front->carrier);
    json_t *peers = json_array();
    for (uint32_t i = 0; i < status->peers_count; i++) {
        const struct replica_peer *peer = &status->peers[i];
        if (peer->up && peer->contact != NULL && votes(front, peer->id) == voters &&
            replica_now(front->carrier->replica) < peer->contact->report_ns + SILENT_NS)
            json_array_append_new(peers, json_pack("{sI}", "sid", number_of(front, peer->id)));
    }
    return peers;
}

json_t *zk_report_observers(struct zk_front *front)
{
    json_t *peers = peers_heard(front, false);
    return json_pack("{sI so}", "synced_observers", LONG(json_array_size(peers)), "observers",
                     peers);
}

json_t *zk_report_leader(struct zk_front *front)
{
    const struct replica_status *status = front_status(front->carrier);
    struct net_address peer;
    (void)zk_peer_address(front, status->leader, &peer);
    return json_pack("{sb sI so?}", "is_leader", status->leading, "leader_id",
                     number_of(front, status->leader), "leader_ip", json_string(peer.host));
}

json_t *zk_report_voters(struct zk_front *front)
{
    json_t *voters = json_object();
    for (uint32_t i = 0; i < members_of(front)->count && !zk_hides_servers(front); i++) {
        uint64_t id = members_of(front)->members[i].id;
        struct znode_server server;
        struct net_address peer;
        char number[24];
        char buffer[2 * NET_HOST_MAX];
        struct text address = text_of(buffer, sizeof buffer);
        if (!votes(front, id) || !znode_server(zk_machine(front), id, &server) ||
            !zk_peer_address(front, id, &peer))
            continue;
        net_address_text(&peer, &address);
        snprintf(number, sizeof number, "%lld", LONG(server.number));
        json_t *clients =
            json_stringn((const char *)server.client_address.data, server.client_address.size);
        json_object_set_new(voters, number,
                            json_pack("{s[s] so? ss}", "server_addresses", buffer, "client_address",
                                      clients, "learner_type", "participant"));
    }
    return json_pack("{so}", "current_config", voters);
}

json_t *zk_report_zab(struct zk_front *front)
{
    const struct replica_status *status = front_status(front->carrier);
    return json_pack("{sI sb sb sI ss}", "myid", number_of(front, status->member), "is_leader",
                     status->leading, "voting", status->votes, "last_zxid",
                     LONG(znode_zxid(zk_machine(front))), "zabstate",
                     status->leader != 0 ? "broadcast" : "election");
}

/* --- This member ----------------------------------------------------------------------------- */

static int client_port(const struct zk_front *front, bool tls)
{
    const struct front_config *config = &front->carrier->config;
    for (uint32_t i = 0; i < config->listen_urls_count; i++) {
        struct net_address address;
        if (config->listen_protocols[i] == &front->protocol &&
            net_address_parse_as(config->listen_urls[i], ZOOKEEPER_SCHEME, &address) == NULL &&
            address.tls == tls && !address.local)
            return address.port;
    }
    return -1;
}

json_t *zk_report_configuration(struct zk_front *front)
{
    const struct zookeeper_config *config = &front->config;
    struct znode members = {0};
    (void)znode_get(zk_machine(front), bytes_text(ZNODE_CONFIG_PATH), &members);
    if (zk_hides_servers(front))
        members.data = bytes_text("");
    json_t *report =
        json_pack("{si si so? so? so?}", "client_port", client_port(front, false),
                  "secure_client_port", client_port(front, true), "data_dir",
                  json_string(config->directory), "data_log_dir", json_string(config->directory),
                  "membership", json_stringn((const char *)members.data.data, members.data.size));
    set_number(report, "tick_time", config->timeout_ms_min / 2);
    set_number(report, "max_client_cnxns", config->host_connections_max);
    set_number(report, "min_session_timeout", config->timeout_ms_min);
    set_number(report, "max_session_timeout", config->timeout_ms_max);
    set_number(report, "server_id",
               zk_hides_servers(front)
                   ? 0
                   : (uint64_t)number_of(front, front_status(front->carrier)->member));
    return report;
}

json_t *zk_report_environment(struct zk_front *front)
{
    struct utsname system = {0};
    (void)uname(&system);
    return json_pack("{ss so* ss ss ss ss*}", "zookeeper.version", VERSION, "host.name",
                     json_string(system.nodename), "os.name", system.sysname, "os.arch",
                     system.machine, "os.version", system.release, "synod.engine",
                     front_status(front->carrier)->engine);
}

json_t *zk_report_dirs(struct zk_front *front)
{
    json_int_t size = LONG(front_status(front->carrier)->journal.disk_bytes);
    return json_pack("{sI sI}", "datadir_size", size, "logdir_size", size);
}

json_t *zk_report_read_only(struct zk_front *front)
{
    return json_pack("{sb}", "read_only", znode_cut_off(front->carrier->replica));
}

static void add_traffic(json_t *report, const struct zk_traffic *traffic, uint64_t outstanding)
{
    set_number(report, "packets_received", traffic->received);
    set_number(report, "packets_sent", traffic->sent);
    set_number(report, "outstanding_requests", outstanding);
    set_number(report, "min_latency", traffic->least_ms);
    set_number(report, "max_latency", traffic->most_ms);
}

static double mean_ms(const struct zk_traffic *traffic)
{
    return traffic->timed > 0 ? (double)traffic->total_ms / (double)traffic->timed : 0;
}

/* The fields that mntr and srvr share. They name the number of connections differently. */
static json_t *server_stats(struct zk_front *front, const char *connections_name)
{
    uint64_t connections = 0;
    uint64_t outstanding = 0;
    list_each (at, &front->clients) {
        connections++;
        outstanding += container_of(at, struct zk_client, link)->outstanding;
    }
    json_t *report = json_pack("{ss ss* sf}", "version", VERSION, "server_state", zk_mode(front),
                               "avg_latency", mean_ms(&front->traffic));
    add_traffic(report, &front->traffic, outstanding);
    set_number(report, connections_name, connections);
    set_number(report, "uptime", (uv_hrtime() - front->started_ns) / MILLISECOND);
    return report;
}

/* ZooKeeper counts the root twice. */
static uint64_t node_count(const struct zk_front *front)
{
    return znode_totals(zk_machine(front)).nodes + 1;
}

json_t *zk_report_server(struct zk_front *front)
{
    json_t *stats = server_stats(front, "num_alive_client_connections");
    set_number(stats, "last_processed_zxid", znode_zxid(zk_machine(front)));
    return json_pack("{ss sb so sI}", "version", VERSION, "read_only",
                     znode_cut_off(front->carrier->replica), "server_stats", stats, "node_count",
                     LONG(node_count(front)));
}

json_t *zk_report_monitor(struct zk_front *front)
{
    const struct replica_status *status = front_status(front->carrier);
    const struct znode_totals totals = znode_totals(zk_machine(front));
    const struct descriptors descriptors = process_descriptors();
    json_t *report = server_stats(front, "num_alive_connections");
    set_number(report, "znode_count", node_count(front));
    set_number(report, "ephemerals_count", totals.ephemerals);
    set_number(report, "global_sessions", totals.sessions);
    set_number(report, "approximate_data_size", totals.bytes);
    set_number(report, "watch_count", znode_watch_totals(front->carrier->replica).watches);
    set_number(report, "open_file_descriptor_count", descriptors.open);
    set_number(report, "max_file_descriptor_count", descriptors.most);
    set_number(report, "cnt_fsynctime", status->journal.syncs);
    set_number(report, "sum_fsynctime", status->journal.sync_ns_total / MILLISECOND);
    set_number(report, "quorum_size",
               (uint64_t)__builtin_popcountll(configuration_voters(members_of(front))));
    if (status->leading) {
        json_t *followers = peers_heard(front, true);
        json_t *observers = peers_heard(front, false);
        set_number(report, "learners", json_array_size(followers) + json_array_size(observers));
        set_number(report, "synced_followers", json_array_size(followers));
        set_number(report, "synced_observers", json_array_size(observers));
        json_decref(followers);
        json_decref(observers);
    }
    return report;
}

json_t *zk_reset_server(struct zk_front *front)
{
    front->traffic = (struct zk_traffic){0};
    return json_object();
}

/* --- Connections ----------------------------------------------------------------------------- */

static const char *operation_name(enum jute_opcode opcode)
{
    static const char *const names[] = {
        [JUTE_CREATE] = "CREA",   [JUTE_DELETE] = "DELE",           [JUTE_EXISTS] = "EXIS",
        [JUTE_GET_DATA] = "GETD", [JUTE_SET_DATA] = "SETD",         [JUTE_GET_ACL] = "GETA",
        [JUTE_SET_ACL] = "SETA",  [JUTE_GET_CHILDREN] = "GETC",     [JUTE_SYNC] = "SYNC",
        [JUTE_PING] = "PING",     [JUTE_GET_CHILDREN2] = "GETC",    [JUTE_MULTI] = "MULT",
        [JUTE_CREATE2] = "CREA",  [JUTE_CREATE_CONTAINER] = "CREA", [JUTE_CREATE_TTL] = "CREA"};
    return opcode > 0 && opcode <= JUTE_CREATE_TTL && names[opcode] != NULL ? names[opcode] : "NA";
}

json_t *zk_address_of(const struct zk_client *client)
{
    const char *host = zk_remote(client);
    return json_sprintf(strchr(host, ':') != NULL ? "[%s]:%u" : "%s:%u", host,
                        client->call->stream.session->remote_port);
}

static json_t *connection_of(const struct zk_client *client, bool brief)
{
    json_t *one = json_pack("{so? si}", "remote_socket_address", zk_address_of(client),
                            "interest_ops", client->state != ZK_NEW && !client->call->busy);
    add_traffic(one, &client->traffic, client->outstanding);
    if (brief || client->znode.session.id == 0)
        return one;
    json_object_set_new(one, "last_operation", json_string(operation_name(client->last.opcode)));
    set_number(one, "session_id", client->znode.session.id);
    set_number(one, "session_timeout", client->znode.session.timeout_ms);
    set_number(one, "established", zk_wall_ms(client->front, client->since_ms));
    set_number(one, "last_cxid", (uint32_t)client->last.xid);
    set_number(one, "last_zxid", client->last.zxid);
    set_number(one, "last_response_time", client->last.at_ms);
    set_number(one, "last_latency", client->traffic.last_ms);
    set_number(one, "avg_latency", (uint64_t)mean_ms(&client->traffic));
    return one;
}

static json_t *with_connections(json_t *report, struct zk_front *front, bool brief)
{
    json_t *lists[] = {json_array(), json_array()};
    uint32_t count = 0;
    json_object_set_new(report, "connections", lists[false]);
    json_object_set_new(report, "secure_connections", lists[true]);
    list_each (at, &front->clients) {
        const struct zk_client *client = container_of(at, struct zk_client, link);
        if (count++ == ZK_LISTED_CONNECTIONS_MAX) {
            json_object_set_new(report, "truncated", json_true());
            break;
        }
        json_array_append_new(lists[client->call->stream.session->secure],
                              connection_of(client, brief));
    }
    return report;
}

json_t *zk_report_connections(struct zk_front *front)
{
    return with_connections(json_object(), front, false);
}

json_t *zk_report_stats(struct zk_front *front)
{
    return with_connections(zk_report_server(front), front, true);
}

json_t *zk_reset_connections(struct zk_front *front)
{
    list_each (at, &front->clients)
        container_of(at, struct zk_client, link)->traffic = (struct zk_traffic){0};
    return json_object();
}
