/* The glue between nghttp2 and the calls: its callbacks, what a session may cost, and the two ways
 * that bytes go through it. */
#include "front/grpc/gateway.h"
#include "front/server/call.h"

#define CALLS_MAX 262144U
#define SUBJECT_MAX 1024
#define CERTIFIED_MAX 256 /* of a user in a certificate, and one more */
#define HEADER_BYTES_MAX 16384U
#define FIELDS_KEPT 256U /* a larger buffer for header fields is freed after each request */
#define STREAM_WINDOW (1024 * 1024)
#define CONNECTION_WINDOW (8 * 1024 * 1024)
/* Of the headers that we send there are three, two of which are worth remembering. */
#define DEFLATE_TABLE_SIZE 256U
/* Allowances: how many at once, and how many more each second. */
#define RESETS_BURST 10000U
#define RESETS_PER_SECOND 1000U
#define PINGS_PER_SECOND 10U
#define RESET_EARLY_NS SECOND /* a call that has waited longer may be cancelled freely */
#define ACKS_WAITING_MAX 1000U
#define SETTINGS_ENTRIES_MAX 32U

/* --- Abuse ------------------------------------------------------------------------------------*/

static uint32_t allowance_refill(uint32_t left, uint64_t ms, uint32_t rate, uint32_t most)
{
    uint64_t more = left + ms * rate / 1000;
    return more > most ? most : (uint32_t)more;
}

/* Takes one of an allowance; ends the session when nothing is left. */
static void session_charge(struct front_session *session, uint32_t *left)
{
    uint64_t now = uv_now(session->io->loop);
    if (now - session->bucket_ms >= 100) {
        uint64_t ms = now - session->bucket_ms;
        session->bucket_ms = now;
        session->resets = allowance_refill(session->resets, ms, RESETS_PER_SECOND, RESETS_BURST);
        session->pings = allowance_refill(session->pings, ms, PINGS_PER_SECOND, PINGS_BURST);
    }
    if (*left > 0) {
        --*left;
        return;
    }
    if (session->abused)
        return;
    static const char too_many[] = "too_many_pings"; /* gRPC clients look for it */
    bool pings = left == &session->pings;
    session->abused = true;
    io_count(session->io, NULL, CONNECTIONS_ABUSED, 1);
    limit_log_socket(session->socket, pings ? LIMIT_PINGS : LIMIT_RESETS, "");
    (void)nghttp2_submit_goaway(
        session->http2, NGHTTP2_FLAG_NONE, nghttp2_session_get_last_proc_stream_id(session->http2),
        NGHTTP2_ENHANCE_YOUR_CALM, (const uint8_t *)too_many, pings ? sizeof too_many - 1 : 0);
}

/* Clients routinely cancel calls that were answered (KeepAliveOnce, watches) or that timed out. The
 * harmful pattern is to start calls and cancel them before any response can be sent. */
static void on_reset(struct front_session *session, const struct stream *stream)
{
    if (stream != NULL && !stream->answered && uv_hrtime() - stream->began_ns < RESET_EARLY_NS)
        session_charge(session, &session->resets);
}

static void log_http2_error(struct front_session *session, const char *error)
{
    char line[160];
    struct text fields = text_of(line, sizeof line);
    describe_text(&fields, "error", bytes_text(error));
    limit_log_socket(session->socket, LIMIT_HTTP2, line);
}

/* --- Callbacks: what came in ------------------------------------------------------------------*/

static bool is_request(const nghttp2_frame *frame)
{
    return frame->hd.type == NGHTTP2_HEADERS && frame->headers.cat == NGHTTP2_HCAT_REQUEST;
}

static int on_begin_headers(nghttp2_session *http2, const nghttp2_frame *frame, void *user)
{
    struct front_session *session = user;
    if (!is_request(frame))
        return 0;
    if (atomic_load_explicit(&session->io->front->calls, memory_order_relaxed) >= CALLS_MAX)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    buffer_clear(&session->fields);
    struct stream *stream = stream_new(session, frame->hd.stream_id);
    (void)nghttp2_session_set_stream_user_data(http2, frame->hd.stream_id, stream);
    return 0;
}

