/* gRPC connection: one connection at a time, its HTTP/2 session, and the way to the next.
 *
 *     CONNECTING --it speaks--> READY --failure--> CLOSING --> CONNECTING (the next endpoint)
 *          \------failure or dial timeout----------^     \--> WAITING (all failed lately) --^
 *
 * The kernel of a frozen server still accepts connections. So until the server has answered the
 * preface of HTTP/2, calls are held back: they can then go to the next endpoint, writes included.
 *
 * The invariant: a session exists exactly in CONNECTING and READY, and it is never deleted while
 * nghttp2 is on the stack (in_session): a failure noticed there is carried out afterwards. */
#include "cli/grpc_internal.h"

#include "base/panic.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define OUT_CAPACITY (64 * 1024)
#define FRAME_MAX (16 * 1024 + 64) /* what nghttp2 hands out at once, at most */
#define WINDOW_STREAM (4 << 20)
#define WINDOW_CONNECTION (16 << 20)
#define KEEPALIVE_IDLE_MS 10000 /* silence, with calls open, after which a ping goes out */
#define KEEPALIVE_WAIT_MS 5000
#define DIAL_TIMEOUT_MS 2000
#define DIAL_DOUBLINGS_MAX 4
#define BACKOFF_MIN_MS 50
#define BACKOFF_MAX_MS 1000

static void connection_dial(struct grpc_connection *connection);

static int on_frame_recv(nghttp2_session *session, const nghttp2_frame *frame, void *user)
{
    struct grpc_connection *connection = user;
    if ((frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
        (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0)
        call_on_last_frame(session, frame->hd.stream_id);
    if (frame->hd.type == NGHTTP2_PING && (frame->hd.flags & NGHTTP2_FLAG_ACK) != 0)
        connection->ping_ms = 0;
    if (frame->hd.type == NGHTTP2_GOAWAY)
        connection_fail(connection, "the server closed the connection");
    return 0;
}

static void session_open(struct grpc_connection *connection)
{
    static nghttp2_session_callbacks *callbacks;
    if (callbacks == NULL) {
        if (nghttp2_session_callbacks_new(&callbacks) != 0)
            panic("out of memory");
        nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame_recv);
        call_set_callbacks(callbacks);
    }
    nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_ENABLE_PUSH, 0},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, WINDOW_STREAM},
    };
    if (nghttp2_session_client_new(&connection->session, callbacks, connection) != 0)
        panic("out of memory");
    nghttp2_submit_settings(connection->session, NGHTTP2_FLAG_NONE, settings,
                            sizeof settings / sizeof settings[0]);
    nghttp2_session_set_local_window_size(connection->session, NGHTTP2_FLAG_NONE, 0,
                                          WINDOW_CONNECTION);
}

void connection_touch(struct grpc_connection *connection)
{
    if (list_empty(&connection->dirty))
        list_push(&connection->client->dirty, &connection->dirty);
}

static struct grpc_connection *connection_of(struct net_stream *stream)
{
    return container_of(stream, struct grpc_connection, stream);
}

static void on_written(struct net_stream *stream)
{
    struct grpc_connection *connection = connection_of(stream);
    connection->out_size = 0;
    connection_flush(connection);
}

/* Takes frames from the session until the buffer is full; returns false if the session broke. */
static bool fill_out(struct grpc_connection *connection)
{
    connection->in_session = true;
    ssize_t size = 0;
    while (connection->out_size + FRAME_MAX <= OUT_CAPACITY) {
        const uint8_t *data;
        size = nghttp2_session_mem_send(connection->session, &data);
        if (size <= 0)
            break;
        ensure(connection->out_size + (size_t)size <= OUT_CAPACITY);
        memcpy(connection->out + connection->out_size, data, (size_t)size);
        connection->out_size += (size_t)size;
    }
    connection->in_session = false;
    return size >= 0;
}

static void write_out(struct grpc_connection *connection)
{
    uv_buf_t buffer = uv_buf_init((char *)connection->out, (unsigned)connection->out_size);
    int waits = net_stream_write(&connection->stream, &buffer, 1, false);
    if (waits < 0)
        connection_fail(connection, net_loop_why(connection->stream.net, waits));
    else if (waits == 0)
        connection->out_size = 0;
}

