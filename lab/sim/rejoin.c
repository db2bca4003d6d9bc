/* The ways to join that ZooKeeper's operators use (option `rejoin`).
 *
 * A spare machine may start before it is added. It then takes itself for an initial member of
 * another cluster, until a peer tells it who it is.
 *
 * A removed member keeps running, and a new member may be added with its address as a second one.
 * When it is told so, its disk moves to the new member's machine and starts there under the new
 * identity, because a machine keeps its node number in the simulator.
 *
 * The oracle `rejoin` demands that no current member gives up its identity, and that a member that
 * knows of its removal serves nothing and gets no later state. A member that is never told fails
 * `liveness`. */
#include "replica/internal.h"
#include "replica/membership/membership.h"
#include "sim/internal.h"

#define EARLY_PERCENT 2 /* in each tick */

static bool may_return(const struct sim_member *m)
{
    bool asks = !m->erased.active || (m->erased.heard && !m->erased.seedless);
    return asks && m->index < m->sim->newest.node_last && !member_belongs(m) && m->initialized &&
           !m->early && !m->adopts && !m->spare && !m->left && !m->halted;
}

const char *sim_removed_url(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members && sim->options.rejoin; i++) {
        if (may_return(&sim->members[i]))
            return sim->members[i].url;
    }
    return NULL;
}

bool rejoin_awaits_disk(const struct sim_member *m, const struct identity *identity)
{
    const struct identity_member *self = identity_member(identity, identity->self);
    for (uint32_t i = 0; i < m->index && m->incarnation == 0 && self->peer_urls_count == 2; i++) {
        const struct sim_member *other = &m->sim->members[i];
        if (may_return(other) && strcmp(other->url, self->peer_urls[1]) == 0)
            return true;
    }
    return false;
}

void rejoin_check_state(struct sim_member *m, const struct machine *machine)
{
    const struct era *era = machine_era(machine);
    uint16_t self = (uint16_t)(m->index + 1);
    bool removed = self <= era->node_last && configuration_index(&era->configuration, self) < 0;
    demand(m, !removed || machine_slot(machine) == era->slot, "rejoin",
           "member %u has a state from after its removal", m->index + 1);
}

void rejoin_on_replaced(void *owner, const struct identity *identity)
{
    struct sim_member *m = owner;
    struct sim_member *next = &m->sim->members[identity->self - 1];
    demand(m, m->early ? next == m : !member_belongs(m), "rejoin",
           "member %u gives up its identity, and has not been removed", m->index + 1);
    if (m->successor != NULL)
        return;
    m->successor = next;
    if (next == m || (next->spare && next->incarnation == 0)) {
        uint64_t disk = m->identity.disk;
        next->next_identity = *identity;
        next->next_identity.disk = disk;
    }
}

static void take_over(struct sim_member *m)
{
    struct sim_member *next = m->successor;
    bool moves = next != m && next->spare && next->incarnation == 0;
    member_die(m, DEATH_KILL);
    m->successor = NULL;
    m->left = next != m;
    if (m->left && !moves)
        return;
    sim_trace(m->sim, next->index, "joins with the disk of", m->index + 1, 0);
    if (moves)
        disk_copy(&next->disk, &m->disk);
    next->identity = next->next_identity;
    next->adopts = next->inherited = true;
    next->spare = next->early = next->initialized = false;
    member_boot_later(next, 1);
}

static void start_early(struct sim_member *m)
{
    struct identity *identity = &m->identity;
    struct identity_member *self = join_entry(identity, identity->self);
    *self = (struct identity_member){.id = 1, .node = identity->self, .peer_urls_count = 1};
    memcpy(self->peer_urls[0], m->url, sizeof m->url);
    identity->initial_members = identity->members_count;
    identity->cluster += identity->self;
    m->spare = false;
    m->early = true;
    sim_trace(m->sim, m->index, "starts before it is added", 0, 0);
    member_boot_later(m, 1);
}

void rejoin_tick(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        struct sim_member *m = &sim->members[i];
        if (m->successor != NULL)
            take_over(m);
        if (m->spare && m->incarnation == 0 && i == sim->newest.node_last &&
            sim_removed_url(sim) == NULL &&
            draw_percent(&sim->streams[STREAM_PROCESS], EARLY_PERCENT))
            start_early(m);
        demand(m,
               m->state != MEMBER_UP || !m->replica->config.rejoins || !removal_done(m->replica) ||
                   replica_readable(m->replica) != STATUS_OK,
               "rejoin", "member %u knows that it was removed, and still serves reads", i + 1);
    }
}