static int on_header(nghttp2_session *http2, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags,
                     void *user)
{
    (void)flags;
    (void)user;
    struct stream *stream = nghttp2_session_get_stream_user_data(http2, frame->hd.stream_id);
    if (stream == NULL)
        return 0;
    /* 32 bytes a field, as HTTP/2 counts them; trailers count as well. */
    size_t cost = name_size + value_size + 32;
    if (cost > HEADER_BYTES_MAX - stream->header_bytes)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE;
    stream->header_bytes += (uint32_t)cost;
    if (is_request(frame))
        stream_header(stream, bytes_of(name, name_size), bytes_of(value, value_size));
    return 0;
}

static void on_alive(struct front_session *session)
{
    list_each (at, &session->pinged) {
        list_remove(at);
        io_tell(session->io, NEWS_ALIVE, container_of(at, struct call, stream.pinged), BYTES_EMPTY);
    }
}

static int on_frame(nghttp2_session *http2, const nghttp2_frame *frame, void *user)
{
    struct front_session *session = user;
    struct stream *stream = frame->hd.stream_id == 0
                                ? NULL
                                : nghttp2_session_get_stream_user_data(http2, frame->hd.stream_id);
    switch (frame->hd.type) {
    case NGHTTP2_HEADERS:
    case NGHTTP2_DATA:
        if (stream != NULL && is_request(frame))
            stream_begin(stream);
        if (session->fields.capacity > FIELDS_KEPT)
            buffer_release(&session->fields);
        if (stream != NULL && (frame->hd.flags & NGHTTP2_FLAG_END_STREAM))
            stream_half_close(stream);
        break;
    case NGHTTP2_SETTINGS:
        timer_clear(&session->io->timers, &session->socket->timer); /* the handshake is over */
        break;
    case NGHTTP2_RST_STREAM:
        on_reset(session, stream);
        break;
    case NGHTTP2_PING:
        if (!(frame->hd.flags & NGHTTP2_FLAG_ACK))
            session_charge(session, &session->pings);
        else
            on_alive(session);
        break;
    default:
        break;
    }
    return 0;
}

static int on_data(nghttp2_session *http2, uint8_t flags, int32_t id, const uint8_t *data,
                   size_t size, void *user)
{
    (void)flags;
    (void)user;
    struct stream *stream = nghttp2_session_get_stream_user_data(http2, id);
    (void)nghttp2_session_consume_connection(http2, size);
    if (stream != NULL)
        stream_data(stream, bytes_of(data, size));
    return 0;
}

static int on_stream_close(nghttp2_session *http2, int32_t id, uint32_t error, void *user)
{
    (void)error;
    (void)user;
    struct stream *stream = nghttp2_session_get_stream_user_data(http2, id);
    if (stream != NULL)
        stream_gone(stream);
    return 0;
}

/* --- Callbacks: what goes out -----------------------------------------------------------------*/

/* A whole DATA frame, straight from the stream's output. */
static int on_send_data(nghttp2_session *http2, nghttp2_frame *frame, const uint8_t *head,
                        size_t size, nghttp2_data_source *source, void *user)
{
    (void)http2;
    struct front_session *session = user;
    struct stream *stream = source->ptr;
    struct buffer *gather = &session->io->gather;
    if (gather->size >= FRONT_GATHER_SIZE)
        return NGHTTP2_ERR_WOULDBLOCK;
    ensure(frame->data.padlen == 0); /* nobody asks nghttp2 for any */
    buffer_append(gather, bytes_of(head, 9));
    buffer_append(gather, bytes_of(stream->output.data + stream->output_sent, size));
    stream_output_taken(stream, size);
    session->pings = PINGS_BURST; /* who is being answered may measure the way */
    return 0;
}

