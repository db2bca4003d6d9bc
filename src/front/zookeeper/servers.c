/* The cluster as ZooKeeper's clients see it: the lines of /zookeeper/config. Each member announces
 * its own line, and `reconfig` changes the membership.
 *
 * A reconfig may name many members, but Synod changes one at a time. So the request is validated as
 * a whole, and then carried out in steps: a read round (a batched ReadIndex, which brings this
 * member up to date), the first change that is still missing, another read round, and so on. */
#include "front/zookeeper/ensemble.h"
#include "store/import_leases.h"

#define ANNOUNCE_PAUSE_MS 500
#define STEPS_MAX (8 * MEMBERS_MAX) /* more are needed only if another client undoes them */
#define HOST_MAX 254u               /* a DNS name with its final dot */

/* --- This member's line ---------------------------------------------------------------------- */

static void on_announced(struct request *request, enum status status, const struct result *result)
{
    struct zk_front *front = container_of(request, struct zk_front, announce);
    if (status != STATUS_OK || result->refusal != REFUSAL_NONE)
        timer_set(front_timers(front->carrier), &front->announce_timer, ANNOUNCE_PAUSE_MS);
}

static void announce(struct timer *timer)
{
    struct zk_front *front = container_of(timer, struct zk_front, announce_timer);
    struct znode_server own = {.member = front_status(front->carrier)->member,
                               .number = front->config.id,
                               .client_address = front->config.advertised};
    struct znode_server known;
    struct net_address peer;
    char buffer[ADDRESS_MAX];
    struct text address = text_of(buffer, sizeof buffer);
    if (!zk_peer_address(front, own.member, &peer))
        return;
    net_address_text(&peer, &address);
    text_add(&address, ":0"); /* there is no election port, and clients reject a repeated port */
    own.address = bytes_text(buffer);
    if (own.number == ZNODE_SERVER_ANY && znode_server(zk_machine(front), own.member, &known))
        own.number = known.number;
    arena_reset(&front->arena);
    replica_submit(
        front->carrier->replica, &front->announce,
        &(struct command){.kind = COMMAND_ZNODE_ANNOUNCE, .payload = ZNODE_PAYLOAD(.server = own)});
}

void zk_servers_init(struct zk_front *front)
{
    request_init(&front->announce, on_announced);
    timer_init(&front->announce_timer, announce);
}

static bool clients_have_written(const struct machine *machine)
{
    struct znode root;
    return znode_zxid(machine) != 0 && znode_get(machine, bytes_text("/"), &root) &&
           root.stat.pzxid != 0;
}

/* An import raises the zxid, even if it copies only the root. So does a restore or recovery,
 * even for a tree that was never used. */
static enum zookeeper_tree classify_tree(struct zk_front *front)
{
    const struct machine *machine = zk_machine(front);
    const struct store *store = front_store(front->carrier);
    struct lease_info record;
    if (store_import_lease(store, IMPORT_ZOOKEEPER_UNFINISHED) != 0)
        return ZOOKEEPER_TREE_MISSING;
    if (store_lease_get(store, import_lease(IMPORT_FINISHED, FINISHED_ZOOKEEPER), &record))
        return ZOOKEEPER_TREE_IMPORTED;
    bool written = clients_have_written(machine);
    bool skipped = znode_zxid(machine) >= ZXID_BUMP && (written || machine_raised_to(machine) == 0);
    if (skipped || (!front->needs_import && written))
        return ZOOKEEPER_TREE_UNCERTAIN;
    return ZOOKEEPER_TREE_MISSING;
}

/* Once the member has served, the import of another subtree does not lock its clients out. */
bool zk_awaits_import(struct zk_front *front)
{
    if (!front->config.replaces_data || front->has_tree)
        return false;
    if (front_readable(front->carrier) != STATUS_OK)
        return true;
    bool awaits = classify_tree(front) == ZOOKEEPER_TREE_MISSING;
    front->has_tree = front->ready && !awaits;
    return awaits;
}

