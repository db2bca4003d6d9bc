/* The listings of synod.v1.ConsulBrowser: Consul's keys, services, nodes, instances and sessions,
 * for the dashboard. Each returns only the first page (browser.h), and only what the user may read.
 */
#include "front/synod/browser.h"
#include "service/consul/census.h"

#define VISITS_MAX 5000u /* records per request, including those that the user may not read */
#define VALUE_SHOWN 1024u
#define OUTPUT_SHOWN 256u
#define CHECKS_SHOWN 16u
#define ITEMS_SHOWN 32u

static struct page listing_of(struct call *call, const Synod__V1__BrowseConsulRequest *request)
{
    return page_of(call, request->prefix, request->limit, VISITS_MAX);
}

static void send_page(const struct page *page, Synod__V1__BrowseConsulResponse *reply)
{
    reply->more = page->more;
    reply->cut_short = page->visits_left < 0;
    call_reply(page->call, &reply->base);
}

static bool may_read(const struct page *page, enum consul_resource resource, struct bytes name)
{
    return consul_authorize(&page->authority, &page->call->who, resource, name, PERMISSION_READ) ==
           REFUSAL_NONE;
}

static bool may_read_instance(const struct page *page, const struct consul_instance *instance)
{
    return may_read(page, CONSUL_RESOURCE_SERVICE, instance->name) &&
           may_read(page, CONSUL_RESOURCE_NODE, instance->node);
}

static char *uuid_text(const struct page *page, struct bytes uuid)
{
    char text[CONSUL_UUID_TEXT];
    return arena_string(page->arena,
                        uuid.size > 0 ? consul_uuid_format(uuid.data, text) : BYTES_EMPTY);
}

static void count_health(const struct page *page, const struct consul_instance *instance,
                         Synod__V1__ConsulHealthCounts *counts)
{
    enum consul_health health = consul_instance_health(page->machine, instance);
    counts->passing += health == CONSUL_PASSING;
    counts->warning += health == CONSUL_WARNING;
    counts->critical += health == CONSUL_CRITICAL;
}

static void call_keys(struct call *call, const void *message)
{
    struct page page = listing_of(call, message);
    Synod__V1__BrowseConsulResponse reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT;
    Synod__V1__ConsulKeySummary *rows[PAGE_ROWS_MAX];
    struct consul_entry entry;
    for (const Synod__V1__Child *child;
         (child = page_next_key(&page, true, reply.n_keys)) != NULL &&
         consul_entry(page.machine, message_bytes(child->key), &entry);) {
        Synod__V1__ConsulKeySummary *row = rows[reply.n_keys++] =
            message_new(page.arena, &synod__v1__consul_key_summary__descriptor);
        row->key = message_data(entry.key);
        row->value_size = entry.value.size;
        row->value = message_data(bytes_take(&entry.value, VALUE_SHOWN));
        row->modify_index = entry.modify_index;
        row->session = uuid_text(&page, entry.session);
    }
    reply.keys = rows;
    send_page(&page, &reply);
}

static void call_services(struct call *call, const void *message)
{
    struct page page = listing_of(call, message);
    Synod__V1__BrowseConsulResponse reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT;
    Synod__V1__ConsulServiceSummary *rows[PAGE_ROWS_MAX];
    Synod__V1__ConsulServiceSummary *row = NULL;
    struct consul_cursor cursor = consul_instances_with_prefix(page.machine, page.prefix);
    struct consul_instance instance;
    while (consul_instances_next(&cursor, &instance) && page_visit(&page)) {
        if (!may_read_instance(&page, &instance))
            continue;
        if (row == NULL || !consul_same_name(message_bytes(row->name), instance.name)) {
            if (!page_fits(&page, reply.n_services))
                break;
            row = rows[reply.n_services++] =
                message_new(page.arena, &synod__v1__consul_service_summary__descriptor);
            row->name = message_data(instance.name);
            row->instances = message_new(page.arena, &synod__v1__consul_health_counts__descriptor);
        }
        count_health(&page, &instance, row->instances);
    }
    reply.services = rows;
    send_page(&page, &reply);
}

static void describe_liveness(const struct page *page, const struct consul_node *node,
                              Synod__V1__ConsulNodeSummary *row)
{
    struct consul_check check;
    bool renews = consul_check(
        page->machine, node->name,
        bytes_text(node->member != 0 ? CONSUL_NODE_CHECK : CONSUL_AGENT_CHECK), &check);
    row->kind = node->member != 0 ? "member"
                : renews          ? "agent"
                : node->external  ? "external"
                                  : "client";
    row->failed = renews && check.status == CONSUL_CRITICAL;
}

static void call_nodes(struct call *call, const void *message)
{
    struct page page = listing_of(call, message);
    Synod__V1__BrowseConsulResponse reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT;
    Synod__V1__ConsulNodeSummary *rows[PAGE_ROWS_MAX];
    struct consul_cursor cursor = consul_nodes_with_prefix(page.machine, page.prefix);
    for (struct consul_node node; consul_nodes_next(&cursor, &node) && page_visit(&page);) {
        if (!may_read(&page, CONSUL_RESOURCE_NODE, node.name))
            continue;
        if (!page_fits(&page, reply.n_nodes))
            break;
        Synod__V1__ConsulNodeSummary *row = rows[reply.n_nodes++] =
            message_new(page.arena, &synod__v1__consul_node_summary__descriptor);
        row->name = message_data(node.name);
        row->address = message_data(node.address);
        describe_liveness(&page, &node, row);
        row->instances = message_new(page.arena, &synod__v1__consul_health_counts__descriptor);
        struct consul_cursor own = consul_node_instances(page.machine, node.name);
        struct consul_instance instance;
        while (consul_instances_next(&own, &instance) && page_visit(&page)) {
            if (may_read_instance(&page, &instance))
                count_health(&page, &instance, row->instances);
        }
    }
    reply.nodes = rows;
    send_page(&page, &reply);
}