static int on_frame_sent(nghttp2_session *http2, const nghttp2_frame *frame, void *user)
{
    struct front_session *session = user;
    if (frame->hd.type == NGHTTP2_GOAWAY && frame->goaway.error_code != NGHTTP2_NO_ERROR &&
        !session->abused)
        log_http2_error(session, nghttp2_http2_strerror(frame->goaway.error_code));
    bool ends = (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    if (frame->hd.type != NGHTTP2_HEADERS && !(frame->hd.type == NGHTTP2_DATA && ends))
        return 0;
    struct stream *stream = nghttp2_session_get_stream_user_data(http2, frame->hd.stream_id);
    if (stream == NULL)
        return 0;
    /* Each answered call allows one more early reset, so the limit scales with useful work. */
    if (!stream->answered && session->resets < RESETS_BURST)
        session->resets++;
    stream->answered = true;
    if (!ends)
        return 0;
    stream->delivered = stream->code == GRPC_OK;
    /* An answer that is complete before the request is: tell the client to stop sending. Java's
     * HTTP client takes that for an error, so the rest of a JSON request is discarded instead. */
    if (!stream->half_closed && !stream->is_json)
        (void)nghttp2_submit_rst_stream(http2, NGHTTP2_FLAG_NONE, frame->hd.stream_id,
                                        NGHTTP2_NO_ERROR);
    return 0;
}

/* --- The session ------------------------------------------------------------------------------*/

enum status front_session_setup(struct front *front)
{
    if (nghttp2_session_callbacks_new(&front->callbacks) != 0 ||
        nghttp2_option_new(&front->options) != 0)
        return STATUS_NO_MEMORY;
    nghttp2_session_callbacks *callbacks = front->callbacks;
    nghttp2_session_callbacks_set_on_begin_headers_callback(callbacks, on_begin_headers);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_close);
    nghttp2_session_callbacks_set_send_data_callback(callbacks, on_send_data);
    nghttp2_session_callbacks_set_on_frame_send_callback(callbacks, on_frame_sent);
    nghttp2_option_set_no_auto_window_update(front->options, 1);
    nghttp2_option_set_no_closed_streams(front->options, 1);
    /* etcd's own client may send a whole URL as :authority, which nghttp2 would refuse as
     * malformed. Nothing here relies on headers being well formed: the few that count are read with
     * bounds. */
    nghttp2_option_set_no_http_messaging(front->options, 1);
    nghttp2_option_set_max_deflate_dynamic_table_size(front->options, DEFLATE_TABLE_SIZE);
    nghttp2_option_set_max_outbound_ack(front->options, ACKS_WAITING_MAX);
    nghttp2_option_set_max_settings(front->options, SETTINGS_ENTRIES_MAX);
    /* Resets are counted here, by session_charge; the library's own limit is lower (33 a second
     * after the first thousand), counts in whole seconds and ends a session as if by an error. */
#ifdef HAVE_NGHTTP2_RESET_LIMIT
    nghttp2_option_set_stream_reset_rate_limit(front->options, UINT32_MAX, UINT32_MAX);
#endif
    return STATUS_OK;
}

void front_session_teardown(struct front *front)
{
    nghttp2_session_callbacks_del(front->callbacks);
    nghttp2_option_del(front->options);
}

/* The name that the client has proved by its certificate; empty: none. */
static struct bytes certified_name(const struct front_socket *socket, bool whole)
{
    char room[SUBJECT_MAX];
    struct text name = text_of(room, whole ? SUBJECT_MAX : CERTIFIED_MAX);
    if (!(whole ? net_stream_subject : net_stream_name)(&socket->stream, &name))
        return BYTES_EMPTY;
    return bytes_of(memcpy(mem_alloc(socket->io->mem, name.size), room, name.size), name.size);
}

struct front_session *front_session_open_plain(struct front_socket *socket)
{
    struct front_session *session = mem_zero(socket->io->mem, sizeof *session);
    session->socket = socket;
    session->io = socket->io;
    if (socket->http == NULL) /* a page in a browser must not act by its certificate */
        session->certified = certified_name(socket, false);
    if (socket->protocol != NULL)
        session->subject = certified_name(socket, true);
    session->secure = socket->stream.secure != NULL;
    session->holds = 1;
    buffer_init(&session->fields, socket->io->mem, (size_t)2 * HEADER_BYTES_MAX);
    list_init(&session->streams);
    list_init(&session->pinged);
    list_init(&session->crowded);
    struct text remote = text_of(session->remote, sizeof session->remote);
    session->remote_port = net_stream_peer(&socket->stream, &remote);
    return session;
}