void zookeeper_front_require_import(struct front_protocol *protocol)
{
    if (protocol != NULL)
        container_of(protocol, struct zk_front, protocol)->needs_import = true;
}

bool zookeeper_front_awaits_import(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return false;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    return front->ready && front_readable(front->carrier) == STATUS_OK && zk_awaits_import(front);
}

enum zookeeper_tree zookeeper_front_tree(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return ZOOKEEPER_TREE_MISSING;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    if (!front->ready || front_readable(front->carrier) != STATUS_OK)
        return ZOOKEEPER_TREE_MISSING;
    return classify_tree(front);
}

void zookeeper_front_start(struct front_protocol *protocol, struct front *carrier)
{
    if (protocol == NULL)
        return;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    front->carrier = carrier;
    front->ready = true;
    timer_set(front_timers(carrier), &front->announce_timer, 0);
}

void zookeeper_front_stop(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    replica_cancel(&front->announce);
    if (front->carrier != NULL)
        timer_clear(front_timers(front->carrier), &front->announce_timer);
}

/* A standalone ZooKeeper ignores its server line, which often says localhost. The line is stored
 * anyway, because it is needed as soon as a second member is added. */
bool zk_hides_servers(const struct zk_front *front)
{
    return front->config.hides_single_server &&
           machine_era(zk_machine(front))->configuration.count == 1;
}

struct znode zk_shown_node(const struct zk_front *front, struct bytes path, struct znode node)
{
    if (bytes_is(path, ZNODE_CONFIG_PATH) && zk_hides_servers(front)) {
        node.data = BYTES_EMPTY;
        node.stat.data_size = 0;
        node.stat.mzxid = node.stat.mtime = 0;
        node.stat.version = 0;
    }
    return node;
}

/* --- What a reconfig asks for ---------------------------------------------------------------- */

/* Goes to the next item of a list. False: there is none. */
static bool next_item(struct reader *r, uint32_t count)
{
    bool apart = count == 0;
    while (read_if(r, ",") || read_if(r, " ") || read_if(r, "\n"))
        apart = true;
    r->failed |= reader_left(r) > 0 && (!apart || count == MEMBERS_MAX);
    return !r->failed && reader_left(r) > 0;
}

static struct bytes read_host(struct reader *r)
{
    const uint8_t *begin = r->at;
    bool bracket = read_if(r, "[");
    const char *allowed = bracket
                              ? "0123456789abcdefABCDEF:."
                              : "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-_";
    while (reader_left(r) > 0 && *r->at != 0 && strchr(allowed, *r->at) != NULL)
        r->at++;
    r->failed |= (bracket && !read_if(r, "]")) || r->at == begin || r->at - begin > HOST_MAX;
    return bytes_of(begin, (size_t)(r->at - begin));
}

/* Reads a port, and returns `before`, a colon and the port. */
static struct bytes read_port(struct reader *r, struct arena *arena, struct bytes before,
                              uint64_t least)
{
    struct text text = text_of(arena_alloc(arena, ADDRESS_MAX), ADDRESS_MAX);
    uint64_t port = read_digits(r, 10, UINT16_MAX);
    r->failed |= port < least;
    text_bytes(&text, before);
    text_print(&text, ":%" PRIu64, port);
    return bytes_of(text.data, text.size);
}

static void demand(struct reader *r, const char *text)
{
    bool there = read_if(r, text);
    r->failed |= !there;
}

/* server.N=host:port:port[:participant|:observer][;[host:]port] */
static struct line read_line(struct reader *r, struct arena *arena)
{
    struct line line = {0};
    demand(r, "server.");
    line.server.number = read_digits(r, 10, INT64_MAX);
    demand(r, "=");
    struct bytes host = read_host(r);
    demand(r, ":");
    line.peer = read_port(r, arena, host, 1);
    demand(r, ":");
    line.server.address = read_port(r, arena, line.peer, 0);
    line.observer = !read_if(r, ":participant") && read_if(r, ":observer");
    if (read_if(r, ";")) {
        struct reader ahead = *r;
        struct bytes own = read_host(&ahead);
        if (read_if(&ahead, ":")) {
            *r = ahead;
            host = bytes_is(own, "0.0.0.0") ? host : own;
        }
        line.server.client_address = read_port(r, arena, host, 1);
    }
    return line;
}

