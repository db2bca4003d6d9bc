/* Fuzzes everything between the bytes of Redis's clients and the streams: the parser, pipelines,
 * transactions, subscriptions and all commands, over a real replica that is alone in its cluster.
 *
 * The input is what three clients send, with signs in between: '&' the next client speaks, ';' the
 * loop turns, '!' this client hangs up, '#' its connection breaks, '@' ten seconds pass before the
 * disk does anything. Besides crashes and leaks, it is found if an answer is not well formed. */
#include "base/panic.h"
#include "front/etcd/socket.h"
#include "front/redis/front.h"
#include "front/redis/resp.h"
#include "replica/replica.h"

#include "journal/support_disk.c" /* NOLINT(bugprone-suspicious-include) */

#include <stdlib.h>

#define CLIENTS 3
#define MS UINT64_C(1000000)

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct {
    struct mem mem;
    struct fake_disk disk;
    struct world_ops ops;
    struct identity identity;
    uint64_t now;
    struct replica *replica;
    struct etcd_front *front;
    struct front_socket *sockets[CLIENTS]; /* NULL: closed */
    struct buffer answers[CLIENTS];
} rig;

static void *rig_resize(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    (void)size_old;
    if (size_new > 0)
        return realloc(at, size_new);
    free(at);
    return NULL;
}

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

static void rig_ready(void *owner)
{
    *(bool *)owner = true;
}

static void replica_turn(uint64_t ns)
{
    struct world_events events = replica_events(rig.replica);
    rig.now += ns;
    events.on_timer(events.owner);
    events.on_turn(events.owner);
    fake_drain(&rig.disk);
}

static void replica_boot(struct text *error)
{
    static const char *const urls[] = {"http://127.0.0.1:2379"};
    static bool ready;
    fake_init(&rig.disk, 1);
    rig.ops = *rig.disk.world.ops;
    rig.ops.now = rig_now;
    rig.ops.arm = rig_arm;
    rig.ops.set_peers = rig_set_peers;
    rig.disk.world.ops = &rig.ops;
    rig.now = MS;
    rig.identity = (struct identity){.cluster = 1,
                                     .disk = 1,
                                     .era = 1,
                                     .engine = 1,
                                     .self = 1,
                                     .founders = 1,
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
                                    .owner = &ready,
                                    .on_ready = rig_ready};
    if (replica_open(&config, error, &rig.replica) != STATUS_OK)
        panic(error->data);
    ready = false;
    replica_start(rig.replica);
    while (!ready)
        replica_turn(10 * MS);
}

/* Whole values of RESP 2 or 3, and nothing else. */
static void check_answers(struct bytes rest)
{
    int64_t open = 0;
    while (rest.size > 0) {
        struct resp_token token = {.type = RESP_STATUS};
        if (rest.size >= 3 && memcmp(rest.data, "_\r\n", 3) == 0)
            rest = bytes_of(rest.data + 3, rest.size - 3);
        else
            ensure(resp_token(&rest, &token) == RESP_WHOLE && strchr("+-:$*%>", (int)token.type));
        open -= open > 0;
        if (token.number > 0 && strchr("*%>", (int)token.type) != NULL)
            open += token.number * (token.type == RESP_MAP ? 2 : 1);
    }
    ensure(open == 0);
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
        front_turn(rig.front);
        for (size_t i = 0; i < CLIENTS; i++)
            take_answers(i);
    }
}

static void play(struct bytes input, struct front_protocol *redis)
{
    size_t client = 0;
    for (size_t at = 0, end = 0; at < input.size; at = ++end) {
        while (end < input.size && memchr("&;!#@", input.data[end], 5) == NULL)
            end++;
        if (rig.sockets[client] == NULL) {
            rig.sockets[client] = front_socket_detached(&rig.front->core);
            rig.sockets[client]->protocol = redis;
        }
        front_socket_receive(rig.sockets[client], bytes_of(input.data + at, end - at));
        uint8_t sign = end < input.size ? input.data[end] : ';';
        if (sign == '!' || sign == '#')
            (sign == '!' ? front_socket_stop : front_socket_close)(rig.sockets[client]);
        take_answers(client);
        rig.now += sign == '@' ? 10000 * MS : 0;
        turn(sign == ';' ? 6 : 0);
        client = (client + (sign == '&')) % CLIENTS;
    }
    turn(50);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char room[256];
    struct text error = text_of(room, sizeof room);
    struct mem *mem = &rig.mem;
    uv_loop_t loop;
    mem->resize = rig_resize;
    uv_loop_init(&loop);
    replica_boot(&error);
    struct front_protocol *redis = redis_front_new(mem);
    struct etcd_front_config config = {
        .loop = &loop, .replica = rig.replica, .mem = mem, .bcrypt_cost = 4, .audit = AUDIT_ALL};
    ensure(etcd_front_open(&config, &error, &rig.front) == STATUS_OK);
    for (size_t i = 0; i < CLIENTS; i++) {
        rig.sockets[i] = NULL;
        buffer_init(&rig.answers[i], mem, SIZE_MAX / 2);
    }
    play(bytes_of(data, size), redis);
    for (size_t i = 0; i < CLIENTS; i++) {
        if (rig.front->held_bytes == 0)
            check_answers(buffer_bytes(&rig.answers[i]));
        buffer_release(&rig.answers[i]);
    }
    etcd_front_close(rig.front, NULL, NULL);
    uv_run(&loop, UV_RUN_DEFAULT);
    ensure(uv_loop_close(&loop) == 0);
    redis_front_free(redis);
    replica_halt(rig.replica);
    fake_drain(&rig.disk);
    replica_close(rig.replica);
    fake_release(&rig.disk);
    ensure(mem->used == 0);
    return 0;
}
