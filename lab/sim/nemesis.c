/* The nemesis injects faults and drives the phases of a run (enum phase). First, every fault that
 * the seed has drawn may occur. Then a random quorum is healed, and must make progress through each
 * of its members while the others stay as they are. Then all are healed that can be. In some runs a
 * minority then falls sick (sick.c) and is healed again. All must end in the same state.
 *
 * Invariant: no data is lost or damaged after the safety phase. */
#include "replica/membership/membership.h"
#include "replica/recovery/state.h"
#include "sim/internal.h"

#include <stdio.h>

#define TICK_NS (50 * MS)
#define QUIET_NS (1 * SECONDS)
#define NO_HUB SIM_MEMBERS_MAX

static void tick(void *owner, uint64_t argument);

static struct prng *prng_of(struct sim *sim)
{
    return &sim->streams[STREAM_NEMESIS];
}

static bool strikes(struct sim *sim, uint32_t chance)
{
    if (!draw_chance(prng_of(sim), chance))
        return false;
    sim->result->faults++;
    return true;
}

static struct sim_member *any_member(struct sim *sim)
{
    return &sim->members[prng_below(prng_of(sim), sim->options.members)];
}

static void in_a_while(struct sim *sim, uint64_t mean, void (*fn)(void *owner, uint64_t argument),
                       uint64_t argument)
{
    sim_at(sim, sim->now + draw_exponential(prng_of(sim), mean), fn, sim, argument);
}

/* --- Network --------------------------------------------------------------------------------- */

static void mend_all(struct sim *sim)
{
    for (uint32_t a = 0; a < sim->options.members; a++) {
        for (uint32_t b = 0; b < sim->options.members; b++)
            network_cut(sim, a, b, false);
    }
}

static void on_partition_over(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    if (sim->nemesis.phase != PHASE_SAFETY || sim->nemesis.partition != argument)
        return;
    mend_all(sim);
    sim->nemesis.partitioned = false;
}

/* Cuts the links between `side` and the rest, possibly in one direction only. */
static void cut_between(struct sim *sim, uint32_t side)
{
    bool one_way = sim->options.partition_one_way && draw_percent(prng_of(sim), 60);
    bool outward = draw_percent(prng_of(sim), 50);
    for (uint32_t a = 0; a < sim->options.members; a++) {
        for (uint32_t b = 0; b < sim->options.members; b++) {
            bool in_a = side >> a & 1;
            bool in_b = side >> b & 1;
            if (in_a != in_b && (!one_way || in_a == outward))
                network_cut(sim, a, b, true);
        }
    }
}

/* Cuts each link independently, which often leaves every member connected to some peer. */
static void cut_at_random(struct sim *sim)
{
    uint32_t percent = (uint32_t)draw_between(prng_of(sim), 10, 60);
    for (uint32_t a = 0; a < sim->options.members; a++) {
        for (uint32_t b = a + 1; b < sim->options.members; b++) {
            if (!draw_percent(prng_of(sim), percent))
                continue;
            network_cut(sim, a, b, true);
            if (!sim->options.partition_one_way || draw_percent(prng_of(sim), 50))
                network_cut(sim, b, a, true);
        }
    }
}

/* Splits the cluster in two, except for one member that reaches both sides. */
static void cut_but_bridge(struct sim *sim)
{
    uint32_t n = sim->options.members;
    uint32_t bridge = (uint32_t)prng_below(prng_of(sim), n);
    uint32_t side = (uint32_t)prng_below(prng_of(sim), UINT64_C(1) << n);
    for (uint32_t a = 0; a < n; a++) {
        for (uint32_t b = 0; b < n; b++) {
            if (a != bridge && b != bridge && (side >> a & 1) != (side >> b & 1))
                network_cut(sim, a, b, true);
        }
    }
}

static void on_clog_again(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    if (sim->nemesis.phase != PHASE_SAFETY || !sim->nemesis.partitioned)
        return;
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer != argument)
            network_clog(sim, peer, (uint32_t)argument, sim->now + 2 * sim->options.election_ns);
    }
}

