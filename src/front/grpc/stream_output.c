/* The output side of an HTTP/2 stream, on the I/O thread: submits response headers, data and gRPC's
 * trailers to nghttp2. */
#include "front/grpc/http2.h"

#define FIELD(name_, value_, size_)                                                                \
    ((nghttp2_nv){(uint8_t *)(uintptr_t)(name_), (uint8_t *)(uintptr_t)(value_),                   \
                  sizeof(name_) - 1, (size_), NGHTTP2_NV_FLAG_NO_COPY_NAME})

static const char type[] = "application/grpc";

/* Ends a gRPC call. If nothing was sent before, the headers and the status share one frame. */
static void submit_status(struct rpc *rpc)
{
    const struct stream *stream = &rpc->call.stream;
    char status[4];
    char message[1024];
    struct text code = text_of(status, sizeof status);
    text_u64(&code, stream->code);
    nghttp2_nv fields[5] = {FIELD(":status", "200", 3),
                            FIELD("content-type", type, sizeof type - 1),
                            FIELD("grpc-status", status, code.size)};
    size_t count = 3;
    if (rpc->responding && rpc->age[0] != '\0') {
        fields[count] = FIELD(GRPC_AGE_FIELD, rpc->age, strlen(rpc->age));
        fields[count++].flags |= NGHTTP2_NV_FLAG_NO_INDEX; /* the value rarely repeats */
    }
    if (stream->text != NULL) {
        struct buffer encoded = buffer_over(message, sizeof message);
        buffer_percent_encode(&encoded, bytes_text(stream_text(stream)), "^%");
        fields[count++] = FIELD("grpc-message", message, encoded.size);
    }
    if (!rpc->responding && stream->code == GRPC_UNIMPLEMENTED)
        fields[count++] = FIELD("grpc-accept-encoding", "identity,gzip", strlen("identity,gzip"));
    if (rpc->responding)
        (void)nghttp2_submit_trailer(rpc->http2->nghttp2, rpc->id, fields + 2, count - 2);
    else
        (void)nghttp2_submit_response(rpc->http2->nghttp2, rpc->id, fields, count, NULL);
    rpc->responding = true;
}

/* Only announces the size. http2.c copies the data when nghttp2 sends the frame. */
static ssize_t read_output(nghttp2_session *nghttp2, int32_t id, uint8_t *into, size_t size_max,
                           uint32_t *flags, nghttp2_data_source *source, void *user)
{
    (void)nghttp2;
    (void)id;
    (void)into;
    (void)user;
    struct rpc *rpc = source->ptr;
    const struct stream *stream = &rpc->call.stream;
    size_t waiting = stream->output.size - stream->output_sent;
    if (waiting == 0 && !stream->finished) {
        rpc->paused = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    size_t size = waiting < size_max ? waiting : size_max;
    if (size > 0)
        *flags |= NGHTTP2_DATA_FLAG_NO_COPY;
    if (stream->finished && stream->code != GRPC_OK && !rpc->routed &&
        rpc->truncation.carrier != CARRIER_TRAILERS) {
        if (waiting > 0)
            return (ssize_t)size; /* only sending it shows whether it ends inside a message */
        if (truncated_defer(rpc))
            return NGHTTP2_ERR_DEFERRED;
    }
    if (size == waiting && stream->finished) {
        *flags |= NGHTTP2_DATA_FLAG_EOF;
        if (rpc->routed)
            return (ssize_t)size;
        *flags |= NGHTTP2_DATA_FLAG_NO_END_STREAM;
        submit_status(rpc);
    }
    return (ssize_t)size;
}

void rpc_submit_header(struct rpc *rpc, struct bytes header, bool with_length,
                       const nghttp2_data_provider *provider)
{
    struct reader r = reader_of(header);
    struct buffer fields;
    char status[24];
    char length[24];
    snprintf(status, sizeof status, "%" PRIu64, read_varint(&r));
    snprintf(length, sizeof length, "%" PRIu64, read_varint(&r));
    nghttp2_nv first[] = {FIELD(":status", status, strlen(status)),
                          FIELD("content-length", length, strlen(length))};
    buffer_init(&fields, rpc->http2->socket->io->mem, INT32_MAX);
    buffer_append(&fields, bytes_of(first, (with_length ? 2 : 1) * sizeof *first));
    while (reader_left(&r) > 0 && !r.failed) {
        struct bytes name = read_sized(&r); /* nghttp2 copies it in lower case */
        struct bytes value = read_sized(&r);
        nghttp2_nv field = {(uint8_t *)(uintptr_t)name.data, (uint8_t *)(uintptr_t)value.data,
                            name.size, value.size, NGHTTP2_NV_FLAG_NONE};
        buffer_append(&fields, bytes_of(&field, sizeof field));
    }
    rpc->responding = true;
    (void)nghttp2_submit_response(rpc->http2->nghttp2, rpc->id, (void *)fields.data,
                                  fields.size / sizeof *first, rpc->head_only ? NULL : provider);
    buffer_release(&fields);
}

void rpc_reject(struct rpc *rpc, const char *status)
{
    nghttp2_nv field = FIELD(":status", status, 3);
    (void)nghttp2_submit_response(rpc->http2->nghttp2, rpc->id, &field, 1, NULL);
    rpc->responding = true;
    rpc->call.stream.finished = true;
    front_socket_touch(rpc->http2->socket);
}

/* For a route the metadata is the response header, and for gRPC the age of the state. */
void rpc_metadata(struct stream *stream, struct bytes bytes)
{
    struct rpc *rpc = rpc_of(stream);
    if (rpc->routed) {
        nghttp2_data_provider provider = {.source = {.ptr = rpc}, .read_callback = read_output};
        rpc_submit_header(rpc, bytes, true, &provider);
    } else {
        ensure(bytes.size < sizeof rpc->age);
        (void)bytes_to_string(bytes, rpc->age, sizeof rpc->age);
    }
}

static void begin_response(struct rpc *rpc)
{
    struct stream *stream = &rpc->call.stream;
    if (rpc->routed) {
        rpc->failed = true;
        http_render_failure(stream);
    } else if (stream->code != GRPC_OK && stream->output.size == 0) {
        submit_status(rpc);
    } else {
        nghttp2_nv fields[] = {FIELD(":status", "200", 3),
                               FIELD("content-type", type, sizeof type - 1)};
        nghttp2_data_provider provider = {.source = {.ptr = rpc}, .read_callback = read_output};
        rpc->responding = true;
        (void)nghttp2_submit_response(rpc->http2->nghttp2, rpc->id, fields, 2, &provider);
    }
}

void rpc_push(struct stream *stream)
{
    struct rpc *rpc = rpc_of(stream);
    front_socket_touch(stream->session->socket);
    if (rpc->http2 == NULL)
        return;
    if (rpc->json != NULL) {
        stream_wake(stream);
    } else if (!rpc->responding) {
        begin_response(rpc);
    } else if (rpc->routed && stream->code != GRPC_OK && !rpc->failed) {
        /* A response that fails after its header cannot be completed. */
        (void)nghttp2_submit_rst_stream(rpc->http2->nghttp2, NGHTTP2_FLAG_NONE, rpc->id,
                                        NGHTTP2_CANCEL);
    } else if (rpc->paused) {
        rpc->paused = false;
        (void)nghttp2_session_resume_data(rpc->http2->nghttp2, rpc->id);
    }
}
