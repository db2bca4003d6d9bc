/* The nemesis: what goes wrong when, and the judgement after it. First the safety phase, in which
 * everything may fail that the seed has drawn. Then a random quorum is healed, the others stay in
 * whatever state they are in, and the quorum must make progress through each of its members. Then
 * all are healed that can be. In some runs a minority then falls sick (sick.c), and is healed
 * again. All must end alike.
 *
 * Invariant: no data is lost or damaged after the safety phase. */
#include "replica/membership/membership.h"
#include "replica/recovery/state.h"
#include "sim/internal.h"

#include "sim/compressor.h"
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

static struct sim_member *anybody(struct sim *sim)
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

/* Two sides; the links between them are cut, in one direction if the seed says so. */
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

/* Some links, each by itself; every member still hears somebody, often. */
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

/* Two sides that only one member in the middle hears both of. */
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

static void on_deafer(void *owner, uint64_t argument)
{
    struct sim *sim = owner;
    if (sim->nemesis.phase != PHASE_SAFETY || !sim->nemesis.partitioned)
        return;
    for (uint32_t peer = 0; peer < sim->options.members; peer++) {
        if (peer != argument)
            network_clog(sim, peer, (uint32_t)argument, sim->now + 2 * sim->options.election_ns);
    }
}

/* The leader is not heard any more, and hears old news for a while: as long as it can be it
 * believes that it leads, while the others have elected another. */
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
    sim_at(sim, sim->now + held + MS, on_deafer, sim, leader);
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
    uint32_t from = anybody(sim)->index;
    uint32_t to = anybody(sim)->index;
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

/* Links of some members stop one member after the other, and return in another order. */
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
    struct sim_member *m = anybody(sim);
    if (strikes(sim, o->disk_slow))
        m->disk_slow_until = sim->now + draw_exponential(prng_of(sim), SECONDS);
    if (strikes(sim, o->disk_full)) {
        m->disk_full_until = sim->now + draw_exponential(prng_of(sim), 2 * SECONDS);
        sim_trace(sim, m->index, "disk full", m->disk_full_until, 0);
        sim_at(sim, m->disk_full_until, on_disk_better, sim, m->index);
        member_faults_changed(m);
    }
    if (draw_chance(prng_of(sim), o->rot) && m->born && member_may_damage(m) &&
        disk_rot(&m->disk)) {
        sim->result->faults++;
        sim_trace(sim, m->index, "rot", 0, 0);
    }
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
    if (sim->nemesis.phase == PHASE_SAFETY && m->life == argument >> 3)
        member_resume(m);
}

/* Who holds whose newest start for one with a vote, durably? */
static void note_meetings(struct sim *sim)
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
            if (other->start != 0 && at >= 0 && m->replica->metadata->met[at].voted == other->start)
                other->met |= 1u << i;
        }
    }
}

/* Somebody else remembers that there is a cluster. */
static bool remembered(const struct sim *sim, const struct sim_member *m)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *other = &sim->members[i];
        if (other != m && other->founded && !member_gone(other))
            return true;
    }
    return false;
}

/* What people do with the disk of a member that is down: it is empty (and the old one turns up
 * again, perhaps), or another member's, or what it was some time ago. The last is noticed by
 * whoever has seen more of that member: so all must have, and it must need them to decide. A copy
 * that was made file by file needs no such witness, once it has the file "origin". */