/* Drops the leader's messages and delays those sent to it, so that it believes for as long as
 * possible that it still leads while the others elect a new leader. */
static void cut_off_leader(struct sim *sim)
{
    uint32_t leader = 0;
    while (leader < sim->options.members && !(member_works(&sim->members[leader]) &&
                                              sim->members[leader].replica->role == ROLE_LEADER))
        leader++;
    if (leader == sim->options.members)
        return;
    uint64_t held = sim->options.election_ns * draw_between(prng_of(sim), 50, 98) / 100;
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer == leader)
            continue;
        network_cut(sim, leader, peer, true);
        network_clog(sim, peer, leader, sim->now + held);
    }
    sim_at(sim, sim->now + held + MS, on_clog_again, sim, leader);
}

static void partition(struct sim *sim)
{
    uint32_t n = sim->options.members;
    if (n < 2 || sim->nemesis.partitioned || !strikes(sim, sim->options.partition))
        return;
    sim->nemesis.partitioned = true;
    sim->nemesis.partition++;
    switch (prng_below(prng_of(sim), sim->options.partition_one_way ? 5 : 4)) {
    case 0:
        cut_between(sim, 1u << prng_below(prng_of(sim), n));
        break;
    case 1:
        cut_between(sim, (uint32_t)prng_below(prng_of(sim), UINT64_C(1) << n));
        break;
    case 2:
        cut_at_random(sim);
        break;
    case 4:
        cut_off_leader(sim);
        break;
    default:
        cut_but_bridge(sim);
        break;
    }
    uint64_t mean = draw_percent(prng_of(sim), 30) ? 6 * SECONDS : SECONDS;
    in_a_while(sim, mean, on_partition_over, sim->nemesis.partition);
}

static void clog_link(struct sim *sim)
{
    if (sim->options.members < 2 || !strikes(sim, sim->options.clog))
        return;
    uint32_t from = any_member(sim)->index;
    uint32_t to = any_member(sim)->index;
    uint64_t until = sim->now + draw_exponential(prng_of(sim), SECONDS);
    if (from != to)
        network_clog(sim, from, to, until);
}

static void on_swizzle(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    uint32_t index = (uint32_t)(argument & 7);
    uint64_t until = argument >> 3;
    if (sim->nemesis.phase != PHASE_SAFETY)
        return;
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer == index)
            continue;
        network_clog(sim, index, peer, until);
        network_clog(sim, peer, index, until);
    }
}

/* Clogs the links of several members one after another, and frees them in a different order. */
static void swizzle(struct sim *sim)
{
    if (sim->options.members < 2 || !strikes(sim, sim->options.swizzle))
        return;
    for (uint32_t index = 0; index < sim->options.members; index++) {
        if (draw_percent(prng_of(sim), 40))
            continue;
        uint64_t stop = sim->now + prng_below(prng_of(sim), SECONDS);
        uint64_t until = sim->now + SECONDS + prng_below(prng_of(sim), 2 * SECONDS);
        sim_at(sim, stop, on_swizzle, sim, until << 3 | index);
    }
}

/* --- Disks ----------------------------------------------------------------------------------- */

static void on_disk_better(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    member_faults_changed(&sim->members[argument]);
}

static void disks(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    struct sim_member *m = any_member(sim);
    if (strikes(sim, o->disk_slow))
        m->disk_slow_until = sim->now + draw_exponential(prng_of(sim), SECONDS);
    if (strikes(sim, o->disk_full)) {
        m->disk_full_until = sim->now + draw_exponential(prng_of(sim), 2 * SECONDS);
        sim_trace(sim, m->index, "disk full", m->disk_full_until, 0);
        sim_at(sim, m->disk_full_until, on_disk_better, sim, m->index);
        member_faults_changed(m);
    }
    damage_at_rest(m, prng_of(sim));
    if (m->disk.lies != NULL && draw_percent(prng_of(sim), 10))
        disk_evict(&m->disk);
}

/* --- Processes and clocks -------------------------------------------------------------------- */

static void die(struct sim *sim, struct sim_member *m, enum death how)
{
    if (m->state == MEMBER_DOWN)
        return;
    member_die(m, how);
    member_boot_later(m, draw_exponential(prng_of(sim), sim->options.down_ns));
}

