/* Keeps the digests (hashes of the state) of past slots, so that members at different slots can be
 * compared (monitor/compare.h).
 *
 * Invariant: nothing that is replicated or saved depends on them. */
#include "machine/state.h"

#define RING_CAPACITY_MIN 64u

static void ring_add(struct digest_ring *ring, struct mem *mem, uint64_t number,
                     struct slot_digests digests)
{
    if (ring->added == 0)
        ring->first = number;
    if (ring->added == ring->capacity && ring->capacity < MACHINE_DIGESTS_KEPT) {
        uint32_t capacity = ring->capacity == 0 ? RING_CAPACITY_MIN : 2 * ring->capacity;
        ring->items = mem_resize(mem, ring->items, ring->capacity * sizeof *ring->items,
                                 capacity * sizeof *ring->items);
        ring->capacity = capacity;
    }
    ring->items[ring->added++ % MACHINE_DIGESTS_KEPT] = digests;
}

static bool ring_find(const struct digest_ring *ring, uint64_t number,
                      struct slot_digests *ret_digests)
{
    uint64_t index = number - ring->first;
    if (number < ring->first || index >= ring->added || ring->added - index > MACHINE_DIGESTS_KEPT)
        return false;
    *ret_digests = ring->items[index % MACHINE_DIGESTS_KEPT];
    return true;
}

uint32_t machine_digest_short(uint64_t digest)
{
    return (uint32_t)(digest >> 16) | 1;
}

static struct slot_digests digests_now(const struct machine *machine)
{
    uint64_t history = machine_digest(machine);
    uint64_t state = hash_fold(history, store_content_digest(machine->store));
    return (struct slot_digests){machine_digest_short(history), machine_digest_short(state)};
}

void digests_record(struct machine *machine)
{
    struct slot_digests digests = digests_now(machine);
    ring_add(&machine->recent, machine->mem, machine->slot, digests);
    if (machine->slot % MACHINE_DIGEST_INTERVAL == 0)
        ring_add(&machine->checkpoints, machine->mem, machine->slot / MACHINE_DIGEST_INTERVAL,
                 digests);
}

void digests_release(struct machine *machine)
{
    mem_free(machine->mem, machine->recent.items,
             machine->recent.capacity * sizeof(struct slot_digests));
    mem_free(machine->mem, machine->checkpoints.items,
             machine->checkpoints.capacity * sizeof(struct slot_digests));
}

bool machine_digests_at(const struct machine *machine, uint64_t slot,
                        struct slot_digests *ret_digests)
{
    /* A member without data is at slot 0, which a restored cluster never was. */
    if (slot == 0)
        return false;
    if (slot == machine->slot) {
        *ret_digests = digests_now(machine);
        return true;
    }
    return ring_find(&machine->recent, slot, ret_digests) ||
           (slot % MACHINE_DIGEST_INTERVAL == 0 &&
            ring_find(&machine->checkpoints, slot / MACHINE_DIGEST_INTERVAL, ret_digests));
}

uint64_t machine_base_slot(const struct machine *machine)
{
    return machine->recent.added > 0 ? machine->recent.first : machine->slot;
}
