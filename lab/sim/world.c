/*
 * Implements world.h for one member, over virtual time and the simulated disk and network. Arming
 * the timer, sending and disk jobs are also points at which the process may crash.
 *
 * Invariant: a pending disk job has had no effect yet. It takes effect completely when its
 * completion is reported, or partly if the process dies first.
 */
#include "sim/internal.h"

#include "sim/memory_faults.h"

static struct sim_member *member_of(struct world *world)
{
    return container_of(world, struct sim_member, world);
}

void member_crash_now(struct sim_member *m, enum death how)
{
    m->sim->crash_as = how;
    longjmp(m->sim->crash, 1);
}

void member_crash_point(struct sim_member *m)
{
    struct sim *sim = m->sim;
    if (sim->running != m || sim->nemesis.phase != PHASE_SAFETY)
        return;
    if (draw_chance(&sim->streams[STREAM_PROCESS], sim->options.crash_at_effect)) {
        sim->result->faults++;
        sim_trace(sim, m->index, "crash point", 0, 0);
        member_crash_now(m, draw_percent(&sim->streams[STREAM_PROCESS], 50) ? DEATH_POWER
                                                                            : DEATH_KILL);
    }
}

static uint64_t op_now(struct world *world)
{
    return member_clock(member_of(world));
}

uint64_t sim_wall_ms(uint64_t ns)
{
    return UINT64_C(1800000000000) + ns / MS;
}

static uint16_t op_wall_error(struct world *world)
{
    return (uint16_t)member_of(world)->sim->options.wall_error_ms;
}

/* A synchronised wall clock is stepped every second, forwards or backwards. */
static uint64_t op_wall(struct world *world)
{
    const struct sim_member *m = member_of(world);
    uint64_t error = op_wall_error(world);
    uint64_t now = m->sim->now;
    if (error == 0)
        return sim_wall_ms(member_clock(m));
    uint64_t drawn = hash_u64(hash_fold(m->sim->options.seed, now / SECONDS << 8 | m->index));
    return sim_wall_ms(now) - error + drawn % (2 * error + 1);
}

static uint64_t op_cpu(struct world *world)
{
    return member_of(world)->cpu_ns;
}

static uint64_t op_random(struct world *world)
{
    return prng_next(&member_of(world)->sim->streams[STREAM_MEMBERS]);
}

/* The earliest true time at which the member's clock shows `local`. */
static uint64_t true_time(const struct sim_member *m, uint64_t local)
{
    if (local == TIME_NEVER)
        return TIME_NEVER;
    if (local <= m->base_local)
        return m->sim->now;
    int64_t ahead = (int64_t)(local - m->base_local);
    int64_t scale = 1000000 + m->drift;
    uint64_t at =
        m->base_true + (uint64_t)(ahead / scale * 1000000 + ahead % scale * 1000000 / scale);
    return at + 2; /* covers the rounding errors */
}

void member_set_timer(struct sim_member *m)
{
    uint64_t at = true_time(m, m->timer_local);
    m->sim->timers[m->index] =
        (struct due){at < m->sim->now ? m->sim->now : at, m->sim->sequence++};
}

static void op_arm(struct world *world, uint64_t deadline)
{
    struct sim_member *m = member_of(world);
    m->timer_local = deadline;
    member_set_timer(m);
    member_crash_point(m);
}

static void op_set_peers(struct world *world, const struct world_peer *peers, uint32_t count)
{
    struct sim_member *m = member_of(world);
    uint32_t before = m->peers;
    m->peers = 0;
    for (uint32_t i = 0; i < count; i++) {
        uint32_t index = peers[i].node - 1u;
        m->dials[index] = addresses_port(index, bytes_text(peers[i].url));
        m->peers |= (uint32_t)(m->dials[index] < SIM_PORTS) << index;
        if (m->dials[index] % SIM_PORTS != 0) /* every machine begins at port 0 */
            m->sim->result->changes |= CHANGE_ADDRESS;
    }
    if (m->peers != before)
        network_peers_changed(m->sim, m->index);
}

static void op_ask(struct world *world, const char *url, struct bytes question)
{
    addresses_ask(member_of(world), url, question);
}

static void op_send(struct world *world, uint16_t to, struct bytes head, struct blob *entry)
{
    struct sim_member *m = member_of(world);
    member_crash_point(m);
    if (to == 0 || to > m->sim->options.members)
        panic("a message to nobody");
    if (revert_withholds(m, (uint32_t)to - 1))
        return;
    oracle_sent(m->sim->oracle, m->index, head, entry);
    network_send(m->sim, m->index, (uint32_t)to - 1, head, entry);
}

static bool op_link(struct world *world, uint16_t node, struct world_link *ret_link)
{
    struct sim_member *m = member_of(world);
    if (node == 0 || node > m->sim->options.members)
        return false;
    *ret_link = network_link_state(m->sim, m->index, (uint32_t)node - 1);
    return true;
}

/* A blocking disk job, for booting and closing files. A serving member must never block on a sync,
 * because its clients would wait too. */
