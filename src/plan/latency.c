/* Predicts request latency from each engine's message pattern, the round-trip times, and the wait
 * for other requests in flight. model.h defines the terms. test/unit/replica/plan_test.c checks the
 * predictions against the real engines. */
#include "plan/model.h"

#include "consensus/fastpaxos/fastpaxos.h"
#include "consensus/shared/delay.h"

#include <math.h>

#define UNDER_WAY 8 /* a member's batches, or read rounds, in flight (replica/) */
#define EXTRA_BATCHES_MAX 56
#define EXTRA_BATCH_MS 4
#define WRITE_SECONDS 6e-6 /* per write, on the leader's core thread */
#define WRITE_OVERHEAD 100 /* bytes beside the value */
#define MIB (1024.0 * 1024)
/* At this collision rate, Fast Paxos runs classic rounds half of the time. Measured. */
#define COLLISIONS_HALF 0.33

const char *plan_read_mode(size_t mode)
{
    static const char *const names[PLAN_READ_MODES] = {"quorum", "lease", "local"};
    return mode < PLAN_READ_MODES ? names[mode] : NULL;
}

const char *plan_acks(size_t direct)
{
    return direct == 0 ? "leader" : direct == 1 ? "direct" : NULL;
}

struct plan_world plan_world_usual(void)
{
    return (struct plan_world){
        .sync = 0.3, .uplink_bytes = 125e6, .disk_bytes = 200e6, .value_bytes = 256};
}

bool plan_possible(const struct plan_layout *layout)
{
    if (layout->direct_acks && (!layout->engine->direct_acks || layout->reads == PLAN_LOCAL))
        return false;
    return !layout->engine->electors_meet ||
           quorum_phase1_intersects(&layout->quorums, layout->count);
}

/* The member that clients at this site use: the nearest, preferring the leader in a tie. */
static uint32_t plan_nearest(const struct plan_world *world, const struct plan_layout *layout,
                             uint32_t site)
{
    uint32_t nearest = layout->leader;
    for (uint32_t i = 0; i < layout->count; i++)
        if (world->rtt[site][layout->sites[i]] < world->rtt[site][layout->sites[nearest]])
            nearest = i;
    return nearest;
}

/* --- Quorums and queues ---------------------------------------------------------------------- */

static bool suffice(const struct model *m, enum quorum quorum, member_set set)
{
    const struct quorum_system *quorums = &m->layout->quorums;
    if (quorum == FAST)
        return (set >> m->leader & 1) &&
               (uint32_t)__builtin_popcountll(set) + m->absent >= m->count;
    if (quorum == CONFIRMS)
        return !quorum_phase1(quorums, ~set);
    return quorum == ELECTS ? quorum_phase1(quorums, set) : quorum_phase2(quorums, set);
}

double model_when(const struct model *m, enum quorum quorum, uint32_t from, uint32_t to)
{
    member_set heard = 0;
    double time = 0;
    while (time < INFINITY && !suffice(m, quorum, heard)) {
        uint32_t next = 0;
        time = INFINITY;
        for (uint32_t i = 0; i < m->count; i++) {
            double arrives = (m->r[from][i] + m->r[i][to]) / 2;
            if ((heard >> i & 1) == 0 && arrives < time) {
                time = arrives;
                next = i;
            }
        }
        heard |= (member_set)1 << next;
    }
    return time;
}

/* A write through member i delays any request that arrives within delays[i] until the end of that
 * time. Returns the mean time by which the longest such wait exceeds `from`. */
static double held_up(const struct model *m, const double *delays, double from)
{
    double sum = 0;
    for (;;) {
        double to = INFINITY;
        double rate = 0;
        double expected = 0; /* writes that are still in the way at `from` */
        for (uint32_t i = 0; i < m->count; i++) {
            if (delays[i] <= from || m->slots[i] == 0)
                continue;
            to = fmin(to, delays[i]);
            rate += m->slots[i];
            expected += m->slots[i] * (delays[i] - from);
        }
        if (rate == 0)
            return sum;
        double passed = rate * (to - from);
        if (m->apart)
            sum += (to - from) * (expected - passed / 2);
        else
            sum += to - from + exp(passed - expected) * expm1(-passed) / rate;
        from = to;
    }
}

