#include "world/support_world.h"
#include "test.h"

#include "world/real.h"

#include <arpa/inet.h>
#include <ftw.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define TEST_PATIENCE_NS UINT64_C(60000000000)
#define TEST_PORT_FIRST 13000
#define TEST_PORT_COUNT 1000

void test_directory_make(char ret_path[64])
{
    strcpy(ret_path, "/tmp/synod-world-XXXXXX");
    assert_non_null(mkdtemp(ret_path));
}

static int remove_one(const char *path, const struct stat *stat, int type, struct FTW *ftw)
{
    (void)stat;
    (void)type;
    (void)ftw;
    return remove(path);
}

void test_directory_remove(const char *path)
{
    nftw(path, remove_one, 16, FTW_DEPTH | FTW_PHYS);
}

#define PORT_BLOCKS 8u
#define BLOCK_PORTS (TEST_PORT_COUNT / PORT_BLOCKS)

/* Test programs run in parallel, and a port stays unbound for a while after it was picked. So each
 * process takes its own block of ports, by holding an abstract socket name until it exits. */
static unsigned reserve_port_block(void)
{
    int file = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    for (unsigned i = 0; i < PORT_BLOCKS; i++) {
        unsigned block = ((unsigned)getpid() + i) % PORT_BLOCKS;
        struct sockaddr_un address = {.sun_family = AF_UNIX};
        snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "synod-test-ports-%u", block);
        if (bind(file, (struct sockaddr *)&address, sizeof address) == 0)
            return TEST_PORT_FIRST + block * BLOCK_PORTS;
    }
    fail_msg("no free block of ports; run at most %u test programs at once", PORT_BLOCKS);
    return 0;
}

/* Below the range that the system gives to clients: there, a connect to a port where nobody listens
 * can meet itself. */
uint16_t test_port_pick(void)
{
    static unsigned first, next;
    if (first == 0)
        first = reserve_port_block();
    for (unsigned i = 0; i < BLOCK_PORTS; i++) {
        struct sockaddr_in address = {.sin_family = AF_INET};
        uint16_t port = (uint16_t)(first + next++ % BLOCK_PORTS);
        address.sin_port = htons(port);
        address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
        int file = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
        (void)setsockopt(file, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int)); /* as a member */
        int bound = bind(file, (struct sockaddr *)&address, sizeof address);
        close(file);
        if (bound == 0)
            return port;
    }
    fail_msg("no free port");
    return 0;
}

static struct member *member_of(void *owner)
{
    return owner;
}

static void on_message(void *owner, uint16_t from, struct bytes header, struct blob *entry)
{
    struct member *member = member_of(owner);
    struct bytes body = blob_bytes(entry);
    assert_int_equal(header.size, 4);
    assert_true(member->heard_count < TEST_LOG);
    struct heard *heard = &member->heard[member->heard_count++];
    *heard =
        (struct heard){from, load_u32(header.data), (uint32_t)body.size, true, member->up[from]};
    for (size_t i = 0; i < body.size; i++) {
        if (body.data[i] != (uint8_t)(heard->header + i))
            heard->entry_intact = false;
    }
}

static void on_peer(void *owner, uint16_t node, bool up)
{
    struct member *member = member_of(owner);
    assert_int_not_equal(member->up[node], up); /* never said twice */
    member->up[node] = up;
    if (up)
        member->ups++;
    else
        member->downs++;
}

static void on_unknown(void *owner, uint16_t node)
{
    (void)node;
    member_of(owner)->unknown++;
}

static void on_iteration(void *owner)
{
    member_of(owner)->turns++;
}

static void on_tick(uv_timer_t *timer)
{
    (void)timer;
}

void net_init(struct net *net)
{
    memset(net, 0, sizeof *net);
    assert_int_equal(uv_loop_init(&net->loop), 0);
    uv_timer_init(&net->loop, &net->tick);
    uv_timer_start(&net->tick, on_tick, 5, 5);
    for (int i = 1; i <= TEST_MEMBERS; i++) {
        net->ports[i] = test_port_pick();
        snprintf(net->urls[i], sizeof net->urls[i], "http://127.0.0.1:%u", net->ports[i]);
    }
}

