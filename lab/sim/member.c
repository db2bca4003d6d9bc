/* One simulated member: its process from start to exit, its clock, and when its code runs. It also
 * tracks whether the member has lost data, so that the faults stay within what the cluster must
 * survive.
 *
 * Invariants: however a process ends, all of its memory is gone at once, and only its disk
 * remains. A failed start gives a reason, and is a violation unless an injected fault explains
 * it. */
#include "sim/internal.h"

#include "replica/membership/membership.h"
#include "replica/proposals/proposals.h"
#include "replica/recovery/state.h"
#include "service/local/part.h"
#include "sim/compressor.h"
#include "sim/invariants.h"

#include <stdio.h>

static struct prng *prng_of(const struct sim_member *m)
{
    return &m->sim->streams[STREAM_PROCESS];
}

bool member_works(const struct sim_member *m)
{
    return (m->state == MEMBER_UP || m->state == MEMBER_STOPPING) && !m->paused;
}

bool member_lost(const struct sim_member *m)
{
    return m->lost || m->halted;
}

/* --- Clock ----------------------------------------------------------------------------------- */

uint64_t member_clock(const struct sim_member *m)
{
    int64_t passed = (int64_t)(max_u64(m->sim->now, m->blocked_until) - m->base_true);
    return m->base_local + (uint64_t)(passed + passed * m->drift / 1000000);
}

static void clock_rebase(struct sim_member *m)
{
    m->base_local = member_clock(m);
    m->base_true = max_u64(m->sim->now, m->blocked_until);
}

void member_drift(struct sim_member *m, int64_t drift)
{
    clock_rebase(m);
    m->drift = drift;
    if (m->sim->timers[m->index].at != TIME_NEVER)
        member_set_timer(m);
}

void member_jump(struct sim_member *m, uint64_t forward)
{
    clock_rebase(m);
    m->base_local += forward;
    if (m->sim->timers[m->index].at != TIME_NEVER)
        member_set_timer(m);
}

/* After a power cut, the monotonic clock restarts at an arbitrary value. */
static void clock_start(struct sim_member *m)
{
    struct prng *prng = &m->sim->streams[STREAM_CLOCK];
    m->base_true = m->sim->now;
    m->base_local = 1 + draw_logarithmic(prng, 1, 1000 * SECONDS);
}

static void unschedule(struct sim_member *m)
{
    m->sim->timers[m->index].at = m->sim->iterations[m->index].at = TIME_NEVER;
}

/* --- Observer -------------------------------------------------------------------------------- */

static void on_log_abandoned(void *owner)
{
    struct sim_member *m = owner;
    sim_trace(m->sim, m->index, "begins anew", 0, 0);
    if (!m->lost && !m->inherited)
        sim_violation(m->sim, "boot", "member %u gives up a log that nobody damaged", m->index + 1);
    m->first_slot = oracle_complete_at(m->sim->oracle, m->sim->now);
    oracle_member_down(m->sim->oracle, m->index, true);
}

static void on_recovered(void *owner, uint64_t lsn_last)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    sim_trace(m->sim, m->index, "recovered", lsn_last, 0);
    if (o->on_recovered != NULL)
        o->on_recovered(o->owner, lsn_last);
}

static void on_era(void *owner, const struct era *era)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    m->sim->engines[era->number % SIM_ERAS] = era->engine;
    churn_on_era(m->sim, era);
    m->sole_quorum |= member_decides_alone(m, era);
    if (era->number > m->sim->result->eras)
        m->sim->result->eras = era->number;
    sim_trace(m->sim, m->index, "era", era->number, era->engine);
    for (uint32_t i = 0; i < era->configuration.count; i++)
        sim_trace(m->sim, m->index, "with", era->configuration.members[i].node,
                  configuration_voters(&era->configuration) >> i & 1);
    o->on_era(o->owner, era);
}

static void on_input(void *owner, const struct input *input)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    service_on_input(m, input);
    if (o->on_input != NULL)
        o->on_input(o->owner, input);
}

