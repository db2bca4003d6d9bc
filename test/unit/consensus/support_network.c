/* The network of the simulated cluster and its queue of events. Invariant: events come out
 * in the order of their times, and at equal times in the order in which they went in. */
#include "consensus/support_cluster_internal.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static bool event_before(const struct cluster_event *a, const struct cluster_event *b)
{
    return a->time != b->time ? a->time < b->time : a->sequence < b->sequence;
}

void cluster_event_push(struct cluster *c, struct cluster_event *event)
{
    if (c->events_count == c->events_capacity) {
        c->events_capacity = c->events_capacity * 2 + 64;
        c->events = realloc(c->events, c->events_capacity * sizeof *c->events);
    }
    uint32_t at = c->events_count++;
    while (at > 0 && event_before(event, c->events[(at - 1) / 2])) {
        c->events[at] = c->events[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    c->events[at] = event;
}

struct cluster_event *cluster_event_pop(struct cluster *c)
{
    struct cluster_event *top = c->events[0];
    struct cluster_event *last = c->events[--c->events_count];
    uint32_t at = 0;
    for (;;) {
        uint32_t child = at * 2 + 1;
        if (child >= c->events_count)
            break;
        if (child + 1 < c->events_count && event_before(c->events[child + 1], c->events[child]))
            child++;
        if (!event_before(c->events[child], last))
            break;
        c->events[at] = c->events[child];
        at = child;
    }
    if (c->events_count > 0)
        c->events[at] = last;
    return top;
}

struct cluster_event *cluster_event_new(struct cluster *c, enum event_kind kind, uint32_t index,
                                        uint64_t time)
{
    struct cluster_event *event = calloc(1, sizeof *event);
    event->kind = kind;
    event->index = index;
    event->boot = c->members[index].boot;
    event->time = time;
    event->sequence = c->sequence++;
    return event;
}

void cluster_event_free(struct cluster_event *event)
{
    blob_drop(event->entry);
    free(event);
}

/* The network. */

uint32_t cluster_place(const struct cluster *c, uint16_t node)
{
    int index = configuration_index(&c->configuration, node);
    assert_true(index >= 0);
    return (uint32_t)index;
}

uint64_t cluster_network_delay(struct cluster *c)
{
    return cluster_random(c, c->options.delay_min_ns, c->options.delay_max_ns);
}

static void network_transmit(struct cluster *c, uint32_t from, uint32_t to,
                             const struct host_message *message)
{
    if (c->cut[from][to] || cluster_chance(c, c->options.loss) || !c->members[to].alive)
        return;
    uint64_t time = c->now + cluster_network_delay(c);
    if (c->options.fifo) {
        if (time <= c->arrived[from][to])
            time = c->arrived[from][to] + 1;
        c->arrived[from][to] = time;
    }
    struct cluster_event *event = cluster_event_new(c, EVENT_MESSAGE, to, time);
    event->from = message->from;
    event->header_size = message->header_size;
    memcpy(event->header, message->header, message->header_size);
    event->entry = blob_keep(message->entry);
    if (!c->options.fifo)
        event->boot = 0; /* a datagram finds whoever lives there now */
    cluster_event_push(c, event);
}

uint64_t cluster_value_of(const struct blob *entry)
{
    return entry == NULL ? 0 : load_u64(entry->data);
}

static void claims_nothing(struct cluster *c, uint32_t from, uint16_t to, struct bytes header,
                           const struct blob *entry)
{
    (void)c;
    (void)from;
    (void)to;
    (void)header;
    (void)entry;
}

static void remembers_nothing(const struct cluster *c, uint32_t index)
{
    (void)c;
    (void)index;
}

const struct cluster_protocol *cluster_protocol_of(const struct cluster *c)
{
    static const struct cluster_protocol unknown = {
        .oracle_size = 1, .sent = claims_nothing, .remembered = remembers_nothing};
    static const struct cluster_protocol *const known[] = {
        &cluster_multipaxos, &cluster_raft, &cluster_zab, &cluster_mencius, &cluster_fastpaxos,
    };
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++)
        if (known[i]->ops == c->options.ops)
            return known[i];
    return &unknown;
}

static void network_trace(const struct cluster *c, uint32_t from, uint32_t to, struct bytes header)
{
    char line[256];
    struct text text = text_of(line, sizeof line);
    const struct header_format *messages = c->options.ops->messages;
    if (!c->trace || messages == NULL || header_is_heartbeat(messages, header))
        return;
    header_describe(messages, header, &text);
    printf("%10.3f  %u -> %u  %s\n", (double)c->now / 1e6, from + 1, to + 1, line);
}

void cluster_network_send(struct cluster *c, const struct host_message *message)
{
    uint32_t from = cluster_place(c, message->from);
    uint32_t to = cluster_place(c, message->to);
    struct bytes header = bytes_of(message->header, message->header_size);
    cluster_protocol_of(c)->sent(c, from, message->to, header, message->entry);
    network_trace(c, from, to, header);
    if (c->filter != NULL && !c->filter(c, message->from, message->to, header))
        return;
    network_transmit(c, from, to, message);
    if (cluster_chance(c, c->options.duplicate))
        network_transmit(c, from, to, message);
}
