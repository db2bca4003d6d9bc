/* The client side of gRPC's health checking protocol, on nghttp2. Both of its messages have one
 * field, so they are coded here. */
#include "front/consul/probe/grpc_health.h"

#include <nghttp2/nghttp2.h>

#define FRAMING_SIZE 5u /* a flag for compression, and the size of the message */
#define FIELD_SERVICE 0x0au
#define FIELD_STATUS 0x08u
#define SERVING 1u

struct grpc_health {
    struct mem *mem;
    nghttp2_session *session;
    struct buffer request;
    struct bytes unsent; /* of `request` */
    struct buffer response;
    bool greeted; /* an HTTP/2 frame has arrived */
    bool ended;
    char http_status[8];
    char grpc_status[8];
    char grpc_message[256];
};

static ssize_t on_body_wanted(nghttp2_session *session, int32_t stream, uint8_t *out, size_t size,
                              uint32_t *flags, nghttp2_data_source *source, void *owner)
{
    struct grpc_health *call = owner;
    (void)session, (void)stream, (void)source;
    size = bytes_copy(out, bytes_take(&call->unsent, size)).size;
    *flags |= call->unsent.size == 0 ? NGHTTP2_DATA_FLAG_EOF : 0;
    return (ssize_t)size;
}

static int on_frame(nghttp2_session *session, const nghttp2_frame *frame, void *owner)
{
    struct grpc_health *call = owner;
    (void)session;
    call->greeted = true;
    call->ended |= (frame->hd.type == NGHTTP2_HEADERS || frame->hd.type == NGHTTP2_DATA) &&
                   (frame->hd.flags & NGHTTP2_FLAG_END_STREAM) != 0;
    return 0;
}

static int on_header(nghttp2_session *session, const nghttp2_frame *frame, const uint8_t *name,
                     size_t name_size, const uint8_t *value, size_t value_size, uint8_t flags,
                     void *owner)
{
    struct grpc_health *call = owner;
    struct bytes field = bytes_of(name, name_size);
    struct text text;
    (void)session, (void)frame, (void)flags;
    if (bytes_is(field, ":status"))
        text = text_of(call->http_status, sizeof call->http_status);
    else if (bytes_is(field, "grpc-status"))
        text = text_of(call->grpc_status, sizeof call->grpc_status);
    else if (bytes_is(field, "grpc-message"))
        text = text_of(call->grpc_message, sizeof call->grpc_message);
    else
        return 0;
    text_bytes(&text, bytes_of(value, value_size));
    return 0;
}

static int on_data(nghttp2_session *session, uint8_t flags, int32_t stream, const uint8_t *data,
                   size_t size, void *owner)
{
    struct grpc_health *call = owner;
    (void)session, (void)flags, (void)stream;
    buffer_append(&call->response, bytes_of(data, size));
    call->ended |= call->response.failed;
    return 0;
}

static int on_stream_closed(nghttp2_session *session, int32_t stream, uint32_t error, void *owner)
{
    (void)session, (void)stream, (void)error;
    ((struct grpc_health *)owner)->ended = true;
    return 0;
}

static void open_session(struct grpc_health *call)
{
    nghttp2_session_callbacks *callbacks;
    if (nghttp2_session_callbacks_new(&callbacks) != 0)
        panic("out of memory");
    nghttp2_session_callbacks_set_on_frame_recv_callback(callbacks, on_frame);
    nghttp2_session_callbacks_set_on_header_callback(callbacks, on_header);
    nghttp2_session_callbacks_set_on_data_chunk_recv_callback(callbacks, on_data);
    nghttp2_session_callbacks_set_on_stream_close_callback(callbacks, on_stream_closed);
    if (nghttp2_session_client_new(&call->session, callbacks, call) != 0)
        panic("out of memory");
    nghttp2_session_callbacks_del(callbacks);
}

static nghttp2_nv header(const char *name, struct bytes value)
{
    return (nghttp2_nv){(uint8_t *)(uintptr_t)name, (uint8_t *)(uintptr_t)value.data, strlen(name),
                        value.size, NGHTTP2_NV_FLAG_NONE};
}