static void on_effect(void *owner, const struct effect *effect)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    if (m->state != MEMBER_BOOTING)
        member_crash_point(m);
    if (effect->kind == EFFECT_ROLE)
        sim_trace(m->sim, m->index,
                  effect->role == ROLE_LEADER      ? "leads"
                  : effect->role == ROLE_CANDIDATE ? "campaigns"
                                                   : "follows",
                  effect->to, effect->ballot.round);
    if (effect->kind == EFFECT_DELIVER)
        slow_apply_begin(m, blob_bytes(effect->entry));
    trace_effect(m->sim, m->index, effect);
    if (o->on_effect != NULL)
        o->on_effect(o->owner, effect);
}

static void on_release(void *owner, uint16_t to, uint64_t lsn)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    if (o->on_release != NULL)
        o->on_release(o->owner, to, lsn);
}

static void on_applied(void *owner, uint64_t slot, const struct machine *machine)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    const struct store *store = machine_store((struct machine *)(uintptr_t)machine);
    m->sim->result->compressed |= store_logical_size(store) > store_size(store);
    trace_fold(m->sim, TRACE_APPLIED, m->index, slot, machine_digest(machine));
    rejoin_check_state(m, machine);
    if (o->on_applied != NULL)
        o->on_applied(o->owner, slot, machine);
    m->proposed_ns = 0;
    slow_apply_end(m);
}

static void on_installed(void *owner, uint64_t slot, const struct machine *machine)
{
    struct sim_member *m = owner;
    const struct replica_observer *o = oracle_observer(m->sim->oracle, m->index);
    sim_trace(m->sim, m->index, "installed", slot, machine_digest(machine));
    rejoin_check_state(m, machine);
    if (o->on_installed != NULL)
        o->on_installed(o->owner, slot, machine);
}

/* --- Scheduling ------------------------------------------------------------------------------ */

void member_want_iteration(struct sim_member *m)
{
    struct due *iteration = &m->sim->iterations[m->index];
    if (iteration->at != TIME_NEVER || m->in_iteration ||
        (m->state != MEMBER_UP && m->state != MEMBER_STOPPING))
        return;
    *iteration = (struct due){m->sim->now + m->sim->options.turn_ns, m->sim->sequence++};
}

/* The part of a loop iteration that the front ends would run. */
static void front_iteration(struct sim_member *m)
{
    m->in_iteration = true; /* their calls must not schedule another iteration */
    workload_iteration(m->sim->workload, m->index);
    if (m->sim->move != NULL)
        move_iteration(m->sim, m->index);
    m->in_iteration = false;
}

static void after_iteration(struct sim_member *m)
{
    if (m->installing != m->replica->installing) {
        m->installing = m->replica->installing;
        m->sim->result->vacated += m->installing;
        member_faults_changed(m);
    }
    uint64_t slot = machine_slot(m->replica->machine);
    demand(m, slot >= m->first_slot || !replica_recent(m->replica), "stale",
           "member %u serves slot %" PRIu64 ", but slot %" PRIu64
           " was complete before its log began",
           m->index + 1, slot, m->first_slot);
    invariants_after_iteration(m);
    front_iteration(m);
    member_settle(m);
}

void member_iteration(struct sim_member *m)
{
    m->sim->iterations[m->index].at = TIME_NEVER;
    if (m->resumed) {
        m->resumed = false;
        front_iteration(m);
    }
    m->sim->running = m;
    if (m->replica->installing && m->sim->nemesis.phase == PHASE_SAFETY &&
        draw_chance(prng_of(m), m->sim->options.install_faults))
        member_crash_now(m, DEATH_KILL);
    repack_sometimes(m);
    slow_apply_count_stall(m);
    m->world_events.on_iteration(m->world_events.owner);
    m->sim->running = NULL;
    after_iteration(m);
}

void member_timer(struct sim_member *m)
{
    m->sim->timers[m->index].at = TIME_NEVER;
    trace_fold(m->sim, TRACE_TIMER, m->index, 0, 0);
    m->sim->running = m;
    slow_apply_count_stall(m);
    m->world_events.on_timer(m->world_events.owner);
    m->sim->running = NULL;
    after_iteration(m);
}

void member_pause(struct sim_member *m)
{
    sim_trace(m->sim, m->index, "paused", 0, 0);
    m->paused = true;
    m->sim->paused |= 1u << m->index;
}

