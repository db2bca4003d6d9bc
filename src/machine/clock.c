/* The log clock, which is the same on every member at the same log position (clock.h), and the
 * services' timers, which a TICK command runs when they are due. */
#include "machine/state.h"

const struct clock *machine_clock(const struct machine *machine)
{
    return &machine->clock;
}

/* The service with the earliest timer; NULL if none has a timer. */
static const struct service *first_due(const struct machine *machine, uint64_t *ret_due)
{
    const struct service *first = NULL;
    *ret_due = CLOCK_NEVER;
    services_each (i) {
        if (services[i]->due == NULL)
            continue;
        uint64_t due = services[i]->due(machine);
        if (due < *ret_due) {
            *ret_due = due;
            first = services[i];
        }
    }
    return first;
}

uint64_t machine_due(const struct machine *machine)
{
    uint64_t due;
    (void)first_due(machine, &due);
    return due;
}

/* A stamp from an earlier epoch of the same owner is ignored, because a timeout may have started in
 * between under another owner's clock. */
static void advance(struct clock *clock, const struct stamp *stamp)
{
    if (stamp->owner != clock->owner) {
        clock->owner = stamp->owner;
        clock->epoch++;
        clock->base = clock->now;
    } else if (stamp->epoch == clock->epoch) {
        uint64_t stamped =
            stamp->ms < CLOCK_MAX - clock->base ? clock->base + stamp->ms : CLOCK_MAX;
        clock->now = stamped > clock->now ? stamped : clock->now;
    }
}

void clock_tick(struct machine *machine, const struct stamp *stamp)
{
    if (stamp->owner == 0)
        return;
    const struct clock before = machine->clock;
    const struct clock *clock = &machine->clock;
    advance(&machine->clock, stamp);
    /* No timeout expires early: only the current owner's stamps of the current epoch advance the
     * clock, and a new owner counts from the current value. */
    bool current = stamp->owner == before.owner && stamp->epoch == before.epoch;
    ensure(current ? clock->now >= before.now : clock->now == before.now);
    ensure(stamp->owner == before.owner ||
           (clock->epoch == before.epoch + 1 && clock->base == clock->now));
    for (uint32_t work = 0; work < CLOCK_TIMERS_MAX;) {
        uint64_t due;
        const struct service *service = first_due(machine, &due);
        if (service == NULL || due > machine->clock.now)
            return;
        work += service->fire(machine);
    }
}

size_t stamp_offset(struct bytes entry)
{
    for (size_t at = BATCH_HEADER_SIZE; at + TICK_SIZE <= entry.size;) {
        const uint8_t *command = entry.data + at;
        size_t size = sizeof(uint32_t) + load_u32(command);
        if (size == TICK_SIZE && (command[4] | command[5] << 8) == COMMAND_TICK)
            return at + TICK_SIZE - STAMP_SIZE;
        at += size;
    }
    return 0;
}

void stamp_store(uint8_t *at, const struct stamp *stamp)
{
    store_u64(at, stamp->owner);
    store_u64(at + 8, stamp->epoch);
    store_u64(at + 16, stamp->ms);
}
