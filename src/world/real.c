/*
 * The real world's function table and lifecycle: opening, loop iterations, the timer, and closing.
 *
 * Invariant: every libuv handle and request is counted from its start to its callback, and the
 * world is freed only when that count is zero.
 */
#include "world/real.h"

#include "world/real_internal.h"

#include <signal.h>
#include <sys/random.h>
#include <sys/timex.h>
#include <time.h>

uint64_t real_world_now(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

static struct real_world *real_of(struct world *world)
{
    return container_of(world, struct real_world, world);
}

/* The functions of world_ops */

static uint64_t real_now(struct world *world)
{
    (void)world;
    return real_world_now();
}

static uint64_t real_cpu_ns(struct world *world)
{
    struct timespec used;
    (void)world;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &used);
    return (uint64_t)used.tv_sec * 1000000000 + (uint64_t)used.tv_nsec;
}

static uint64_t real_wall_ms(struct world *world)
{
    (void)world;
    return log_wall_us() / 1000;
}

/* The kernel's error bound, which an NTP or PTP daemon sets and which grows by 0.5 ms a second. It
 * is read once a second. That, and rounding both the bound and the time, add less than 3 ms. */
static uint16_t real_wall_error_ms(struct world *world)
{
    struct real_world *real = real_of(world);
    uint64_t second = real_world_now() / 1000000000;
    if (second != real->wall_error_second) {
        struct timex state = {0};
        int said = adjtimex(&state);
        bool known = said >= 0 && said != TIME_ERROR;
        real->wall_error_second = second;
        real->wall_error_ms = (uint16_t)(known ? state.maxerror / 1000 + 3 : 0);
    }
    return real->wall_error_ms;
}

static uint64_t real_random(struct world *world)
{
    return prng_next(&real_of(world)->prng);
}

static void real_timer(uv_timer_t *timer);

static void real_call_timer(struct real_world *real)
{
    const struct world_events *events = real->config.events;
    real->deadline = UINT64_MAX;
    if (events->on_timer != NULL)
        events->on_timer(events->owner);
}

static void real_overdue(uv_idle_t *idle)
{
    uv_idle_stop(idle);
    real_call_timer(idle->data);
}

/* A deadline that has passed fires in the next loop iteration. A libuv timer of 0 ms could fire
 * repeatedly within this iteration, and starve input. */
static void real_arm(struct world *world, uint64_t deadline)
{
    struct real_world *real = real_of(world);
    if (real->stopping || deadline == real->deadline)
        return;
    real->deadline = deadline;
    uv_timer_stop(&real->timer);
    uv_idle_stop(&real->overdue);
    if (deadline == UINT64_MAX)
        return;
    uint64_t now = real_world_now();
    if (deadline <= now)
        uv_idle_start(&real->overdue, real_overdue);
    else
        uv_timer_start(&real->timer, real_timer, (deadline - now - 1) / 1000000 + 1, 0);
}

/* The loop's clock is coarse and lags within an iteration, so a timer may come a little early. */
static void real_timer(uv_timer_t *timer)
{
    struct real_world *real = timer->data;
    uint64_t deadline = real->deadline;
    real->deadline = UINT64_MAX;
    if (real_world_now() < deadline)
        real_arm(&real->world, deadline);
    else
        real_call_timer(real);
}

static void real_send(struct world *world, uint16_t to, struct bytes header, struct blob *entry)
{
    struct real_world *real = real_of(world);
    struct peer *peer = peer_find(real, to);
    if (peer != NULL && !real->stopping)
        send_add(peer, header, entry);
}

static void real_flush(struct world *world)
{
    list_each (link, &real_of(world)->peers)
        send_write(container_of(link, struct peer, link));
}

static void real_hold_links(struct world *world, uint64_t ns)
{
    list_each (link, &real_of(world)->peers)
        peer_hold_link(container_of(link, struct peer, link), ns);
}

static void real_set_peers(struct world *world, const struct world_peer *peers, uint32_t count)
{
    peer_set_all(real_of(world), peers, count);
}

static bool real_link(struct world *world, uint16_t node, struct world_link *ret_link)
{
    struct peer *peer = peer_find(real_of(world), node);
    if (peer == NULL)
        return false;
    *ret_link = peer->counters;
    ret_link->up = peer->reported_up;
    ret_link->reason = peer->reason;
    ret_link->bytes_queued = send_queued(peer);
    ret_link->sending = send_backlogged(peer);
    ret_link->receiving = peer->incoming != NULL && frame_decoder_busy(&peer->incoming->decoder);
    return true;
}

static void real_ask(struct world *world, const char *url, struct bytes question)
{
    ask_start(real_of(world), url, question);
}

