/* Members exchange reports and compare their states as the monitor does (monitor/compare.h), and
 * one member's store may be made to differ. The oracle `divergence` demands:
 *
 *   - no member reports a difference from a peer unless one of the two was made to differ;
 *   - of two healed members that stay connected, at least one reports a difference within 5 s of
 *     its beginning, and neither does 5 s after its end;
 *   - only the altered member is outvoted, and it is within 5 s of reaching a sound majority.
 *
 * These deadlines start after the last injected slow disk operation, and once a throttled link has
 * sent the backlog that built up during the faults, because reports wait behind it.
 *
 * Only the store's content digest is altered, as by a value that changed in memory. The log and all
 * answers stay correct, so the other oracles still apply. A restart or a snapshot repairs it.
 * In the safety phase, an outvoted member stops as in production, and is then restarted. */
#include "sim/internal.h"

#include "monitor/compare.h"
#include "replica/recovery/recovery.h"
#include "store/store_internal.h"

#define TICK_NS (100 * MS)
#define REPORT_NS SECONDS
#define NOTICE_NS (5 * SECONDS)

struct reporter {
    uint64_t incarnation;
    uint64_t report_ns; /* when its next report is due */
    struct comparison comparison;
    struct report report;
    bool outvoted;
    uint64_t wrong_since[SIM_MEMBERS_MAX]; /* about that peer; 0: it is right, or excused */
};

struct divergence {
    struct sim *sim;
    struct reporter reporters[SIM_MEMBERS_MAX];
    struct sim_member *victim; /* NULL: none yet */
    uint64_t incarnation;      /* of the victim, when it was altered */
    uint64_t base_slot;
    uint64_t slot;
    bool sole_voter; /* the victim has been a majority by itself, and may outvote its learners */
    uint64_t outnumbered_since; /* 0: the victim is outvoted, or need not be */
};

static void inject(struct divergence *d)
{
    struct sim *sim = d->sim;
    struct sim_member *m =
        &sim->members[prng_below(&sim->streams[STREAM_NEMESIS], sim->options.members)];
    if (!member_works(m) || m->image_at != 0 || m->replica->installing ||
        machine_slot(m->replica->machine) == 0)
        return;
    struct machine *machine = m->replica->machine;
    machine_store(machine)->content++;
    d->victim = m;
    d->incarnation = m->incarnation;
    d->base_slot = machine_base_slot(machine);
    d->slot = machine_slot(machine);
    sim->result->faults++;
    sim_trace(sim, m->index, "diverges", d->slot, 0);
}

static bool differs_now(const struct divergence *d, const struct sim_member *m)
{
    return m == d->victim && m->incarnation == d->incarnation &&
           machine_base_slot(m->replica->machine) == d->base_slot;
}

static bool reports_difference(const struct report *report, const struct sim_member *peer)
{
    for (uint32_t i = 0; i < report->peers_count; i++) {
        if (report->peers[i].node == peer->index + 1)
            return (report->differing_peers >> i & 1) != 0;
    }
    return false;
}

static bool can_report_to(const struct divergence *d, const struct sim_member *from,
                          const struct sim_member *to)
{
    const struct link *link = &d->sim->links[from->index][to->index];
    return from->healed && member_works(from) && link->up && !link->cut &&
           d->sim->now >= max_u64(link->drained_ns, d->sim->nemesis.slow_jobs_end) &&
           link->incarnations[1] == to->incarnation &&
           machine_slot(from->replica->machine) >= d->slot &&
           metadata_of(from->replica, (uint16_t)(to->index + 1)).incarnation != 0;
}

/* A member that needs a snapshot may be at a slot for which its peer keeps no digest. */
static bool comparable(const struct divergence *d, const struct sim_member *a,
                       const struct sim_member *b)
{
    const struct machine *one = a->replica->machine;
    const struct machine *other = b->replica->machine;
    uint64_t slot = min_u64(machine_slot(one), machine_slot(other));
    uint64_t checkpoint = slot - slot % MACHINE_DIGEST_INTERVAL;
    struct slot_digests digests;
    return (machine_digests_at(one, slot, &digests) && machine_digests_at(other, slot, &digests)) ||
           (checkpoint > d->slot && machine_digests_at(one, checkpoint, &digests) &&
            machine_digests_at(other, checkpoint, &digests));
}

static void judge_pair(struct divergence *d, const struct sim_member *m,
                       const struct sim_member *peer)
{
    struct reporter *reporter = &d->reporters[m->index];
    uint64_t *since = &reporter->wrong_since[peer->index];
    bool reported = reports_difference(&reporter->report, peer);
    demand(d, !reported || m == d->victim || peer == d->victim, "divergence",
           "member %u reports that member %u differs, but their states are equal", m->index + 1,
           peer->index + 1);
    reported |= reports_difference(&d->reporters[peer->index].report, m);
    if (!can_report_to(d, m, peer) || !can_report_to(d, peer, m) || !comparable(d, m, peer) ||
        reported == (differs_now(d, m) || differs_now(d, peer)))
        *since = 0;
    else if (*since == 0)
        *since = d->sim->now;
    demand(d, *since == 0 || d->sim->now - *since < NOTICE_NS, "divergence",
           "after 5 s, a difference between members %u and %u is %s", m->index + 1, peer->index + 1,
           reported ? "still reported" : "not reported");
}