void member_resume(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (!m->paused || sim->now < m->blocked_until)
        return;
    sim_trace(sim, m->index, "resumed", 0, 0);
    m->paused = false;
    sim->paused &= ~(1u << m->index);
    m->resumed = true;
    /* A resumed process finds its sockets full and its timer overdue. It may read any number of
     * messages before it handles the timer. */
    bool timer_due = sim->timers[m->index].at <= sim->now;
    uint64_t before = prng_below(prng_of(m), m->waiting_count + 1);
    for (uint32_t i = 0; i <= m->waiting_count; i++) {
        if (i == before && timer_due)
            sim->timers[m->index] = (struct due){sim->now, sim->sequence++};
        if (i == before)
            sim->iterations[m->index] = (struct due){sim->now, sim->sequence++};
        if (i < m->waiting_count)
            event_push(sim, sim->now, &m->waiting[i]);
    }
    m->waiting_count = 0;
}

static void member_upgrade(struct sim_member *m)
{
    if (m->cluster_version != 0)
        sim_trace(m->sim, m->index, "is upgraded", 0, 0);
    m->cluster_version = 0;
}

/* --- Start ----------------------------------------------------------------------------------- */

static void on_fatal(void *owner, const char *what)
{
    struct sim_member *m = owner;
    trace_note(m->sim, m->index, "cannot go on", what);
    sim_trace(m->sim, m->index, "fatal", 0, 0);
    /* The simulator never downgrades a member, so every voter supports the cluster version. */
    if (what == version_too_old && m->sim->options.old > 0 &&
        (machines_voting(m->sim) >> m->index & 1) != 0)
        sim_violation(m->sim, "boot", "member %u votes, and does not know what is in the log",
                      m->index + 1);
    member_upgrade(m); /* as the error message advises */
    m->told_to_join = what == discovery_lost_cluster;
    m->erased.heard |= m->erased.active && m->told_to_join;
    if (m->sim->running != m)
        panic("a replica fails while nothing of it runs");
    m->sim->fatals++;
    m->sim->result->loads_failed += m->replica->installing;
    member_crash_now(m, DEATH_KILL);
}

static void on_ready(void *owner)
{
    struct sim_member *m = owner;
    sim_trace(m->sim, m->index, "ready", 0, 0);
}

static void disk_faults_set(struct sim_member *m)
{
    const struct sim_options *o = &m->sim->options;
    struct disk_faults faults = {.keep = o->disk_keep};
    bool faulty = m->sim->nemesis.phase <= PHASE_LIVENESS && !m->healed;
    bool lying = m->sim->nemesis.phase == PHASE_SAFETY && m->state != MEMBER_BOOTING && !m->early;
    if (faulty) {
        faults.error = o->disk_error;
        faults.read_error = o->disk_read_error;
        faults.full = m->sim->now < m->disk_full_until;
    }
    if (lying && m->installing && o->install_faults > faults.read_error)
        faults.read_error = o->install_faults;
    if (lying) {
        faults.misdirect = o->misdirect;
        faults.lost_write = o->lost_write;
    }
    m->disk.faults = faults;
}

void member_faults_changed(struct sim_member *m)
{
    disk_faults_set(m);
}

static void on_removed(void *owner)
{
    struct sim_member *m = owner;
    sim_trace(m->sim, m->index, "was removed", 0, 0);
    m->left = !m->replica->config.rejoins;
}

/* Opens the identity as `synod serve` does. The member chooses its own name. */
static enum status bootstrap(struct sim_member *m, struct text *error)
{
    static struct identity found; /* large */
    for (uint32_t i = 0; i < m->identity.members_count; i++) {
        struct identity_member *self = &m->identity.members[i];
        if (self->node == m->identity.self)
            snprintf(self->name, sizeof self->name, "m%u", m->index + 1);
    }
    enum status status =
        m->adopts ? identity_write(&m->world, &m->pool.mem, &m->identity, error) : STATUS_OK;
    if (status != STATUS_OK)
        return status;
    m->adopts = false;
    status = identity_open(&m->world, &m->pool.mem, &m->identity, m->sim->options.segment_bytes,
                           error, &found);
    if (status != STATUS_OK)
        return status;
    m->identity = found;
    m->initialized = true;
    return status;
}

