/* A member whose every step is made by the test. The linker replaces its clock. */
#include "flow.h"

#include "front/consul/front.h"
#include "front/redis/front.h"
#include "front/synod/internal.h"
#include "front/zookeeper/front.h"
#include "front_etcd/support_mailboxes.h"
#include "replica/replica.h"

/* The replica is that of the fuzz targets, whose log records are too small for large values. */
static enum status open_for_large_values(struct replica_config *config, struct text *error,
                                         struct replica **ret_replica)
{
    config->record_bytes = 1024 * KIB;
    config->segment_bytes = 4096 * KIB;
    return replica_open(config, error, ret_replica);
}

#define replica_open open_for_large_values
#include "../fuzz/raw_rig.h"

#define MAIL_ALIGN ((size_t)16)
#define SLOW_ITERATION_NS (12 * MILLISECOND)
#define SLOW_ITERATIONS_MAX 200
#define QUIET_ROUNDS 4 /* the replica answers within this many of its loop iterations */

static struct server {
    uv_loop_t loop;
    struct consul_front *consul;
    uint64_t now_ns;
    bool slow; /* every turn of this loop iteration is over at once, so calls must yield */
    unsigned slow_count;
    size_t delivered[2]; /* bytes of the waiting actions and events */
} server;

/* NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */
__attribute__((used)) uint64_t __wrap_uv_hrtime(void)
{
    /* Reading must not advance the clock: the cycle counter decides how often meters read it. */
    return server.slow ? max_u64(server.now_ns, flow.front->turn_end_ns) : server.now_ns;
}

__attribute__((used)) uint64_t __wrap_uv_now(const uv_loop_t *loop)
{
    (void)loop;
    return server.now_ns / MILLISECOND;
}
/* NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp) */

void server_open(bool mailboxes, size_t total)
{
    static const struct zookeeper_config zookeeper = {
        .timeout_ms_min = 3600000, .timeout_ms_max = 3600000, .packet_bytes_max = 1024 * KIB};
    static const struct consul_config consul = {
        .datacenter = "dc1", .domain = "consul", .value_bytes_max = 1024 * KIB};
    char storage[256];
    struct text error = text_of(storage, sizeof storage);
    (void)rig_run; /* only the replica of that rig is used */
    server = (struct server){.now_ns = SECOND};
    rig.mem = flow.mem = flow.clients_mem = (struct mem){.resize = libc_resize};
    ensure(uv_loop_init(&server.loop) == 0);
    replica_boot(&error);
    struct front_config config = {.api = &synod_api,
                                  .loop = &server.loop,
                                  .replica = rig.replica,
                                  .mem = &flow.mem,
                                  .output_bytes_max = flow.budget,
                                  .unread_bytes_max = total};
    server.consul = consul_front_new(&flow.mem, &consul, &error);
    ensure(front_open(&config, &error, &flow.front) == STATUS_OK);
    ensure(consul_front_open(server.consul, flow.front, &error));
    if (total == 0 && flow.seed % 8 >= 6)
        flow.front->unread_bytes = flow.elsewhere = flow.front->config.unread_bytes_max / 4 * 3;
    flow.protocols[ETCD] = flow.front->clients;
    flow.protocols[REDIS] = redis_front_new(&flow.mem);
    flow.protocols[ZOOKEEPER] = zookeeper_front_new(&flow.mem, &zookeeper);
    flow.protocols[CONSUL] = consul_front_http(server.consul);
    flow.io = mailboxes ? mailbox_thread_open(flow.front) : &flow.front->core;
}

void server_close(void)
{
    server_settle();
    front_close(flow.front, NULL, NULL);
    uv_run(&server.loop, UV_RUN_DEFAULT);
    ensure(uv_loop_close(&server.loop) == 0);
    redis_front_free(flow.protocols[REDIS]);
    zookeeper_front_free(flow.protocols[ZOOKEEPER]);
    consul_front_free(server.consul);
    replica_halt(rig.replica);
    fake_drain(&rig.disk);
    replica_close(rig.replica);
    fake_release(&rig.disk);
    require(flow.mem.used + flow.clients_mem.used + rig.mem.used == 0, "all memory is freed");
}

static size_t mail_size(const struct mail *mail)
{
    return (sizeof *mail + mail->size + MAIL_ALIGN - 1) & ~(MAIL_ALIGN - 1);
}

const struct mail *mail_next(const struct mailbox *box, const struct mail *mail)
{
    size_t at = mail == NULL
                    ? server.delivered[box == &flow.io->events]
                    : (size_t)((const uint8_t *)mail - box->waiting.data) + mail_size(mail);
    return at < box->waiting.size ? (const void *)(box->waiting.data + at) : NULL;
}

/* The reader finds a batch that it has begun, with one message left. So it opens no other. */
bool server_deliver(struct mailbox *box)
{
    const struct mail *mail = mail_next(box, NULL);
    bool events = box == &flow.io->events;
    if (mail == NULL)
        return false;
    flow.trace = hash_fold(flow.trace, mail->kind);
    (void)buffer_extend(&box->opened, MAIL_ALIGN);
    buffer_append(&box->opened, bytes_of(mail, mail_size(mail)));
    box->read = MAIL_ALIGN;
    server.delivered[events] += mail_size(mail);
    if (server.delivered[events] == box->waiting.size) {
        server.delivered[events] = 0;
        buffer_clear(&box->waiting);
    }
    (events ? io_read_events : io_read_actions)(flow.io);
    observe(false);
    return true;
}

void server_run_core(void)
{
    server.slow = draw_below(8) == 0 && server.slow_count++ < SLOW_ITERATIONS_MAX;
    front_end_iteration(flow.front);
    server.now_ns += server.slow ? SLOW_ITERATION_NS : 0;
    server.slow = false;
    observe(false);
}

void server_run_io(void)
{
    if (!flow.io->posts)
        return;
    io_run_woken(flow.io);
    io_flush(flow.io);
}

void server_run_replica(void)
{
    replica_turn(MS);
    observe(false);
}

void server_settle(void)
{
    for (unsigned quiet = 0, rounds = 0; quiet < QUIET_ROUNDS; quiet++, rounds++) {
        require(rounds < 10000, "the server does not spin");
        while (server_deliver(&flow.io->actions))
            quiet = 0;
        server_run_io();
        while (server_deliver(&flow.io->events))
            quiet = 0;
        server_run_replica();
        bool awake = uv_is_active((uv_handle_t *)&flow.front->core.idle);
        if (awake || quiet == 0)
            server_run_core();
        if (awake || io_busy(flow.io))
            quiet = 0;
    }
}

static void fire_timers(struct timers *timers)
{
    struct heap_item *top;
    while ((top = heap_top(&timers->heap)) != NULL && top->key <= server.now_ns / MILLISECOND) {
        struct timer *timer = container_of(top, struct timer, item);
        bool may_cut = timer == &flow.front->stall_timer && lanes_have_waiters();
        timer_clear(timers, timer);
        timer->fire(timer);
        if (timer != &flow.front->load_timer) /* the cycle counter can start that one */
            observe(may_cut);
    }
}

void server_tick(void)
{
    server.now_ns += (TICK_MS + 1) * MILLISECOND; /* deadlines are rounded up */
    flow.ticks++;
    fire_timers(front_timers(flow.front));
    fire_timers(&flow.io->timers);
}
