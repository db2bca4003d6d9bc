/* Far links, in the process that keeps them. A *road* is one connection: two sockets, and a way in
 * each direction.
 *
 * Invariant: bytes leave a way in the order in which they came, and none before it is due. */
#include "cli/demo/far_links.h"

#include "world/peer/frame.h"

#include <arpa/inet.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include <uv.h>

#define WAY_BYTES_MAX (64u << 20) /* under way; then its sender waits */
#define CUT_LOOK_MS 50
#define BACKLOG 64
#define NS_PER_US UINT64_C(1000)
#define NS_PER_MS UINT64_C(1000000)

struct chunk {
    struct chunk *next;
    struct way *way;
    uint64_t due_ns;
    uv_write_t write;
    size_t size;
    uint8_t bytes[];
};

struct way {
    struct road *road;
    uv_tcp_t *from;
    uv_tcp_t *to;
    uv_timer_t timer;
    struct chunk *first;
    struct chunk **end;
    uint64_t last_due_ns;
    size_t bytes;
    bool held; /* too much is under way: nothing is read */
};

struct road {
    const struct far_distances *distances;
    uv_tcp_t near; /* who made the connection */
    uv_tcp_t far;
    uv_connect_t connect;
    struct way there;
    struct way back;
    uint8_t greeting[GREETING_SIZE];
    size_t greeting_size;
    unsigned handles; /* not closed yet */
    bool closing;
};

struct door {
    uv_tcp_t listener;
    struct sockaddr_in to;
    const struct far_distances *distances;
};

static void on_closed(uv_handle_t *handle)
{
    struct road *road = handle->data;
    if (--road->handles > 0)
        return;
    for (unsigned i = 0; i < 2; i++) {
        struct way *way = i == 0 ? &road->there : &road->back;
        while (way->first != NULL) {
            struct chunk *chunk = way->first;
            way->first = chunk->next;
            free(chunk);
        }
    }
    free(road);
}

static void road_close(struct road *road)
{
    if (road->closing)
        return;
    road->closing = true;
    uv_close((uv_handle_t *)&road->near, on_closed);
    uv_close((uv_handle_t *)&road->far, on_closed);
    uv_close((uv_handle_t *)&road->there.timer, on_closed);
    uv_close((uv_handle_t *)&road->back.timer, on_closed);
}

/* The node numbers stand in the greeting, the first thing that is said on a connection. Who has no
 * number yet is near. */
static bool road_ends(const struct road *road, struct greeting *ret_greeting)
{
    return road->greeting_size == GREETING_SIZE &&
           greeting_decode(road->greeting, ret_greeting) == STATUS_OK &&
           ret_greeting->from < FAR_LINKS_NODES && ret_greeting->to < FAR_LINKS_NODES;
}

/* A member speaks only on roads that it made. */
static bool is_cut(const struct road *road)
{
    struct greeting greeting;
    return road_ends(road, &greeting) && (road->distances->cut[greeting.from] >> greeting.to & 1);
}

static uint64_t delay_ns(const struct road *road)
{
    struct greeting greeting;
    if (!road_ends(road, &greeting))
        return 0;
    return road->distances->us[greeting.from][greeting.to] * NS_PER_US / 2;
}

static void room(uv_handle_t *handle, size_t suggested, uv_buf_t *ret_buffer)
{
    static char memory[64 * 1024];
    (void)handle;
    (void)suggested;
    *ret_buffer = uv_buf_init(memory, sizeof memory);
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer);

static void on_written(uv_write_t *write, int error)
{
    struct chunk *chunk = write->data;
    struct way *way = chunk->way;
    way->bytes -= chunk->size;
    free(chunk);
    if (error != 0) {
        road_close(way->road);
    } else if (way->held && way->bytes < WAY_BYTES_MAX / 2 && !way->road->closing) {
        way->held = false;
        uv_read_start((uv_stream_t *)way->from, room, on_read);
    }
}

static void on_due(uv_timer_t *timer)
{
    struct road *road = timer->data;
    struct way *way = timer == &road->there.timer ? &road->there : &road->back;
    uint64_t now = uv_hrtime();
    if (is_cut(road)) {
        uv_timer_start(timer, on_due, CUT_LOOK_MS, 0);
        return;
    }
    while (way->first != NULL && way->first->due_ns <= now) {
        struct chunk *chunk = way->first;
        uv_buf_t bytes = uv_buf_init((char *)chunk->bytes, (unsigned)chunk->size);
        way->first = chunk->next;
        if (way->first == NULL)
            way->end = &way->first;
        uv_write(&chunk->write, (uv_stream_t *)way->to, &bytes, 1, on_written);
    }
    if (way->first != NULL)
        uv_timer_start(timer, on_due, (way->first->due_ns - now) / NS_PER_MS + 1, 0);
}