static uint8_t rank_of(const struct sim_member *m)
{
    uint32_t ranks = m->sim->options.ranks;
    for (uint32_t i = 0; i < m->index; i++)
        ranks /= 10;
    return (uint8_t)(ranks % 10);
}

static enum status open_replica(struct sim_member *m, struct text *error)
{
    const struct sim_options *o = &m->sim->options;
    struct sim_prefixes prefixes = sim_draw_prefixes(m->sim, m->index);
    bool local = (o->local_reads >> m->index & 1) != 0;
    struct replica_config config = {.world = &m->world,
                                    .mem = &m->pool.mem,
                                    .identity = &m->identity,
                                    .engine = m->sim->engine,
                                    .ranked = o->ranks != 0,
                                    .rank = rank_of(m),
                                    .heartbeat_ns = o->heartbeat_ns,
                                    .election_ns = o->election_ns,
                                    .adaptive = (o->adaptive >> m->index & 1) != 0,
                                    .apply_allowance =
                                        o->slow_apply_ns > 0 ? slow_apply_allowance : NULL,
                                    .lease_ns = o->lease_ns,
                                    .lease_max_ns = o->lease_max_ns,
                                    .lease_reads = o->lease_reads || (local && prefixes.count == 0),
                                    .local_reads = local || prefixes.count > 0,
                                    .read_prefixes = prefixes.of,
                                    .read_prefixes_count = prefixes.count,
                                    .staleness_ns = o->staleness_ns,
                                    .learners_max = 2,
                                    .quota_bytes = o->quota_bytes,
                                    .compressor = sim_compressor(),
                                    .compression = sim_compression_mode(m->sim, m->index),
                                    .compression_backlog_bytes = o->compression_backlog_bytes,
                                    .snapshot_bytes = o->snapshot_bytes,
                                    .snapshot_slots = o->snapshot_slots,
                                    .segment_bytes = o->segment_bytes,
                                    .record_bytes = o->record_bytes,
                                    .pending_bytes = o->pending_bytes,
                                    .log_keep_bytes = o->log_keep_bytes,
                                    .vacate_bytes = o->vacate_bytes,
                                    .chunk_bytes = o->chunk_bytes,
                                    .absent = m->absent,
                                    .moved = m->moved,
                                    .rejoins = o->rejoin && !m->erased.active,
                                    .seeds = m->sim->seeds,
                                    .seeds_count = m->erased.seedless ? 0 : o->members,
                                    .peer_url = m->url,
                                    .alone = m->alone,
                                    .cluster_version = m->cluster_version,
                                    .observer = &m->observer,
                                    .owner = m,
                                    .on_fatal = on_fatal,
                                    .on_removed = on_removed,
                                    .on_reverted = revert_on_noticed,
                                    .on_replaced = o->rejoin ? rejoin_on_replaced : NULL,
                                    .on_ready = on_ready};
    struct local_config local_config = {.wait_bytes = 1u << 20, .checkpoint_ns = o->checkpoint_ns};
    m->installing = false;
    enum status status = replica_open(&config, error, &m->replica);
    if (status == STATUS_OK)
        local_parts_open(m->replica, &local_config);
    return status;
}

/* A start may fail if one of its disk jobs failed, or if the disk is damaged and there is no
 * peer to recover from. It may also fail if the disk belongs to another member or needs a newer
 * release; the simulator then applies the remedy. Any other failure is a violation. */
