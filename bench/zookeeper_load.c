/* Load in ZooKeeper's protocol, as `synod bench` makes it in etcd's: sessions on the servers in
 * turn, so many requests in flight on each, closed loop, one thread. Prints its figures as JSON.
 *
 * ZooKeeper's library takes four system calls for a request, and would measure itself; and it
 * sleeps before it connects again. Here a read takes all answers that have come and a write sends
 * as many requests. A session that loses its connection asks the same server until it is let in. */
#include "base/hash.h"
#include "base/text.h"
#include "cli/bench/histogram.h"
#include "net/net.h"
#include "service/znode/jute.h"
#include "world/real.h"

#include <err.h>
#include <inttypes.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <unistd.h>
#include <uv.h>

#define KEYS 10000u
#define VALUE_SIZE 256
#define SESSION_MS 30000
#define RETRY_US 5000
#define SERVERS_MAX 16
#define SESSIONS_MAX 1000
#define STREAMS_MAX 128u

struct session {
    const struct sockaddr_storage *server;
    int socket;
    uint64_t id;
    uint8_t password[ZNODE_PASSWORD_SIZE];
    uint32_t asked; /* the last xid, */
    uint32_t answered;
    uint64_t asked_ns[STREAMS_MAX]; /* and when, by xid */
    struct buffer input;
};

static struct {
    enum jute_opcode opcode;
    uint32_t streams;
    int epoll;
    struct buffer output;
    struct prng prng;
    uint32_t created;
    uint64_t in_flight;
    uint64_t lost; /* with their connections */
    uint64_t from_ns;
    uint64_t end_ns;
    uint64_t answer_ns; /* the last */
    uint64_t pause_ns;  /* the longest between two */
    struct histogram latencies;
} load;

static void end_packet(size_t begin)
{
    size_t end = load.output.size;
    load.output.size = begin;
    jute_int(&load.output, (int32_t)(end - begin - 4));
    load.output.size = end;
}

/* The next read shows a failure. */
static void flush(const struct session *s)
{
    if (load.output.size > 0)
        (void)send(s->socket, load.output.data, load.output.size, MSG_NOSIGNAL);
    buffer_clear(&load.output);
}