static bool read_goal(struct reader *body, struct arena *arena, struct goal *goal)
{
    struct bytes joining = jute_read_bytes(body, NULL);
    struct reader leaving = reader_of(jute_read_bytes(body, NULL));
    struct bytes whole = jute_read_bytes(body, NULL);
    goal->version = jute_read_long(body);
    goal->whole = whole.size > 0;
    struct reader lines = reader_of(goal->whole ? whole : joining);
    while (next_item(&lines, goal->lines_count)) {
        struct line line = read_line(&lines, arena);
        for (uint32_t i = 0; i < goal->lines_count; i++)
            lines.failed |= goal->lines[i].server.number == line.server.number ||
                            bytes_equal(goal->lines[i].peer, line.peer);
        goal->lines[goal->lines_count++] = line;
    }
    while (next_item(&leaving, goal->numbers_count))
        goal->numbers[goal->numbers_count++] = read_digits(&leaving, 10, INT64_MAX);
    return !body->failed && !lines.failed && !leaving.failed &&
           (!goal->whole || goal->lines_count > 0);
}

/* --- Carrying it out ------------------------------------------------------------------------- */

static enum znode_error error_of(enum refusal refusal)
{
    if (refusal == REFUSAL_ERA_OVER) /* another reconfiguration came first */
        return ZNODE_RECONFIG_IN_PROGRESS;
    if (refusal == REFUSAL_MEMBER_BEHIND || refusal == REFUSAL_MEMBER_UNHEALTHY ||
        refusal == REFUSAL_MEMBER_NOT_ENOUGH_STARTED)
        return ZNODE_NEW_CONFIG_NO_QUORUM;
    return refusal == REFUSAL_NONE ? ZNODE_OK : ZNODE_BAD_ARGUMENTS;
}

static void on_round(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_done(request, status);
    (void)result;
    if (call != NULL)
        zk_wake(call->state);
}

/* A member that has removed itself can no longer run a read round. */
static void on_changed(struct request *request, enum status status, const struct result *result)
{
    struct call *call = call_done(request, status);
    if (call == NULL)
        return;
    struct zk_client *client = call->state;
    const struct era *era = machine_era(zk_machine(client->front));
    client->progress.error = error_of(result->refusal);
    if (configuration_member(&era->configuration, front_status(call->front)->member) == NULL)
        zk_wake(client);
    else
        call_read(call, on_round);
}

static struct request *begin_change(struct zk_client *client)
{
    client->state = ZK_WAITING;
    call_ask(client->call, on_changed);
    return &client->call->request;
}

static bool change_next(struct zk_client *client, const struct goal *goal)
{
    struct zk_step steps[ZK_STEPS_MAX];
    if (zk_goal_steps(client->front, goal, steps) == 0)
        return false;
    zk_step_begin(client->front, &steps[0], begin_change(client));
    return true;
}

/* The protocol has no way to tell the client; the log does. */
static enum znode_error refuse_ambiguous(struct zk_front *front, uint64_t number)
{
    char buffer[64];
    struct text fields = text_of(buffer, sizeof buffer);
    text_print(&fields, ",\"number\":%" PRIu64, number);
    front_log(front->carrier, LOG_WARN,
              "refused a reconfig: several members have this number; restart one with another "
              "--zookeeper-id or myid, or use synod member remove",
              buffer);
    return ZNODE_BAD_ARGUMENTS;
}