static enum status op_disk_run(struct world *world, struct disk_job *job)
{
    struct sim_member *m = member_of(world);
    struct sim *sim = m->sim;
    ensure(m->state != MEMBER_UP || job->op == DISK_LIST || job->op == DISK_OPEN ||
           job->op == DISK_READ || job->op == DISK_CLOSE);
    m->boot_jobs++;
    if (m->state == MEMBER_BOOTING && sim->nemesis.phase == PHASE_SAFETY && sim->running == m &&
        draw_chance(&sim->streams[STREAM_PROCESS], sim->options.crash_at_boot)) {
        sim->result->faults++;
        sim_trace(sim, m->index, "crash at boot", m->boot_jobs, job->op);
        disk_interrupt(&m->disk, job);
        member_crash_now(m, draw_percent(&sim->streams[STREAM_PROCESS], 50) ? DEATH_POWER
                                                                            : DEATH_KILL);
    }
    uint64_t struck = m->disk.faults_struck;
    enum status status = disk_perform(&m->disk, DISK_QUEUE_LOG, job);
    m->boot_struck |= m->disk.faults_struck != struck;
    trace_fold(sim, TRACE_DISK, m->index, (uint64_t)job->op << 8 | (uint64_t)status, job->moved);
    return status;
}

static uint64_t disk_time(struct sim_member *m, const struct disk_job *job)
{
    struct sim *sim = m->sim;
    uint64_t mean = sim->options.disk_ns;
    bool syncs = job->sync || (job->op != DISK_READ && job->op != DISK_WRITE &&
                               job->op != DISK_OPEN && job->op != DISK_CLOSE);
    if (!syncs)
        mean = mean / 8 + 1;
    uint64_t took = mean / 4 + draw_exponential(&sim->streams[STREAM_DISK], mean);
    /* The real world does not sync the directory after it has failed to remove a file. */
    bool missing = job->op == DISK_REMOVE && disk_find(&m->disk, job->name) == NULL;
    if (syncs && !missing && m->sickness == SICK_SLOW_DISK)
        return took + m->severity;
    if (sim->now >= m->disk_slow_until)
        return took;
    took *= 100;
    sim->nemesis.slow_jobs_end = max_u64(sim->nemesis.slow_jobs_end, sim->now + took);
    return took;
}

static void queue_start(struct sim_member *m, uint64_t queue)
{
    struct disk_job *job = container_of(m->queues[queue].next, struct disk_job, link);
    job->took_ns = disk_time(m, job);
    struct sim_event event = {
        .kind = EVENT_DISK, .index = m->index, .argument = m->incarnation << 1 | queue};
    event_push(m->sim, m->sim->now + job->took_ns, &event);
}

static void op_disk_submit(struct world *world, enum disk_queue queue, struct disk_job *job)
{
    struct sim_member *m = member_of(world);
    member_crash_point(m);
    list_push(&m->queues[queue], &job->link);
    if (m->queues[queue].next == &job->link)
        queue_start(m, queue);
}

/* Crashes before the current job, during it, or after it but before its completion is reported. */
static void crash_around(struct sim_member *m)
{
    struct prng *prng = &m->sim->streams[STREAM_PROCESS];
    member_die(m, draw_percent(prng, 50) ? DEATH_POWER : DEATH_KILL);
    member_boot_later(m, draw_exponential(prng, m->sim->options.down_ns));
}

void member_disk_done(struct sim_member *m, uint64_t argument)
{
    struct sim *sim = m->sim;
    uint64_t queue = argument & 1;
    if (m->incarnation != argument >> 1 || m->state == MEMBER_DOWN)
        return;
    if (m->disk_hangs >> queue & 1) {
        struct sim_event event = {.kind = EVENT_DISK, .index = m->index, .argument = argument};
        event_push(sim, sim->now + MS, &event);
        return;
    }
    struct disk_job *job = container_of(m->queues[queue].next, struct disk_job, link);
    bool changes_names = job->op == DISK_CREATE || job->op == DISK_RENAME ||
                         job->op == DISK_REMOVE || job->op == DISK_SYNC_DIRECTORY;
    if (changes_names && sim->nemesis.phase == PHASE_SAFETY && m->state == MEMBER_UP &&
        draw_chance(&sim->streams[STREAM_PROCESS], sim->options.crash_at_name)) {
        sim->result->faults++;
        sim_trace(sim, m->index, "crash at name", job->op, 0);
        crash_around(m);
        return;
    }
    enum status status = disk_perform(&m->disk, (enum disk_queue)queue, job);
    trace_fold(sim, TRACE_DISK, m->index, (uint64_t)job->op << 8 | (uint64_t)status, job->offset);
    list_remove(&job->link);
    sim->running = m;
    member_crash_point(m); /* the job is durable, but the member does not know */
    if (!list_empty(&m->queues[queue]))
        queue_start(m, queue);
    memory_faults_finish_job(m, job);
    sim->running = NULL;
    member_want_iteration(m);
    member_settle(m);
}

static void op_log(struct world *world, enum log_level level, const char *message,
                   const char *fields)
{
    struct sim_member *m = member_of(world);
    if (level >= LOG_INFO)
        trace_note(m->sim, m->index, message, fields);
}

void world_init(struct sim_member *m)
{
    static const struct world_ops ops = {.now = op_now,
                                         .wall_ms = op_wall,
                                         .wall_error_ms = op_wall_error,
                                         .cpu_ns = op_cpu,
                                         .random = op_random,
                                         .arm = op_arm,
                                         .set_peers = op_set_peers,
                                         .send = op_send,
                                         .link = op_link,
                                         .ask = op_ask,
                                         .disk_run = op_disk_run,
                                         .disk_submit = op_disk_submit,
                                         .log = op_log};
    m->world = (struct world){.ops = &ops, .mem = &m->pool.mem};
}