static void real_disk_ahead(struct world *world, struct disk_job *job)
{
    struct real_world *real = real_of(world);
    ensure(real->ahead == NULL && !real->finishing);
    real->ahead = job;
    disk_queue_submit(&real->workers[DISK_QUEUE_BULK], job);
}

static enum status real_disk_run(struct world *world, struct disk_job *job)
{
    struct real_world *real = real_of(world);
    if (real->ahead == job) {
        disk_queue_await(&real->workers[DISK_QUEUE_BULK], job);
        real->ahead = NULL;
    } else {
        disk_do(&real->disk, NULL, job);
    }
    return job->status;
}

/* The iteration's messages leave before its log write. A follower's answer takes longer than the
 * leader's own write, so it must not wait for the disk thread to wake, or for the background work
 * at the end of the iteration. */
static void real_disk_submit(struct world *world, enum disk_queue queue, struct disk_job *job)
{
    struct real_world *real = real_of(world);
    ensure(!real->finishing);
    if (queue == DISK_QUEUE_LOG && real->in_iteration) {
        list_each (link, &real->peers)
            send_write(container_of(link, struct peer, link));
    }
    disk_queue_submit(&real->workers[queue], job);
}

static void real_keep_memory(struct world *world, bool keep)
{
    if (world->mem == mem_system())
        mem_system_keep(keep);
}

static void real_log(struct world *world, enum log_level level, const char *message,
                     const char *fields)
{
    log_write(&real_of(world)->log, level, "member", message, fields);
}

static const struct world_ops real_ops = {
    .now = real_now,
    .wall_ms = real_wall_ms,
    .wall_error_ms = real_wall_error_ms,
    .cpu_ns = real_cpu_ns,
    .random = real_random,
    .arm = real_arm,
    .send = real_send,
    .flush = real_flush,
    .hold_links = real_hold_links,
    .set_peers = real_set_peers,
    .link = real_link,
    .ask = real_ask,
    .disk_run = real_disk_run,
    .disk_ahead = real_disk_ahead,
    .disk_submit = real_disk_submit,
    .keep_memory = real_keep_memory,
    .log = real_log,
};

/* Lifecycle */

/* Runs before and after each poll, so that no collected output waits while the loop sleeps. */
static void real_iteration(struct real_world *real)
{
    const struct world_events *events = real->config.events;
    if (real->stopping)
        return;
    real->in_iteration = true;
    if (events->on_iteration != NULL)
        events->on_iteration(events->owner);
    real->in_iteration = false;
    if (!real->started)
        return;
    list_each (link, &real->peers)
        peer_end_iteration(container_of(link, struct peer, link));
}

static void real_before_poll(uv_prepare_t *handle)
{
    real_iteration(handle->data);
}

static void real_after_poll(uv_check_t *handle)
{
    real_iteration(handle->data);
}

static void real_free(struct real_world *real)
{
    struct mem *mem = real->world.mem;
    disk_close(&real->disk);
    net_loop_release(&real->net);
    mem_free(mem, real->receive, RECEIVE_SIZE);
    mem_free(mem, real, sizeof *real);
}

void real_world_hold(struct real_world *real)
{
    real->handles_open++;
}

void real_world_unhold(struct real_world *real)
{
    ensure(real->handles_open > 0);
    if (--real->handles_open > 0)
        return;
    void (*closed)(void *owner) = real->closed;
    void *owner = real->closed_owner;
    real_free(real);
    if (closed != NULL)
        closed(owner);
}

static void real_handle_closed(uv_handle_t *handle)
{
    real_world_unhold(handle->data);
}

static void real_adopt(struct real_world *real, uv_handle_t *handle)
{
    handle->data = real;
    real_world_hold(real);
}

static void real_finish(struct real_world *real)
{
    real->finishing = true;
    if (real->drained != NULL)
        real->drained(real->closed_owner);
    disk_queue_release(&real->workers[DISK_QUEUE_LOG]);
    disk_queue_release(&real->workers[DISK_QUEUE_BULK]);
    uv_close((uv_handle_t *)&real->before_poll, real_handle_closed);
    uv_close((uv_handle_t *)&real->after_poll, real_handle_closed);
    uv_close((uv_handle_t *)&real->timer, real_handle_closed);
    uv_close((uv_handle_t *)&real->overdue, real_handle_closed);
    uv_close((uv_handle_t *)&real->disk_finished, real_handle_closed);
}

static void real_disk_finished(uv_async_t *async)
{
    struct real_world *real = async->data;
    for (size_t i = 0; i < 2; i++)
        disk_queue_collect(&real->workers[i]);
    if (real->closing && real->workers[0].jobs_open + real->workers[1].jobs_open == 0)
        real_finish(real);
}

