/* The Space service: walks the four data models in slices (store/space.h), on the local state. */
#include "service/consul/space.h"
#include "service/stream/space.h"
#include "service/znode/space.h"

#include "front/synod/internal.h"
#include "service/znode/read.h"

#define SLICE_UNITS 4096
#define WALKS_MAX 4U
#define PREFIX_MAX 1024U
#define DEPTH_DEFAULT 2U
#define LIMIT_DEFAULT 100U

static const struct {
    struct space_model model;
    unsigned keyspace;
    space_walk_fn *walk; /* NULL: the store */
} parts[] = {
    {{"etcd", '/'}, 0, NULL},
    {{"redis", ':'}, KEYSPACE_STREAMS, streams_measure},
    {{"zookeeper", '/'}, KEYSPACE_ZNODES, znodes_measure},
    {{"consul", '/'}, KEYSPACE_CONSUL, consul_measure},
};

static const struct space_model no_model = {"", '/'};

struct measurement {
    struct space_walk walk;
    uint32_t part; /* the index of the one that is being walked */
    uint32_t limit;
    uint64_t used_bytes;
    uint8_t prefix[];
};

static void reply_rows(struct call *call, const struct measurement *m)
{
    struct arena *arena = &call->front->arena;
    Synod__V1__SpaceResponse reply = SYNOD__V1__SPACE_RESPONSE__INIT;
    reply.n_rows = m->walk.count;
    reply.rows = message_list(arena, &synod__v1__prefix_space__descriptor, reply.n_rows);
    for (size_t i = 0; i < reply.n_rows; i++) {
        const struct space_row *row = m->walk.rows[i];
        Synod__V1__PrefixSpace *out = reply.rows[i];
        const char *label = space_row_is_rest(row) ? "other prefixes" : row->label;
        size_t size = m->walk.prefix.size + row->size;
        struct writer prefix = writer_of(arena_alloc(arena, size), size);
        write_bytes(&prefix, m->walk.prefix);
        write_bytes(&prefix, bytes_of(row->name, row->size));
        out->protocol = arena_string(arena, bytes_text(row->model->name));
        out->prefix = message_data(writer_bytes(&prefix));
        if (label != NULL)
            out->label = arena_string(arena, bytes_text(label));
        out->keys = row->usage.keys;
        out->live_bytes = row->usage.live;
        out->history_bytes = row->usage.history;
        out->uncompressed_bytes = row->usage.uncompressed;
    }
    reply.used_bytes = m->used_bytes;
    reply.quota_bytes = front_status(call->front)->quota_bytes;
    reply.no_space = machine_alarmed(front_machine(call->front), ALARM_NO_SPACE, 0);
    reply_now(call, &reply.base);
}

/* The overhead is what no row has: free slots in the indexes, deleted data that is still being
 * freed, and what was written behind the walk. */
static void add_remainder(struct measurement *m, struct machine *machine)
{
    struct space_walk *walk = &m->walk;
    uint64_t timestamps = keyspace_size(machine_keyspace(machine, KEYSPACE_TIMESTAMPS));
    m->used_bytes = store_size(machine_store(machine)) + machine_keyspaces_size(machine);
    space_walk_enter(walk, &no_model);
    space_add_labelled(walk, "commit timestamps", (struct space_usage){.live = timestamps});
    uint64_t rest = m->used_bytes - min_u64(m->used_bytes, walk->total);
    space_add_labelled(walk, "overhead", (struct space_usage){.live = rest});
}

/* False: the slice has ended before the part. */
static bool walk_part(struct call *call, struct measurement *m)
{
    struct machine *machine = front_machine(call->front);
    if (parts[m->part].walk == NULL)
        return store_measure(machine_store(machine), &m->walk);
    const struct keyspace *rows = machine_keyspace(machine, parts[m->part].keyspace);
    bool is_tree = parts[m->part].keyspace == KEYSPACE_ZNODES;
    if (!is_tree || protected_znodes_visible(call) || !znode_any_protected(machine))
        return parts[m->part].walk(rows, &m->walk);
    /* The prefixes and their sizes would describe protected nodes. */
    space_add_labelled(
        &m->walk, "protected tree",
        (struct space_usage){.keys = znode_totals(machine).nodes, .live = keyspace_size(rows)});
    return true;
}

static bool walk_parts(struct call *call, struct measurement *m)
{
    while (m->part < COUNT_OF(parts)) {
        if (!walk_part(call, m))
            return false;
        if (++m->part < COUNT_OF(parts))
            space_walk_enter(&m->walk, &parts[m->part].model);
        else
            add_remainder(m, front_machine(call->front));
    }
    return true;
}

static void measure_slice(struct call *call)
{
    struct measurement *m = call->state;
    m->walk.budget = SLICE_UNITS;
    if (walk_parts(call, m) && space_walk_finish(&m->walk, m->limit))
        reply_rows(call, m);
    else
        call_wake(call);
}

static void measure_over(struct call *call)
{
    struct measurement *m = call->state;
    space_walk_release(&m->walk);
    etcd_of(call->front)->space_walks--;
}

static void call_measure(struct call *call, const void *message)
{
    const Synod__V1__SpaceRequest *request = message;
    struct etcd *etcd = etcd_of(call->front);
    if (!call_require(call, request->prefix.len <= PREFIX_MAX,
                      "synod: the prefix is longer than 1024 bytes; use a shorter one"))
        return;
    if (etcd->space_walks == WALKS_MAX) {
        call_fail_text(call, GRPC_RESOURCE_EXHAUSTED,
                       "synod: too many requests: this member is already measuring its space 4 "
                       "times; try again in a few seconds");
        return;
    }
    etcd->space_walks++;
    struct measurement *m = call_state(call, sizeof *m + request->prefix.len);
    space_walk_init(&m->walk, call->front->mem,
                    bytes_copy(m->prefix, message_bytes(request->prefix)),
                    request->depth != 0 ? request->depth : DEPTH_DEFAULT);
    space_walk_enter(&m->walk, &parts[0].model);
    m->limit =
        request->limit != 0 ? (uint32_t)min_u64(request->limit, SPACE_ROWS_MAX) : LIMIT_DEFAULT;
    call_wake(call);
}

const struct method space_methods[] = {
    {"Measure", "/synod/v1/space/measure", ACCESS_ROOT, .diagnostic = true, .request = call_measure,
     .woken = measure_slice, .over = measure_over},
    {0},
};
