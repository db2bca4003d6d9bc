#include "cli/import/client.h"

#include <stdio.h>

#define INPUT_MAX ((size_t)1 << 30)
#define SESSION_MS 40000

static struct source *source_of(struct net_stream *stream)
{
    return container_of(stream, struct source, stream);
}

static void fail(struct source *source, const char *why)
{
    if (source->why[0] == '\0')
        snprintf(source->why, sizeof source->why, "%s", why);
}

static uv_buf_t on_room(struct net_stream *stream)
{
    struct cli_host *host = source_of(stream)->host;
    return uv_buf_init((char *)host->grpc->read_buffer, sizeof host->grpc->read_buffer);
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    buffer_append(&source_of(stream)->input, bytes);
}

static void on_writable(struct net_stream *stream)
{
    source_of(stream)->connected = true;
    net_stream_tune(stream, SESSION_MS / 1000);
    (void)net_stream_read(stream, true);
}

static void on_lost(struct net_stream *stream, int error)
{
    fail(source_of(stream), net_loop_why(stream->net, error));
}

static void on_closed(struct net_stream *stream)
{
    source_of(stream)->open = false;
}

static void send_output(struct source *source)
{
    uv_buf_t all = uv_buf_init((char *)source->output.data, (unsigned)source->output.size);
    if (all.len == 0 || !source->connected || source->stream.writing)
        return;
    int error = net_stream_write(&source->stream, &all, 1, true);
    if (error < 0)
        on_lost(&source->stream, error);
    buffer_clear(&source->output);
}

/* Empty after a failure. */
static struct reader next_packet(struct source *source)
{
    uv_loop_t *loop = &source->host->loop;
    uv_update_time(loop);
    for (uint64_t heard_ms = uv_now(loop); source->why[0] == '\0';) {
        struct reader r = reader_of(bytes_from(buffer_bytes(&source->input), source->taken));
        struct bytes packet = jute_read_bytes(&r, NULL);
        send_output(source);
        if (!r.failed) {
            source->taken += sizeof(int32_t) + packet.size;
            return reader_of(arena_copy(&source->answers, packet));
        }
        if (source->taken > 0)
            buffer_consume(&source->input, source->taken);
        source->taken = 0;
        size_t had = source->input.size;
        uv_run(loop, UV_RUN_ONCE);
        if (source->input.failed)
            fail(source, "its answers are too large");
        else if (source->input.size > had)
            heard_ms = uv_now(loop);
        else if (uv_now(loop) - heard_ms > source->timeout_ms)
            fail(source, "no answer within --timeout");
    }
    return reader_of(BYTES_EMPTY);
}

int32_t source_answer(struct source *source, struct reader *ret_body)
{
    for (;;) {
        *ret_body = next_packet(source);
        int32_t xid = jute_read_int(ret_body);
        uint64_t zxid = jute_read_long(ret_body);
        int32_t error = jute_read_int(ret_body);
        if (ret_body->failed)
            fail(source, "it does not answer as ZooKeeper does");
        if ((int64_t)zxid > (int64_t)source->zxid)
            source->zxid = zxid;
        if (xid != JUTE_XID_EVENT)
            return error;
        (void)jute_read_long(ret_body); /* type and state */
        source->on_event(source, jute_read_bytes(ret_body, NULL));
    }
}

static void begin_request(struct source *source, enum jute_opcode opcode, size_t body_size)
{
    source->xid = source->xid % INT32_MAX + 1;
    jute_int(&source->output, (int32_t)(2 * sizeof(int32_t) + body_size));
    jute_int(&source->output, opcode == JUTE_AUTH ? JUTE_XID_AUTH : source->xid);
    jute_int(&source->output, opcode);
}

void source_ask(struct source *source, enum jute_opcode opcode, struct bytes path, bool watch)
{
    bool can_watch = opcode != JUTE_GET_ACL && opcode != JUTE_SYNC;
    begin_request(source, opcode, sizeof(int32_t) + path.size + can_watch);
    jute_bytes(&source->output, path);
    if (can_watch)
        buffer_u8(&source->output, watch);
}

static void open_session(struct source *source)
{
    static const uint8_t no_password[ZNODE_PASSWORD_SIZE];
    struct bytes scheme = bytes_text("digest");
    struct buffer *out = &source->output;
    jute_int(out, 3 * sizeof(int32_t) + 2 * sizeof(uint64_t) + sizeof no_password + 1);
    jute_int(out, 0); /* the protocol's version */
    jute_long(out, source->zxid);
    jute_int(out, SESSION_MS);
    jute_long(out, 0);
    jute_bytes(out, bytes_of(no_password, sizeof no_password));
    buffer_u8(out, false); /* read-only */
    struct reader answer = next_packet(source);
    for (size_t i = 0; i < source->digests_count; i++) {
        struct bytes secret = bytes_text(source->digests[i]);
        begin_request(source, JUTE_AUTH, 3 * sizeof(int32_t) + scheme.size + secret.size);
        jute_int(out, 0);
        jute_bytes(out, scheme);
        jute_bytes(out, secret);
        if (source_answer(source, &answer) != ZNODE_OK)
            fail(source, "it refuses --digest");
    }
}

void source_connect(struct source *source)
{
    static const struct net_events events = {on_room,     on_read, on_writable,
                                             on_writable, on_lost, on_closed};
    struct sockaddr_storage found[NET_ADDRESSES_MAX];
    uint32_t count;
    source->why[0] = '\0';
    source->connected = false;
    source->taken = 0;
    buffer_init(&source->input, cli_mem(), INPUT_MAX);
    buffer_init(&source->output, cli_mem(), INPUT_MAX);
    int error = net_address_resolve(&source->address, found, &count);
    source->open = error == 0;
    if (error == 0)
        error = net_stream_connect(&source->stream, &source->host->net, &source->address, &found[0],
                                   source->tls, &events);
    if (error != 0)
        fail(source, uv_strerror(error));
    open_session(source);
}

void source_close(struct source *source)
{
    struct reader answer;
    begin_request(source, JUTE_CLOSE_SESSION, 0);
    (void)source_answer(source, &answer);
    if (source->open)
        net_stream_close(&source->stream);
    while (source->open)
        uv_run(&source->host->loop, UV_RUN_ONCE);
    buffer_release(&source->input);
    buffer_release(&source->output);
}
