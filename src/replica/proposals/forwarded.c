/* Batches that other members have forwarded to this one. They wait here until the engine has
 * capacity, and their origins take turns. */
#include "replica/proposals/proposals.h"

struct forwarded_batch {
    struct list link;
    struct blob *entry;
    struct batch_header header;
};

/* Passes the batch's reference to the caller. */
static struct blob *take(struct replica *r, struct list *link)
{
    struct proposals *p = &r->proposals;
    struct forwarded_batch *batch = container_of(link, struct forwarded_batch, link);
    struct blob *entry = batch->entry;
    ensure(p->forwarded_bytes >= entry->size);
    p->forwarded_bytes -= entry->size;
    list_remove(&batch->link);
    mem_free(r->mem, batch, sizeof *batch);
    return entry;
}

/* A resent batch may have been applied meanwhile. */
bool proposals_is_new(const struct replica *r, const struct batch_header *header)
{
    return header->sequence > machine_session(r->machine, header->origin, header->incarnation);
}

void proposals_on_forward(struct replica *r, struct blob *entry)
{
    struct proposals *p = &r->proposals;
    struct batch_header header;
    if (entry == NULL || r->role == ROLE_FOLLOWER || p->forwarded_bytes >= replica_backlog_max(r) ||
        batch_header_load(blob_bytes(entry), &header) != STATUS_OK || !proposals_is_new(r, &header))
        return;
    struct forwarded_batch *batch = mem_alloc(r->mem, sizeof *batch);
    batch->entry = blob_keep(entry);
    batch->header = header;
    list_push(&p->forwarded, &batch->link);
    p->forwarded_bytes += entry->size;
}

/* How many node numbers have their turn before this one. */
static uint16_t turns_before(const struct proposals *p, uint16_t origin)
{
    return (uint16_t)(origin - p->origin_last - 1);
}

struct forwarded_batch *forwarded_next(struct replica *r)
{
    struct proposals *p = &r->proposals;
    struct forwarded_batch *next = NULL;
    list_each (at, &p->forwarded) {
        struct forwarded_batch *batch = container_of(at, struct forwarded_batch, link);
        if (!proposals_is_new(r, &batch->header))
            blob_drop(take(r, at));
        else if (next == NULL ||
                 turns_before(p, batch->header.origin) < turns_before(p, next->header.origin))
            next = batch;
    }
    return next;
}

bool forwarded_precedes_own(const struct replica *r, const struct forwarded_batch *batch)
{
    return turns_before(&r->proposals, batch->header.origin) <=
           turns_before(&r->proposals, r->self);
}

struct blob *forwarded_take(struct replica *r, struct forwarded_batch *batch)
{
    r->proposals.origin_last = batch->header.origin;
    return take(r, &batch->link);
}

void forwarded_drop_all(struct replica *r)
{
    while (!list_empty(&r->proposals.forwarded))
        blob_drop(take(r, r->proposals.forwarded.next));
}