static void on_pause_over(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    struct sim_member *m = &sim->members[argument & 7];
    if (sim->nemesis.phase == PHASE_SAFETY && m->incarnation == argument >> 3)
        member_resume(m);
}

/* Notes which members have durably recorded each member's current incarnation as a voter. */
static void note_handshakes(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++)
        member_note(&sim->members[i]);
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (m->state != MEMBER_UP ||
            journal_durable(m->replica->journal) < m->replica->metadata->lsn)
            continue;
        for (uint32_t k = 0; k < sim->options.members; k++) {
            struct sim_member *other = &sim->members[k];
            int at = configuration_index(&m->replica->era.configuration, (uint16_t)(k + 1));
            if (other->replica_incarnation != 0 && at >= 0 &&
                m->replica->metadata->met[at].voted == other->replica_incarnation)
                other->met |= 1u << i;
        }
    }
}

/* Whether another member still has the record of the cluster's bootstrap. */
static bool remembered(const struct sim *sim, const struct sim_member *m)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *other = &sim->members[i];
        if (other != m && other->cluster_exists && !member_lost(other))
            return true;
    }
    return false;
}

/* Operator mistakes with the disk of a member that is down: it is wiped (and the old one may turn
 * up again), swapped for another member's, or restored from an old copy. Only a peer that has seen
 * a later incarnation can detect a block-level restore. So all other voters must have seen one, and
 * the member must not be a quorum by itself. A file-level copy needs no such peer once it has the
 * file "origin". */
static void replace_disk(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    struct sim_member *m = any_member(sim);
    uint32_t others = machines_voting(sim) & ~(1u << m->index);
    if (m->spare || m->left || m->early || m->adopts)
        return;
    if (o->restore > 0 && m->initialized && !m->lost && m->state != MEMBER_BOOTING &&
        !m->sole_quorum && draw_percent(prng_of(sim), 5)) {
        disk_copy(&m->backup, &m->disk);
        m->backup_incarnation = m->incarnation;
    }
    if (m->state == MEMBER_DOWN && m->has_wiped_disk && strikes(sim, o->restore))
        member_unwipe(m);
    if (m->state != MEMBER_DOWN || member_lost(m) || !members_bootstrapped(sim) ||
        !remembered(sim, m))
        return;
    bool may = members_may_lose(sim, m->index);
    if ((may || o->damage_all_copies) && strikes(sim, o->wipe))
        member_wipe(m);
    else if (may && strikes(sim, o->mistake))
        member_swap_disk(m, any_member(sim));
    else if (may && m->backup_incarnation != 0 && m->backup_incarnation < m->incarnation &&
             (others & ~m->met) == 0 && strikes(sim, o->restore))
        member_restore(m);
    else if (may && m->backup_incarnation != 0 && disk_find(&m->backup, "origin") != NULL &&
             strikes(sim, o->restore))
        member_restore_files(m);
}

static void processes(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    if (strikes(sim, o->crash))
        die(sim, any_member(sim), DEATH_POWER);
    if (strikes(sim, o->kill))
        die(sim, any_member(sim), DEATH_KILL);
    if (strikes(sim, o->blackout)) {
        for (uint32_t i = 0; i < o->members; i++)
            die(sim, &sim->members[i], DEATH_POWER);
    }
    if (strikes(sim, o->stop))
        member_stop(any_member(sim));
    if (strikes(sim, o->pause)) {
        struct sim_member *m = any_member(sim);
        if (member_works(m)) {
            member_pause(m);
            uint64_t mean =
                draw_percent(prng_of(sim), 50) ? o->election_ns / 2 : 3 * o->election_ns;
            in_a_while(sim, mean, on_pause_over, m->incarnation << 3 | m->index);
        }
    }
    replace_disk(sim);
}