/* Do the altered member and a majority of the voters all exchange reports? */
static bool is_outnumbered(const struct divergence *d)
{
    const struct sim *sim = d->sim;
    const struct sim_member *victim = d->victim;
    uint32_t voters = machines_voting(sim);
    uint32_t sound = 0;
    if (!member_works(victim) || !differs_now(d, victim))
        return false;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        bool linked = m != victim && (voters >> i & 1) != 0 && can_report_to(d, m, victim) &&
                      comparable(d, m, victim) && m->replica->era.number == sim->newest.number;
        for (uint32_t k = 0; k < i && linked; k++)
            linked = (sound >> k & 1) == 0 || (can_report_to(d, m, &sim->members[k]) &&
                                               can_report_to(d, &sim->members[k], m));
        sound |= (uint32_t)linked << i;
    }
    return victim->healed && machine_slot(victim->replica->machine) >= d->slot &&
           __builtin_popcount(sound) > __builtin_popcount(voters) / 2;
}

static void judge_victim(struct divergence *d)
{
    const struct sim_member *m = d->victim;
    if (!is_outnumbered(d) || d->reporters[m->index].outvoted)
        d->outnumbered_since = 0;
    else if (d->outnumbered_since == 0)
        d->outnumbered_since = d->sim->now;
    demand(d, d->outnumbered_since == 0 || d->sim->now - d->outnumbered_since < NOTICE_NS,
           "divergence", "after 5 s, member %u still serves a state that a majority contradicts",
           m->index + 1);
}

static void on_outvoted(struct divergence *d, struct sim_member *m, uint64_t slot)
{
    demand(d, m == d->victim || d->sole_voter, "divergence",
           "member %u is outvoted, but its state is sound", m->index + 1);
    d->reporters[m->index].outvoted = true;
    if (d->sim->now + 2 * TICK_NS >= d->sim->options.safety_ns)
        return;
    replica_diverge(m->replica, slot);
    demand(d, !m->replica->diverged || !replica_recent(m->replica), "divergence",
           "member %u has diverged, and still serves reads", m->index + 1);
}

static void compare_and_report(struct divergence *d, struct sim_member *m)
{
    static struct replica_status status; /* large */
    struct reporter *reporter = &d->reporters[m->index];
    if (reporter->incarnation != m->incarnation)
        *reporter = (struct reporter){.incarnation = m->incarnation};
    replica_status(m->replica, &status);
    comparison_update(&reporter->comparison, m->replica->machine, &status, replica_now(m->replica),
                      &reporter->report);
    d->sole_voter |= m == d->victim && configuration_voters(&m->replica->era.configuration) ==
                                           (member_set)1
                                               << members_index(m->replica, m->replica->self);
    if (reporter->comparison.outvoted_slot != 0)
        on_outvoted(d, m, reporter->comparison.outvoted_slot);
    if (d->sim->now < reporter->report_ns)
        return;
    uint8_t raw[REPORT_SIZE_MAX];
    struct buffer out = buffer_over(raw, sizeof raw);
    report_encode(&out, &reporter->report);
    reporter->report_ns = d->sim->now + REPORT_NS;
    d->sim->running = m;
    replica_report(m->replica, buffer_bytes(&out));
    d->sim->running = NULL;
}

static void tick(void *owner, uint64_t argument)
{
    struct divergence *d = owner;
    struct sim *sim = d->sim;
    (void)argument;
    if (sim->nemesis.phase == PHASE_OVER)
        return;
    sim_at(sim, sim->now + TICK_NS, tick, d, 0); /* first: a member may crash while it sends */
    if (d->victim == NULL && draw_chance(&sim->streams[STREAM_NEMESIS], sim->options.diverge))
        inject(d);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        struct sim_member *m = &sim->members[i];
        if (m->state != MEMBER_DOWN && m->replica->diverged && d->reporters[i].outvoted) {
            member_die(m, DEATH_KILL);
            member_boot_later(m, 0);
        }
        if (member_works(m))
            compare_and_report(d, m);
        for (uint32_t k = 0; k < sim->options.members; k++) {
            if (k != i)
                judge_pair(d, m, &sim->members[k]);
        }
    }
    if (d->victim != NULL)
        judge_victim(d);
}

void divergence_start(struct sim *sim)
{
    if (sim->options.diverge == 0)
        return;
    sim->divergence = mem_zero(&sim->pool.mem, sizeof *sim->divergence);
    sim->divergence->sim = sim;
    sim_at(sim, TICK_NS, tick, sim->divergence, 0);
}

bool divergence_settled(const struct sim *sim)
{
    if (sim->divergence == NULL || !sim_oracle_on(sim, "divergence"))
        return true;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        for (uint32_t k = 0; k < sim->options.members; k++) {
            if (sim->divergence->reporters[i].wrong_since[k] != 0)
                return false;
        }
    }
    return sim->divergence->outnumbered_since == 0;
}
