/*
 * Lasting partial failures, or "sickness" (enum sickness). A minority of a working cluster, usually
 * including the leader, stays sick until the healthy members have shown that they still serve
 * clients.
 *
 * Times are in periods of 1 s or one election timeout, whichever is longer. Within SETTLE periods,
 * a stretch of STEADY periods must begin in which no leader is elected and every write through
 * every healthy member is prompt. Some runs continue for LONG_RUN periods, long enough for a
 * deposed leader to return, and must be steady for three quarters of that time.
 */
#include "replica/internal.h"
#include "sim/internal.h"

#define SETTLE 60
#define STEADY 8
#define LONG_RUN 80
#define LONG_RUN_PERCENT 4

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_NEMESIS];
}

static uint64_t period_of(const struct sim *sim)
{
    return max_u64(sim->options.election_ns, SECONDS);
}

static uint32_t machines_healthy(const struct sim *sim)
{
    uint32_t set = 0;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        set |= (uint32_t)(m->healed && member_belongs(m) && !member_lost(m)) << i;
    }
    return set;
}

bool sim_sick(const struct sim *sim)
{
    return sim->nemesis.phase == PHASE_SICKNESS;
}

bool sim_was_starved(const struct sim *sim, uint32_t index)
{
    return (sim->sick.starved >> index & 1) != 0;
}

/* --- Falling sick ---------------------------------------------------------------------------- */

static void starve(void *owner, uint64_t argument)
{
    struct sim_member *m = owner;
    (void)argument;
    if (m->sickness != SICK_STARVED)
        return;
    m->sim->sick.starved |= 1U << m->index;
    uint64_t percent = m->paused ? 3 : 97;
    sim_at(m->sim, m->sim->now + m->severity / 100 * percent, starve, m, 0);
    if (m->paused)
        member_resume(m);
    else if (member_works(m))
        member_pause(m);
}

static void restart(struct sim_member *m, uint64_t down_ns)
{
    member_die(m, DEATH_KILL);
    member_boot_later(m, draw_between(prng_of(m->sim), 0, down_ns));
}

static void crash_loop(void *owner, uint64_t argument)
{
    struct sim_member *m = owner;
    (void)argument;
    if (m->sickness != SICK_RESTARTING)
        return;
    sim_at(m->sim, m->sim->now + m->severity, crash_loop, m, 0);
    restart(m, m->severity / 2);
}

/* Each link is left alone, or cut in one direction or in both. */
static void cut_partly(struct sim_member *m)
{
    struct sim *sim = m->sim;
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        uint64_t how = peer == m->index ? 0 : prng_below(prng_of(sim), 8);
        if (how == 1 || how == 2 || how == 3)
            network_cut(sim, m->index, peer, true);
        if (how == 2 || how == 3 || how == 4)
            network_cut(sim, peer, m->index, true);
    }
}

static void sicken(struct sim_member *m)
{
    struct sim *sim = m->sim;
    uint64_t election = sim->options.election_ns;
    m->healed = false;
    m->sickness = sim->options.sickness;
    if (m->sickness == SICK_ANY)
        m->sickness = (enum sickness)draw_between(prng_of(sim), SICK_HUNG, SICK_ANY - 1);
    m->severity = m->sickness == SICK_THROTTLED
                      ? draw_logarithmic(prng_of(sim), 500, 20000)
                      : draw_logarithmic(prng_of(sim), election / 10, 3 * election);
    sim->result->faults++;
    sim_trace(sim, m->index, "falls sick", m->sickness, m->severity);
    if (m->sickness == SICK_HUNG)
        m->disk_hangs = (1U << DISK_QUEUES) - 1;
    if (m->sickness == SICK_CUT)
        cut_partly(m);
    if (m->sickness == SICK_RESTARTING)
        m->severity += election / 2;
    starve(m, 0);
    crash_loop(m, 0);
}

struct sim_member *sickness_leader(struct sim *sim)
{
    struct sim_member *found = NULL;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        struct sim_member *m = &sim->members[i];
        if (m->state == MEMBER_UP && m->replica->role == ROLE_LEADER &&
            (found == NULL || ballot_compare(m->replica->ballot, found->replica->ballot) > 0))
            found = m;
    }
    return found;
}

/* One of two voters is not a minority, even if the other is a quorum by its weight: neither can
 * tell which end of their only link is slow. */
static bool sick_are_minority(const struct sim *sim, uint32_t healthy)
{
    uint32_t voters = machines_voting(sim);
    return forms_quorum(sim, healthy) &&
           ((voters & ~healthy) == 0 || __builtin_popcount(voters & healthy) >= 2);
}

bool sickness_begin(struct sim *sim)
{
    struct sim_member *leader = sickness_leader(sim);
    uint32_t before = machines_healthy(sim);
    if (sim->options.sickness == SICK_NONE || sim->sick.began_ns != 0)
        return false;
    sim->sick.began_ns = sim->sick.steady_ns = sim->now;
    if (sim->options.sickness == SICK_SLOW_QUORUM)
        return leader != NULL && slow_quorum_begin(sim, leader);
    sim->sick.long_run = draw_percent(prng_of(sim), LONG_RUN_PERCENT);
    for (uint32_t i = 0; i < 3; i++) {
        struct sim_member *m = &sim->members[prng_below(prng_of(sim), sim->options.members)];
        if (i == 0 && leader != NULL && draw_percent(prng_of(sim), 75))
            m = leader;
        uint32_t healthy = machines_healthy(sim);
        if ((healthy >> m->index & 1) != 0 && sick_are_minority(sim, healthy & ~(1U << m->index)))
            sicken(m);
    }
    if (machines_healthy(sim) == before)
        return false;
    /* A member whose disk hangs cannot record the new incarnation, and so ignores it. */
    struct sim_member *m = &sim->members[prng_below(prng_of(sim), sim->options.members)];
    if (m->healed && draw_percent(prng_of(sim), 40))
        restart(m, sim->options.election_ns);
    return true;
}