static bool try_connect(struct session *s)
{
    uint8_t answer[41];
    s->socket = socket(s->server->ss_family, SOCK_STREAM, 0);
    setsockopt(s->socket, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    if (connect(s->socket, (const struct sockaddr *)s->server, sizeof *s->server) != 0)
        return false;
    jute_long(&load.output, 0); /* length, version */
    jute_long(&load.output, 0); /* the last zxid */
    jute_int(&load.output, SESSION_MS);
    jute_long(&load.output, s->id);
    jute_bytes(&load.output, bytes_of(s->password, sizeof s->password));
    buffer_u8(&load.output, 0); /* not read-only */
    end_packet(0);
    flush(s);
    if (recv(s->socket, answer, sizeof answer, MSG_WAITALL) != sizeof answer)
        return false;
    s->id = load_be64(answer + 12);
    memcpy(s->password, answer + 24, sizeof s->password);
    return true;
}

static void session_connect(struct session *s)
{
    for (int tries = 0; !try_connect(s); tries++) {
        if (tries > SESSION_MS * 1000 / RETRY_US)
            errx(1, "a server lets nobody in");
        close(s->socket);
        usleep(RETRY_US);
    }
    if (s->id == 0)
        errx(1, "a session has expired");
    epoll_ctl(load.epoll, EPOLL_CTL_ADD, s->socket, &(struct epoll_event){EPOLLIN, {.ptr = s}});
}

static void add_request(uint32_t xid, uint64_t key)
{
    static const uint8_t value[VALUE_SIZE];
    struct buffer *out = &load.output;
    size_t begin = out->size;
    char path[] = "/bench-0000000000";
    for (char *digit = path + sizeof path - 2; key > 0; key /= 10)
        *digit-- = (char)('0' + key % 10);
    jute_long(out, xid); /* behind the length */
    jute_int(out, load.opcode);
    jute_bytes(out, bytes_of(path, sizeof path - 1));
    if (load.opcode == JUTE_GET_DATA)
        buffer_u8(out, 0); /* no watch */
    else
        jute_bytes(out, bytes_of(value, sizeof value));
    if (load.opcode == JUTE_SET_DATA)
        jute_int(out, ZNODE_ANY_VERSION);
    if (load.opcode == JUTE_CREATE) {
        jute_int(out, 1);
        jute_int(out, ZNODE_MAY_ALL);
        jute_bytes(out, bytes_text("world"));
        jute_bytes(out, bytes_text("anyone"));
        jute_int(out, ZNODE_PERSISTENT);
    }
    end_packet(begin);
}

static void session_ask(struct session *s, uint64_t now)
{
    for (; s->asked - s->answered < load.streams && load.created < KEYS; load.in_flight++) {
        s->asked_ns[++s->asked % STREAMS_MAX] = now;
        add_request(s->asked,
                    load.opcode == JUTE_CREATE ? load.created++ : prng_below(&load.prng, KEYS));
    }
    flush(s);
}

static void take_answer(struct session *s, struct reader answer, uint64_t now)
{
    uint32_t xid = (uint32_t)jute_read_int(&answer);
    (void)jute_read_long(&answer);
    int32_t error = jute_read_int(&answer);
    if (xid != ++s->answered || error != 0 ||
        (load.opcode == JUTE_GET_DATA && jute_read_bytes(&answer, NULL).size != VALUE_SIZE))
        errx(1, "request %u got a wrong answer: xid %u, error %d", s->answered, xid, error);
    load.in_flight--;
    if (now >= load.from_ns && now < load.end_ns)
        histogram_record(&load.latencies, now - s->asked_ns[xid % STREAMS_MAX]);
    if (now >= load.from_ns && now - load.answer_ns > load.pause_ns)
        load.pause_ns = now - load.answer_ns;
    load.answer_ns = now;
}

static void session_read(struct session *s)
{
    static uint8_t room[64 * 1024];
    ssize_t got = recv(s->socket, room, sizeof room, 0);
    uint64_t now = uv_hrtime();
    if (got <= 0) {
        load.lost += s->asked - s->answered;
        load.in_flight -= s->asked - s->answered;
        s->answered = s->asked;
        buffer_clear(&s->input);
        close(s->socket);
        session_connect(s);
        session_ask(s, now); /* also when the time is up: a pause counts when it ends */
        return;
    }
    buffer_append(&s->input, bytes_of(room, (size_t)got));
    struct reader r = reader_of(buffer_bytes(&s->input));
    size_t used = 0;
    for (struct bytes answer; answer = jute_read_bytes(&r, NULL), !r.failed;
         used += 4 + answer.size)
        take_answer(s, reader_of(answer), now);
    buffer_consume(&s->input, used);
    if (now < load.end_ns)
        session_ask(s, now);
}

static size_t read_servers(char *list, struct sockaddr_storage *ret_servers)
{
    size_t count = 0;
    for (char *one; count < SERVERS_MAX && (one = strsep(&list, ",")) != NULL; count++) {
        struct net_address address;
        char url[128];
        snprintf(url, sizeof url, "http://%s", one);
        if (net_address_parse(url, &address) != NULL ||
            !net_address_numeric(&address, &ret_servers[count]))
            errx(2, "%s is not IP:PORT", one);
    }
    return count;
}

int main(int argc, char **argv)
{
    static struct sockaddr_storage servers[SERVERS_MAX];
    static struct session sessions[SESSIONS_MAX];
    if (argc != 7 || (strcmp(argv[1], "create") != 0 && strcmp(argv[1], "set") != 0 &&
                      strcmp(argv[1], "get") != 0))
        errx(2, "arguments: create|set|get IP:PORT,... CONNECTIONS STREAMS SECONDS WARMUP-SECONDS");
    load.opcode = argv[1][0] == 'c'   ? JUTE_CREATE
                  : argv[1][0] == 's' ? JUTE_SET_DATA
                                      : JUTE_GET_DATA;
    size_t servers_count = read_servers(argv[2], servers);
    size_t count = strtoul(argv[3], NULL, 10);
    double seconds = strtod(argv[5], NULL);
    load.streams = (uint32_t)strtoul(argv[4], NULL, 10);
    if (servers_count == 0 || count > SESSIONS_MAX || load.streams > STREAMS_MAX)
        errx(2, "at most %d connections of %u streams", SESSIONS_MAX, STREAMS_MAX);
    load.epoll = epoll_create1(0);
    load.prng = prng_seed(1);
    buffer_init(&load.output, mem_system(), INT32_MAX);
    for (size_t i = 0; i < count; i++) {
        sessions[i].server = &servers[i % servers_count];
        buffer_init(&sessions[i].input, mem_system(), INT32_MAX);
        session_connect(&sessions[i]);
    }
    load.answer_ns = uv_hrtime();
    load.from_ns = load.answer_ns + (uint64_t)(strtod(argv[6], NULL) * SECOND);
    load.end_ns = load.from_ns + (uint64_t)(seconds * SECOND);
    for (size_t i = 0; i < count; i++)
        session_ask(&sessions[i], load.answer_ns);
    while (load.in_flight > 0) {
        struct epoll_event events[SESSIONS_MAX];
        int ready = epoll_wait(load.epoll, events, SESSIONS_MAX, SESSION_MS);
        if (ready == 0)
            errx(1, "no answer comes");
        for (int i = 0; i < ready; i++)
            session_read(events[i].data.ptr);
    }
    const struct histogram *h = &load.latencies;
    printf("{\"done\": %" PRIu64 ", \"errors\": %" PRIu64 ", \"per_second\": %.1f, "
           "\"p50_us\": %.1f, \"p99_us\": %.1f, \"p999_us\": %.1f, \"pause_us\": %.1f}\n",
           h->count, load.lost, (double)h->count / seconds,
           (double)histogram_quantile(h, 0.5) / 1000, (double)histogram_quantile(h, 0.99) / 1000,
           (double)histogram_quantile(h, 0.999) / 1000, (double)load.pause_ns / 1000);
    return 0;
}
