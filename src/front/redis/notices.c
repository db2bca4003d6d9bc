/* Announces changes of the cluster as Sentinel does, and closes the connections
 * to a former master. Notices are local to this member and bypass the log, so no client can publish
 * a false leader. */
#include "front/redis/glob.h"
#include "front/redis/internal.h"

#include <inttypes.h>

/* By then all members name the new leader, and clients that follow notices have left. */
#define MOVE_DELAY_NS 1000000000u

static const char *const channels[] = {"+switch-master", "+sdown", "-sdown",    "+odown",
                                       "-odown",         "+slave", "+sentinel", "+new-epoch"};
/* Lettuce may ask one member and listen to the others, which then do not know its master name. It
 * refreshes after this notice whatever the name is. */
static const char any_name_channel[] = "failover-end";

bool sentinel_owns(struct bytes channel)
{
    for (size_t i = 0; i < COUNT_OF(channels); i++) {
        if (bytes_is(channel, channels[i]))
            return true;
    }
    return false;
}

bool sentinel_resembles(struct bytes channel)
{
    return (channel.size > 0 && (channel.data[0] == '+' || channel.data[0] == '-')) ||
           bytes_is(channel, any_name_channel) || bytes_is(channel, "failover-end-for-timeout") ||
           bytes_is(channel, "fix-slave-config");
}

unsigned sentinel_notices(struct bytes name, bool pattern)
{
    bool (*matches)(struct bytes, struct bytes) = pattern ? glob_matches : bytes_equal;
    unsigned bits = 0;
    for (size_t i = 0; i < COUNT_OF(channels); i++)
        bits |= (unsigned)matches(name, bytes_text(channels[i])) << i;
    if ((bits != 0 || !pattern) && matches(name, bytes_text(any_name_channel)))
        bits |= 1u << COUNT_OF(channels);
    return bits;
}

/* --- Notices ---------------------------------------------------------------------------------- */

/* What one client is told about one master name. */
struct report {
    struct redis_client *client;
    const char *name;
    const struct nodes *nodes;
    const struct node *master;
};

static void tell(const struct report *report, const char *channel, const struct node *node,
                 const char *role)
{
    char buffer[SENTINEL_NAME_MAX + 4 * NET_HOST_MAX];
    struct text text = text_of(buffer, sizeof buffer);
    const struct net_address *master = &report->master->address;
    text_print(&text, "%s ", role);
    if (strcmp(role, "master") != 0) {
        node_name(node, strcmp(role, "sentinel") == 0, &text);
        text_print(&text, " %s %u @ ", node->address.host, node->address.port);
    }
    text_print(&text, "%s %s %u", report->name, master->host, master->port);
    if (strcmp(channel, "+odown") == 0)
        text_print(&text, " #quorum %u/%u", sentinel_quorum(report->client->front),
                   sentinel_quorum(report->client->front));
    pubsub_notify(report->client, channel, buffer);
}

/* Members that have joined, failed or returned. */
static void tell_changes(const struct report *report, const struct nodes *before)
{
    for (uint32_t i = 0; i < report->nodes->count; i++) {
        const struct node *node = &report->nodes->of[i];
        const struct node *known = nodes_find(before, node->id);
        const char *channel = node->up ? "-sdown" : "+sdown";
        if (known == NULL && node != report->master)
            tell(report, "+slave", node, "slave");
        if (known == NULL)
            tell(report, "+sentinel", node, "sentinel");
        if (node->up == (known == NULL || known->up))
            continue;
        tell(report, channel, node, node == report->master ? "master" : "slave");
        if (node == report->master)
            tell(report, node->up ? "-odown" : "+odown", node, "master");
        tell(report, channel, node, "sentinel");
    }
}

static void tell_switch(struct report *report, const struct node *master)
{
    char buffer[SENTINEL_NAME_MAX + 3 * NET_HOST_MAX];
    struct text text = text_of(buffer, sizeof buffer);
    const struct net_address *old = &report->master->address;
    text_print(&text, "%s %s %u %s %u", report->name, old->host, old->port, master->address.host,
               master->address.port);
    pubsub_notify(report->client, "+switch-master", buffer);
    report->master = master;
    for (uint32_t i = 0; i < report->nodes->count; i++) {
        const struct node *node = &report->nodes->of[i];
        if (node != master)
            tell(report, "+slave", node, "slave");
        if (node != master && !node->up)
            tell(report, "+sdown", node, "slave");
    }
}

