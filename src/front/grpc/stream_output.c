/* Streams: messages out, and the end with its code. */
#include "front/grpc/gateway.h"
#include "front/server/call.h"

#define FIELD(name_, value_, size_)                                                                \
    ((nghttp2_nv){(uint8_t *)(uintptr_t)(name_), (uint8_t *)(uintptr_t)(value_),                   \
                  sizeof(name_) - 1, (size_), NGHTTP2_NV_FLAG_NO_COPY_NAME})

#define PAGE_FIELDS_MAX 8

static const char type[] = "application/grpc";
#define AGE_FIELD "synod-state-age-ms"

static size_t output_waiting(const struct stream *stream)
{
    return stream->output.size - stream->output_sent;
}

/* So much less waits: the client took it, or never will. */
static void output_less(struct stream *stream, size_t size)
{
    atomic_fetch_sub_explicit(&stream->session->output_bytes, size, memory_order_relaxed);
    atomic_fetch_sub_explicit(&stream->waiting, size, memory_order_relaxed);
}

/* --- What nghttp2 asks for --------------------------------------------------------------------*/

/* The end of a call. If nothing was sent before, headers and status travel together. */
static void submit_status(struct stream *stream)
{
    char status[4];
    char message[1024];
    struct text code = text_of(status, sizeof status);
    text_u64(&code, stream->code);
    nghttp2_nv fields[5] = {FIELD(":status", "200", 3),
                            FIELD("content-type", type, sizeof type - 1),
                            FIELD("grpc-status", status, code.size)};
    size_t count = 3;
    if (stream->responding && stream->age[0] != '\0') {
        fields[count] = FIELD(AGE_FIELD, stream->age, strlen(stream->age));
        fields[count++].flags |= NGHTTP2_NV_FLAG_NO_INDEX; /* the next one is another */
    }
    if (stream->text != NULL)
        fields[count++] = FIELD("grpc-message", message,
                                percent_encode(stream_text(stream), message, sizeof message));
    if (!stream->responding && stream->code == GRPC_UNIMPLEMENTED)
        fields[count++] = FIELD("grpc-accept-encoding", "identity,gzip", strlen("identity,gzip"));
    if (stream->responding)
        (void)nghttp2_submit_trailer(stream->session->http2, stream->id, fields + 2, count - 2);
    else
        (void)nghttp2_submit_response(stream->session->http2, stream->id, fields, count, NULL);
    stream->responding = true;
}

static ssize_t read_output(nghttp2_session *http2, int32_t id, uint8_t *into, size_t size_max,
                           uint32_t *flags, nghttp2_data_source *source, void *user)
{
    (void)http2;
    (void)id;
    (void)into;
    (void)user;
    struct stream *stream = source->ptr;
    size_t waiting = output_waiting(stream);
    if (waiting == 0 && !stream->finished) {
        stream->paused = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t size = waiting < size_max ? waiting : size_max;
    if (size > 0)
        *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (size == waiting && stream->finished) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        if (stream->method == &page_method)
            return (ssize_t)size;
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_status(stream);
    }
    return (ssize_t)size;
}

void stream_output_taken(struct stream *stream, size_t size)
{
    stream->output_sent += size;
    output_less(stream, size);
    if (output_waiting(stream) > 0)
        return;
    stream->output_sent = 0;
    buffer_release(&stream->output); /* streams wait by the thousand, with nothing to say */
    if (!stream->finished)
        stream_tell(stream, NEWS_DRAINED, BYTES_EMPTY);
}

/* --- What the core orders ---------------------------------------------------------------------*/

uint8_t *stream_extend(struct stream *stream, size_t size)
{
    struct buffer *output = &stream->output;
    if (stream->output_sent > output->size / 2 || size > output->limit - output->size) {
        buffer_consume(output, stream->output_sent);
        stream->output_sent = 0;
    }
    return buffer_extend(output, size);
}

