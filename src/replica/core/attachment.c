/* Stores the hooks of the services' member-local parts (attachment.h), and gives those parts
 * read access to the replica's settings. */
#include "replica/internal.h"

void replica_attach(struct replica *r, const struct replica_hooks *hooks)
{
    ensure(r->hooks.owner == NULL && hooks->owner != NULL && !r->started);
    r->hooks = *hooks;
}

void *replica_attached(const struct replica *r)
{
    return r->hooks.owner;
}

void replica_notify(struct replica *r, enum replica_notice notice)
{
    if (r->hooks.owner != NULL)
        r->hooks.on_notice(r->hooks.owner, notice);
}

struct mem *replica_mem(const struct replica *r)
{
    return r->mem;
}

uint16_t replica_node(const struct replica *r)
{
    return r->self;
}

uint64_t replica_election_timeout(const struct replica *r)
{
    return r->election_ns;
}

uint64_t replica_request_timeout(const struct replica *r)
{
    return r->request_timeout_ns;
}
