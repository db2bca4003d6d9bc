/* For fuzzing a protocol of raw connections: three clients, a front, and a real replica that is
 * alone in its cluster. */
#ifndef SYNOD_TEST_FUZZ_RAW_RIG_H
#define SYNOD_TEST_FUZZ_RAW_RIG_H

#include "base/status.h"
#include "front/server/connection.h"
#include "libc_mem.h"
#include "monitor/monitor.h"
#include "replica/replica.h"

#include "journal/support_disk.c" /* NOLINT(bugprone-suspicious-include) */
#include "service/local/part.h"
#include "sim/compressor.h"

#include <stdlib.h>

#define CLIENTS 3
#define MS UINT64_C(1000000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What may stand between two things that are said. */
enum sign {
    SIGN_NEXT, /* the next client speaks */
    SIGN_TURN, /* the loop turns */
    SIGN_HANG_UP,
    SIGN_BREAK,
    SIGN_PAUSE, /* ten seconds pass before the disk does anything */
};

struct subject {
    const char *signs;           /* by enum sign; further ones only separate */
    const struct front_api *api; /* of the client port; it replaces `open` and `free` */
    struct front_protocol *(*open)(struct mem *mem);
    void (*free)(struct front_protocol *protocol);
    void (*say)(struct front_socket *socket, struct bytes said);
    void (*check)(struct bytes answers);
};

static struct {
    struct mem mem;
    struct fake_disk disk;
    struct world_ops ops;
    struct identity identity;
    uint64_t now;
    struct replica *replica;
    struct front *front;
    struct front_socket *sockets[CLIENTS]; /* NULL: closed */
    struct buffer answers[CLIENTS];
} rig;

static uint64_t rig_now(struct world *world)
{
    (void)world;
    return rig.now;
}

static void rig_arm(struct world *world, uint64_t deadline)
{
    (void)world;
    (void)deadline;
}

static void rig_set_peers(struct world *world, const struct world_peer *peers, uint32_t count)
{
    (void)world;
    (void)peers;
    (void)count;
}

/* Members that a client adds never come. */
static void rig_send(struct world *world, uint16_t to, struct bytes head, struct blob *entry)
{
    (void)world;
    (void)to;
    (void)head;
    (void)entry;
}

static void rig_ready(void *owner)
{
    *(bool *)owner = true;
}

static void replica_turn(uint64_t ns)
{
    struct world_events events = replica_events(rig.replica);
    rig.now += ns;
    events.on_timer(events.owner);
    events.on_iteration(events.owner);
    fake_drain(&rig.disk);
}

static void replica_boot(struct text *error)
{
    static const char *const urls[] = {"http://127.0.0.1:2379"};
    static bool ready;
    fake_init(&rig.disk, 1);
    rig.ops = *rig.disk.world.ops;
    rig.ops.now = rig_now;
    rig.ops.send = rig_send;
    rig.ops.arm = rig_arm;
    rig.ops.set_peers = rig_set_peers;
    rig.disk.world.ops = &rig.ops;
    rig.now = MS;
    rig.identity = (struct identity){.cluster = 1,
                                     .disk = 1,
                                     .era = 1,
                                     .engine = 1,
                                     .self = 1,
                                     .initial_members = 1,
                                     .members_count = 1,
                                     .members = {{1, 1, "m1", 1, {"http://127.0.0.1:2380"}}}};
    struct replica_config config = {.world = &rig.disk.world,
                                    .mem = &rig.mem,
                                    .identity = &rig.identity,
                                    .client_urls = urls,
                                    .client_urls_count = 1,
                                    .heartbeat_ns = 10 * MS,
                                    .election_ns = 100 * MS,
                                    .segment_bytes = 1 << 16,
                                    .record_bytes = 1 << 13,
                                    .compressor = sim_compressor(),
                                    .compression = COMPRESSION_OFF,
                                    .owner = &ready,
                                    .on_ready = rig_ready};
    if (replica_open(&config, error, &rig.replica) != STATUS_OK)
        panic(error->data);
    ready = false;
    local_parts_open(rig.replica, &(struct local_config){.wait_bytes = 1u << 20});
    replica_start(rig.replica);
    while (!ready)
        replica_turn(10 * MS);
}