void connection_flush(struct grpc_connection *connection)
{
    while (connection->state == GRPC_READY && !connection->stream.writing) {
        if (!fill_out(connection)) {
            connection_fail(connection, "HTTP/2 error while sending");
            return;
        }
        if (connection->failing) {
            connection_fail(connection, connection->error);
            return;
        }
        if (connection->out_size == 0)
            return;
        write_out(connection);
    }
}

static uv_buf_t on_room(struct net_stream *stream)
{
    struct grpc_client *client = connection_of(stream)->client;
    return uv_buf_init((char *)client->read_buffer, sizeof client->read_buffer);
}

static void on_lost(struct net_stream *stream, int error)
{
    connection_fail(connection_of(stream), error == UV_EOF ? "the server closed the connection"
                                                           : net_loop_why(stream->net, error));
}

static void connection_ready(struct grpc_connection *connection)
{
    connection->state = GRPC_READY;
    connection->failures = 0;
    connection->refusals = 0;
    connection_touch(connection);
    if (connection->on_state != NULL)
        connection->on_state(connection);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct grpc_connection *connection = connection_of(stream);
    connection->read_ms = uv_now(&connection->client->loop);
    connection->in_session = true;
    ssize_t taken = nghttp2_session_mem_recv(connection->session, bytes.data, bytes.size);
    connection->in_session = false;
    if (taken < 0)
        connection_fail(connection, "the server does not speak HTTP/2");
    else if (connection->failing)
        connection_fail(connection, connection->error);
    else if (connection->state == GRPC_CONNECTING)
        connection_ready(connection);
    else
        connection_touch(connection);
}

static void on_connected(struct net_stream *stream)
{
    struct grpc_connection *connection = connection_of(stream);
    net_stream_tune(stream, KEEPALIVE_IDLE_MS / 1000);
    (void)net_stream_read(stream, true);
    write_out(connection);
}

static void on_closed(struct net_stream *stream)
{
    struct grpc_connection *connection = connection_of(stream);
    connection->stream_open = false;
    if (connection->state == GRPC_CLOSED)
        return;
    connection->endpoint = (connection->endpoint + 1) % connection->endpoints_count;
    if (connection->failures < connection->endpoints_count) {
        connection_dial(connection);
        return;
    }
    uint64_t rounds = connection->failures / connection->endpoints_count;
    uint64_t wait = rounds < 6 ? (uint64_t)BACKOFF_MIN_MS << (rounds - 1) : BACKOFF_MAX_MS;
    connection->retry_ms =
        uv_now(&connection->client->loop) + (wait < BACKOFF_MAX_MS ? wait : BACKOFF_MAX_MS);
    connection->state = GRPC_WAITING;
}

static const struct net_events events = {.room = on_room,
                                         .read = on_read,
                                         .connected = on_connected,
                                         .written = on_written,
                                         .lost = on_lost,
                                         .closed = on_closed};

static void connection_dial(struct grpc_connection *connection)
{
    struct grpc_client *client = connection->client;
    const struct grpc_endpoint *endpoint = &connection->endpoints[connection->endpoint];
    uint64_t timeout =
        connection->dial_timeout_ms != 0 ? connection->dial_timeout_ms : DIAL_TIMEOUT_MS;
    uint64_t rounds = connection->failures / connection->endpoints_count;
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    bool known = net_address_resolve(&endpoint->url, found, &count) == 0;
    struct net_tls *tls = endpoint->url.tls ? client_tls(client) : NULL;
    timeout <<= rounds < DIAL_DOUBLINGS_MAX ? rounds : DIAL_DOUBLINGS_MAX;
    connection->state = GRPC_CONNECTING;
    connection->failing = false;
    connection->ping_ms = 0;
    connection->out_size = 0;
    uv_update_time(&client->loop);
    connection->dial_deadline_ms = uv_now(&client->loop) + timeout;
    session_open(connection);
    if (!fill_out(connection)) /* the preface, before there is any call */
        panic("out of memory");
    if (!known || (endpoint->url.tls && tls == NULL)) {
        connection_fail(connection, known ? client->tls_problem : "its name is not known");
        return;
    }
    connection->stream_open = true;
    int error = net_stream_connect(&connection->stream, &client->net, &endpoint->url, &found[0],
                                   tls, &events);
    if (error != 0)
        connection_fail(connection, uv_strerror(error));
}

