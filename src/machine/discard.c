/* Gives up a machine's bulk data, so that a snapshot can be loaded without holding two stores. */
#include "machine/state.h"

struct machine *machine_vacate(struct machine *machine)
{
    struct machine *data = machine_new(machine->mem, &machine->era);
    store_free(data->store);
    data->store = machine->store;
    machine->store = store_vacate(data->store);
    for (unsigned i = 0; i < machine->keyspaces_count; i++) {
        struct keyspace *empty = data->keyspaces[i];
        data->keyspaces[i] = machine->keyspaces[i];
        machine->keyspaces[i] = empty;
    }
    struct keyspace *none = data->derived;
    data->derived = machine->derived;
    machine->derived = none;
    services_each (number) {
        void *empty = data->caches[number];
        data->caches[number] = machine->caches[number];
        machine->caches[number] = empty;
    }
    return data;
}

bool machine_discard(struct machine *machine, uint64_t budget)
{
    bool more = store_discard(machine->store, &budget);
    for (unsigned i = 0; i < machine->keyspaces_count; i++)
        more |= keyspace_discard(machine->keyspaces[i], &budget);
    return keyspace_discard(machine->derived, &budget) || more;
}