static void tell_client(struct redis_client *client, const struct nodes *nodes, uint64_t leader)
{
    const struct sentinel *sentinel = &client->front->sentinel;
    const struct node *master = nodes_find(nodes, leader);
    const struct node *old = nodes_find(nodes, sentinel->leader);
    bool switched = master != NULL && leader != sentinel->leader;
    struct report report = {client, .nodes = nodes};
    if (switched) {
        char epoch[24];
        snprintf(epoch, sizeof epoch, "%" PRIu64, front_status(client->front->carrier)->term);
        pubsub_notify(client, "+new-epoch", epoch);
    }
    for (size_t i = 0; i <= SENTINEL_NAMES && (old != NULL || master != NULL); i++) {
        const char *own = client->master_name != NULL ? client->master_name->text : "";
        report.name = i == 0 ? own : sentinel->names[i - 1].text;
        report.master = old != NULL ? old : master;
        if (report.name[0] == '\0' || (i > 0 && strcmp(report.name, own) == 0))
            continue;
        tell_changes(&report, &sentinel->nodes);
        if (switched)
            tell_switch(&report, master);
    }
    if (switched) {
        report = (struct report){client, sentinel->names[0].text, nodes, master};
        tell(&report, any_name_channel, master, "master");
    }
}

static bool nodes_differ(const struct nodes *a, const struct nodes *b)
{
    bool differ = a->count != b->count;
    for (uint32_t i = 0; i < a->count && !differ; i++)
        differ = a->of[i].id != b->of[i].id || a->of[i].up != b->of[i].up;
    return differ;
}

void sentinel_note_leader(struct redis_front *front)
{
    uint64_t leader = front_status(front->carrier)->leader;
    if (leader != 0 && leader != front->sentinel.leader)
        front->sentinel.interim = leader;
}

static void announce(struct redis_front *front)
{
    struct sentinel *sentinel = &front->sentinel;
    uint64_t leader = front_status(front->carrier)->leader;
    struct nodes nodes[2]; /* without and with TLS */
    leader = leader != 0 ? leader : sentinel->leader;
    /* The leadership may have gone and returned between two checks. */
    if (leader == sentinel->leader && sentinel->interim != 0)
        sentinel->leader = sentinel->interim;
    sentinel->interim = 0;
    nodes_collect(front, false, &nodes[false]);
    if (leader == sentinel->leader && !nodes_differ(&nodes[false], &sentinel->nodes))
        return;
    nodes_collect(front, true, &nodes[true]);
    /* A push may close any client but its own, so the next one is looked up after it. */
    for (struct list *at = front->connections.next; at != &front->connections; at = at->next) {
        struct redis_client *client = container_of(at, struct redis_client, link);
        if (!list_empty(&client->noticed))
            tell_client(client, &nodes[client->call->stream.session->secure], leader);
    }
    sentinel->leader = leader;
    sentinel->nodes = nodes[false];
}

/* --- Connections to a former master ----------------------------------------------------------- */

/* PUBLISH counts local subscribers, so Sentinel clients must all be on one member. */
static void move_clients(struct redis_front *front)
{
    struct sentinel *sentinel = &front->sentinel;
    const struct replica_status *status = front_status(front->carrier);
    uint64_t now = replica_now(front->carrier->replica);
    if (!sentinel->named || status->leader == 0 || status->leader == status->member) {
        sentinel->move_ns = 0;
    } else if (sentinel->move_ns == 0) {
        sentinel->move_ns = now + MOVE_DELAY_NS;
    } else if (now >= sentinel->move_ns) {
        sentinel->named = false;
        list_each (at, &front->connections) {
            struct redis_client *client = container_of(at, struct redis_client, link);
            if (client->came_to_master && (client->uses_data || !client->uses_sentinel))
                redis_dismiss(client);
        }
    }
}

/* --- Lifecycle -------------------------------------------------------------------------------- */

static void on_check(struct timer *timer)
{
    struct redis_front *front = container_of(timer, struct redis_front, sentinel.timer);
    timer_set(front_timers(front->carrier), timer, FRONT_LEADER_CHECK_MS);
    gossip_continue(front);
    announce(front);
    move_clients(front);
}

void sentinel_init(struct sentinel *sentinel)
{
    /* The second is from Redis's examples, and most configurations have kept it. */
    sentinel->names[0] = (struct master_name){"synod"};
    sentinel->names[1] = (struct master_name){"mymaster"};
    timer_init(&sentinel->timer, on_check);
}

void redis_front_set_ports(struct front_protocol *protocol, uint16_t port, uint16_t tls_port,
                           const struct net_address *loopback)
{
    struct redis_front *front = container_of(protocol, struct redis_front, protocol);
    front->sentinel.gossip.own = (struct redis_ports){.of = {port, tls_port}};
    front->sentinel.loopback = *loopback;
}

void redis_front_start(struct front_protocol *protocol, struct front *carrier)
{
    struct redis_front *front = container_of(protocol, struct redis_front, protocol);
    front->carrier = carrier;
    front->sentinel.running = true;
    gossip_start(front);
    tally_start(&front->tally, carrier);
    on_check(&front->sentinel.timer);
}

void redis_front_stop(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return;
    struct redis_front *front = container_of(protocol, struct redis_front, protocol);
    if (!front->sentinel.running)
        return;
    front->sentinel.running = false;
    timer_clear(front_timers(front->carrier), &front->sentinel.timer);
    gossip_stop(front);
    tally_stop(&front->tally);
}