/* The only handle whose initialization can fail (it needs a descriptor) comes first. */
static int real_init_handles(struct real_world *real)
{
    uv_loop_t *loop = real->config.loop;
    int error = uv_async_init(loop, &real->disk_finished, real_disk_finished);
    if (error != 0)
        return error;
    uv_prepare_init(loop, &real->before_poll);
    uv_check_init(loop, &real->after_poll);
    uv_timer_init(loop, &real->timer);
    uv_idle_init(loop, &real->overdue);
    real_adopt(real, (uv_handle_t *)&real->disk_finished);
    real_adopt(real, (uv_handle_t *)&real->before_poll);
    real_adopt(real, (uv_handle_t *)&real->after_poll);
    real_adopt(real, (uv_handle_t *)&real->timer);
    real_adopt(real, (uv_handle_t *)&real->overdue);
    uv_prepare_start(&real->before_poll, real_before_poll);
    uv_check_start(&real->after_poll, real_after_poll);
    return 0;
}

static struct real_world *real_new(const struct real_world_config *config)
{
    struct mem *mem = config->mem != NULL ? config->mem : mem_system();
    struct real_world *real = mem_zero(mem, sizeof *real);
    real->world = (struct world){.ops = &real_ops, .mem = mem};
    real->config = *config;
    if (config->message_bytes_max == 0)
        real->config.message_bytes_max = REAL_WORLD_MESSAGE_BYTES_MAX;
    if (config->queue_bytes_max == 0)
        real->config.queue_bytes_max = REAL_WORLD_QUEUE_BYTES_MAX;
    real->log = (struct log){.fd = 2, .level = config->log_level, .format = config->log_format};
    real->deadline = UINT64_MAX;
    real->disk = DISK_CLOSED;
    real->receive = mem_alloc(mem, RECEIVE_SIZE);
    net_loop_init(&real->net, config->loop, mem);
    list_init(&real->peers);
    list_init(&real->incoming);
    list_init(&real->questions);
    return real;
}

enum status real_world_open(const struct real_world_config *config, struct text *error,
                            struct real_world **ret_real)
{
    ensure(config->listen_count <= REAL_WORLD_LISTEN_MAX);
    struct real_world *real = real_new(config);
    uint64_t seed = 0;
    enum status status = STATUS_OK;
    if (config->root != NULL)
        status = disk_open(config->root, error, &real->disk);
    if (status == STATUS_OK && getrandom(&seed, sizeof seed, 0) != (ssize_t)sizeof seed) {
        text_add(error, "cannot read random bytes from the system");
        status = STATUS_IO;
    }
    if (status == STATUS_OK && real_init_handles(real) != 0) {
        text_add(error, "cannot start: too many open files");
        status = STATUS_IO;
    }
    if (status != STATUS_OK) {
        real_free(real);
        return status;
    }
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    real->prng = prng_seed(seed);
    for (size_t i = 0; i < 2; i++)
        disk_queue_init(&real->workers[i], &real->disk, &real->disk_finished);
    *ret_real = real;
    return STATUS_OK;
}

void real_world_set_self(struct real_world *real, uint64_t cluster, uint16_t self)
{
    ensure(!real->started && list_empty(&real->peers));
    real->config.cluster = cluster;
    real->config.self = self;
}

void real_world_set_tls(struct real_world *real, struct net_tls *accept, struct net_tls *connect)
{
    ensure(!real->started && list_empty(&real->peers));
    real->tls_accept = accept;
    real->tls_connect = connect;
}

struct world *real_world_world(struct real_world *real)
{
    return &real->world;
}

enum status real_world_start_links(struct real_world *real, struct text *error)
{
    ensure(!real->started && !real->stopping);
    real->started = true;
    /* Recovery may have taken longer than a link waits for an answer. */
    uv_update_time(real->config.loop);
    return listen_start(real, error);
}

void real_world_stop(struct real_world *real)
{
    if (real->stopping)
        return;
    real->stopping = true;
    uv_timer_stop(&real->timer);
    uv_idle_stop(&real->overdue);
    listen_stop(real);
    ask_stop_all(real);
    list_each (link, &real->peers)
        dial_stop(container_of(link, struct peer, link));
    list_each (link, &real->incoming)
        incoming_close(container_of(link, struct incoming, link), NULL);
}

void real_world_close(struct real_world *real, void (*drained)(void *owner),
                      void (*closed)(void *owner), void *owner)
{
    ensure(!real->closing);
    real_world_stop(real);
    real->closing = true;
    real->drained = drained;
    real->closed = closed;
    real->closed_owner = owner;
    /* Never finish from inside this call: the caller may be a job's `done`. */
    uv_async_send(&real->disk_finished);
}

void real_world_log(struct real_world *real, enum log_level level, const char *caller,
                    const char *message, const char *fields)
{
    log_write(&real->log, level, caller, message, fields);
}