/* `time` plus the wait for one of `places` servers, where all waiting requests share the next free
 * one (based on Erlang's loss formula). */
static double queued(double time, double per_second, uint32_t servers)
{
    double offered = per_second * time / 1000;
    double blocked = 1;
    for (uint32_t k = 1; k <= servers; k++)
        blocked = offered * blocked / (k + offered * blocked);
    double waiting = blocked * offered / servers;
    return time + (blocked + waiting) / (1 + waiting) * time / (servers + 1);
}

static uint32_t batches_max(const struct model *m, uint32_t member)
{
    double farthest = 0;
    for (uint32_t i = 0; i < m->count; i++)
        farthest = fmax(farthest, m->r[member][i]);
    return UNDER_WAY + (uint32_t)fmin(farthest / EXTRA_BATCH_MS, EXTRA_BATCHES_MAX);
}

static struct model model_of(const struct plan_world *world, const struct plan_layout *layout)
{
    struct model m = {
        .world = world, .layout = layout, .count = layout->count, .leader = layout->leader};
    ensure(m.leader < m.count && m.count <= PLAN_MEMBERS_MAX);
    for (uint32_t a = 0; a < m.count; a++) {
        for (uint32_t b = 0; b < a; b++) {
            m.r[a][b] = m.r[b][a] = world->rtt[layout->sites[a]][layout->sites[b]];
            m.longest = fmax(m.longest, m.r[a][b]);
        }
    }
    for (uint32_t site = 0; site < world->count; site++)
        if (world->sites[site].clients > 0)
            m.part[plan_nearest(world, layout, site)] += world->sites[site].clients;
    for (uint32_t i = 0; i < m.count; i++)
        if (layout->reads == PLAN_LOCAL && m.part[i] * world->reads > 0)
            m.holders = fmax(m.holders, m.r[m.leader][i]);
    m.agree = fmax(model_when(&m, ACCEPTS, m.leader, m.leader) + world->sync, m.holders);
    for (uint32_t i = 0; i < m.count; i++)
        m.slots[i] = fmin(m.part[i] * world->writes / 1000,
                          batches_max(&m, i) / (m.r[i][m.leader] + m.agree));
    double overlap = world->writes * 2 * m.longest / 1000;
    m.apart = overlap <= (world->steady ? 1 : 0.01);
    return m;
}

/* --- Writes ---------------------------------------------------------------------------------- */

/* Fast Paxos: how likely is it that another member proposes before it has heard of this one? */
static double collides(const struct model *m, uint32_t via)
{
    double others = 0;
    for (uint32_t i = 0; i < m->count && !m->apart; i++)
        others += m->slots[i] * m->r[via][i];
    return -expm1(-others);
}

static double fast_part(const struct model *m)
{
    double collisions = 0;
    if (m->layout->engine != &engine_fastpaxos || m->holders > 0 || m->part[m->leader] >= 1 ||
        suffice(m, ACCEPTS, (member_set)1 << m->leader))
        return 0;
    for (uint32_t i = 0; i < m->count; i++)
        collisions += i == m->leader ? 0 : collides(m, i) * m->part[i] / (1 - m->part[m->leader]);
    return 1 / (1 + pow(collisions / COLLISIONS_HALF, 5));
}

static void expose(struct model *m)
{
    m->fast = fast_part(m);
    m->absent = m->fast > 0 ? fastpaxos_absent_max(&m->layout->quorums) : 0;
    for (uint32_t i = 0; i < m->count; i++) {
        m->exposed[i] = m->layout->direct_acks ? m->agree : 0;
        if (m->fast > 0 && m->slots[i] > 0 && i != m->leader)
            m->exposed[i] =
                model_when(m, FAST, i, m->leader) + m->world->sync - m->r[i][m->leader] / 2;
        if (m->fast > 0) /* one of two colliding writes is exposed; waits are quadratic */
            m->exposed[i] *= sqrt(1 - collides(m, i) / 2);
    }
}

