/* Frees the state machines that a snapshot has replaced, in slices (bounded steps) between loop
 * iterations. Freeing a large state at once would block the member. */
#include "replica/storage/storage.h"

#define SLICE_BYTES (UINT64_C(16) * 1024 * 1024) /* some milliseconds */
#define SLICE_RECORDS 4 /* only simulated clusters have records that make this less */
#define DISCARDED_MAX 4

struct discard {
    struct machine *machines[DISCARDED_MAX];
    uint32_t count;
};

void discard_init(struct replica *r)
{
    r->discard = arena_zero(&r->parts, sizeof *r->discard);
}

void discard_machine(struct replica *r, struct machine *machine)
{
    struct discard *d = r->discard;
    /* Even without a budget, this ends the backups that read it. */
    if (d->count < DISCARDED_MAX && machine_discard(machine, 0))
        d->machines[d->count++] = machine;
    else
        machine_free(machine);
}

bool discard_pending(const struct replica *r)
{
    return r->discard->count > 0;
}

void discard_tick(struct replica *r)
{
    struct discard *d = r->discard;
    uint64_t budget = min_u64(SLICE_BYTES, SLICE_RECORDS * r->config.record_bytes);
    if (d->count > 0 && !machine_discard(d->machines[d->count - 1], budget))
        machine_free(d->machines[--d->count]);
}

uint64_t discard_wake(const struct replica *r)
{
    return discard_pending(r) ? replica_now(r) + MILLISECOND : TIME_NEVER;
}

void discard_release(struct replica *r)
{
    while (r->discard->count > 0)
        machine_free(r->discard->machines[--r->discard->count]);
}