static void replace_disk(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    struct sim_member *m = anybody(sim);
    uint32_t others = machines_voting(sim) & ~(1u << m->index);
    if (m->spare || m->left || m->early || m->adopts)
        return;
    if (o->restore > 0 && m->born && !m->lost && m->state != MEMBER_BOOTING && !m->sovereign &&
        draw_percent(prng_of(sim), 5)) {
        disk_copy(&m->backup, &m->disk);
        m->backup_life = m->life;
    }
    if (m->state == MEMBER_DOWN && m->mislaid && strikes(sim, o->restore))
        member_find(m);
    if (m->state != MEMBER_DOWN || member_gone(m) || !members_founded(sim) || !remembered(sim, m))
        return;
    bool may = members_may_lose(sim, m->index);
    if ((may || o->damage_all_copies) && strikes(sim, o->wipe))
        member_wipe(m);
    else if (may && strikes(sim, o->mistake))
        member_mistake(m, anybody(sim));
    else if (may && m->backup_life != 0 && m->backup_life < m->life && (others & ~m->met) == 0 &&
             strikes(sim, o->restore))
        member_restore(m);
    else if (may && m->backup_life != 0 && disk_find(&m->backup, "origin") != NULL &&
             strikes(sim, o->restore))
        member_restore_files(m);
}

static void processes(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    if (strikes(sim, o->crash))
        die(sim, anybody(sim), DEATH_POWER);
    if (strikes(sim, o->kill))
        die(sim, anybody(sim), DEATH_KILL);
    if (strikes(sim, o->blackout)) {
        for (uint32_t i = 0; i < o->members; i++)
            die(sim, &sim->members[i], DEATH_POWER);
    }
    if (strikes(sim, o->stop))
        member_stop(anybody(sim));
    if (strikes(sim, o->pause)) {
        struct sim_member *m = anybody(sim);
        if (member_works(m)) {
            member_pause(m);
            uint64_t mean =
                draw_percent(prng_of(sim), 50) ? o->election_ns / 2 : 3 * o->election_ns;
            in_a_while(sim, mean, on_pause_over, m->life << 3 | m->index);
        }
    }
    replace_disk(sim);
}

static void clocks(struct sim *sim)
{
    const struct sim_options *o = &sim->options;
    if (o->drift > 0 && draw_percent(prng_of(sim), 2)) {
        struct sim_member *m = anybody(sim); /* no two draws in one expression: what comes first? */
        member_drift(m, (int64_t)prng_below(prng_of(sim), 2 * o->drift + 1) - (int64_t)o->drift);
    }
    if (strikes(sim, o->jump)) {
        struct sim_member *m = anybody(sim);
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
    sickness_cure(m);
    member_resume(m);
    if (m->state == MEMBER_DOWN)
        member_boot_later(m, draw_between(prng_of(sim), 0, 100 * MS));
    member_faults_changed(m);
}

/* All links between members that are healed; or a star of them, whose points are cut off from each
 * other. */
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

/* A random quorum of those that can still be healed; false: there is none left. All of them, if the
 * cluster is not made yet: nobody may make it without the others. */
static bool heal_quorum(struct sim *sim)
{
    uint32_t places[SIM_MEMBERS_MAX] = {0};
    uint32_t count = 0;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (!member_gone(m) && !m->spare && !m->left)
            places[count++] = i;
    }
    uint32_t needed = 0;
    uint32_t healed = 0;
    uint32_t whole = machines_whole(sim);
    while (needed < count && !machines_decide(sim, healed & whole)) {
        uint64_t other = needed + prng_below(prng_of(sim), count - needed);
        uint32_t index = places[other];
        places[other] = places[needed];
        places[needed++] = index;
        healed |= 1u << index;
    }
    if (!machines_decide(sim, healed & whole))
        return false;
    uint64_t chosen =
        draw_percent(prng_of(sim), 60) ? needed : draw_between(prng_of(sim), needed, count);
    bool founded = members_founded(sim);
    if (!founded)
        chosen = count;
    uint32_t hub = NO_HUB;
    bool star = founded && draw_percent(prng_of(sim), 25);
    for (uint32_t i = 0; i < chosen; i++) {
        heal(sim, &sim->members[places[i]]);
        /* Everybody knows the founders, however far behind. */
        if (star && hub == NO_HUB && places[i] < sim_founders(sim) &&
            (machines_voting(sim) >> places[i] & 1) != 0)
            hub = places[i];
    }
    sim->nemesis.era = sim->newest.number;
    heal_links(sim, hub);
    return true;
}

