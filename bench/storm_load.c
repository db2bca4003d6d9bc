/* A reconnect storm: gRPC clients connect with TLS at the same moment, each from its own loopback
 * address, and each reads one key with a token. Prints its figures as JSON.
 *
 * A client is in once it has its answer, and then stays connected. After a failure it connects
 * again with gRPC's backoff. */
#include "storm_tls.h"

#include <arpa/inet.h>
#include <err.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <nghttp2/nghttp2.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <time.h>
#include <unistd.h>

#define ATTEMPT_S 20.0
#define BACKOFF_S 1.0
#define BACKOFF_FACTOR 1.6
#define BACKOFF_JITTER 0.2
#define TICK_MS 20
#define FIRST_SOURCE 0x7f010001u /* 127.1.0.1 */
#define CLIENTS_MAX 1000000
#define FRAME_HEADER 9
#define FIELD_MAX 120 /* HPACK and protobuf write such a length as one byte */
#define REASONS_MAX 32
#define REASON_SIZE 160

enum stage {
    WAITING,
    CONNECTING,
    HANDSHAKE,
    SETTINGS,
    REQUEST,
    IN
};

static const char *const stage_names[] = {[CONNECTING] = "TCP connect",
                                          [HANDSHAKE] = "TLS handshake",
                                          [SETTINGS] = "HTTP/2 settings",
                                          [REQUEST] = "the first request",
                                          [IN] = "after the answer"};

struct client {
    enum stage stage;
    int socket;
    double due; /* of the next attempt, or of this one's timeout */
    double backoff;
    unsigned failures;
    struct storm_tls *tls;
};

static struct {
    struct sockaddr_in server;
    struct storm_buffer request;
    struct client *clients;
    size_t count;
    size_t in;
    size_t attempts;
    int epoll;
    struct {
        char text[REASON_SIZE];
        size_t count;
    } reasons[REASONS_MAX]; /* of each client's first failure */
} storm;

static double now(void)
{
    struct timespec time;
    clock_gettime(CLOCK_MONOTONIC, &time);
    return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

static void count_reason(enum stage stage, const char *why)
{
    char text[REASON_SIZE];
    size_t i = 0;
    snprintf(text, sizeof text, "%s: %s", stage_names[stage], why);
    for (char *c = text; *c != '\0'; c++)
        if (*c < ' ' || *c > '~' || *c == '"' || *c == '\\')
            *c = '?';
    while (i < REASONS_MAX - 1 && storm.reasons[i].count > 0 &&
           strcmp(storm.reasons[i].text, text) != 0)
        i++;
    snprintf(storm.reasons[i].text, REASON_SIZE, "%s",
             i < REASONS_MAX - 1 ? text : "other reasons");
    storm.reasons[i].count++;
}

static void fail(struct client *c, const char *why)
{
    if (c->failures++ == 0)
        count_reason(c->stage, why);
    close(c->socket);
    storm.in -= c->stage == IN;
    c->stage = WAITING;
    c->due = now() + c->backoff * (1 + BACKOFF_JITTER * (2 * drand48() - 1));
    c->backoff *= BACKOFF_FACTOR;
}

static void watch_socket(struct client *c, int operation, uint32_t events)
{
    struct epoll_event event = {.events = events, .data.ptr = c};
    if (epoll_ctl(storm.epoll, operation, c->socket, &event) != 0)
        err(1, "epoll_ctl");
}

static void begin_attempt(struct client *c)
{
    struct sockaddr_in source = {.sin_family = AF_INET,
                                 .sin_addr.s_addr =
                                     htonl(FIRST_SOURCE + (uint32_t)(c - storm.clients))};
    int on = 1;
    c->socket = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK, 0);
    if (c->socket < 0 || setsockopt(c->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on) != 0 ||
        bind(c->socket, (struct sockaddr *)&source, sizeof source) != 0)
        err(1, "cannot open a socket");
    storm.attempts++;
    c->stage = CONNECTING;
    c->due = now() + ATTEMPT_S;
    if (connect(c->socket, (struct sockaddr *)&storm.server, sizeof storm.server) != 0 &&
        errno != EINPROGRESS)
        fail(c, strerror(errno));
    else
        watch_socket(c, EPOLL_CTL_ADD, EPOLLOUT);
}