struct real_world_config net_config(struct net *net, uint16_t node, uint16_t count)
{
    struct real_world_config config = {.loop = &net->loop,
                                       .cluster = TEST_CLUSTER,
                                       .self = node,
                                       .listen_count = 1,
                                       .log_level = LOG_ERROR,
                                       .events = &net->members[node].events};
    for (uint16_t i = 1; i <= count; i++)
        net->peers[node][i] = (struct world_peer){.node = i, .url = net->urls[i]};
    net->peers_count[node] = count;
    strcpy(config.listen[0].host, "127.0.0.1");
    config.listen[0].port = net->ports[node];
    return config;
}

void net_open(struct net *net, uint16_t node, const struct real_world_config *config)
{
    struct member *member = &net->members[node];
    memset(member, 0, sizeof *member);
    member->events = (struct world_events){.owner = member,
                                           .on_message = on_message,
                                           .on_peer = on_peer,
                                           .on_unknown = on_unknown,
                                           .on_iteration = on_iteration};
    char room[256];
    struct text error = text_of(room, sizeof room);
    if (real_world_open(config, &error, &member->real) != STATUS_OK)
        fail_msg("%s", room);
    real_world_set_tls(member->real, net->tls, net->tls);
    member->world = real_world_world(member->real);
    member->world->ops->set_peers(member->world, net->peers[node] + 1, net->peers_count[node]);
    if (real_world_start_links(member->real, &error) != STATUS_OK)
        fail_msg("%s", room);
}

void net_set_peers(struct net *net, uint16_t node, const uint16_t *nodes, uint32_t count)
{
    struct world_peer peers[TEST_MEMBERS];
    struct world *world = net->members[node].world;
    for (uint32_t i = 0; i < count; i++)
        peers[i] = (struct world_peer){.node = nodes[i], .url = net->urls[nodes[i]]};
    world->ops->set_peers(world, peers, count);
}

static void on_closed(void *owner)
{
    member_of(owner)->closed = true;
}

static bool is_closed(void *owner)
{
    return member_of(owner)->closed;
}

void net_close(struct net *net, uint16_t node)
{
    struct member *member = &net->members[node];
    real_world_close(member->real, NULL, on_closed, member);
    net_run_until(net, is_closed, member);
    member->real = NULL;
}

void net_release(struct net *net)
{
    for (uint16_t i = 1; i <= TEST_MEMBERS; i++) {
        if (net->members[i].real != NULL)
            net_close(net, i);
    }
    uv_close((uv_handle_t *)&net->tick, NULL);
    uv_run(&net->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&net->loop), 0);
}

void net_run_until(struct net *net, bool (*condition)(void *context), void *context)
{
    uint64_t began = uv_hrtime();
    while (!condition(context)) {
        if (uv_hrtime() - began > TEST_PATIENCE_NS)
            fail_msg("what was waited for did not come");
        uv_run(&net->loop, UV_RUN_ONCE);
    }
}

void net_run_for(struct net *net, unsigned milliseconds)
{
    uint64_t began = uv_hrtime();
    while (uv_hrtime() - began < (uint64_t)milliseconds * 1000000)
        uv_run(&net->loop, UV_RUN_ONCE);
}

bool net_link(const struct net *net, uint16_t of, uint16_t peer, struct world_link *ret_link)
{
    struct world *world = real_world_world(net->members[of].real);
    return world->ops->link(world, peer, ret_link);
}

void net_send(struct net *net, uint16_t from, uint16_t to, uint32_t header, uint32_t entry_size)
{
    uint8_t raw[4];
    store_u32(raw, header);
    struct blob *entry = entry_size == 0 ? NULL : blob_new(mem_system(), entry_size);
    for (uint32_t i = 0; i < entry_size; i++)
        entry->data[i] = (uint8_t)(header + i);
    struct world *world = net->members[from].world;
    world->ops->send(world, to, bytes_of(raw, sizeof raw), entry);
    blob_drop(entry);
}

bool net_all_up(void *context)
{
    struct net *net = context;
    for (int i = 1; i <= TEST_MEMBERS; i++) {
        for (int j = 1; j <= TEST_MEMBERS; j++) {
            if (i != j && net->members[i].real != NULL && net->members[j].real != NULL &&
                !net->members[i].up[j])
                return false;
        }
    }
    return true;
}