static void clocks(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    if (o->drift > 0 && draw_percent(prng_of(sim), 2)) {
        struct sim_member *m = any_member(sim); /* drawn first: argument order is unspecified */
        member_drift(m, (int64_t)prng_below(prng_of(sim), 2 * o->drift + 1) - (int64_t)o->drift);
    }
    if (strikes(sim, o->jump)) {
        struct sim_member *m = any_member(sim);
        member_jump(m, draw_exponential(prng_of(sim), 5 * SECONDS));
    }
}

/* --- Phases ---------------------------------------------------------------------------------- */

static void phase_set(struct sim *sim, enum phase phase)
{
    sim->nemesis.phase = phase;
    sim->nemesis.since = sim->now;
    sim->nemesis.deadline = sim->now + sim->options.liveness_ns;
    sim->nemesis.target = 0;
    sim_trace(sim, 0, "phase", phase, 0);
}

static void heal(struct sim *sim, struct sim_member *m)
{
    m->healed = true;
    m->batches_before = m->state == MEMBER_UP ? m->replica->counts.batches : 0;
    m->disk_slow_until = m->disk_full_until = 0;
    m->sickness = SICK_NONE;
    m->disk_hangs = 0;
    member_resume(m);
    if (m->state == MEMBER_DOWN)
        member_boot_later(m, draw_between(prng_of(sim), 0, 100 * MS));
    member_faults_changed(m);
}

/* Repairs all links between healed members, or only those of the hub if there is one. */
static void heal_links(struct sim *sim, uint32_t hub)
{
    sim->nemesis.star = hub != NO_HUB;
    for (uint32_t a = 0; a < sim->options.members; a++) {
        for (uint32_t b = 0; b < sim->options.members; b++) {
            if (a == b || !sim->members[a].healed || !sim->members[b].healed)
                continue;
            network_cut(sim, a, b, hub != NO_HUB && a != hub && b != hub);
            sim->links[a][b].clog_until = 0;
        }
    }
}

/* Heals a random quorum, or all members if the bootstrap is incomplete. False if none is left. */
static bool heal_quorum(struct sim *sim)
{
    uint32_t order[SIM_MEMBERS_MAX] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (!member_lost(m) && !m->spare && !m->left)
            order[count++] = i;
    }
    uint32_t needed = 0;
    uint32_t healed = 0;
    uint32_t whole = machines_intact(sim);
    while (needed < count && !forms_quorum(sim, healed & whole)) {
        uint64_t other = needed + prng_below(prng_of(sim), count - needed);
        uint32_t index = order[other];
        order[other] = order[needed];
        order[needed++] = index;
        healed |= 1u << index;
    }
    if (!forms_quorum(sim, healed & whole))
        return false;
    uint64_t chosen =
        draw_percent(prng_of(sim), 60) ? needed : draw_between(prng_of(sim), needed, count);
    bool cluster_exists = members_bootstrapped(sim);
    if (!cluster_exists)
        chosen = count;
    uint32_t hub = NO_HUB;
    bool star = cluster_exists && draw_percent(prng_of(sim), 25);
    for (uint32_t i = 0; i < chosen; i++) {
        heal(sim, &sim->members[order[i]]);
        /* Every member knows the initial members, however far behind it is. */
        if (star && hub == NO_HUB && order[i] < sim_initial_members(sim) &&
            (machines_voting(sim) >> order[i] & 1) != 0)
            hub = order[i];
    }
    sim->nemesis.era = sim->newest.number;
    heal_links(sim, hub);
    return true;
}

/* Heals more members if the healed ones are no longer a quorum, because the membership changed or
 * one of them turned out to have no vote. If that needs a member that has lost its data, heals all,
 * because vote recovery needs an answer from every peer. */
static void heal_for_era(struct sim *sim)
{
    uint32_t healed = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        healed |= (uint32_t)(sim->members[i].healed && !member_lost(&sim->members[i])) << i;
    if (sim->nemesis.era == sim->newest.number && forms_quorum(sim, healed))
        return;
    sim->nemesis.era = sim->newest.number;
    for (uint32_t i = 0; i < 2 * sim->options.members && !forms_quorum(sim, healed); i++) {
        bool lost = i >= sim->options.members;
        struct sim_member *m = &sim->members[lost ? i - sim->options.members : i];
        if (m->healed || m->halted || (member_lost(m) && !lost) || m->spare || m->left)
            continue;
        heal(sim, m);
        healed |= (uint32_t)!lost << m->index;
    }
    heal_links(sim, NO_HUB);
}