/* A page begins with its head as in HTTP/1.1; here that becomes fields. Returns how many. */
static size_t take_head(struct stream *stream, nghttp2_nv fields[PAGE_FIELDS_MAX])
{
    uint8_t *at = stream->output.data;
    const uint8_t *end = memmem(at, stream->output.size, "\r\n\r\n", 4);
    ensure(end != NULL); /* it was written whole */
    size_t count = 0;
    fields[count++] = FIELD(":status", at + sizeof "HTTP/1.1", 3);
    while (count < PAGE_FIELDS_MAX && (at = memchr(at, '\n', (size_t)(end - at))) != NULL) {
        uint8_t *name = ++at;
        for (; *at != ':'; at++)
            *at |= 0x20; /* small letters; a hyphen stays one */
        uint8_t *value = at + 2;
        const uint8_t *line = memchr(value, '\r', (size_t)(end + 1 - value));
        fields[count++] = (nghttp2_nv){name, value, (size_t)(at - name), (size_t)(line - value), 0};
    }
    stream->output_sent = (size_t)(end + 4 - stream->output.data);
    output_less(stream, stream->output_sent);
    return count;
}

void stream_push(struct stream *stream)
{
    nghttp2_session *http2 = stream->session->http2;
    front_socket_touch(stream->session->socket);
    if (http2 == NULL)
        return;
    if (stream->is_json) {
        stream_wake(stream);
    } else if (!stream->responding && stream->code != GRPC_OK && stream->output.size == 0) {
        submit_status(stream);
    } else if (!stream->responding) {
        nghttp2_nv fields[PAGE_FIELDS_MAX] = {FIELD(":status", "200", 3),
                                              FIELD("content-type", type, sizeof type - 1)};
        size_t count = stream->method == &page_method ? take_head(stream, fields) : 2;
        nghttp2_data_provider provider = {.source = {.ptr = stream}, .read_callback = read_output};
        stream->responding = true;
        (void)nghttp2_submit_response(http2, stream->id, fields, count, &provider);
    } else if (stream->paused) {
        stream->paused = false;
        (void)nghttp2_session_resume_data(http2, stream->id);
    }
}

void stream_output_drop(struct stream *stream)
{
    output_less(stream, output_waiting(stream));
    buffer_release(&stream->output);
    stream->output_sent = 0;
}

void stream_count_end(struct stream *stream, enum grpc_code code)
{
    struct io_thread *io = stream->session->io;
    uint64_t took = uv_hrtime() - stream->began_ns;
    unsigned bucket = 0;
    while (bucket + 1 < HISTOGRAM_BUCKETS && took >= (uint64_t)SHORT_FIRST_NS << bucket)
        bucket++;
    io_count(io, stream->method, METHOD_HANDLED + (unsigned)code, 1);
    io_count(io, stream->method, METHOD_TOOK + bucket, 1);
    io_count(io, stream->method, METHOD_TOOK_NS, took);
}

void stream_finish(struct stream *stream, enum grpc_code code, struct bytes text)
{
    if (stream->finished)
        return;
    stream->finished = true;
    stream->code = code;
    stream_count_end(stream, code);
    timer_clear(&stream->session->io->timers, &stream->deadline);
    if (text.size > 0) {
        stream->text = blob_new(stream->session->io->mem, text.size + 1);
        memcpy(stream->text->data, text.data, text.size);
        stream->text->data[text.size] = '\0';
    }
    stream_push(stream);
}

static void stream_output(struct stream *stream, struct bytes bytes)
{
    if (stream->gone)
        return; /* the core knows that nobody will take it, and counts it no more */
    if (stream->finished) {
        output_less(stream, bytes.size);
        return;
    }
    uint8_t *at = stream_extend(stream, bytes.size);
    ensure(at != NULL); /* the core asked whether there is room */
    memcpy(at, bytes.data, bytes.size);
    stream_push(stream);
}

void stream_obey(struct stream *stream, const struct mail *order, struct bytes bytes)
{
    switch ((enum order)order->kind) {
    case ORDER_OUTPUT:
        stream_output(stream, bytes);
        break;
    case ORDER_AGE:
        ensure(bytes.size < sizeof stream->age);
        (void)bytes_to_string(bytes, stream->age, sizeof stream->age);
        break;
    case ORDER_FINISH:
        stream_finish(stream, (enum grpc_code)order->code, bytes);
        break;
    case ORDER_NEXT:
        stream_next(stream);
        break;
    case ORDER_PING:
        if (!stream->finished)
            front_session_ping(stream->session, stream);
        break;
    case ORDER_RELEASED:
        stream_release(stream);
        break;
    default:
        panic("an order about a call that is none");
    }
}
