/* The in-memory index from a slot to the position of its last record in the log. It is a dense
 * array with one word per slot.
 *
 * Invariant: the array spans from the first slot kept to the highest one added, and one addition
 * extends it by at most POSITIONS_JUMP_MAX words. */
#include "journal/log/log.h"

/* A slot this far beyond all others restarts the array. A member that has installed a snapshot does
 * not need the earlier slots, and the gap must not cost memory. */
#define POSITIONS_JUMP_MAX (1u << 20)
#define POSITIONS_SLOT_MAX (UINT64_MAX / 2) /* never reached; prevents overflow in sums */
#define OFFSET_UNIT 8u

void positions_init(struct positions *positions, struct mem *mem)
{
    *positions = (struct positions){.mem = mem};
}

void positions_release(struct positions *positions)
{
    mem_free(positions->mem, positions->words, positions->capacity * sizeof positions->words[0]);
    positions_init(positions, positions->mem);
}

static void forget_slot(struct positions *positions, uint64_t slot)
{
    positions->forgotten = max_u64(positions->forgotten, slot);
}

/* Extends the array to the slot. Slots may be written out of order, so that may be at either
 * end. */
static void extend(struct positions *positions, uint64_t slot)
{
    bool front = slot < positions->base;
    uint64_t more = front ? positions->base - slot : slot + 1 - positions->base - positions->count;
    positions->words = mem_grow(positions->mem, positions->words, &positions->capacity,
                                positions->count + more, sizeof(uint64_t));
    if (front) {
        memmove(positions->words + more, positions->words, positions->count * sizeof(uint64_t));
        positions->base = slot;
    }
    memset(positions->words + (front ? 0 : positions->count), 0, more * sizeof(uint64_t));
    positions->count += more;
}

void positions_put(struct positions *positions, uint64_t slot, struct position position)
{
    ensure(position.segment > 0 && position.segment <= UINT32_MAX);
    if (slot == 0 || slot > POSITIONS_SLOT_MAX)
        return;
    uint64_t end = positions->base + positions->count;
    if (positions->count > 0 && slot >= end && slot - end > POSITIONS_JUMP_MAX) {
        forget_slot(positions, slot - 1);
        positions->count = 0;
    }
    if (positions->count > 0 && slot < positions->base &&
        positions->base - slot > POSITIONS_JUMP_MAX) {
        forget_slot(positions, slot);
        return;
    }
    if (positions->count == 0)
        positions->base = slot;
    if (slot < positions->base || slot >= positions->base + positions->count)
        extend(positions, slot);
    positions->words[slot - positions->base] =
        position.segment << 32 | position.offset / OFFSET_UNIT;
}

struct position positions_get(const struct positions *positions, uint64_t slot)
{
    uint64_t word = 0;
    if (slot >= positions->base && slot - positions->base < positions->count)
        word = positions->words[slot - positions->base];
    return (struct position){word >> 32, (word & UINT32_MAX) * OFFSET_UNIT};
}

void positions_forget(struct positions *positions, uint64_t segment)
{
    for (uint64_t i = 0; i < positions->count; i++) {
        if (positions->words[i] != 0 && positions->words[i] >> 32 <= segment) {
            positions->words[i] = 0;
            forget_slot(positions, positions->base + i);
        }
    }
    ensure(positions->count <= positions->capacity);
    uint64_t gone = 0;
    while (gone < positions->count &&
           (positions->words[gone] == 0 || positions->base + gone <= positions->forgotten))
        gone++;
    positions->count -= gone;
    positions->base += gone;
    if (gone > 0 && positions->count > 0)
        memmove(positions->words, positions->words + gone, positions->count * sizeof(uint64_t));
}

uint64_t positions_first(const struct positions *positions)
{
    for (uint64_t i = 0; i < positions->count; i++)
        if (positions->words[i] != 0 && positions->base + i > positions->forgotten)
            return positions->base + i;
    return 0;
}
