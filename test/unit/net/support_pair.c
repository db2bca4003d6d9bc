#include "net/support_pair.h"
#include "test.h"

#include "base/containers.h"

#include <netinet/in.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

static struct side *side_of(struct net_stream *stream)
{
    return container_of(stream, struct side, stream);
}

static uv_buf_t on_room(struct net_stream *stream)
{
    struct side *side = side_of(stream);
    return uv_buf_init((char *)side->buffer, sizeof side->buffer);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    buffer_append(&side_of(stream)->heard, bytes);
}

static void on_connected(struct net_stream *stream)
{
    side_of(stream)->there = true;
    assert_int_equal(net_stream_read(stream, true), 0);
}

static void on_written(struct net_stream *stream)
{
    side_of(stream)->written++;
}

static void on_lost(struct net_stream *stream, int error)
{
    struct side *side = side_of(stream);
    side->lost = error;
    (void)snprintf(side->why, sizeof side->why, "%s", net_loop_why(stream->net, error));
    (void)net_stream_read(stream, false);
}

static void on_closed(struct net_stream *stream)
{
    side_of(stream)->closed = true;
}

const struct net_events side_events = {.buffer = on_room,
                                       .read = on_read,
                                       .connected = on_connected,
                                       .written = on_written,
                                       .lost = on_lost,
                                       .closed = on_closed};

static void side_init(struct side *side, struct pair *pair)
{
    memset(side, 0, sizeof *side);
    side->pair = pair;
    side->closed = true;
    buffer_init(&side->heard, &pair->mem.mem, SIZE_MAX / 2);
}

void pair_init(struct pair *pair)
{
    memset(pair, 0, sizeof *pair);
    (void)signal(SIGPIPE, SIG_DFL);
    memcpy(pair->folder, "/tmp/synod-net-XXXXXX", sizeof "/tmp/synod-net-XXXXXX");
    assert_non_null(mkdtemp(pair->folder));
    assert_int_equal(uv_loop_init(&pair->loop), 0);
    test_mem_init(&pair->mem);
    net_loop_init(&pair->net, &pair->loop, &pair->mem.mem);
    side_init(&pair->client, pair);
    side_init(&pair->server, pair);
}

static void on_connection(uv_stream_t *listener, int status)
{
    struct pair *pair = listener->data;
    struct side *side = &pair->server;
    assert_int_equal(status, 0);
    side->closed = false;
    assert_int_equal(net_stream_accept(&side->stream, &pair->net, listener, &side_events), 0);
    if (pair->server_tls != NULL)
        net_stream_secure(&side->stream, pair->server_tls, pair->plain_too);
    assert_int_equal(net_stream_read(&side->stream, true), 0);
    side->there = true;
}

struct sockaddr_storage pair_listen(struct pair *pair, bool local)
{
    struct sockaddr_storage at = {0};
    int size = sizeof at;
    if (local) {
        at.ss_family = AF_UNIX;
        (void)snprintf(((struct sockaddr_un *)&at)->sun_path, 108, "%s/socket", pair->folder);
    } else {
        assert_int_equal(uv_ip4_addr("127.0.0.1", 0, (struct sockaddr_in *)&at), 0);
    }
    pair->listener.any.data = pair;
    pair->listening = true;
    assert_int_equal(net_listen(&pair->listener, &pair->loop, &at, 8, on_connection), 0);
    if (!local)
        assert_int_equal(uv_tcp_getsockname(&pair->listener.tcp, (struct sockaddr *)&at, &size), 0);
    return at;
}

void pair_dial(struct pair *pair, const struct sockaddr_storage *to)
{
    const struct net_address address = {.host = "127.0.0.1", .tls = pair->client_tls != NULL};
    struct side *side = &pair->client;
    side->closed = false;
    assert_int_equal(
        net_stream_connect(&side->stream, &pair->net, &address, to, pair->client_tls, &side_events),
        0);
}

void pair_connect(struct pair *pair, const struct sockaddr_storage *to)
{
    pair_dial(pair, to);
    PAIR_UNTIL(pair, pair->client.there && pair->server.there);
}

void pair_part(struct pair *pair)
{
    struct side *const sides[] = {&pair->client, &pair->server};
    for (int i = 0; i < 2; i++) {
        if (!sides[i]->closed)
            net_stream_close(&sides[i]->stream);
        PAIR_UNTIL(pair, sides[i]->closed);
        buffer_release(&sides[i]->heard);
        side_init(sides[i], pair);
    }
}

void pair_release(struct pair *pair)
{
    pair_part(pair);
    if (pair->listening)
        uv_close(&pair->listener.any, NULL);
    (void)uv_run(&pair->loop, UV_RUN_DEFAULT);
    assert_int_equal(uv_loop_close(&pair->loop), 0);
    net_loop_release(&pair->net);
    net_tls_close(pair->client_tls);
    net_tls_close(pair->server_tls);
    test_mem_check(&pair->mem);
    assert_int_equal(rmdir(pair->folder), 0); /* a socket goes with its listener */
}

int side_say(struct side *side, const char *text)
{
    char copy[64];
    size_t size = strlen(text);
    memcpy(copy, text, size);
    uv_buf_t halves[] = {uv_buf_init(copy, (unsigned)size / 2),
                         uv_buf_init(copy + size / 2, (unsigned)(size - size / 2))};
    return net_stream_write(&side->stream, halves, 2, true);
}

static bool has_heard(const struct side *side, const char *text)
{
    return bytes_equal(buffer_bytes(&side->heard), bytes_of(text, strlen(text)));
}

void pair_talk(struct pair *pair)
{
    assert_int_equal(side_say(&pair->client, "a question"), 0);
    PAIR_UNTIL(pair, has_heard(&pair->server, "a question"));
    assert_int_equal(side_say(&pair->server, "an answer"), 0);
    PAIR_UNTIL(pair, has_heard(&pair->client, "an answer"));
    net_stream_close(&pair->server.stream);
    PAIR_UNTIL(pair, pair->client.lost != 0);
    assert_int_equal(pair->client.lost, UV_EOF);
}