static enum znode_error match_members(struct zk_front *front, struct goal *goal)
{
    struct net_address own;
    uint64_t number;
    uint32_t coming = 0;
    if (zk_goal_ambiguous(front, goal, &number))
        return refuse_ambiguous(front, number);
    if (!zk_goal_match(front, goal))
        return ZNODE_BAD_ARGUMENTS;
    goal->tls = zk_peer_address(front, front_status(front->carrier)->member, &own) && own.tls;
    for (uint32_t i = 0; i < goal->lines_count; i++)
        coming += goal->lines[i].server.member == 0 && !goal->lines[i].observer;
    /* New members may be started later, so they cannot replace a leaving voter in the quorum. */
    return goal->leaving_count > 0 && goal->staying <= coming ? ZNODE_NEW_CONFIG_NO_QUORUM
                                                              : ZNODE_OK;
}

/* Validates the reconfig before each step. Step 1 is the first that sees an up-to-date state. */
static enum znode_error validate(struct zk_packet *packet, const struct znode *config,
                                 struct goal *goal)
{
    const struct zk_client *client = packet->client;
    const struct machine *machine = zk_machine(client->front);
    const struct authority authority = {.users = machine_users(machine)};
    if (client->progress.error != ZNODE_OK)
        return client->progress.error;
    if (!znode_allows(machine, config->acl, client->znode.ids, ZNODE_MAY_WRITE,
                      &(struct znode_effort){0}) ||
        authorize_root(&authority, client->znode.who) != REFUSAL_NONE)
        return ZNODE_NO_AUTH;
    if (!read_goal(&packet->body, &client->front->arena, goal))
        return ZNODE_BAD_ARGUMENTS;
    goal->addresses = true; /* also update existing members' election and client addresses */
    /* If only the new member had a client address, Curator would leave all others for it. */
    for (uint32_t i = 0; client->front->config.advertised.size == 0 && i < goal->lines_count; i++)
        goal->lines[i].server.client_address = BYTES_EMPTY;
    if (client->progress.step == 1 && goal->version != UINT64_MAX &&
        goal->version != config->stat.mzxid &&
        goal->version !=
            zk_shown_node(client->front, bytes_text(ZNODE_CONFIG_PATH), *config).stat.mzxid)
        return ZNODE_BAD_VERSION;
    return client->progress.step > STEPS_MAX ? ZNODE_RECONFIG_IN_PROGRESS
                                             : match_members(client->front, goal);
}

static void audit_goal(struct call *call, struct reader body)
{
    char buffer[2048];
    struct text fields = text_of(buffer, sizeof buffer);
    describe_text(&fields, "command", bytes_text("reconfig"));
    describe_text(&fields, "joining", jute_read_bytes(&body, NULL));
    describe_text(&fields, "leaving", jute_read_bytes(&body, NULL));
    describe_text(&fields, "members", jute_read_bytes(&body, NULL));
    audit_fields(call, &fields);
}

bool zk_take_reconfig(struct zk_packet *packet)
{
    struct zk_client *client = packet->client;
    const struct machine *machine = zk_machine(client->front);
    struct goal goal = {0};
    struct znode config;
    if (client->znode.read_only || !znode_get(machine, bytes_text(ZNODE_CONFIG_PATH), &config))
        return zk_refuse(packet, ZNODE_NOT_READ_ONLY);
    if (!client->front->config.reconfig)
        return zk_refuse(packet, ZNODE_RECONFIG_DISABLED);
    if (client->progress.step == 0) {
        audit_goal(client->call, packet->body);
        client->progress.step = 1;
        client->state = ZK_WAITING;
        call_read(client->call, on_round);
        return false;
    }
    enum znode_error error = validate(packet, &config, &goal);
    client->progress.step++;
    if (error == ZNODE_OK && change_next(client, &goal))
        return false;
    audit_end(client->call, zk_audit_code(error));
    if (error != ZNODE_OK)
        return zk_refuse(packet, error);
    zk_write_node(zk_begin_answer(client->front, packet->xid, znode_zxid(machine), ZNODE_OK),
                  &config);
    zk_send(client);
    return true;
}