static void boot_failed(struct sim_member *m, enum status status, const char *why)
{
    struct sim *sim = m->sim;
    bool alone = sim->newest.configuration.count == 1 || sim->before.count == 1;
    bool damaged = m->lost && alone;
    bool struck = m->boot_struck;
    bool foreign_disk = m->foreign_disk && status == STATUS_MISMATCH;
    bool old = m->cluster_version != 0 && status == STATUS_UNSUPPORTED;
    sim_trace(sim, m->index, "does not start", (uint64_t)status, 0);
    trace_note(sim, m->index, "does not start:", why);
    if (why[0] == '\0')
        sim_violation(sim, "boot", "member %u does not start, and does not say why (%s)",
                      m->index + 1, status_text(status));
    else if (!damaged && !struck && !foreign_disk && !old)
        sim_violation(sim, "boot", "member %u does not start: %s", m->index + 1, why);
    member_die(m, DEATH_KILL);
    if (foreign_disk)
        member_wipe(m);
    member_upgrade(m);
    if (damaged && !struck) {
        m->halted = true;
        sim->result->halted++;
    } else {
        member_boot_later(m, draw_exponential(prng_of(m), sim->options.down_ns));
    }
}

void member_boot(struct sim_member *m)
{
    struct sim *sim = m->sim;
    char why[512];
    struct text error = text_of(why, sizeof why);
    if (m->state != MEMBER_DOWN || m->halted || m->spare || m->left ||
        sim->nemesis.phase == PHASE_OVER)
        return;
    m->incarnation++;
    if (m->alone) /* the operator accepts the loss of what it lacks */
        m->first_slot = 0;
    else if (!m->initialized && !m->old_disk)
        m->first_slot = oracle_complete_at(sim->oracle, sim->now);
    if (sim->options.old > 0 && m->incarnation > 1 && draw_percent(prng_of(m), 40))
        member_upgrade(m);
    m->state = MEMBER_BOOTING;
    m->boot_at = TIME_NEVER;
    m->boot_jobs = 0;
    m->boot_struck = false;
    m->stopped = m->resumed = false;
    m->replica_incarnation = 0;
    m->met = 0;
    m->image_at = 0;
    m->damage_visible = m->disk.lies == NULL;
    sim_trace(sim, m->index, "boot", m->incarnation, 0);
    if (m->lost)
        oracle_member_down(sim->oracle, m->index, true);
    world_init(m);
    disk_faults_set(m);
    sim->running = m;
    enum status status = bootstrap(m, &error);
    if (status == STATUS_OK)
        status = open_replica(m, &error);
    sim->running = NULL;
    if (status != STATUS_OK) {
        m->replica = NULL;
        boot_failed(m, status, why);
        return;
    }
    m->state = MEMBER_UP;
    m->inherited = false;
    sim->result->restarts += m->incarnation > 1;
    disk_faults_set(m);
    m->world_events = replica_events(m->replica);
    erased_on_boot(m);
    network_member_up(sim, m->index);
    sim->running = m;
    replica_start(m->replica);
    sim->running = NULL;
    workload_member_up(sim->workload, m->index);
    revert_on_boot(m);
    member_want_iteration(m);
}

void member_boot_later(struct sim_member *m, uint64_t delay)
{
    struct sim *sim = m->sim;
    bool frozen = sim->nemesis.phase == PHASE_LIVENESS && !m->healed;
    if (frozen || m->halted || m->spare || m->left || sim->nemesis.phase == PHASE_OVER ||
        m->state != MEMBER_DOWN)
        return;
    m->boot_at = sim->now + delay;
    struct sim_event event = {.kind = EVENT_BOOT, .index = m->index, .argument = m->incarnation};
    event_push(sim, m->boot_at, &event);
}

/* --- Exit ------------------------------------------------------------------------------------ */

static void forget_waiting(struct sim_member *m)
{
    for (uint32_t i = 0; i < m->waiting_count; i++) {
        if (m->waiting[i].kind == EVENT_PACKET)
            network_drop(m->sim, m->waiting[i].at);
    }
    m->waiting_count = 0;
}

static void process_over(struct sim_member *m, enum death how)
{
    oracle_member_down(m->sim->oracle, m->index, member_lost(m));
    pool_release(&m->pool);
    m->replica = NULL;
    m->state = MEMBER_DOWN;
    m->paused = false;
    clock_rebase(m); /* its clock may be ahead, at the end of a slow apply */
    m->base_true = m->sim->now;
    m->blocked_until = 0;
    m->sim->paused &= ~(1u << m->index);
    unschedule(m);
    for (uint32_t i = 0; i < DISK_QUEUES; i++)
        list_init(&m->queues[i]);
    forget_waiting(m);
    network_member_died(m->sim, m->index, how);
}

