/* Progress on slow links. A large message can take longer than any timeout, and heartbeats wait
 * behind it. The engine sees only whole messages, so it is told when bytes are moving.
 *
 * Invariant: this only postpones timeouts. It never decides what is chosen or read. */
#include "replica/internal.h"

struct world_link links_state(const struct replica *r, uint16_t node)
{
    struct world_link link;
    bool known = r->world->ops->link != NULL && r->world->ops->link(r->world, node, &link);
    return known ? link : (struct world_link){0};
}

bool links_receiving(const struct replica *r, uint16_t node, uint64_t within_ns)
{
    struct world_link link = links_state(r, node);
    return link.receiving && link.heard_ns + within_ns > replica_now(r);
}

/* It needs no timer: the engine wakes the member for every heartbeat. */
void links_poll(struct replica *r, uint64_t now)
{
    uint64_t last = r->links_polled_ns;
    if (now - last < r->config.heartbeat_ns / 2)
        return;
    r->links_polled_ns = now;
    for (uint32_t i = 0; i < r->era.configuration.count; i++) {
        uint16_t node = r->era.configuration.members[i].node;
        if (node == r->self)
            continue;
        struct world_link link = links_state(r, node);
        if (link.receiving && link.heard_ns > last)
            replica_step(r, (struct input){.kind = INPUT_HEARD, .from = node});
        if (link.sending)
            replica_step(r, (struct input){.kind = INPUT_BACKLOG, .from = node});
    }
}
