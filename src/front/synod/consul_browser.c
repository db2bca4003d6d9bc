/* The service synod.v1.ConsulBrowser: short listings of the Consul data, for the dashboard. */
#include "front/synod/internal.h"
#include "service/consul/census.h"

#define ROWS_MAX 100u
#define VISITS_MAX 5000u /* records per request, including those that the user may not read */
#define VALUE_SHOWN 1024u
#define OUTPUT_SHOWN 256u
#define CHECKS_SHOWN 16u
#define ITEMS_SHOWN 32u

struct listing {
    struct call *call;
    const struct machine *machine;
    struct arena *arena;
    struct authority authority;
    struct bytes prefix;
    uint32_t limit;
    uint32_t visits;
    Synod__V1__BrowseConsulResponse reply;
};

static struct listing listing_of(struct call *call, const Synod__V1__BrowseConsulRequest *request)
{
    struct front *front = call->front;
    return (struct listing){
        .call = call,
        .machine = front_machine(front),
        .arena = &front->arena,
        .authority = {.users = front_users(front),
                      .store = front_store(front),
                      .arena = &front->arena},
        .prefix = message_bytes(request->prefix),
        .limit = request->limit == 0 || request->limit > ROWS_MAX ? ROWS_MAX : request->limit,
        .reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT};
}

static bool may_visit(struct listing *l)
{
    l->reply.cut_short |= l->visits++ >= VISITS_MAX;
    l->reply.more |= l->reply.cut_short;
    return !l->reply.cut_short;
}

static bool may_add(struct listing *l, size_t count)
{
    l->reply.more |= count == l->limit;
    return count < l->limit;
}

static bool may_read(const struct listing *l, enum consul_resource resource, struct bytes name)
{
    return consul_authorize(&l->authority, &l->call->who, resource, name, PERMISSION_READ) ==
           REFUSAL_NONE;
}

static bool may_read_instance(const struct listing *l, const struct consul_instance *instance)
{
    return may_read(l, CONSUL_RESOURCE_SERVICE, instance->name) &&
           may_read(l, CONSUL_RESOURCE_NODE, instance->node);
}

static char *uuid_text(const struct listing *l, struct bytes uuid)
{
    char text[CONSUL_UUID_TEXT];
    return arena_string(l->arena,
                        uuid.size > 0 ? consul_uuid_format(uuid.data, text) : BYTES_EMPTY);
}

static void count_health(const struct listing *l, const struct consul_instance *instance,
                         Synod__V1__ConsulHealthCounts *counts)
{
    enum consul_health health = consul_instance_health(l->machine, instance);
    counts->passing += health == CONSUL_PASSING;
    counts->warning += health == CONSUL_WARNING;
    counts->critical += health == CONSUL_CRITICAL;
}

static void call_keys(struct call *call, const void *message)
{
    struct listing l = listing_of(call, message);
    Synod__V1__ConsulKeySummary *rows[ROWS_MAX];
    struct consul_cursor cursor = consul_entries(l.machine, l.prefix);
    for (struct consul_entry entry; consul_entries_next(&cursor, &entry) && may_visit(&l);) {
        if (!may_read(&l, CONSUL_RESOURCE_KEY, entry.key))
            continue;
        if (!may_add(&l, l.reply.n_keys))
            break;
        Synod__V1__ConsulKeySummary *row = rows[l.reply.n_keys++] =
            message_new(l.arena, &synod__v1__consul_key_summary__descriptor);
        row->key = message_data(entry.key);
        row->value =
            message_data(bytes_of(entry.value.data, min_u64(entry.value.size, VALUE_SHOWN)));
        row->value_size = entry.value.size;
        row->modify_index = entry.modify_index;
        row->session = uuid_text(&l, entry.session);
    }
    l.reply.keys = rows;
    call_reply(call, &l.reply.base);
}