void member_die(struct sim_member *m, enum death how)
{
    struct sim *sim = m->sim;
    if (m->state == MEMBER_DOWN)
        return;
    sim_trace(sim, m->index, how == DEATH_POWER ? "loses power" : "is killed", m->incarnation, 0);
    sim->result->crashes++;
    if (m->state == MEMBER_UP || m->state == MEMBER_STOPPING)
        workload_member_down(sim->workload, m->index);
    for (uint32_t i = 0; i < DISK_QUEUES; i++) {
        if (!list_empty(&m->queues[i]))
            disk_interrupt(&m->disk, container_of(m->queues[i].next, struct disk_job, link));
    }
    if (how == DEATH_POWER) {
        disk_power_cut(&m->disk);
        clock_start(m);
    } else {
        disk_close_all(&m->disk);
    }
    process_over(m, how);
}

static void on_stopped(void *owner)
{
    struct sim_member *m = owner;
    m->stopped = true;
}

void member_stop(struct sim_member *m)
{
    if (m->state != MEMBER_UP || m->paused)
        return;
    sim_trace(m->sim, m->index, "is asked to stop", 0, 0);
    m->state = MEMBER_STOPPING;
    m->sim->running = m;
    replica_stop(m->replica, m, on_stopped);
    m->sim->running = NULL;
    member_settle(m);
}

/* All disk jobs have completed, so anything that stays open or allocated is a leak. */
static void finish_stop(struct sim_member *m)
{
    struct sim *sim = m->sim;
    replica_close(m->replica);
    m->replica = NULL;
    if (m->pool.mem.used != 0)
        sim_violation(sim, "leak", "member %u stopped and left %zu bytes behind", m->index + 1,
                      m->pool.mem.used);
    if (m->disk.handles_open != 0)
        sim_violation(sim, "leak", "member %u stopped and left %u files open", m->index + 1,
                      m->disk.handles_open);
    sim_trace(sim, m->index, "stopped", 0, 0);
    disk_close_all(&m->disk);
    process_over(m, DEATH_KILL);
    member_boot_later(m, draw_exponential(prng_of(m), sim->options.down_ns));
}

void member_settle(struct sim_member *m)
{
    invariants_after_event(m);
    crash_loop_watch(m);
    revert_watch(m);
    erased_watch(m);
    rivals_watch(m);
    service_watch(m);
    if (m->state == MEMBER_STOPPING && m->stopped) {
        workload_member_down(m->sim->workload, m->index);
        replica_halt(m->replica);
        m->state = MEMBER_DRAINING;
        unschedule(m);
    }
    if (m->state == MEMBER_DRAINING && list_empty(&m->queues[0]) && list_empty(&m->queues[1]))
        finish_stop(m);
}

/* Have all other voters recorded this incarnation as a voting one? */
static bool met_by_all(const struct sim_member *m)
{
    uint32_t all = machines_voting(m->sim);
    return (all & ~m->met & ~(1u << m->index)) == 0;
}

/* Updates the simulator's view of whether the member has lost data. A restored disk looks intact
 * to the member until a peer reveals the rollback, or all voters have accepted the incarnation. */
void member_note(struct sim_member *m)
{
    if (m->state != MEMBER_UP || m->reverted)
        return;
    const struct replica *r = m->replica;
    if (journal_durable(r->journal) < r->metadata->lsn)
        return;
    m->cluster_exists |= metadata_cluster_exists(r);
    if (journal_durable(r->journal) == journal_last(r->journal))
        m->sole_quorum = member_decides_alone(m, &r->era);
    m->replica_incarnation = r->incarnation;
    if (r->metadata->vote.status == VOTER_LOST || met_by_all(m))
        m->stale_disk = false;
    /* It restarted just before its first vote, and now needs the handshakes of all other voters. Or
     * it has recovered that way since the last call, which is void if a configuration begins before
     * it has caught up. */
    bool recovering = !m->voted && machine_slot(r->machine) < r->metadata->vote.reach;
    bool abandoned =
        r->metadata->vote.rollback == ROLLBACK_ABANDONED; /* after another's rollback */
    if (!m->lost && !m->stale_disk && !abandoned &&
        (r->metadata->vote.status == VOTER_LOST || recovering) && members_vote(r)) {
        if (m->voted && m->lost_incarnation == 0 && !m->boot_struck)
            sim_violation(m->sim, "boot", "member %u has forgotten its vote, and its disk is sound",
                          m->index + 1);
        m->lost = true;
        m->lost_incarnation = m->incarnation - 1;
    }
    m->voted |= r->metadata->vote.status == VOTER_INTACT && members_vote(r);
    if (!m->lost || m->stale_disk || m->incarnation <= m->lost_incarnation || !m->damage_visible ||
        r->metadata->vote.status != VOTER_INTACT ||
        machine_slot(r->machine) < r->metadata->vote.reach || !r->engine_started ||
        !r->origin->recorded)
        return;
    m->lost = m->has_wiped_disk = false;
    sim_trace(m->sim, m->index, "whole again", 0, 0);
}

