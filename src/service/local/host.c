/* Passes the replica's hooks on to the local part of every service. */
#include "service/local/part.h"

const struct local_part no_local = {0};

/* Calls a hook, in every part that has it. The arguments may name the part as `at`. */
#define CALL_EACH(host, hook, ...)                                                                 \
    for (const struct open_part *at = (host)->parts; at->hooks != NULL; at++)                      \
        if (at->hooks->hook != NULL)                                                               \
            at->hooks->hook(__VA_ARGS__);

static void tick(void *owner, uint64_t now)
{
    const struct local_host *host = owner;
    CALL_EACH(host, tick, at->state, now)
}

static uint64_t deadline(const void *owner)
{
    const struct local_host *host = owner;
    uint64_t first = TIME_NEVER;
    for (const struct open_part *at = host->parts; at->hooks != NULL; at++) {
        if (at->hooks->deadline != NULL)
            first = min_u64(first, at->hooks->deadline(at->state));
    }
    return first;
}

static void on_event(void *owner, unsigned service, void *event)
{
    const struct local_host *host = owner;
    ensure(service < SERVICES_MAX && local_parts[service] != NULL);
    if (local_parts[service]->on_event != NULL)
        local_parts[service]->on_event(host->states[service], event);
}

static void on_notice(void *owner, enum replica_notice notice)
{
    const struct local_host *host = owner;
    CALL_EACH(host, on_notice, at->state, notice)
}

static void on_lessor_message(void *owner, uint16_t from, bool is_answer, struct bytes body)
{
    const struct local_host *host = owner;
    CALL_EACH(host, on_lessor_message, at->state, from, is_answer, body)
}

static void stop(void *owner)
{
    const struct local_host *host = owner;
    CALL_EACH(host, stop, at->state)
}

/* In reverse, because a part may have requests at an earlier one. */
static void close_all(void *owner)
{
    struct local_host *host = owner;
    for (unsigned i = host->count; i-- > 0;)
        host->parts[i].hooks->close(host->parts[i].state);
    mem_free(host->mem, host, sizeof *host);
}

void local_parts_open(struct replica *replica, const struct local_config *config)
{
    struct local_host *host = mem_zero(replica_mem(replica), sizeof *host);
    host->mem = replica_mem(replica);
    replica_attach(replica, &(struct replica_hooks){.owner = host,
                                                    .tick = tick,
                                                    .deadline = deadline,
                                                    .on_event = on_event,
                                                    .on_notice = on_notice,
                                                    .on_lessor_message = on_lessor_message,
                                                    .stop = stop,
                                                    .close = close_all});
    services_each (number) {
        const struct local_part *part = local_parts[number];
        if (part == &no_local)
            continue;
        ensure(part->open != NULL && part->close != NULL);
        host->states[number] = part->open(replica, config);
        host->parts[host->count++] = (struct open_part){part, host->states[number]};
    }
}