static void call_services(struct call *call, const void *message)
{
    struct listing l = listing_of(call, message);
    Synod__V1__ConsulServiceSummary *rows[ROWS_MAX];
    Synod__V1__ConsulServiceSummary *row = NULL;
    struct consul_cursor cursor = consul_instances_with_prefix(l.machine, l.prefix);
    struct consul_instance instance;
    while (consul_instances_next(&cursor, &instance) && may_visit(&l)) {
        if (!may_read_instance(&l, &instance))
            continue;
        if (row == NULL || !consul_same_name(message_bytes(row->name), instance.name)) {
            if (!may_add(&l, l.reply.n_services))
                break;
            row = rows[l.reply.n_services++] =
                message_new(l.arena, &synod__v1__consul_service_summary__descriptor);
            row->name = message_data(instance.name);
            row->instances = message_new(l.arena, &synod__v1__consul_health_counts__descriptor);
        }
        count_health(&l, &instance, row->instances);
    }
    l.reply.services = rows;
    call_reply(call, &l.reply.base);
}

static void call_nodes(struct call *call, const void *message)
{
    struct listing l = listing_of(call, message);
    Synod__V1__ConsulNodeSummary *rows[ROWS_MAX];
    struct consul_cursor cursor = consul_nodes_with_prefix(l.machine, l.prefix);
    for (struct consul_node node; consul_nodes_next(&cursor, &node) && may_visit(&l);) {
        if (!may_read(&l, CONSUL_RESOURCE_NODE, node.name))
            continue;
        if (!may_add(&l, l.reply.n_nodes))
            break;
        Synod__V1__ConsulNodeSummary *row = rows[l.reply.n_nodes++] =
            message_new(l.arena, &synod__v1__consul_node_summary__descriptor);
        row->name = message_data(node.name);
        row->address = message_data(node.address);
        row->instances = message_new(l.arena, &synod__v1__consul_health_counts__descriptor);
        struct consul_cursor own = consul_node_instances(l.machine, node.name);
        struct consul_instance instance;
        while (consul_instances_next(&own, &instance) && may_visit(&l)) {
            if (may_read_instance(&l, &instance))
                count_health(&l, &instance, row->instances);
        }
    }
    l.reply.nodes = rows;
    call_reply(call, &l.reply.base);
}

static char *health_text(const struct listing *l, enum consul_health health)
{
    static const char *const names[] = {"passing", "warning", "critical"};
    return arena_string(l->arena, bytes_text(names[health]));
}

/* Adds the failing or the passing checks of an instance, or of its node if `service_id` is empty.
 */
static void add_checks(struct listing *l, Synod__V1__ConsulInstanceSummary *row,
                       struct bytes service_id, bool failing)
{
    struct consul_cursor cursor =
        consul_instance_checks(l->machine, message_bytes(row->node), service_id);
    struct consul_check check;
    while (row->n_checks < CHECKS_SHOWN && consul_checks_next(&cursor, &check) && may_visit(l)) {
        if (failing != (check.status != CONSUL_PASSING))
            continue;
        Synod__V1__ConsulCheckSummary *summary = row->checks[row->n_checks++] =
            message_new(l->arena, &synod__v1__consul_check_summary__descriptor);
        summary->name = message_data(bytes_take(&check.name, OUTPUT_SHOWN));
        summary->status = health_text(l, check.status);
        summary->output = message_data(bytes_take(&check.output, OUTPUT_SHOWN));
    }
}

static size_t list_items(const struct listing *l, struct bytes list,
                         ProtobufCBinaryData **ret_items)
{
    size_t count = 0;
    *ret_items = arena_alloc(l->arena, ITEMS_SHOWN * sizeof **ret_items);
    for (struct bytes item; count < ITEMS_SHOWN && consul_list_next(&list, &item);)
        (*ret_items)[count++] = message_data(bytes_take(&item, OUTPUT_SHOWN));
    return count;
}

