/*
 * Faults that test the timers of leases and sessions. An outage (`outage_ns`) stops all service
 * once, and prolongs the safety phase by its length. Short pauses (`leader_pause_ns`) hit whichever
 * member leads, for the whole run.
 */
#include "replica/internal.h"
#include "sim/internal.h"

#define PAUSE_INTERVAL_TIMEOUTS 3

enum outage_kind {
    OUTAGE_PAUSE,
    OUTAGE_KILL,
    OUTAGE_CUT,
    OUTAGE_HANG,
    OUTAGE_FULL,
    OUTAGE_KINDS,
};

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_OUTAGE];
}

static void cut_off(struct sim_member *m, bool cut)
{
    for (uint32_t peer = 0; peer < m->sim->options.members; peer++) {
        if (peer == m->index)
            continue;
        network_cut(m->sim, m->index, peer, cut);
        network_cut(m->sim, peer, m->index, cut);
    }
}

static void fill_disk(struct sim_member *m, bool full)
{
    m->disk_full_until = full ? TIME_NEVER : 0;
    member_faults_changed(m);
}

static void strike(struct sim_member *m, enum outage_kind kind)
{
    if (kind == OUTAGE_PAUSE && member_works(m))
        member_pause(m);
    if (kind == OUTAGE_KILL && m->state != MEMBER_DOWN)
        member_die(m, draw_percent(prng_of(m->sim), 50) ? DEATH_KILL : DEATH_POWER);
    if (kind == OUTAGE_CUT)
        cut_off(m, true);
    if (kind == OUTAGE_HANG)
        m->disk_hangs = (1U << DISK_QUEUES) - 1;
    if (kind == OUTAGE_FULL)
        fill_disk(m, true);
}

static void restore(struct sim_member *m, enum outage_kind kind)
{
    if (kind == OUTAGE_PAUSE)
        member_resume(m);
    if (kind == OUTAGE_KILL)
        member_boot_later(m, draw_between(prng_of(m->sim), 0, 100 * MS));
    if (kind == OUTAGE_CUT)
        cut_off(m, false);
    if (kind == OUTAGE_FULL)
        fill_disk(m, false);
    m->disk_hangs = 0;
}

/* Hits all other members. Half of the outages hit the leader too, unless they kill. */
static void begin(struct sim *sim, const struct sim_member *leader)
{
    struct outage *outage = &sim->outage;
    outage->kind = (uint32_t)prng_below(prng_of(sim), OUTAGE_KINDS);
    outage->ends_ns = sim->now + sim->options.outage_ns;
    outage->machines = (1U << sim->options.members) - 1;
    if (outage->kind == OUTAGE_KILL || draw_percent(prng_of(sim), 50))
        outage->machines &= ~(1U << leader->index);
    sim->result->faults++;
    sim_trace(sim, leader->index, "outage", outage->kind, outage->machines);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (outage->machines >> i & 1)
            strike(&sim->members[i], outage->kind);
    }
}

bool outage_tick(struct sim *sim)
{
    struct outage *outage = &sim->outage;
    const struct sim_options *o = &sim->options;
    if (o->outage_ns == 0)
        return false;
    const struct sim_member *leader = sickness_leader(sim);
    if (outage->ends_ns == 0 && leader != NULL && sim->now > o->safety_ns / 3 &&
        sim->now < o->safety_ns && draw_percent(prng_of(sim), 10))
        begin(sim, leader);
    if (sim->now < outage->ends_ns)
        return true;
    for (uint32_t i = 0; i < o->members; i++) {
        if (outage->machines >> i & 1)
            restore(&sim->members[i], outage->kind);
    }
    outage->machines = 0;
    return false;
}

uint64_t outage_length(const struct sim *sim)
{
    return sim->outage.ends_ns != 0 ? sim->options.outage_ns : 0;
}

/* --- Short pauses ---------------------------------------------------------------------------- */

static void resume(void *member, uint64_t argument)
{
    struct sim_member *m = member;
    (void)argument;
    member_resume(m);
    if (m->sim->nemesis.phase == PHASE_OVER)
        member_stop(m); /* it has missed the request */
}

static void pause_leader(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    struct sim_member *leader = sickness_leader(sim);
    (void)argument;
    if (sim->nemesis.phase == PHASE_OVER)
        return;
    sim_at(sim, sim->now + PAUSE_INTERVAL_TIMEOUTS * sim->options.election_ns, pause_leader, sim,
           0);
    if (leader == NULL || !member_works(leader))
        return;
    sim->result->faults++;
    member_pause(leader);
    sim_at(sim, sim->now + sim->options.leader_pause_ns, resume, leader, 0);
}

void leader_pauses_start(struct sim *sim)
{
    if (sim->options.leader_pause_ns != 0)
        pause_leader(sim, 0);
}
