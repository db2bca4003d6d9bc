/* The hooks through which the replica runs Consul's blocking queries (waiters.c) and heartbeats
 * (heartbeat.c). They return at once on a member that does not serve the API. */
#include "service/consul/local/internal.h"

void consul_observe(struct replica *replica,
                    void (*observer)(void *owner, const struct consul_event *event), void *owner)
{
    consul_part_of(replica)->observer = observer;
    consul_part_of(replica)->observer_owner = owner;
}

void consul_observe_instances(struct replica *replica,
                              void (*observer)(void *owner, const struct consul_event *event),
                              void *owner)
{
    consul_part_of(replica)->instance_observer = observer;
    consul_part_of(replica)->instance_observer_owner = owner;
}

static void *open_part(struct replica *replica, const struct local_config *config)
{
    struct mem *mem = replica_mem(replica);
    struct consul_part *part = mem_alloc(mem, sizeof *part);
    *part = (struct consul_part){.replica = replica,
                                 .mem = mem,
                                 .exact = keyspace_new(mem),
                                 .prefixes = keyspace_new(mem),
                                 .bytes_max = config->wait_bytes};
    heap_init(&part->timeouts, mem);
    list_init(&part->ready);
    return part;
}

static void tick(void *state, uint64_t now)
{
    struct consul_part *part = state;
    if (part->counts.waiting > 0)
        waiters_tick(part, now);
    if (part->heartbeat != NULL)
        heartbeat_tick(part->heartbeat, now);
}

static uint64_t deadline(const void *state)
{
    const struct consul_part *part = state;
    uint64_t first = part->counts.waiting > 0 ? waiters_deadline(part) : TIME_NEVER;
    return part->heartbeat != NULL ? min_u64(first, heartbeat_deadline(part->heartbeat)) : first;
}

static void on_event(void *state, void *event)
{
    struct consul_part *part = state;
    if (part->instance_observer != NULL)
        part->instance_observer(part->instance_observer_owner, event);
    if (((const struct consul_event *)event)->topic == CONSUL_TOPIC_INSTANCE)
        return;
    waiters_on_event(part, event);
    if (part->observer != NULL)
        part->observer(part->observer_owner, event);
}

static void on_notice(void *state, enum replica_notice notice)
{
    if (notice == NOTICE_AFTER_SNAPSHOT)
        on_event(state, &(struct consul_event){.topic = CONSUL_TOPIC_ALL});
}

static void stop(void *state)
{
    waiters_stop(state);
}

static void close_part(void *state)
{
    struct consul_part *part = state;
    ensure(part->bytes == 0);
    heartbeat_free(part);
    heap_release(&part->timeouts);
    keyspace_free(part->exact);
    keyspace_free(part->prefixes);
    mem_free(part->mem, part, sizeof *part);
}

const struct local_part consul_local = {.open = open_part,
                                        .tick = tick,
                                        .deadline = deadline,
                                        .on_event = on_event,
                                        .on_notice = on_notice,
                                        .stop = stop,
                                        .close = close_part};