struct grpc_health *grpc_health_new(struct mem *mem, const struct consul_target *target)
{
    static const nghttp2_settings_entry no_push = {NGHTTP2_SETTINGS_ENABLE_PUSH, 0};
    struct grpc_health *call = mem_zero(mem, sizeof *call);
    size_t size = 1 + varint_size(target->path.size) + target->path.size;
    const uint8_t framing[FRAMING_SIZE] = {0, 0, 0, (uint8_t)(size >> 8), (uint8_t)size};
    const nghttp2_nv headers[] = {
        header(":method", bytes_text("POST")),
        header(":scheme", bytes_text(target->address.tls ? "https" : "http")),
        header(":path", bytes_text("/grpc.health.v1.Health/Check")),
        header(":authority", target->authority),
        header("content-type", bytes_text("application/grpc")),
        header("te", bytes_text("trailers")),
        header("user-agent", bytes_text("Consul Health Check"))};
    call->mem = mem;
    buffer_init(&call->request, mem, UINT16_MAX);
    buffer_init(&call->response, mem, CONSUL_OUTPUT_MAX);
    buffer_append(&call->request, bytes_of(framing, sizeof framing));
    buffer_u8(&call->request, FIELD_SERVICE);
    buffer_sized(&call->request, target->path);
    call->unsent = buffer_bytes(&call->request);
    open_session(call);
    if (nghttp2_submit_settings(call->session, NGHTTP2_FLAG_NONE, &no_push, 1) != 0 ||
        nghttp2_submit_request(call->session, NULL, headers, COUNT_OF(headers),
                               &(nghttp2_data_provider){.read_callback = on_body_wanted}, NULL) < 0)
        panic("out of memory");
    return call;
}

void grpc_health_free(struct grpc_health *call)
{
    if (call == NULL)
        return;
    nghttp2_session_del(call->session);
    buffer_release(&call->request);
    buffer_release(&call->response);
    mem_free(call->mem, call, sizeof *call);
}

void grpc_health_output(struct grpc_health *call, struct buffer *out)
{
    const uint8_t *data;
    for (ssize_t size; (size = nghttp2_session_mem_send(call->session, &data)) > 0;)
        buffer_append(out, bytes_of(data, (size_t)size));
}

/* After a protocol error, nghttp2 wants no more input. */
bool grpc_health_feed(struct grpc_health *call, struct bytes input)
{
    bool failed = nghttp2_session_mem_recv(call->session, input.data, input.size) < 0;
    bool not_http2 = !call->greeted && bytes_begin(input, bytes_text("HTTP/1."));
    return failed || not_http2 || call->ended || !nghttp2_session_want_read(call->session);
}

/* A message omits a status of 0. Fields that a later protocol adds would follow the status. */
static bool read_status(struct bytes response, uint64_t *ret_status)
{
    struct bytes framing = bytes_take(&response, FRAMING_SIZE);
    const uint8_t expected[FRAMING_SIZE] = {0, 0, 0, (uint8_t)(response.size >> 8),
                                            (uint8_t)response.size};
    struct reader r = reader_of(response);
    *ret_status = response.size > 0 && read_varint(&r) == FIELD_STATUS ? read_varint(&r) : 0;
    return bytes_equal(framing, bytes_of(expected, sizeof expected)) && !r.failed;
}

enum consul_health grpc_health_result(const struct grpc_health *call, struct text *output)
{
    static const char *const names[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
    uint64_t status;
    if (!call->greeted) {
        text_add(output, "the response is not HTTP/2; check the port and GRPCUseTLS");
    } else if (call->grpc_status[0] == '\0') {
        text_print(output, "the call ended without a gRPC status (HTTP status: %s)",
                   call->http_status[0] != '\0' ? call->http_status : "none");
    } else if (strcmp(call->grpc_status, "0") != 0) {
        text_print(output, "rpc error: code = %s desc = %s", call->grpc_status, call->grpc_message);
    } else if (call->response.failed || !read_status(buffer_bytes(&call->response), &status)) {
        text_add(output, "the response is not a HealthCheckResponse");
    } else if (status != SERVING) {
        text_print(output, "serving status: %s", names[status < COUNT_OF(names) ? status : 0]);
    } else {
        text_add(output, "success");
        return CONSUL_PASSING;
    }
    return CONSUL_CRITICAL;
}