static void call_instances(struct call *call, const void *message)
{
    struct listing l = listing_of(call, message);
    Synod__V1__ConsulInstanceSummary *rows[ROWS_MAX];
    struct consul_cursor cursor = consul_instances(l.machine, l.prefix);
    struct consul_instance instance;
    while (consul_instances_next(&cursor, &instance) && may_visit(&l)) {
        struct consul_node node;
        if (!may_read_instance(&l, &instance) || !consul_node(l.machine, instance.node, &node))
            continue;
        if (!may_add(&l, l.reply.n_instances))
            break;
        Synod__V1__ConsulInstanceSummary *row = rows[l.reply.n_instances++] =
            message_new(l.arena, &synod__v1__consul_instance_summary__descriptor);
        row->id = message_data(instance.id);
        row->node = message_data(instance.node);
        row->address = message_data(instance.address.size > 0 ? instance.address : node.address);
        row->port = instance.port;
        row->n_tags = list_items(&l, instance.tags, &row->tags);
        row->n_meta = list_items(&l, instance.meta, &row->meta);
        row->status = health_text(&l, consul_instance_health(l.machine, &instance));
        row->checks = arena_alloc(l.arena, CHECKS_SHOWN * sizeof(void *));
        for (int failing = 1; failing >= 0; failing--) {
            add_checks(&l, row, instance.id, failing);
            add_checks(&l, row, BYTES_EMPTY, failing);
        }
    }
    l.reply.instances = rows;
    call_reply(call, &l.reply.base);
}

static bool session_listed(const struct listing *l, const struct consul_session *session)
{
    char id[CONSUL_UUID_TEXT];
    return (bytes_begin(session->name, l->prefix) || bytes_begin(session->node, l->prefix) ||
            bytes_begin(consul_uuid_format(session->id.data, id), l->prefix)) &&
           consul_authorize_session(&l->authority, &l->call->who, session, PERMISSION_READ) ==
               REFUSAL_NONE;
}

/* Adds the sessions that hold locks and never expire, or all others. */
static void list_sessions(struct listing *l, bool endless_holders)
{
    struct consul_cursor cursor = consul_sessions(l->machine, BYTES_EMPTY);
    struct consul_session session;
    l->visits = 0;
    l->reply.cut_short = false;
    while (consul_sessions_next(&cursor, &session) && may_visit(l)) {
        struct bytes first;
        bool expires = consul_session_expires(l->machine, &session);
        if ((endless_holders && expires) || !session_listed(l, &session))
            continue;
        uint64_t locks = consul_session_locks(l->machine, session.id, &first);
        if (endless_holders != (!expires && locks > 0))
            continue;
        if (!may_add(l, l->reply.n_sessions))
            return;
        Synod__V1__ConsulSessionSummary *row = l->reply.sessions[l->reply.n_sessions++] =
            message_new(l->arena, &synod__v1__consul_session_summary__descriptor);
        row->id = uuid_text(l, session.id);
        row->name = message_data(session.name);
        row->node = message_data(session.node);
        row->ttl_ms = session.ttl_ms;
        row->expires = expires;
        row->locks = locks;
        if (locks > 0 && may_read(l, CONSUL_RESOURCE_KEY, first))
            row->first_lock = message_data(first);
    }
}

static void call_sessions(struct call *call, const void *message)
{
    struct listing l = listing_of(call, message);
    Synod__V1__ConsulSessionSummary *rows[ROWS_MAX];
    l.reply.sessions = rows;
    list_sessions(&l, true);
    list_sessions(&l, false);
    call_reply(call, &l.reply.base);
}

const struct method consul_browser_methods[] = {
    {"Keys", "/synod/v1/consul/keys", ACCESS_USER, .fresh = true, .request = call_keys},
    {"Services", "/synod/v1/consul/services", ACCESS_USER, .fresh = true, .request = call_services},
    {"Nodes", "/synod/v1/consul/nodes", ACCESS_USER, .fresh = true, .request = call_nodes},
    {"Sessions", "/synod/v1/consul/sessions", ACCESS_USER, .fresh = true, .request = call_sessions},
    {"Instances", "/synod/v1/consul/instances", ACCESS_USER, .fresh = true,
     .request = call_instances},
    {0},
};
