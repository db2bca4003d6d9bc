/* Repacks the keyspaces in turn, and then the store, which may have to wait for a compaction. */
#include "machine/repack.h"

#include "machine/state.h"

bool machine_repack(struct machine *machine, struct repack *pass, uint64_t budget)
{
    pass->budget = budget;
    for (; pass->part <= machine->keyspaces_count; pass->part++) {
        bool derived = pass->part == machine->keyspaces_count;
        if (keyspace_repack(derived ? machine->derived : machine->keyspaces[pass->part], pass))
            return true;
    }
    return store_repack(machine->store, pass);
}