static char *health_text(const struct page *page, enum consul_health health)
{
    static const char *const names[] = {"passing", "warning", "critical"};
    return arena_string(page->arena, bytes_text(names[health]));
}

/* Adds the failing or the passing checks of an instance, or of its node if `service_id` is empty.
 */
static void add_checks(struct page *page, Synod__V1__ConsulInstanceSummary *row,
                       struct bytes service_id, bool failing)
{
    struct consul_cursor cursor =
        consul_instance_checks(page->machine, message_bytes(row->node), service_id);
    struct consul_check check;
    while (row->n_checks < CHECKS_SHOWN && consul_checks_next(&cursor, &check) &&
           page_visit(page)) {
        if (failing != (check.status != CONSUL_PASSING))
            continue;
        Synod__V1__ConsulCheckSummary *summary = row->checks[row->n_checks++] =
            message_new(page->arena, &synod__v1__consul_check_summary__descriptor);
        summary->name = message_data(bytes_take(&check.name, OUTPUT_SHOWN));
        summary->status = health_text(page, check.status);
        summary->output = message_data(bytes_take(&check.output, OUTPUT_SHOWN));
    }
}

static size_t list_items(const struct page *page, struct bytes list,
                         ProtobufCBinaryData **ret_items)
{
    size_t count = 0;
    *ret_items = arena_alloc(page->arena, ITEMS_SHOWN * sizeof **ret_items);
    for (struct bytes item; count < ITEMS_SHOWN && consul_list_next(&list, &item);)
        (*ret_items)[count++] = message_data(bytes_take(&item, OUTPUT_SHOWN));
    return count;
}

static void call_instances(struct call *call, const void *message)
{
    struct page page = listing_of(call, message);
    Synod__V1__BrowseConsulResponse reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT;
    Synod__V1__ConsulInstanceSummary *rows[PAGE_ROWS_MAX];
    struct consul_cursor cursor = consul_instances(page.machine, page.prefix);
    struct consul_instance instance;
    while (consul_instances_next(&cursor, &instance) && page_visit(&page)) {
        struct consul_node node;
        if (!may_read_instance(&page, &instance) ||
            !consul_node(page.machine, instance.node, &node))
            continue;
        if (!page_fits(&page, reply.n_instances))
            break;
        Synod__V1__ConsulInstanceSummary *row = rows[reply.n_instances++] =
            message_new(page.arena, &synod__v1__consul_instance_summary__descriptor);
        row->id = message_data(instance.id);
        row->node = message_data(instance.node);
        row->address = message_data(instance.address.size > 0 ? instance.address : node.address);
        row->port = instance.port;
        row->n_tags = list_items(&page, instance.tags, &row->tags);
        row->n_meta = list_items(&page, instance.meta, &row->meta);
        row->status = health_text(&page, consul_instance_health(page.machine, &instance));
        row->checks = arena_alloc(page.arena, CHECKS_SHOWN * sizeof(void *));
        for (int failing = 1; failing >= 0; failing--) {
            add_checks(&page, row, instance.id, failing);
            add_checks(&page, row, BYTES_EMPTY, failing);
        }
    }
    reply.instances = rows;
    send_page(&page, &reply);
}

static bool session_listed(const struct page *page, const struct consul_session *session)
{
    char id[CONSUL_UUID_TEXT];
    return (bytes_begin(session->name, page->prefix) || bytes_begin(session->node, page->prefix) ||
            bytes_begin(consul_uuid_format(session->id.data, id), page->prefix)) &&
           consul_authorize_session(&page->authority, &page->call->who, session, PERMISSION_READ) ==
               REFUSAL_NONE;
}

/* Adds the sessions that hold locks and never expire, or all others. */
static void list_sessions(struct page *page, Synod__V1__BrowseConsulResponse *reply,
                          bool endless_holders)
{
    struct consul_cursor cursor = consul_sessions(page->machine, BYTES_EMPTY);
    struct consul_session session;
    page->visits_left = VISITS_MAX;
    while (consul_sessions_next(&cursor, &session) && page_visit(page)) {
        struct bytes first;
        bool expires = consul_session_expires(page->machine, &session);
        if ((endless_holders && expires) || !session_listed(page, &session))
            continue;
        uint64_t locks = consul_session_locks(page->machine, session.id, &first);
        if (endless_holders != (!expires && locks > 0))
            continue;
        if (!page_fits(page, reply->n_sessions))
            return;
        Synod__V1__ConsulSessionSummary *row = reply->sessions[reply->n_sessions++] =
            message_new(page->arena, &synod__v1__consul_session_summary__descriptor);
        row->id = uuid_text(page, session.id);
        row->name = message_data(session.name);
        row->node = message_data(session.node);
        row->ttl_ms = session.ttl_ms;
        row->expires = expires;
        row->locks = locks;
        if (locks > 0 && may_read(page, CONSUL_RESOURCE_KEY, first))
            row->first_lock = message_data(first);
    }
}

static void call_sessions(struct call *call, const void *message)
{
    struct page page = listing_of(call, message);
    Synod__V1__BrowseConsulResponse reply = SYNOD__V1__BROWSE_CONSUL_RESPONSE__INIT;
    Synod__V1__ConsulSessionSummary *rows[PAGE_ROWS_MAX];
    reply.sessions = rows;
    list_sessions(&page, &reply, true);
    list_sessions(&page, &reply, false);
    send_page(&page, &reply);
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
