/* A polled client connection, plain or in TLS, for the Redis, ZooKeeper and other protocols that
 * commands speak. Tries each address of a host name until one connects. */
#include "session/dial.h"

#include <errno.h>
#include <unistd.h>

#define KEEPALIVE_S 10

static struct dial *dial_of(struct net_stream *stream)
{
    return container_of(stream, struct dial, stream);
}

void dial_give_up(struct dial *dial, const char *why)
{
    if (dial->why[0] == '\0')
        snprintf(dial->why, sizeof dial->why, "%s", why);
}

static uv_buf_t on_buffer(struct net_stream *stream)
{
    struct session_host *host = container_of(stream->net, struct session_host, net);
    return uv_buf_init((char *)host->grpc->read_buffer, sizeof host->grpc->read_buffer);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct dial *dial = dial_of(stream);
    dial->heard_ns = uv_hrtime();
    buffer_append(&dial->input, bytes);
    if (dial->input.failed)
        dial_give_up(dial, "the response is too large");
}

static void on_writable(struct net_stream *stream)
{
    dial_of(stream)->connected = true;
    net_stream_tune(stream, KEEPALIVE_S);
    (void)net_stream_read(stream, true);
}

static void on_lost(struct net_stream *stream, int error)
{
    struct dial *dial = dial_of(stream);
    if (dial->connected || dial->tried == dial->count) {
        dial_give_up(dial, net_loop_why(stream->net, error));
    } else if (!dial->redialling) {
        dial->redialling = true;
        net_stream_close(stream);
    }
}

static void on_closed(struct net_stream *stream);

static void dial_next(struct dial *dial)
{
    static const struct net_events events = {on_buffer,   on_read, on_writable,
                                             on_writable, on_lost, .closed = on_closed};
    dial->stream = (struct net_stream){0};
    dial->open = true;
    dial->redialling = false;
    int error = net_stream_connect(&dial->stream, &dial->host->net, &dial->named,
                                   &dial->found[dial->tried++], dial->tls, &events);
    if (error != 0 && dial->tried < dial->count)
        on_lost(&dial->stream, error);
    else if (error != 0)
        dial_give_up(dial, uv_strerror(error));
}

static void on_closed(struct net_stream *stream)
{
    struct dial *dial = dial_of(stream);
    dial->open = false;
    if (dial->redialling)
        dial_next(dial);
}

static void on_lookup_closed(uv_handle_t *handle)
{
    struct dial *dial = container_of((uv_poll_t *)handle, struct dial, resolved);
    close(dial->lookup);
    dial->looking_up = false;
}

static void on_resolved(uv_poll_t *handle, int status, int events)
{
    struct dial *dial = container_of(handle, struct dial, resolved);
    struct grpc_addresses found;
    (void)events;
    if (!grpc_lookup_read(dial->lookup, &found) && status == 0)
        return;
    uv_close((uv_handle_t *)handle, on_lookup_closed);
    dial->heard_ns = uv_hrtime();
    for (; dial->count < found.count; dial->count++)
        memcpy(&dial->found[dial->count], &found.of[dial->count], sizeof *found.of);
    if (dial->count > 0)
        dial_next(dial);
    else
        dial_give_up(dial, uv_strerror(UV_EAI_NONAME));
}

void dial_open(struct dial *dial, struct session_host *host, const struct net_address *address,
               struct net_tls *tls)
{
    *dial = (struct dial){.host = host, .tls = tls, .named = *address};
    buffer_init(&dial->input, session_mem(), INT32_MAX);
    if (net_address_numeric(address, dial->found)) {
        dial->count = 1;
        dial_next(dial);
        return;
    }
    dial->lookup = net_lookup_start(address);
    dial->looking_up = dial->lookup >= 0;
    if (!dial->looking_up)
        dial_give_up(dial, uv_strerror(uv_translate_sys_error(errno)));
    else if (uv_poll_init(&host->loop, &dial->resolved, dial->lookup) != 0 ||
             uv_poll_start(&dial->resolved, UV_READABLE, on_resolved) != 0)
        panic("cannot wait for a name lookup");
}

void dial_send(struct dial *dial, struct buffer *output)
{
    if (output->size == 0 || !dial->connected || dial->stream.writing)
        return;
    uv_buf_t all = uv_buf_init((char *)output->data, (unsigned)output->size);
    int error = net_stream_write(&dial->stream, &all, 1, true);
    if (error < 0)
        on_lost(&dial->stream, error);
    buffer_clear(output);
}

void dial_close(struct dial *dial)
{
    if (dial->open && !dial->redialling)
        net_stream_close(&dial->stream);
    dial->redialling = false;
    if (dial->looking_up && !uv_is_closing((uv_handle_t *)&dial->resolved))
        uv_close((uv_handle_t *)&dial->resolved, on_lookup_closed);
    while (dial->open || dial->looking_up)
        uv_run(&dial->host->loop, UV_RUN_NOWAIT);
    buffer_release(&dial->input);
}
