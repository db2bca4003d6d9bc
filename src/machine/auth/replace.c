#include "machine/auth/replace.h"

#include "machine/state.h"

void machine_replace_users(struct machine *machine, const struct users *users)
{
    uint64_t revision = max_u64(machine->users.revision, users->revision);
    struct buffer whole;
    buffer_init(&whole, machine->mem, SIZE_MAX / 2);
    code_users(&(struct codec){.out = &whole}, (struct users *)users);
    users_release(&machine->users);
    struct codec c = {.in = reader_of(buffer_bytes(&whole))};
    code_users(&c, &machine->users);
    ensure(reader_done(&c.in));
    buffer_release(&whole);
    machine->users.revision = revision;
}