struct front_session *front_session_open(struct front_socket *socket)
{
    struct io_thread *io = socket->io;
    const struct front *front = io->front;
    struct front_session *session = front_session_open_plain(socket);
    session->resets = RESETS_BURST;
    session->pings = PINGS_BURST;
    session->bucket_ms = uv_now(io->loop);
    nghttp2_mem memory = session_memory_open(&session->memory, io->mem);
    int failed = nghttp2_session_server_new3(&session->http2, front->callbacks, session,
                                             front->options, &memory);
    session->memory.opening = false;
    ensure(failed == 0); /* only for want of memory, which our allocator does not report */
    nghttp2_settings_entry settings[] = {
        {NGHTTP2_SETTINGS_MAX_CONCURRENT_STREAMS, front->config.streams_max},
        {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, STREAM_WINDOW},
        {NGHTTP2_SETTINGS_MAX_HEADER_LIST_SIZE, HEADER_BYTES_MAX},
    };
    (void)nghttp2_submit_settings(session->http2, NGHTTP2_FLAG_NONE, settings, COUNT_OF(settings));
    (void)nghttp2_session_set_local_window_size(session->http2, NGHTTP2_FLAG_NONE, 0,
                                                CONNECTION_WINDOW);
    return session;
}

void front_session_close(struct front_session *session)
{
    list_each (at, &session->streams) {
        stream_gone(container_of(at, struct stream, link));
    }
    if (session->http2 != NULL) {
        nghttp2_session_del(session->http2);
        session->http2 = NULL;
        session_memory_close(&session->memory);
    }
    buffer_release(&session->fields);
    front_session_let_go(session);
}

void front_session_let_go(struct front_session *session)
{
    ensure(session->holds > 0);
    if (--session->holds > 0)
        return;
    mem_free(session->io->mem, (void *)(uintptr_t)session->certified.data, session->certified.size);
    mem_free(session->io->mem, (void *)(uintptr_t)session->subject.data, session->subject.size);
    mem_free(session->io->mem, session, sizeof *session);
}

bool front_session_receive(struct front_session *session, struct bytes bytes)
{
    ssize_t taken = nghttp2_session_mem_recv(session->http2, bytes.data, bytes.size);
    if (taken < 0)
        log_http2_error(session, nghttp2_strerror((int)taken));
    return taken >= 0 && (size_t)taken == bytes.size && !session->abused;
}

bool front_session_produce(struct front_session *session)
{
    struct buffer *gather = &session->io->gather;
    while (gather->size < FRONT_GATHER_SIZE) {
        const uint8_t *data;
        ssize_t size = nghttp2_session_mem_send(session->http2, &data);
        if (size < 0)
            return false;
        if (size == 0)
            break;
        buffer_append(gather, bytes_of(data, (size_t)size));
    }
    return true;
}

void front_session_ping(struct front_session *session, struct stream *stream)
{
    bool first = list_empty(&session->pinged);
    list_move(&session->pinged, &stream->pinged);
    if (session->http2 == NULL) {
        on_alive(session);
    } else if (first) {
        (void)nghttp2_submit_ping(session->http2, NGHTTP2_FLAG_NONE, NULL);
        front_socket_touch(session->socket);
    }
}

void front_session_stop(struct front_session *session)
{
    (void)nghttp2_submit_goaway(session->http2, NGHTTP2_FLAG_NONE,
                                nghttp2_session_get_last_proc_stream_id(session->http2),
                                NGHTTP2_NO_ERROR, NULL, 0);
    list_each (at, &session->streams) {
        struct stream *stream = container_of(at, struct stream, link);
        if (stream->method == NULL || method_lasts(stream->method))
            stream_fail(stream, failure_stopped);
    }
}

bool front_session_done(const struct front_session *session)
{
    if (nghttp2_session_want_write(session->http2) != 0)
        return false;
    return session->socket->ending || nghttp2_session_want_read(session->http2) == 0;
}