static void heal_all(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (!sim->members[i].halted)
            heal(sim, &sim->members[i]);
    }
    heal_links(sim, NO_HUB);
}

static uint32_t machines_healed(const struct sim *sim)
{
    uint32_t healed = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        healed |= (uint32_t)sim->members[i].healed << i;
    return healed;
}

/* Unlike sim_replica(), this schedules no loop iteration. */
static uint64_t slot_of(const struct sim_member *m)
{
    return m->state == MEMBER_UP ? machine_slot(replica_machine(m->replica)) : 0;
}

/* A learner that knows none of the healed voters yet, and so accepts no connection from them. */
static bool unacquainted(const struct sim_member *m)
{
    uint32_t voting = machines_voting(m->sim);
    return m->state == MEMBER_UP && (voting >> m->index & 1) == 0 &&
           (m->peers & voting & machines_healed(m->sim)) == 0;
}

/* Whether the member must make progress. Once all are healed, even those that lost data must. */
static bool counts(const struct sim_member *m)
{
    bool all = m->sim->nemesis.phase > PHASE_LIVENESS;
    return m->healed && member_belongs(m) && !(all ? m->halted : member_lost(m) || unacquainted(m));
}

/* Reports a liveness violation, with the state of every member. */
static void explain(struct sim *sim, const char *what)
{
    char line[400] = "";
    size_t size = 0;
    for (uint32_t i = 0; i < sim->options.members && size < sizeof line - 80; i++) {
        const struct sim_member *m = &sim->members[i];
        bool progress = workload_progressed(sim->workload, i, sim->nemesis.since);
        const char *role = m->state != MEMBER_UP                ? "down"
                           : m->replica->role == ROLE_LEADER    ? "leads"
                           : m->replica->role == ROLE_CANDIDATE ? "campaigns"
                                                                : "follows";
        bool votes = m->replica != NULL && m->replica->metadata->vote.status == VOTER_INTACT;
        size += (size_t)snprintf(line + size, sizeof line - size,
                                 "; m%u %s%s%s%s%s of m%u at %llu%s", i + 1,
                                 member_belongs(m) ? "" : "(no member) ", votes ? "" : "(no vote) ",
                                 m->healed ? "" : "(frozen) ", m->paused ? "(paused) " : "", role,
                                 m->replica == NULL ? 0u : m->replica->leader,
                                 (unsigned long long)slot_of(m), progress ? "" : ", no progress");
    }
    sim_violation(sim, "liveness", "%s%s", what, line);
    sim->over = true; /* even if the oracle is switched off */
}

/* Over a long-distance, lossy link, a write can outlast any request's timeout. It then suffices
 * that the member's writes are applied: more batches than it can have had in flight. */
static bool writes_late(const struct sim *sim, const struct sim_member *m,
                        const struct sim_member *leader)
{
    return !leader->healed && sim->options.loss > 0 &&
           sim->now - sim->nemesis.since > sim->options.liveness_ns / 2 &&
           m->replica->counts.batches > m->batches_before + UINT64_C(2) * BATCHES_INFLIGHT_MAX;
}

/* A healed member need not serve clients if it cannot exchange messages with the leader, while the
 * leader serves other members of the quorum. Its clients must use those, but it must still keep up.
 * A non-voting member may follow a deposed leader, because no other member corrects it. */
static bool excused(struct sim *sim, const struct sim_member *m)
{
    if (m->state != MEMBER_UP)
        return false;
    uint16_t followed = voter_can_vote(m->replica) ? m->replica->leader : NODE_NONE;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *leader = &sim->members[i];
        if ((followed != NODE_NONE && followed != i + 1) || !member_works(leader) ||
            leader->replica->role != ROLE_LEADER ||
            (!sickness_excuses(sim, m, leader) && !writes_late(sim, m, leader)))
            continue;
        for (uint32_t k = 0; k < sim->options.members; k++) {
            const struct sim_member *other = &sim->members[k];
            if (counts(other) && other->state == MEMBER_UP && other->replica->leader == i + 1 &&
                workload_progressed(sim->workload, k, sim->nemesis.since))
                return true;
        }
    }
    return false;
}