/* Members have changed since a quorum was healed, or one of it has no vote after all: as many more
 * are healed as it takes. If it takes one that has lost its data, all are: it gets its vote back
 * when it has heard from all. */
static void heal_for_era(struct sim *sim)
{
    uint32_t healed = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        healed |= (uint32_t)(sim->members[i].healed && !member_gone(&sim->members[i])) << i;
    if (sim->nemesis.era == sim->newest.number && machines_decide(sim, healed))
        return;
    sim->nemesis.era = sim->newest.number;
    for (uint32_t i = 0; i < 2 * sim->options.members && !machines_decide(sim, healed); i++) {
        bool lost = i >= sim->options.members;
        struct sim_member *m = &sim->members[lost ? i - sim->options.members : i];
        if (m->healed || m->halted || (member_gone(m) && !lost) || m->spare || m->left)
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

/* The member says so itself, without a turn of its own. */
static uint64_t slot_of(const struct sim_member *m)
{
    return m->state == MEMBER_UP ? machine_slot(replica_machine(m->replica)) : 0;
}

/* A learner that knows none of the healed voters yet, and so takes no link from them. */
static bool unacquainted(const struct sim_member *m)
{
    uint32_t voting = machines_voting(m->sim);
    return m->state == MEMBER_UP && (voting >> m->index & 1) == 0 &&
           (m->peers & voting & machines_healed(m->sim)) == 0;
}

/* Once all are healed, those that lost their disks have to come back as well. */
static bool counts(const struct sim_member *m)
{
    bool all = m->sim->nemesis.phase > PHASE_LIVENESS;
    return m->healed && member_belongs(m) && !(all ? m->halted : member_gone(m) || unacquainted(m));
}

/* What holds the phase up, for people. */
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
        bool votes = m->replica != NULL && m->replica->metadata->voter_status == VOTER_INTACT;
        size += (size_t)snprintf(line + size, sizeof line - size,
                                 "; m%u %s%s%s%s%s of m%u at %llu%s", i + 1,
                                 member_belongs(m) ? "" : "(no member) ", votes ? "" : "(no vote) ",
                                 m->healed ? "" : "(frozen) ", m->paused ? "(paused) " : "", role,
                                 m->replica == NULL ? 0u : m->replica->leader,
                                 (unsigned long long)slot_of(m), progress ? "" : ", no progress");
    }
    sim_violation(sim, "liveness", "%s%s", what, line);
    sim->over = true; /* also where nobody may object */
}

/* Over a far link that still loses messages a write can take longer than any request may wait. Then
 * it is enough that the member's writes are applied: more batches than it can have had under way.
 */
static bool writes_late(const struct sim *sim, const struct sim_member *m,
                        const struct sim_member *leader)
{
    return !leader->healed && sim->options.loss > 0 &&
           sim->now - sim->nemesis.since > sim->options.liveness_ns / 2 &&
           m->replica->counts.batches > m->batches_before + UINT64_C(2) * BATCHES_INFLIGHT_MAX;
}

/* A healed member without a way to the leader or back, whom others of the quorum reach, and who
 * serves them. Its clients have to go to those others; it must keep up all the same. One that only
 * learns may take somebody for the leader who is not any more: nobody else tells it. */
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

/* Every member that counts is up and has done something for a client. */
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

/* Whoever lost its vote gets it back, once all are healed; or once those are who can decide without
 * it, as long as they hear each other, and the leader, who gives it back, hears that member. */
static bool all_vote(struct sim *sim)
{
    uint32_t healed = machines_healed(sim);
    bool all = sim->nemesis.phase > PHASE_LIVENESS;
    if (!all && (sim->nemesis.star || !machines_decide(sim, healed & machines_whole(sim))))
        return true;
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (m->healed && m->state == MEMBER_UP && member_belongs(m) && members_vote(m->replica) &&
            m->replica->metadata->voter_status != VOTER_INTACT && (all || !excused(sim, m)))
            return false;
    }
    return true;
}