static bool may_damage(void *owner)
{
    struct sim_member *m = owner;
    struct sim *sim = m->sim;
    if (sim->nemesis.phase != PHASE_SAFETY || !members_bootstrapped(sim) || m->erased.active ||
        (!sim->options.damage_all_copies && !members_may_lose(sim, m->index)))
        return false;
    if (!m->lost)
        sim_trace(sim, m->index, "tainted", 0, 0);
    m->lost = true;
    m->lost_incarnation = m->incarnation;
    return true;
}

bool member_may_damage(struct sim_member *m)
{
    return may_damage(m);
}

void member_bootstrap_flags(struct sim_member *m)
{
    struct sim *sim = m->sim;
    m->identity = (struct identity){.cluster = 77,
                                    .disk = 1000 + m->index,
                                    .era = 1,
                                    .engine = sim->options.engine,
                                    .self = (uint16_t)(m->index + 1),
                                    .initial_members = sim_initial_members(sim),
                                    .members_count = sim_initial_members(sim)};
    for (uint32_t i = 0; i < sim_initial_members(sim); i++) {
        struct identity_member *member = &m->identity.members[i];
        member->id = 100 + i;
        member->node = (uint16_t)(i + 1);
        snprintf(member->name, sizeof member->name, "m%u", i + 1);
        struct text url = text_of(member->peer_urls[0], sizeof member->peer_urls[0]);
        sim_url(i, 0, &url);
        member->peer_urls_count = 1;
    }
}

void member_init(struct sim *sim, uint32_t index)
{
    struct sim_member *m = &sim->members[index];
    m->sim = sim;
    m->index = index;
    pool_init(&m->pool);
    disk_init(&m->disk, &sim->pool.mem, &sim->streams[STREAM_DISK]);
    disk_init(&m->backup, &sim->pool.mem, &sim->streams[STREAM_DISK]);
    m->disk.owner = m;
    m->disk.copy_on_write = sim->options.disk_full > 0 && sim->options.seed % 3 == 0;
    m->disk.may_damage = may_damage;
    for (uint32_t i = 0; i < DISK_QUEUES; i++)
        list_init(&m->queues[i]);
    unschedule(m);
    m->boot_at = TIME_NEVER;
    m->observer = (struct replica_observer){.owner = m,
                                            .on_log_abandoned = on_log_abandoned,
                                            .on_replay_repeated = damage_on_replay_repeated,
                                            .on_recovered = on_recovered,
                                            .on_era = on_era,
                                            .on_input = on_input,
                                            .on_effect = on_effect,
                                            .on_release = on_release,
                                            .on_applied = on_applied,
                                            .on_installed = on_installed};
    member_bootstrap_flags(m);
    addresses_init(sim, index);
    m->spare = index >= sim_initial_members(sim);
    if (draw_chance(prng_of(m), sim->options.old))
        m->cluster_version = CLUSTER_VERSION_FLOOR;
    clock_start(m);
    int64_t bound = sim->options.drift;
    if (bound > 0)
        m->drift =
            (int64_t)prng_below(&sim->streams[STREAM_CLOCK], (uint64_t)(2 * bound + 1)) - bound;
    member_boot_later(m, draw_between(prng_of(m), 0, 20 * MS));
}