/* Whether every member that counts is up and has completed a client's write. */
static bool all_progress(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        bool progress =
            sim->options.clients == 0 || workload_progressed(sim->workload, i, sim->nemesis.since);
        if (counts(m) && (m->state != MEMBER_UP || (!progress && !excused(sim, m))))
            return false;
    }
    return true;
}

static uint64_t slot_max(struct sim *sim)
{
    uint64_t slot = 0;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (counts(&sim->members[i]) && slot_of(&sim->members[i]) > slot)
            slot = slot_of(&sim->members[i]);
    }
    return slot;
}

static bool all_reached(struct sim *sim, uint64_t slot)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (counts(&sim->members[i]) && slot_of(&sim->members[i]) < slot)
            return false;
    }
    return true;
}

/* A member must recover its vote once all are healed; earlier if the healed members are a quorum
 * without it and reach each other, and the leader, which restores the vote, can hear it. */
static bool all_vote(struct sim *sim)
{
    uint32_t healed = machines_healed(sim);
    bool all = sim->nemesis.phase > PHASE_LIVENESS;
    if (!all && (sim->nemesis.star || !forms_quorum(sim, healed & machines_intact(sim))))
        return true;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (m->healed && m->state == MEMBER_UP && member_belongs(m) && members_vote(m->replica) &&
            m->replica->metadata->vote.status != VOTER_INTACT && (all || !excused(sim, m)))
            return false;
    }
    return true;
}

/* First all make progress. Then all must reach the highest slot that any had at that time. */
static bool progressed_and_converged(struct sim *sim)
{
    struct nemesis *n = &sim->nemesis;
    if (n->target == 0 && all_progress(sim) && all_vote(sim))
        n->target = slot_max(sim) + 1;
    return n->target != 0 && all_reached(sim, n->target - 1);
}

/* Whether the leader has the highest rank among the running voters. */
static bool led_by_rank(const struct sim *sim)
{
    const struct configuration *configuration = &sim->newest.configuration;
    uint32_t voting = machines_voting(sim);
    uint8_t leads = 0;
    uint8_t highest = 0;
    for (uint32_t i = 0; i < configuration->count; i++) {
        const struct member *member = &configuration->members[i];
        const struct sim_member *m = &sim->members[member->node - 1];
        if ((voting >> m->index & 1) == 0 || m->state != MEMBER_UP)
            continue;
        highest = member->rank > highest ? member->rank : highest;
        if (m->replica->role == ROLE_LEADER)
            leads = member->rank;
    }
    return leads == highest;
}

/* Whether a member is not ready yet, or has an address hint, which takes seconds to expire. */
static bool any_joining(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (counts(m) && m->state == MEMBER_UP &&
            ((!m->replica->ready && !m->replica->diverged) ||
             discovery_hints(m->replica, &(const struct hint *){NULL}) > 0))
            return true;
    }
    return false;
}

/* No request is pending, and all members have been at the same slot for QUIET_NS. */
static bool settled(struct sim *sim)
{
    struct nemesis *n = &sim->nemesis;
    uint64_t slot = slot_max(sim);
    if (!workload_quiet(sim->workload) || !all_reached(sim, slot) || !all_vote(sim) ||
        !led_by_rank(sim) || any_joining(sim) || slot != n->quiet_slot) {
        n->quiet_slot = slot;
        n->quiet_since = sim->now;
    }
    return sim->now - n->quiet_since >= QUIET_NS && (sim->move == NULL || move_over(sim->move));
}

/* Too much is damaged for progress. The run ends, and only its safety is checked. */
static void end_unrecoverable(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++)
        member_die(&sim->members[i], DEATH_KILL);
    workload_stop(sim->workload);
    sim->result->unrecoverable = true;
    sim->over = true;
}

/* New quorums were requested while all members had their data, but committed after one had lost it.
 * Without that member there is no quorum, and its vote cannot be recovered. */