static void way_take(struct way *way, const char *bytes, size_t size)
{
    struct chunk *chunk = malloc(sizeof *chunk + size);
    if (chunk == NULL)
        panic("out of memory");
    uint64_t due = uv_hrtime() + delay_ns(way->road);
    *chunk = (struct chunk){.way = way, .size = size};
    chunk->write.data = chunk;
    chunk->due_ns = due > way->last_due_ns ? due : way->last_due_ns;
    memcpy(chunk->bytes, bytes, size);
    way->last_due_ns = chunk->due_ns;
    way->bytes += size;
    bool alone = way->first == NULL;
    *way->end = chunk;
    way->end = &chunk->next;
    if (alone)
        on_due(&way->timer);
    if (way->bytes > WAY_BYTES_MAX) {
        way->held = true;
        uv_read_stop((uv_stream_t *)way->from);
    }
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer)
{
    struct road *road = stream->data;
    if (size < 0) {
        road_close(road);
        return;
    }
    if (stream == (uv_stream_t *)&road->near && road->greeting_size < GREETING_SIZE) {
        size_t left = GREETING_SIZE - road->greeting_size;
        size_t more = (size_t)size < left ? (size_t)size : left;
        memcpy(road->greeting + road->greeting_size, buffer->base, more);
        road->greeting_size += more;
    }
    if (size > 0)
        way_take(stream == (uv_stream_t *)&road->near ? &road->there : &road->back, buffer->base,
                 (size_t)size);
}

static void on_connected(uv_connect_t *connect, int error)
{
    struct road *road = connect->data;
    if (error != 0) {
        road_close(road);
        return;
    }
    uv_tcp_nodelay(&road->near, 1);
    uv_tcp_nodelay(&road->far, 1);
    uv_read_start((uv_stream_t *)&road->near, room, on_read);
    uv_read_start((uv_stream_t *)&road->far, room, on_read);
}

static void way_init(struct way *way, struct road *road, uv_tcp_t *from, uv_tcp_t *to)
{
    *way = (struct way){.road = road, .from = from, .to = to};
    way->end = &way->first;
    uv_timer_init(from->loop, &way->timer);
    way->timer.data = road;
}

static void on_connection(uv_stream_t *listener, int error)
{
    struct door *door = listener->data;
    struct road *road = calloc(1, sizeof *road);
    if (error != 0 || road == NULL)
        panic("cannot take a connection between members");
    road->distances = door->distances;
    road->handles = 4;
    uv_tcp_init(listener->loop, &road->near);
    uv_tcp_init(listener->loop, &road->far);
    road->near.data = road->far.data = road->connect.data = road;
    way_init(&road->there, road, &road->near, &road->far);
    way_init(&road->back, road, &road->far, &road->near);
    if (uv_accept(listener, (uv_stream_t *)&road->near) != 0 ||
        uv_tcp_connect(&road->connect, &road->far, (const struct sockaddr *)&door->to,
                       on_connected) != 0)
        road_close(road);
}

/* In the child; does not return. */
static void keep_doors(const struct far_distances *distances, const struct far_door *doors,
                       uint32_t count, pid_t parent)
{
    uv_loop_t loop;
    prctl(PR_SET_PDEATHSIG, SIGKILL);
    signal(SIGINT, SIG_IGN); /* whoever started us stops the members first */
    signal(SIGPIPE, SIG_IGN);
    if (getppid() != parent || uv_loop_init(&loop) != 0)
        _exit(1);
    for (uint32_t i = 0; i < count; i++) {
        struct door *door = calloc(1, sizeof *door);
        struct sockaddr_in at;
        if (door == NULL)
            _exit(1);
        uv_ip4_addr("127.0.0.1", doors[i].port, &at);
        uv_ip4_addr("127.0.0.1", doors[i].to, &door->to);
        door->distances = distances;
        door->listener.data = door;
        uv_tcp_init(&loop, &door->listener);
        if (uv_tcp_bind(&door->listener, (const struct sockaddr *)&at, 0) != 0 ||
            uv_listen((uv_stream_t *)&door->listener, BACKLOG, on_connection) != 0)
            _exit(1);
    }
    uv_run(&loop, UV_RUN_DEFAULT);
    _exit(0);
}

bool far_links_open(struct far_links *links, const struct far_door *doors, uint32_t count)
{
    void *shared = mmap(NULL, sizeof *links->distances, PROT_READ | PROT_WRITE,
                        MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED)
        return false;
    links->distances = shared;
    pid_t parent = getpid();
    links->pid = fork();
    if (links->pid == 0)
        keep_doors(links->distances, doors, count, parent);
    if (links->pid > 0)
        return true;
    links->pid = 0;
    munmap(shared, sizeof *links->distances);
    return false;
}

void far_links_set(struct far_links *links, uint16_t a, uint16_t b, uint32_t round_trip_ms)
{
    ensure(a < FAR_LINKS_NODES && b < FAR_LINKS_NODES);
    links->distances->us[a][b] = round_trip_ms * 1000;
    links->distances->us[b][a] = round_trip_ms * 1000;
}

void far_links_cut(struct far_links *links, uint16_t from, uint16_t to)
{
    ensure(from < FAR_LINKS_NODES && to < FAR_LINKS_NODES);
    links->distances->cut[from] |= 1U << to;
}

void far_links_heal(struct far_links *links)
{
    for (unsigned node = 0; node < FAR_LINKS_NODES; node++)
        links->distances->cut[node] = 0;
}

void far_links_close(struct far_links *links)
{
    if (links->pid == 0)
        return;
    kill(links->pid, SIGKILL);
    waitpid(links->pid, NULL, 0);
    munmap(links->distances, sizeof *links->distances);
    *links = (struct far_links){0};
}
