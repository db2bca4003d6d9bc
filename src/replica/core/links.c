/* Progress on the links to peers. A large message can take longer than any timeout, so timeouts
 * first check whether bytes are still moving. */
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
