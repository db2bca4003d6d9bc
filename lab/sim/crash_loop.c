/* Long crash loops (option `crash_loop`), once in a run.
 *
 * Some members restart 40 to 100 times. Their first few incarnations last about as long as a
 * handshake, which is therefore cut at any point. Then one peer is shut down, cut off, or restarts
 * too, so it keeps whatever it had recorded by then. member_note() demands that no member with a
 * sound disk loses its vote.
 *
 * In one loop of four, a single member runs on an old copy of its disk instead, cut off from all
 * peers. The oracle `boot` demands that no peer takes it for a voter before it has recovered. */
#include "replica/recovery/state.h"
#include "sim/internal.h"

#define TICK_NS (50 * MS)
#define RESTARTS_MIN 40
#define RESTARTS_MAX 100
#define SLOW_RESTARTS_MAX 4 /* before the peer goes away */
#define DIAL_NS (300 * MS)  /* until the peers have connected to a restarted member */

enum absence {
    ABSENCE_DOWN,
    ABSENCE_CUT,
    ABSENCE_RESTARTING,
    ABSENCE_OLD_COPY, /* all peers are cut off */
};

struct crash_loop {
    struct sim *sim;
    struct prng prng;
    enum absence absence;
    struct sim_member *first; /* its restarts pace the loop */
    struct sim_member *peer;
    uint32_t restarts; /* of the first so far */
    uint32_t slow_restarts;
    uint32_t restarts_max;
};

static uint32_t other_voters(const struct sim_member *m)
{
    return machines_voting(m->sim) & ~(1U << m->index);
}

static void cut_off(struct sim_member *m, bool cut)
{
    for (uint32_t i = 0; i < m->sim->options.members; i++) {
        network_cut(m->sim, m->index, i, cut && i != m->index);
        network_cut(m->sim, i, m->index, cut && i != m->index);
    }
}

/* The fast restarts fit into the rest of the safety phase. */
static uint64_t draw_uptime(struct crash_loop *loop)
{
    const struct sim_options *o = &loop->sim->options;
    uint64_t handshake = 4 * (o->disk_ns + o->delay_ns);
    if (loop->restarts < loop->slow_restarts)
        return draw_logarithmic(&loop->prng, handshake / 8 + 1, handshake + DIAL_NS);
    uint64_t left = o->safety_ns - min_u64(o->safety_ns, loop->sim->now);
    uint64_t mean = min_u64(handshake, left / (loop->restarts_max - loop->restarts + 10));
    return draw_exponential(&loop->prng, mean + 1);
}

static void restart(void *owner, uint64_t index);

static void peer_leaves(struct crash_loop *loop)
{
    struct sim_member *peer = loop->peer;
    if (loop->absence == ABSENCE_DOWN) {
        member_die(peer, DEATH_KILL);
        peer->boot_at = TIME_NEVER;
    } else if (loop->absence == ABSENCE_RESTARTING) {
        sim_at(loop->sim, loop->sim->now, restart, loop, peer->index);
    } else {
        cut_off(peer, true);
    }
}

static void peer_returns(struct crash_loop *loop)
{
    cut_off(loop->peer, false);
    member_boot_later(loop->peer, MS);
}

static void restart(void *owner, uint64_t index)
{
    struct crash_loop *loop = owner;
    struct sim *sim = loop->sim;
    struct sim_member *m = &sim->members[index];
    if (sim->nemesis.phase != PHASE_SAFETY || loop->restarts == loop->restarts_max)
        return;
    if (m == loop->first && loop->restarts++ == loop->slow_restarts)
        peer_leaves(loop);
    if (loop->restarts == loop->restarts_max)
        peer_returns(loop);
    member_die(m, draw_percent(&loop->prng, 25) ? DEATH_POWER : DEATH_KILL);
    member_boot_later(m, 10 * US);
    sim_at(sim, sim->now + 10 * US + draw_uptime(loop), restart, loop, index);
}