static void session_close(struct grpc_connection *connection)
{
    nghttp2_session_del(connection->session);
    connection->session = NULL;
    list_remove(&connection->dirty);
    if (connection->stream_open)
        net_stream_close(&connection->stream);
}

void connection_fail(struct grpc_connection *connection, const char *why)
{
    if (connection->state != GRPC_CONNECTING && connection->state != GRPC_READY)
        return;
    if (why != connection->error) {
        struct text error = text_of(connection->error, sizeof connection->error);
        text_add(&error, connection->endpoints[connection->endpoint].text);
        text_add(&error, ": ");
        text_add(&error, why);
    }
    if (connection->in_session) {
        connection->failing = true;
        return;
    }
    bool was_ready = connection->state == GRPC_READY;
    connection->state = GRPC_CLOSING;
    connection->failures++;
    connection->refusals += !was_ready;
    session_close(connection);
    /* Calls begun from on_end are refused by now, so the list only shrinks. */
    while (!list_empty(&connection->calls)) {
        struct grpc_call *call = container_of(connection->calls.next, struct grpc_call, link);
        call_end_with(call, GRPC_UNAVAILABLE, connection->error);
    }
    if (was_ready && connection->on_state != NULL)
        connection->on_state(connection);
}

void connection_tick(struct grpc_connection *connection, uint64_t now_ms)
{
    if (connection->state == GRPC_CONNECTING && now_ms >= connection->dial_deadline_ms) {
        connection_fail(connection, connection->stream.answered ? "it does not answer"
                                                                : "connecting timed out");
        connection->refusals = 0;
    } else if (connection->state == GRPC_CLOSING && !connection->stream_open) {
        on_closed(&connection->stream); /* it failed before there was a socket */
    } else if (connection->state == GRPC_WAITING && now_ms >= connection->retry_ms) {
        connection_dial(connection);
    } else if (connection->state == GRPC_READY && !list_empty(&connection->calls)) {
        if (connection->ping_ms != 0 && now_ms - connection->ping_ms > KEEPALIVE_WAIT_MS) {
            connection_fail(connection, "the server does not answer");
        } else if (connection->ping_ms == 0 && now_ms - connection->read_ms > KEEPALIVE_IDLE_MS) {
            connection->ping_ms = now_ms;
            nghttp2_submit_ping(connection->session, NGHTTP2_FLAG_NONE, NULL);
            connection_touch(connection);
        }
    }
}

void grpc_connection_open(struct grpc_connection *connection, struct grpc_client *client)
{
    ensure(connection->endpoints_count > 0);
    connection->client = client;
    connection->out = malloc(OUT_CAPACITY);
    if (connection->out == NULL)
        panic("out of memory");
    list_init(&connection->calls);
    list_init(&connection->dirty);
    list_init(&connection->link);
    list_push(&client->connections, &connection->link);
    connection_dial(connection);
}

void grpc_connection_rotate(struct grpc_connection *connection, const char *why)
{
    connection_fail(connection, why);
}

void grpc_connection_hurry(struct grpc_connection *connection)
{
    if (connection->state != GRPC_WAITING)
        return;
    connection->failures = 0;
    connection_dial(connection);
}

void grpc_connection_close(struct grpc_connection *connection)
{
    ensure(!connection->in_session);
    if (connection->state == GRPC_CLOSED)
        return;
    while (!list_empty(&connection->calls))
        call_detach(container_of(connection->calls.next, struct grpc_call, link));
    bool has_session = connection->session != NULL;
    connection->state = GRPC_CLOSED;
    if (has_session)
        session_close(connection);
    list_remove(&connection->link);
    free(connection->out);
    connection->out = NULL;
}