static bool quorum_lost(const struct sim *sim)
{
    uint32_t machines = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        machines |= (uint32_t)!member_lost(&sim->members[i]) << i;
    return !forms_quorum(sim, machines) && !can_recover_votes(sim, machines);
}

static void liveness_begin(struct sim *sim)
{
    phase_set(sim, PHASE_LIVENESS);
    workload_calm(sim->workload);
    for (uint32_t i = 0; i < sim->options.members; i++)
        sim->members[i].boot_at = TIME_NEVER;
    if (!heal_quorum(sim))
        end_unrecoverable(sim);
}

/* Runs the final checks, then shuts all members down gracefully. */
static void judge(struct sim *sim)
{
    oracle_judge(sim->oracle);
    churn_judge(sim);
    workload_judge(sim->workload);
    sim->judged = true;
    phase_set(sim, PHASE_OVER);
    for (uint32_t i = 0; i < sim->options.members; i++)
        member_stop(&sim->members[i]);
}

static bool all_down(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        if (sim->members[i].state != MEMBER_DOWN)
            return false;
    }
    return true;
}

static void recovery_end(struct sim *sim)
{
    if (sickness_begin(sim)) {
        phase_set(sim, PHASE_SICKNESS);
        return;
    }
    phase_set(sim, PHASE_QUIET);
    workload_stop(sim->workload);
}

static void watch_sickness(struct sim *sim)
{
    enum sick_outcome outcome = sickness_watch(sim);
    if (outcome == SICK_UNSERVED)
        explain(sim, sim->slow_quorum.slow != NULL
                         ? "a quorum with a slow disk stalls, or replaces its leader"
                         : "a sick minority keeps the healthy members from serving");
    if (outcome != SICK_SERVED)
        return;
    phase_set(sim, PHASE_RECOVERY);
    heal_all(sim);
}

static void watch_phase(struct sim *sim)
{
    struct nemesis *n = &sim->nemesis;
    bool late = sim->now >= n->deadline;
    switch (n->phase) {
    case PHASE_SAFETY:
        break;
    case PHASE_LIVENESS:
        heal_for_era(sim);
        if (progressed_and_converged(sim)) {
            phase_set(sim, PHASE_RECOVERY);
            heal_all(sim);
        } else if (quorum_lost(sim)) {
            end_unrecoverable(sim);
        } else if (late) {
            explain(sim, "a healed quorum makes no progress");
        }
        break;
    case PHASE_RECOVERY:
        if (progressed_and_converged(sim)) {
            recovery_end(sim);
        } else if (quorum_lost(sim)) {
            end_unrecoverable(sim);
        } else if (late) {
            explain(sim, "not all recover");
        }
        break;
    case PHASE_SICKNESS:
        watch_sickness(sim);
        break;
    case PHASE_QUIET:
        if (settled(sim) && divergence_settled(sim) && archivers_settled(sim))
            judge(sim);
        else if (late)
            explain(sim, "changes do not end, or the members do not converge or become ready");
        break;
    case PHASE_OVER:
        sim->over = all_down(sim);
        if (!sim->over && late)
            explain(sim, "not all stop");
        break;
    }
}

static void tick(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    (void)argument;
    /* Schedule the next tick first: a member that crashes below jumps out of this function. */
    sim_at(sim, sim->now + TICK_NS, tick, sim, 0);
    note_handshakes(sim);
    addresses_tick(sim);
    if (sim->nemesis.phase != PHASE_OVER)
        churn_tick(sim);
    bool faults = sim->nemesis.phase == PHASE_SAFETY && !outage_tick(sim);
    if (faults && sim->now >= sim->options.safety_ns + outage_length(sim)) {
        liveness_begin(sim);
    } else if (faults) {
        partition(sim);
        clog_link(sim);
        swizzle(sim);
        disks(sim);
        processes(sim);
        clocks(sim);
    }
    watch_phase(sim);
}

void nemesis_start(struct sim *sim)
{
    phase_set(sim, PHASE_SAFETY);
    sim_at(sim, TICK_NS, tick, sim, 0);
}
