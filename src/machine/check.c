/* Assertions about the machine's whole state, except the store and the keyspaces. The simulator
 * runs them after every step, so they also cover each machine that was loaded from a snapshot. */
#include "machine/state.h"

static void check_sessions(const struct machine *machine)
{
    for (uint32_t i = 0; i < machine->sessions_count; i++) {
        const struct session *session = &machine->sessions[i];
        ensure(i == 0 || session[-1].origin < session->origin);
        /* An incarnation is recorded together with its first batch. */
        ensure(session->incarnation == 0 || session->sequence > 0);
    }
}

static void check_cluster(const struct cluster *cluster)
{
    ensure(cluster->term >= cluster->lessor.round);
    for (uint32_t i = 1; i < cluster->members_count; i++)
        ensure(cluster->members[i - 1].id < cluster->members[i].id);
    for (uint32_t i = 1; i < cluster->alarms_count; i++) {
        const struct alarm *a = &cluster->alarms[i - 1];
        const struct alarm *b = &cluster->alarms[i];
        ensure(a->member != b->member ? a->member < b->member : a->kind < b->kind);
    }
}

static void check_users(const struct users *users)
{
    for (uint32_t i = 1; i < users->users_count; i++)
        ensure(bytes_compare(users->users[i - 1].name, users->users[i].name) < 0);
    for (uint32_t i = 1; i < users->roles_count; i++)
        ensure(bytes_compare(users->roles[i - 1].name, users->roles[i].name) < 0);
    if (users->enabled) { /* the administrator cannot be locked out */
        const struct user *root = users_find(users, bytes_text(ROOT));
        ensure(root != NULL && user_has_role(root, bytes_text(ROOT)));
    } else {
        ensure(users->secret.size == 0); /* no token outlives authentication */
    }
}

void machine_check(const struct machine *machine)
{
    const struct clock *clock = &machine->clock;
    ensure(clock->base <= clock->now && clock->now <= CLOCK_MAX);
    ensure((clock->epoch == 0) == (clock->owner == 0));
    /* The ring of digests ends just before the current slot. */
    const struct digest_ring *recent = &machine->recent;
    ensure(recent->added == 0 || recent->first + recent->added == machine->slot);
    check_sessions(machine);
    check_cluster(&machine->cluster);
    check_users(&machine->users);
}