static void append_frame(struct storm_buffer *to, uint8_t type, uint8_t flags, uint8_t stream,
                         const uint8_t *payload, size_t size)
{
    uint8_t header[FRAME_HEADER] = {0, (uint8_t)(size >> 8), (uint8_t)size, type, flags};
    header[FRAME_HEADER - 1] = stream;
    storm_append(to, header, sizeof header);
    storm_append(to, payload, size);
}

static void append_string(struct storm_buffer *to, const char *text)
{
    storm_append(to, &(uint8_t){(uint8_t)strlen(text)}, 1);
    storm_append(to, text, strlen(text));
}

/* A linearizable Range on stream 1. */
static void build_request(const char *token, const char *key)
{
    const char *fields[][2] = {{":method", "POST"},
                               {":scheme", "https"},
                               {":path", "/etcdserverpb.KV/Range"},
                               {":authority", "localhost"},
                               {"content-type", "application/grpc"},
                               {"te", "trailers"},
                               {"token", token}};
    static struct storm_buffer headers, message;
    for (size_t i = 0; i < sizeof fields / sizeof *fields; i++) {
        storm_append(&headers, "", 1); /* a literal field, not indexed */
        append_string(&headers, fields[i][0]);
        append_string(&headers, fields[i][1]);
    }
    storm_append(&message, (uint8_t[]){0, 0, 0, 0, (uint8_t)(2 + strlen(key)), 0x0a}, 6);
    append_string(&message, key);
    append_frame(&storm.request, NGHTTP2_HEADERS, NGHTTP2_FLAG_END_HEADERS, 1, headers.data,
                 headers.size);
    append_frame(&storm.request, NGHTTP2_DATA, NGHTTP2_FLAG_END_STREAM, 1, message.data,
                 message.size);
}

/* The error in a response that has only trailers. */
static const char *grpc_message(const uint8_t *block, size_t size)
{
    static char text[REASON_SIZE];
    nghttp2_hd_inflater *inflater;
    snprintf(text, sizeof text, "an error without a message");
    if (nghttp2_hd_inflate_new(&inflater) != 0)
        errx(1, "out of memory");
    while (size > 0) {
        nghttp2_nv field;
        int flags = 0;
        ssize_t used = nghttp2_hd_inflate_hd2(inflater, &field, &flags, block, size, 1);
        if (used <= 0)
            break;
        if ((flags & NGHTTP2_HD_INFLATE_EMIT) && strcmp((char *)field.name, "grpc-message") == 0)
            snprintf(text, sizeof text, "%s", (char *)field.value);
        block += used;
        size -= (size_t)used;
    }
    nghttp2_hd_inflate_del(inflater);
    return text;
}

/* Returns why the attempt has failed, or NULL. So do the next two. */
static const char *take_frame(struct client *c, const uint8_t *frame, size_t size)
{
    uint8_t type = frame[3], flags = frame[4];
    const uint8_t *payload = frame + FRAME_HEADER;
    if (type == NGHTTP2_GOAWAY || type == NGHTTP2_RST_STREAM)
        return type == NGHTTP2_GOAWAY ? "GOAWAY" : "RST_STREAM";
    if (type == NGHTTP2_HEADERS && (flags & NGHTTP2_FLAG_END_STREAM) && c->stage == REQUEST)
        return grpc_message(payload, size);
    if (type == NGHTTP2_DATA && size > 0 && c->stage == REQUEST) {
        c->stage = IN;
        storm.in++;
    }
    if ((type == NGHTTP2_SETTINGS || type == NGHTTP2_PING) && !(flags & NGHTTP2_FLAG_ACK)) {
        static struct storm_buffer reply;
        reply.size = 0;
        append_frame(&reply, type, NGHTTP2_FLAG_ACK, 0, payload, type == NGHTTP2_PING ? size : 0);
        if (c->stage == SETTINGS) { /* gRPC sends no request before the server's settings */
            storm_append(&reply, storm.request.data, storm.request.size);
            c->stage = REQUEST;
            c->due = now() + ATTEMPT_S;
        }
        storm_tls_write(c->tls, reply.data, reply.size);
    }
    return NULL;
}