/* Progress, and then everybody has what the furthest had at that moment. */
static bool progressed_and_converged(struct sim *sim)
{
    struct nemesis *n = &sim->nemesis;
    if (n->target == 0 && all_progress(sim) && all_vote(sim))
        n->target = slot_max(sim) + 1;
    return n->target != 0 && all_reached(sim, n->target - 1);
}

/* Of those that could lead nobody has a higher rank than who does. */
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

/* An address hint that is out of date takes some seconds to expire. */
static bool holds_hints(const struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++) {
        const struct sim_member *m = &sim->members[i];
        if (counts(m) && m->state == MEMBER_UP &&
            discovery_hints(m->replica, &(const struct hint *){NULL}) > 0)
            return true;
    }
    return false;
}

/* Nobody waits, and all have had the same state for a while. */
static bool settled(struct sim *sim)
{
    struct nemesis *n = &sim->nemesis;
    uint64_t slot = slot_max(sim);
    if (!workload_quiet(sim->workload) || !all_reached(sim, slot) || !all_vote(sim) ||
        !led_by_rank(sim) || holds_hints(sim) || slot != n->quiet_slot) {
        n->quiet_slot = slot;
        n->quiet_since = sim->now;
    }
    return sim->now - n->quiet_since >= QUIET_NS && (sim->move == NULL || move_over(sim->move));
}

/* Too much is damaged: nothing can be asked for but the truth. */
static void surrender(struct sim *sim)
{
    for (uint32_t i = 0; i < sim->options.members; i++)
        member_die(&sim->members[i], DEATH_KILL);
    workload_stop(sim->workload);
    sim->result->unrecoverable = true;
    sim->over = true;
}

/* Other quorums, asked for when all had their data, were decided after a member had lost its own:
 * and without it nobody can decide, or give it its vote back. */
static bool doomed(const struct sim *sim)
{
    uint32_t machines = 0;
    for (uint32_t i = 0; i < sim->options.members; i++)
        machines |= (uint32_t)!member_gone(&sim->members[i]) << i;
    return !machines_decide(sim, machines) && !machines_remember(sim, machines);
}

static void liveness_begin(struct sim *sim)
{
    phase_set(sim, PHASE_LIVENESS);
    workload_calm(sim->workload);
    for (uint32_t i = 0; i < sim->options.members; i++)
        sim->members[i].boot_at = TIME_NEVER;
    if (!heal_quorum(sim))
        surrender(sim);
}

/* The last words; then everybody is asked to stop. */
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
        explain(sim, "a sick minority keeps the healthy members from serving");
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
            compression_upgrade_all(sim);
            heal_all(sim);
        } else if (doomed(sim)) {
            surrender(sim);
        } else if (late) {
            explain(sim, "a healed quorum makes no progress");
        }
        break;
    case PHASE_RECOVERY:
        if (progressed_and_converged(sim) && !compression_awaited(sim)) {
            recovery_end(sim);
        } else if (doomed(sim)) {
            surrender(sim);
        } else if (late) {
            explain(sim, "not all recover");
        }
        break;
    case PHASE_SICKNESS:
        watch_sickness(sim);
        break;
    case PHASE_QUIET:
        if (settled(sim) && divergence_settled(sim))
            judge(sim);
        else if (late)
            explain(sim, "there is no end of changes, or no convergence");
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
    /* First of all: whatever is done to a process may end in its death, which jumps out of here. */
    sim_at(sim, sim->now + TICK_NS, tick, sim, 0);
    note_meetings(sim);
    addresses_tick(sim);
    if (sim->nemesis.phase != PHASE_OVER)
        churn_tick(sim);
    if (sim->nemesis.phase == PHASE_SAFETY && sim->now >= sim->options.safety_ns) {
        liveness_begin(sim);
    } else if (sim->nemesis.phase == PHASE_SAFETY) {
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
