/* The service synod.v1.Top, which reports this member's load (front/server/load.h). */
#include "front/server/rates.h"
#include "front/synod/internal.h"

#define ROWS_DEFAULT 100U

static char *protocol_name(enum load_protocol protocol)
{
    static char names[][10] = {[LOAD_ETCD] = "etcd",
                               [LOAD_REDIS] = "redis",
                               [LOAD_ZOOKEEPER] = "zookeeper",
                               [LOAD_CONSUL] = "consul"};
    return names[protocol];
}

static double limitable(const struct load_row *row, enum load_count count)
{
    uint64_t all = load_count(row, count);
    return (double)(all - min_u64(all, load_count(row, LOAD_EXEMPT + count)));
}

static void describe_limitable(Synod__V1__Load *into, const struct load_row *row, double seconds)
{
    into->limitable_writes = limitable(row, LOAD_WRITES) / seconds;
    into->limitable_write_bytes = limitable(row, LOAD_WRITE_BYTES) / seconds;
    into->limitable_read_bytes = limitable(row, LOAD_READ_BYTES) / seconds;
    into->limitable_read_weight =
        into->limitable_read_bytes + (limitable(row, LOAD_READS) * LOAD_REQUEST_BYTES +
                                      limitable(row, LOAD_READ_NS) / LOAD_NS_PER_BYTE) /
                                         seconds;
    into->limitable_write_weight =
        into->limitable_write_bytes + (limitable(row, LOAD_WRITES) * LOAD_REQUEST_BYTES +
                                       limitable(row, LOAD_WRITE_NS) / LOAD_NS_PER_BYTE) /
                                          seconds;
}

static void describe_rates(Synod__V1__Load *into, const struct load_row *row, uint32_t window_ms)
{
    double seconds = window_ms / 1000.0;
    into->reads = (double)load_count(row, LOAD_READS) / seconds;
    into->writes = (double)load_count(row, LOAD_WRITES) / seconds;
    into->read_bytes = (double)load_count(row, LOAD_READ_BYTES) / seconds;
    into->write_bytes = (double)load_count(row, LOAD_WRITE_BYTES) / seconds;
    into->refused = (double)load_count(row, LOAD_REFUSED) / seconds;
    into->slow = (double)load_count(row, LOAD_SLOW) / seconds;
    into->busy =
        (double)(load_count(row, LOAD_READ_NS) + load_count(row, LOAD_WRITE_NS)) / 1e9 / seconds;
    describe_limitable(into, row, seconds);
}

static Synod__V1__Load **list_busiest(struct arena *arena, const struct load_table *table,
                                      uint32_t limit, uint32_t window_ms, size_t *ret_count)
{
    const struct load_row *rows[LOAD_ROWS];
    *ret_count = min_u64(load_busiest(table, rows), limit);
    Synod__V1__Load **list = message_list(arena, &synod__v1__load__descriptor, *ret_count);
    for (size_t i = 0; i < *ret_count; i++) {
        list[i]->name = message_data(load_name_bytes(&rows[i]->name));
        list[i]->user = message_data(load_name_bytes(&rows[i]->user));
        list[i]->protocol = protocol_name(rows[i]->protocol);
        describe_rates(list[i], rows[i], window_ms);
    }
    return list;
}

static Synod__V1__SlowRequest **list_slow(struct arena *arena, const struct load *load,
                                          uint32_t limit, size_t *ret_count)
{
    *ret_count = min_u64(min_u64(load->slow_count, LOAD_SLOW_KEPT), limit);
    Synod__V1__SlowRequest **list =
        message_list(arena, &synod__v1__slow_request__descriptor, *ret_count);
    for (size_t i = 0; i < *ret_count; i++) {
        const struct load_slow *slow = &load->slow[(load->slow_count - 1 - i) % LOAD_SLOW_KEPT];
        list[i]->time_ms = slow->time_ms;
        list[i]->duration_us = slow->duration_us;
        list[i]->host = arena_string(arena, load_name_bytes(&slow->host));
        list[i]->user = message_data(load_name_bytes(&slow->user));
        list[i]->protocol = protocol_name(slow->protocol);
        list[i]->operation = arena_string(arena, bytes_text(slow->operation));
        list[i]->key = message_data(load_name_bytes(&slow->key));
        list[i]->request_bytes = slow->request_bytes;
        list[i]->response_bytes = slow->response_bytes;
        list[i]->outcome = arena_string(arena, bytes_text(slow->outcome));
    }
    return list;
}