static const char *receive(struct client *c)
{
    static const char preface[] = NGHTTP2_CLIENT_MAGIC "\0\0\0\4\0\0\0\0\0"; /* empty SETTINGS */
    struct storm_buffer *input = &c->tls->input, *plain = &c->tls->plain;
    ssize_t got = recv(c->socket, input->data + input->size, sizeof input->data - input->size, 0);
    if (got <= 0)
        return got == 0 ? "closed by the server" : errno == EAGAIN ? NULL : strerror(errno);
    input->size += (size_t)got;
    const char *why = NULL;
    bool open = storm_tls_read(c->tls);
    if (c->stage == HANDSHAKE && c->tls->established) {
        storm_tls_write(c->tls, preface, sizeof preface - 1);
        c->stage = SETTINGS;
    }
    while (why == NULL && plain->size >= FRAME_HEADER) {
        size_t size = (size_t)plain->data[1] << 8 | plain->data[2];
        if (plain->size < FRAME_HEADER + size)
            break;
        why = take_frame(c, plain->data, size);
        storm_consume(plain, FRAME_HEADER + size);
    }
    return why != NULL || open ? why : "closed by the server with a TLS alert";
}

/* A client sends too little to fill its socket's buffer. */
static const char *flush(struct client *c)
{
    struct storm_buffer *output = &c->tls->output;
    if (output->size > 0 && send(c->socket, output->data, output->size, MSG_NOSIGNAL) < 0)
        return strerror(errno);
    output->size = 0;
    return NULL;
}

static void on_ready(struct client *c)
{
    const char *why = NULL;
    if (c->stage == CONNECTING)
        storm_tls_begin(c->tls);
    else
        why = receive(c);
    if (why != NULL || (why = flush(c)) != NULL) {
        fail(c, why);
    } else if (c->stage == CONNECTING) {
        c->stage = HANDSHAKE;
        watch_socket(c, EPOLL_CTL_MOD, EPOLLIN);
    }
}

static void on_tick(double time)
{
    for (struct client *c = storm.clients; c < storm.clients + storm.count; c++) {
        if (c->stage == WAITING && c->due <= time)
            begin_attempt(c);
        else if (c->stage != IN && c->due <= time)
            fail(c, "timed out");
    }
}

static void report(double seconds)
{
    printf("{\"in\": %zu, \"seconds\": %.3f, \"attempts\": %zu, \"first_failures\": {", storm.in,
           seconds, storm.attempts);
    for (size_t i = 0; i < REASONS_MAX && storm.reasons[i].count > 0; i++)
        printf("%s\"%s\": %zu", i > 0 ? ", " : "", storm.reasons[i].text, storm.reasons[i].count);
    printf("}}\n");
}

int main(int argc, char **argv)
{
    if (argc != 7 || inet_pton(AF_INET, argv[1], &storm.server.sin_addr) != 1)
        errx(2, "arguments: LOOPBACK-IP PORT CLIENTS MAX-SECONDS TOKEN KEY");
    storm.server.sin_family = AF_INET;
    storm.server.sin_port = htons((uint16_t)strtoul(argv[2], NULL, 10));
    storm.count = strtoul(argv[3], NULL, 10);
    if (storm.count == 0 || storm.count > CLIENTS_MAX || strlen(argv[5]) > FIELD_MAX ||
        strlen(argv[6]) > FIELD_MAX)
        errx(2, "1 to %d clients, and at most %d bytes of token or key", CLIENTS_MAX, FIELD_MAX);
    storm_tls_init();
    build_request(argv[5], argv[6]);
    storm.epoll = epoll_create1(0);
    storm.clients = calloc(storm.count, sizeof *storm.clients);
    struct storm_tls *states = calloc(storm.count, sizeof *states);
    if (storm.epoll < 0 || storm.clients == NULL || states == NULL)
        err(1, "cannot start");
    for (size_t i = 0; i < storm.count; i++) {
        storm_tls_begin(&states[i]); /* takes the page faults before the clock starts */
        storm.clients[i] = (struct client){.backoff = BACKOFF_S, .tls = &states[i]};
    }
    double began = now(), end = began + strtod(argv[4], NULL), tick = began;
    while (storm.in < storm.count && now() < end) {
        struct epoll_event events[256];
        if (now() >= tick) {
            on_tick(now());
            tick = now() + TICK_MS / 1000.0;
        }
        int ready = epoll_wait(storm.epoll, events, sizeof events / sizeof *events, TICK_MS);
        for (int i = 0; i < ready; i++)
            on_ready(events[i].data.ptr);
    }
    report(now() - began);
    return 0;
}