static double write_time(const struct model *m, uint32_t via)
{
    double forward = m->r[via][m->leader];
    double classic = forward + m->agree;
    if (m->rotations != NULL)
        return m->rotations->write[via];
    if (m->layout->direct_acks) {
        double counted = fmax(model_when(m, ACCEPTS, m->leader, via), forward / 2) + m->world->sync;
        return fmin(classic, forward / 2 + counted);
    }
    if (m->fast == 0)
        return classic;
    double behind = classic + (m->apart ? 0 : held_up(m, m->exposed, m->agree));
    double fast =
        fmin(model_when(m, FAST, via, via), model_when(m, FAST, via, m->leader) + forward / 2);
    double lost = via == m->leader ? 1 : collides(m, via);
    return m->fast * ((1 - lost) * (fast + m->world->sync) + lost * behind) +
           (1 - m->fast) * classic;
}

/* --- Reads ----------------------------------------------------------------------------------- */

#define ELECTION_DEFAULT_MS 1000U /* of synod serve */
#define FOLLOWED_MS_MAX 750       /* its timers follow round trips up to this length */

static struct plan_timings timings_of(const struct model *m)
{
    uint32_t lease = 100 * (uint32_t)fmax(1, ceil(4 * m->longest / 100));
    uint32_t election = (uint32_t)fmax(ELECTION_DEFAULT_MS, fmax(lease, ceil(5 * m->longest)));
    bool adaptive = m->longest <= FOLLOWED_MS_MAX;
    return (struct plan_timings){(adaptive ? ELECTION_DEFAULT_MS : election) / 10, election, lease,
                                 adaptive};
}

/* The mean time by which a read's wait for slots exceeds `from`. The leader waits for exposed
 * slots, and a follower lease holder for announced ones. */
static double read_held_up(const struct model *m, uint32_t member, double from)
{
    double announced[PLAN_MEMBERS_MAX] = {0};
    if (m->rotations != NULL)
        return rotations_held_up(m, m->rotations, member, from);
    if (member == m->leader)
        return (m->layout->direct_acks ? 1 : m->fast) * held_up(m, m->exposed, from);
    for (uint32_t i = 0; i < m->count; i++)
        announced[i] = m->agree;
    return held_up(m, announced, from);
}

/* The probability that members with this fraction of the reads have stopped renewing their follower
 * leases. */
static double lease_lapsed(const struct model *m, double part)
{
    return exp(-part * m->world->reads * LEASE_IDLE_TIMEOUTS * timings_of(m).election / 1000);
}

/* The time until the leader has the read index. Its lease expires if there are no reads. */
static double read_at_leader(const struct model *m)
{
    double round = model_when(m, CONFIRMS, m->leader, m->leader);
    double unleased = m->layout->reads == PLAN_LOCAL ? lease_lapsed(m, 1) : 1;
    if (m->layout->reads == PLAN_LEASE)
        unleased = exp(-m->world->reads * timings_of(m).lease / 1000);
    double asking = queued(round, m->world->reads, read_index_rounds((uint64_t)(round * 1e6)));
    return unleased * (asking + read_held_up(m, m->leader, round)) +
           (1 - unleased) * read_held_up(m, m->leader, 0);
}

/* A holder waits for the slots that were announced, or for the leader if that is sooner. */
static double read_time(const struct model *m, uint32_t via, double at_leader)
{
    member_set both = (member_set)1 << via | (member_set)1 << m->leader;
    if (via != m->leader && suffice(m, CONFIRMS, both))
        at_leader = read_held_up(m, m->leader, 0);
    double asking = m->r[via][m->leader] + at_leader;
    if (m->layout->reads != PLAN_LOCAL || via == m->leader)
        return asking;
    double holding = read_held_up(m, via, 0) - read_held_up(m, via, asking);
    return holding + lease_lapsed(m, m->part[via]) * (asking - holding);
}