/* --- The liveness check ---------------------------------------------------------------------- */

static bool cut_between(const struct sim *sim, uint32_t a, uint32_t b)
{
    return sim->links[a][b].cut || sim->links[b][a].cut;
}

/* Could these members agree to ignore the leader? */
static bool connected_quorum(const struct sim *sim, uint32_t members)
{
    for (uint32_t a = 0; a < sim->options.members; a++) {
        for (uint32_t b = 0; b < a; b++) {
            if ((members >> a & members >> b & 1) != 0 && cut_between(sim, a, b))
                return false;
        }
    }
    return forms_quorum(sim, members);
}

static uint32_t reach_of(const struct sim *sim, uint32_t index)
{
    uint32_t reach = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        reach += member_belongs(&sim->members[i]) && !cut_between(sim, index, i) &&
                 (member_works(&sim->members[i]) || sim->members[i].sickness != SICK_NONE);
    return reach;
}

bool sickness_excuses(const struct sim *sim, const struct sim_member *m,
                      const struct sim_member *leader)
{
    uint32_t voters = machines_healthy(sim) & machines_voting(sim);
    bool replaceable = connected_quorum(sim, voters & ~(1U << leader->index));
    bool cut = cut_between(sim, m->index, leader->index);
    /* Members count a link that is far too slow like a cut one. */
    if (!cut && leader->sickness != SICK_THROTTLED)
        return false;
    uint32_t served = reach_of(sim, leader->index) - !cut;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if ((voters >> i & 1) != 0 && reach_of(sim, i) > served &&
            (replaceable || !cut_between(sim, i, leader->index)))
            return false;
    }
    return true;
}

static void on_written(struct request *request, enum status status, const struct result *result)
{
    struct sick_write *write = container_of(request, struct sick_write, request);
    (void)result;
    write->since_ns = 0;
    write->failed = status != STATUS_OK;
}

bool sickness_write(struct sim *sim, struct sim_member *m)
{
    const struct sim_options *o = &sim->options;
    struct sick_write *write = &sim->sick.writes[m->index];
    uint64_t prompt = period_of(sim) + 20 * (o->delay_ns + o->disk_ns) + (o->regions > 0) * SECONDS;
    if (m->state != MEMBER_UP)
        return false;
    if (write->since_ns != 0 && write->incarnation == m->incarnation)
        return sim->now - write->since_ns <= prompt;
    bool failed = write->failed;
    if (sim->now < write->next_ns)
        return !failed;
    *write = (struct sick_write){.incarnation = m->incarnation,
                                 .since_ns = sim->now,
                                 .next_ns = sim->now + period_of(sim) / 2};
    struct command command = members_own(m->replica);
    request_init(&write->request, on_written);
    sim->running = m;
    replica_submit(m->replica, &write->request, &command);
    sim->running = NULL;
    member_want_iteration(m);
    return !failed;
}

enum sick_outcome sickness_watch(struct sim *sim)
{
    struct sick *sick = &sim->sick;
    const struct sim_member *leader = sickness_leader(sim);
    uint32_t healthy = machines_healthy(sim);
    if (sim->slow_quorum.slow != NULL)
        return slow_quorum_watch(sim);
    if (!sick_are_minority(sim, healthy))
        return SICK_SERVED; /* a pending reconfiguration has changed the quorums */
    /* Mencius takes a new ballot whenever it revokes an owner. */
    struct ballot ballot = leader != NULL ? leader->replica->ballot : (struct ballot){0};
    bool steady =
        leader != NULL && leader == sick->leader &&
        (leader->replica->ops->owner != NULL || ballot_compare(ballot, sick->ballot) == 0);
    sick->leader = leader;
    sick->ballot = ballot;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        struct sim_member *m = &sim->members[i];
        if ((healthy >> i & 1) != 0 && !sickness_write(sim, m))
            steady = steady && sickness_excuses(sim, m, leader);
    }
    if (!steady)
        sick->steady_ns = sim->now;
    uint64_t period = period_of(sim);
    if (sick->served_ns == 0 && sim->now - sick->steady_ns < STEADY * period)
        return sick->steady_ns - sick->began_ns < SETTLE * period ? SICK_WAITING : SICK_UNSERVED;
    if (sick->served_ns == 0) {
        sick->served_ns = sim->now;
        sim_trace(sim, 0, "the healthy members serve", (sick->steady_ns - sick->began_ns) / MS, 0);
    }
    sick->ticks++;
    sick->unsteady_ticks += sim->now - sick->steady_ns < period;
    if (sick->long_run && sim->now - sick->served_ns < LONG_RUN * period)
        return SICK_WAITING;
    return sick->unsteady_ticks <= sick->ticks / 4 ? SICK_SERVED : SICK_UNSERVED;
}