static void mark_limited(const struct front *front, enum limit_subject subject,
                         Synod__V1__Load **list, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct client_limit limit = {subject,
                                     .name = bytes_of(list[i]->name.data, list[i]->name.len)};
        list[i]->limited = rates_exceeded(front, &limit) > 0;
    }
}

static void list_holders(struct arena *arena, const struct hosts *hosts,
                         Synod__V1__TopResponse *response)
{
    response->holders = message_list(arena, &synod__v1__holder__descriptor, RESOURCES);
    for (enum resource resource = 0; resource < RESOURCES; resource++) {
        uint64_t total = hosts_total(hosts, resource);
        const struct host *host =
            2 * total >= hosts->limits[resource] ? hosts_largest(hosts, resource) : NULL;
        if (host == NULL)
            continue;
        Synod__V1__Holder *holder = response->holders[response->n_holders++];
        holder->resource = arena_string(arena, bytes_text(resource_name(resource)));
        holder->host = arena_string(arena, bytes_text(host->name));
        holder->held = host->held[resource];
        holder->total = total;
        holder->limit = hosts->limits[resource];
    }
}

static void cut_protected_paths(const struct call *call, Synod__V1__TopResponse *response)
{
    const char *zookeeper = protocol_name(LOAD_ZOOKEEPER);
    for (size_t i = 0; i < response->n_prefixes; i++) {
        Synod__V1__Load *row = response->prefixes[i];
        if (row->protocol == zookeeper)
            row->name = message_data(protected_znodes_cut(call, message_bytes(row->name)));
    }
    for (size_t i = 0; i < response->n_slow; i++) {
        Synod__V1__SlowRequest *row = response->slow[i];
        if (row->protocol == zookeeper)
            row->key = message_data(protected_znodes_cut(call, message_bytes(row->key)));
    }
}

static struct bytes own_name(struct front *front)
{
    uint32_t count;
    const struct command_member *members = replica_members(front->replica, &front->arena, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (members[i].id == front_status(front)->member)
            return members[i].name;
    }
    return BYTES_EMPTY;
}

static void call_load(struct call *call, const void *message)
{
    const Synod__V1__TopRequest *request = message;
    struct arena *arena = &call->front->arena;
    const struct load *load = call->front->load;
    uint32_t limit = request->limit > 0 ? request->limit : ROWS_DEFAULT;
    uint32_t window_ms = (uint32_t)meters_window_ms(call->front);
    struct load_row total = load_total(&load->clients);
    Synod__V1__TopResponse response = SYNOD__V1__TOP_RESPONSE__INIT;
    response.member_name = arena_string(arena, own_name(call->front));
    response.window_ms = window_ms;
    response.slow_ms = LOAD_SLOW_MS;
    response.total = message_new(arena, &synod__v1__load__descriptor);
    describe_rates(response.total, &total, window_ms);
    response.clients = list_busiest(arena, &load->clients, limit, window_ms, &response.n_clients);
    response.users = list_busiest(arena, &load->users, limit, window_ms, &response.n_users);
    mark_limited(call->front, SUBJECT_HOST, response.clients, response.n_clients);
    mark_limited(call->front, SUBJECT_USER, response.users, response.n_users);
    response.prefixes =
        list_busiest(arena, &load->prefixes, limit, window_ms, &response.n_prefixes);
    response.slow = list_slow(arena, load, limit, &response.n_slow);
    cut_protected_paths(call, &response);
    list_holders(arena, &call->front->hosts, &response);
    /* Listing the load does not add to it. */
    call->meter.operation = NULL;
    reply_now(call, &response.base);
}

const struct method top_methods[] = {
    {"Load", "/synod/v1/top/load", ACCESS_ROOT, .exempt = true, .diagnostic = true,
     .request = call_load},
    {0},
};