/* The conditions are those of any block-level restore: see replace_disk() in nemesis.c. */
static void restore_when_known(void *owner, uint64_t copied)
{
    struct crash_loop *loop = owner;
    struct sim *sim = loop->sim;
    struct sim_member *m = loop->first;
    if (sim->nemesis.phase != PHASE_SAFETY || member_lost(m) || m->backup_incarnation != copied)
        return;
    if (m->incarnation == copied || (other_voters(m) & ~m->met) != 0 ||
        !members_may_lose(sim, m->index)) {
        sim_at(sim, sim->now + TICK_NS, restore_when_known, loop, copied);
        return;
    }
    member_die(m, DEATH_KILL);
    member_restore(m);
    m->witnesses = other_voters(m);
    loop->peer = m;
    loop->slow_restarts = 0;
    restart(loop, m->index);
}

static void begin(struct crash_loop *loop)
{
    struct sim *sim = loop->sim;
    struct sim_member *m = loop->first;
    sim->result->faults++;
    sim_trace(sim, m->index, "crash loop", loop->absence, loop->restarts_max);
    if (loop->absence == ABSENCE_OLD_COPY) {
        member_die(m, DEATH_KILL);
        disk_copy(&m->backup, &m->disk);
        m->backup_incarnation = m->incarnation;
        member_boot_later(m, MS);
        restore_when_known(loop, m->incarnation);
        return;
    }
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (i == m->index || (i != loop->peer->index && draw_percent(&loop->prng, 25)))
            sim_at(sim, sim->now, restart, loop, i);
    }
}

static void tick(void *owner, uint64_t argument)
{
    struct crash_loop *loop = owner;
    struct sim *sim = loop->sim;
    (void)argument;
    if (sim->nemesis.phase != PHASE_SAFETY)
        return;
    struct sim_member *m = &sim->members[prng_below(&loop->prng, sim->options.members)];
    uint32_t peers = other_voters(m);
    if (!m->voted || member_lost(m) || m->sole_quorum || !member_belongs(m) || peers == 0 ||
        !members_bootstrapped(sim) || !draw_chance(&loop->prng, sim->options.crash_loop)) {
        sim_at(sim, sim->now + TICK_NS, tick, loop, 0);
        return;
    }
    loop->first = m;
    do
        loop->peer = &sim->members[prng_below(&loop->prng, sim->options.members)];
    while ((peers >> loop->peer->index & 1) == 0);
    begin(loop);
}

void crash_loop_start(struct sim *sim)
{
    if (sim->options.crash_loop == 0)
        return;
    struct crash_loop *loop = mem_alloc(&sim->pool.mem, sizeof *loop);
    *loop = (struct crash_loop){.sim = sim, .prng = draw_stream(sim->options.seed, 111)};
    loop->absence = (enum absence)draw_between(&loop->prng, ABSENCE_DOWN, ABSENCE_OLD_COPY);
    loop->slow_restarts = (uint32_t)draw_between(&loop->prng, 1, SLOW_RESTARTS_MAX);
    loop->restarts_max = (uint32_t)draw_between(&loop->prng, RESTARTS_MIN, RESTARTS_MAX);
    sim_at(sim, TICK_NS, tick, loop, 0);
}

void crash_loop_watch(struct sim_member *m)
{
    if (m->replica == NULL)
        return;
    if (m->witnesses != 0 && m->replica->metadata->vote.status != VOTER_INTACT)
        m->witnesses = 0;
    for (uint32_t i = 0; i < m->sim->options.members; i++) {
        struct sim_member *copy = &m->sim->members[i];
        if ((copy->witnesses >> m->index & 1) == 0)
            continue;
        if (member_lost(m))
            copy->witnesses &= ~(1U << m->index);
        else if (copy->replica != NULL)
            demand(m,
                   metadata_of(m->replica, (uint16_t)(i + 1)).voted != copy->replica->incarnation,
                   "boot", "member %u takes an old copy of member %u for a voter", m->index + 1,
                   i + 1);
    }
}