/* --- Totals ----------------------------------------------------------------------------------- */

static void limit(struct plan_times *times, double writes, const char *what)
{
    if (writes >= times->writes_max)
        return;
    times->writes_max = writes;
    times->limit = what;
}

struct plan_times plan_times(const struct plan_world *world, const struct plan_layout *layout)
{
    struct model m = model_of(world, layout);
    struct plan_times times = {.writes_max = 1 / WRITE_SECONDS, .limit = "the leader's processor"};
    double bytes = world->value_bytes + WRITE_OVERHEAD;
    struct rotations rotations;
    if (layout->engine == &engine_mencius) {
        rotations_play(&m, &rotations);
        m.rotations = &rotations;
    }
    expose(&m);
    double at_leader = read_at_leader(&m);
    for (uint32_t site = 0; site < world->count; site++) {
        double clients = world->sites[site].clients;
        if (clients == 0)
            continue;
        uint32_t via = times.via[site] = plan_nearest(world, layout, site);
        struct plan_waits *of = &times.of[site];
        double write = write_time(&m, via);
        double read = read_time(&m, via, at_leader);
        of->stale = world->rtt[site][layout->sites[via]];
        of->write = of->stale + queued(write, m.part[via] * world->writes, batches_max(&m, via));
        of->read = of->stale + queued(read, m.part[via] * world->reads, UNDER_WAY);
        times.mean.write += clients * of->write;
        times.mean.read += clients * of->read;
        times.mean.stale += clients * of->stale;
        limit(&times, 4 * MIB / bytes / (write / 1000) / m.part[via],
              "a member's batches under way");
    }
    times.request = (world->writes * times.mean.write + world->reads * times.mean.read) /
                    (world->writes + world->reads);
    limit(&times, world->uplink_bytes / (bytes * (m.count - 1)), "the leader's uplink");
    limit(&times, world->disk_bytes / bytes, "the disks");
    limit(&times, 32 * MIB / bytes / (m.agree / 1000), "the leader's window");
    return times;
}

struct plan_timings plan_timings(const struct plan_world *world, const struct plan_layout *layout)
{
    struct model m = model_of(world, layout);
    return timings_of(&m);
}

/* The silence after which a member suspects a leader that had no delays before. */
static double patience(const struct model *m, struct plan_timings timings, uint32_t member)
{
    const struct engine_config config = {.heartbeat_ns = timings.heartbeat * MILLISECOND,
                                         .election_ns = timings.election * MILLISECOND};
    double farthest = 0;
    if (!timings.adaptive)
        return timings.election;
    for (uint32_t i = 0; i < m->count; i++)
        farthest = fmax(farthest, m->r[member][i]);
    return (double)delays_timeout(&(struct delays){0}, &config, 0, (uint64_t)(farthest * 1e6)) /
           1e6;
}

/* A successor waits until it suspects the leader and its lease has expired. Four rounds follow: the
 * pre-vote, phase 1, the barrier no-op and the first write. */
double plan_failover(const struct plan_world *world, const struct plan_layout *layout, bool silent)
{
    struct model m = model_of(world, layout);
    struct plan_timings timings = timings_of(&m);
    double sum = 0;
    for (uint32_t i = 0; i < m.count; i++) {
        if (i == m.leader)
            continue;
        double missed = silent ? patience(&m, timings, i) : timings.heartbeat / 5.0;
        if (layout->reads != PLAN_QUORUM && world->reads > 0)
            missed = fmax(missed, timings.lease);
        sum += missed + m.r[m.leader][i] / 2;
        m.r[i][m.leader] = INFINITY;
        sum +=
            2 * model_when(&m, ELECTS, i, i) + 2 * model_when(&m, ACCEPTS, i, i) + 4 * world->sync;
    }
    return m.count > 1 ? sum / (m.count - 1) : INFINITY;
}