static void take_answers(size_t client)
{
    struct front_socket *socket = NULL;
    list_each (at, &rig.front->core.sockets) {
        if (container_of(at, struct front_socket, link) == rig.sockets[client])
            socket = rig.sockets[client];
    }
    rig.sockets[client] = socket;
    if (socket != NULL)
        front_socket_take(socket, &rig.answers[client]);
    else
        buffer_clear(&rig.answers[client]); /* they may have been cut off */
}

static void turn(int times)
{
    while (times-- > 0) {
        replica_turn(MS);
        front_end_iteration(rig.front);
        for (size_t i = 0; i < CLIENTS; i++)
            take_answers(i);
    }
}

static void play(const struct subject *subject, struct bytes input, struct front_protocol *protocol)
{
    size_t client = 0;
    for (size_t at = 0, end = 0; at < input.size; at = ++end) {
        while (end < input.size &&
               memchr(subject->signs, input.data[end], strlen(subject->signs)) == NULL)
            end++;
        if (rig.sockets[client] == NULL) {
            rig.sockets[client] = front_socket_detached(&rig.front->core);
            rig.sockets[client]->protocol = protocol;
        }
        subject->say(rig.sockets[client], bytes_of(input.data + at, end - at));
        ptrdiff_t sign =
            end < input.size ? strchr(subject->signs, input.data[end]) - subject->signs : SIGN_TURN;
        if (sign == SIGN_HANG_UP || sign == SIGN_BREAK)
            (sign == SIGN_HANG_UP ? front_socket_stop : front_socket_close)(rig.sockets[client]);
        take_answers(client);
        rig.now += sign == SIGN_PAUSE ? 10000 * MS : 0;
        turn(sign == SIGN_TURN ? 6 : 0);
        client = (client + (sign == SIGN_NEXT)) % CLIENTS;
    }
    turn(50);
}

static void rig_run(const struct subject *subject, struct bytes input)
{
    char room[256];
    struct text error = text_of(room, sizeof room);
    struct mem *mem = &rig.mem;
    uv_loop_t loop;
    mem->resize = libc_resize;
    uv_loop_init(&loop);
    replica_boot(&error);
    struct front_protocol *protocol = subject->api == NULL ? subject->open(mem) : NULL;
    struct front_config config = {.api = subject->api,
                                  .loop = &loop,
                                  .replica = rig.replica,
                                  .mem = mem,
                                  .bcrypt_cost = 4,
                                  .audit = AUDIT_ALL};
    if (subject->api != NULL)
        config.monitor = monitor_open(&(struct monitor_config){
            &loop, &rig.disk.world, rig.replica, mem, .directory = ".", .metrics_url = ""});
    ensure(front_open(&config, &error, &rig.front) == STATUS_OK);
    for (size_t i = 0; i < CLIENTS; i++) {
        rig.sockets[i] = NULL;
        buffer_init(&rig.answers[i], mem, SIZE_MAX / 2);
    }
    play(subject, input, protocol != NULL ? protocol : rig.front->clients);
    for (size_t i = 0; i < CLIENTS; i++) {
        if (rig.front->held_bytes == 0)
            subject->check(buffer_bytes(&rig.answers[i]));
        buffer_release(&rig.answers[i]);
    }
    front_close(rig.front, NULL, NULL);
    if (config.monitor != NULL)
        monitor_close(config.monitor);
    uv_run(&loop, UV_RUN_DEFAULT);
    ensure(uv_loop_close(&loop) == 0);
    if (protocol != NULL)
        subject->free(protocol);
    replica_halt(rig.replica);
    fake_drain(&rig.disk);
    replica_close(rig.replica);
    fake_release(&rig.disk);
    ensure(mem->used == 0);
}

#endif
