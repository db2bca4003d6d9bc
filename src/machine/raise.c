/* COMMAND_RAISE (raise.h). */
#include "machine/raise.h"

#include "machine/state.h"

#define EPOCH_MS UINT64_C(1767225600000)    /* 2026-01-01 */
#define EARLIEST_MS UINT64_C(1798761600000) /* 2027-01-01, before the first release that raises */
#define LATEST_MS UINT64_C(4102444800000)   /* 2100-01-01 */
#define PER_MS (RAISE_PER_SECOND / 1000)
#define FLOOR_MAX ((LATEST_MS - EPOCH_MS) * PER_MS)
#define STEP UINT64_C(1000000000)
#define COUNTER_MAX (UINT64_C(1) << 62) /* so that no raise overflows 63 bits */

uint64_t raise_floor_at(uint64_t wall_ms)
{
    if (wall_ms < EARLIEST_MS || wall_ms > LATEST_MS)
        return 0;
    return (wall_ms - EPOCH_MS) * PER_MS;
}

uint64_t raise_counter(uint64_t counter, uint64_t floor)
{
    if (counter < floor)
        return floor;
    return counter < COUNTER_MAX ? counter + STEP : counter;
}

void machine_await_raise(struct machine *machine)
{
    ensure(machine->slot == 0);
    machine->awaits_raise = true;
    machine->era.cluster_version =
        (uint16_t)max_u64(machine->era.cluster_version, CLUSTER_VERSION_RAISE);
}

bool machine_awaits_raise(const struct machine *machine)
{
    return machine->awaits_raise;
}

uint64_t machine_raised_to(const struct machine *machine)
{
    return machine->raised_to;
}

void code_raise_state(struct codec *c, struct machine *machine)
{
    code_bool(c, &machine->awaits_raise);
    code_u64(c, &machine->raised_to);
    code_check(c, machine->raised_to <= FLOOR_MAX);
}

void code_raise(struct codec *c, struct command *command)
{
    code_u64(c, &RAISE_FLOOR(command));
    code_check(c, RAISE_FLOOR(command) <= FLOOR_MAX);
}

void machine_raise_revision(struct machine *machine)
{
    int64_t revision =
        (int64_t)raise_counter((uint64_t)store_revision(machine->store), machine->raised_to);
    store_bump(machine->store, revision);
    (void)store_compact(machine->store, revision);
    timestamps_forget(machine);
}

/* Several members may propose a raise. It counts once, because only one of their reconfigurations
 * wins, and a reconfiguration leaves its round above the term. */
enum refusal apply_raise(struct machine *machine, const struct command *command)
{
    struct era *era = &machine->era;
    uint64_t floor = RAISE_FLOOR(command);
    if (era->slot != machine->slot + 1 || machine->cluster.term >= era->round)
        return REFUSAL_ERA_OVER;
    machine->raised_to = max_u64(machine->raised_to, floor);
    if (!fence_receiving(machine))
        machine_raise_revision(machine);
    /* Release 0.7 added --bump-revision to the term too, so it follows the revision. */
    era->round = machine->cluster.term =
        raise_counter(era->round, max_u64((uint64_t)store_revision(machine->store), floor));
    machine->clock.tokens = raise_counter(machine->clock.tokens, floor);
    machine->awaits_raise = false;
    services_each (i) {
        if (services[i]->raised != NULL)
            services[i]->raised(machine);
    }
    return REFUSAL_NONE;
}
