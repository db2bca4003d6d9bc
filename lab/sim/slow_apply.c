/* Applies that take simulated time (`slow_apply_ns`). The member's clock moves to the end of the
 * apply at once, its later messages leave then, and its process is paused until then. */
#include "sim/internal.h"

#include "replica/internal.h"

#define SLOW_ONE_IN 16

/* The simulated store is tiny, so the entry's checksum decides instead of its keys. */
uint64_t slow_apply_allowance(struct world *world, struct bytes entry)
{
    const struct sim_member *m = container_of(world, struct sim_member, world);
    bool slow = entry.size > 0 && crc32c(0, entry) % SLOW_ONE_IN == 0;
    return slow ? m->sim->options.slow_apply_ns : 0;
}

static void on_unblocked(void *owner, uint64_t incarnation)
{
    struct sim_member *m = owner;
    if (m->incarnation == incarnation)
        member_resume(m);
}

/* Each member takes between a tenth of the allowance and all of it. */
void slow_apply_begin(struct sim_member *m, struct bytes entry)
{
    struct sim *sim = m->sim;
    m->apply_ns = 0;
    if (sim->options.slow_apply_ns == 0 || m->state != MEMBER_UP ||
        sim->nemesis.phase != PHASE_SAFETY)
        return;
    uint64_t most = slow_apply_allowance(&m->world, entry);
    if (most > 0)
        m->apply_ns = draw_between(&sim->streams[STREAM_PROCESS], most / 10, most);
}

void slow_apply_end(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (m->apply_ns == 0)
        return;
    sim->result->faults++;
    sim->blocked_ns += m->apply_ns;
    m->cpu_ns += m->apply_ns;
    m->blocked_until = max_u64(m->blocked_until, sim->now) + m->apply_ns;
    m->apply_ns = 0;
    member_pause(m);
    sim_at(sim, m->blocked_until, on_unblocked, m, m->incarnation);
}

uint64_t sim_blocked_ns(const struct sim *sim)
{
    return sim->blocked_ns;
}

void slow_apply_count_stall(struct sim_member *m)
{
    struct sim *sim = m->sim;
    bool leads = m->replica->role == ROLE_LEADER;
    uint64_t slot = machine_slot(m->replica->machine);
    /* Service time stops half an election timeout after evidence, which may precede the apply. An
     * apply does not show that a quorum is heard, because its votes may have come far apart. */
    uint64_t now = replica_now(m->replica);
    uint64_t unheard = leads ? now - min_u64(now, engine_quorum_heard(m->replica->engine, now)) : 0;
    uint64_t evidence = min_u64(m->applied_at, sim->now - min_u64(sim->now, unheard));
    uint64_t stalls_at = evidence + sim->options.election_ns / 4;
    if (leads && sim->now > stalls_at) {
        sim->stalled_ns += sim->now - max_u64(stalls_at, m->stall_counted_at);
        m->stall_counted_at = sim->now;
    }
    if (!leads || slot != m->applied_slot)
        m->applied_at = sim->now;
    m->applied_slot = slot;
}

uint64_t sim_stalled_ns(const struct sim *sim)
{
    return sim->stalled_ns;
}

uint64_t sim_now_at(const struct sim *sim, uint32_t index)
{
    return max_u64(sim->now, sim->members[index].blocked_until);
}
