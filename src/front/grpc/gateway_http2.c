/* The JSON gateway over HTTP/2: passes the JSON text of a response to nghttp2 as flow control
 * allows, and resets a stream whose client reads nothing for 60 s. */
#include "front/grpc/gateway.h"

#define RESPONSE_STALL_MS 60000

static void on_stall(struct timer *timer)
{
    struct rpc *rpc = rpc_of(container_of(timer, struct json_call, stall)->stream);
    limit_log_socket(rpc->http2->socket, LIMIT_WRITE_STALL, "");
    (void)nghttp2_submit_rst_stream(rpc->http2->nghttp2, NGHTTP2_FLAG_NONE, rpc->id,
                                    NGHTTP2_CANCEL);
    front_socket_touch(rpc->http2->socket);
}

void gateway_http2_begin(struct rpc *rpc, const struct http_request *request)
{
    json_call_begin(&rpc->call.stream, request);
    timer_init(&rpc->json->stall, on_stall);
}

/* JSON text counts against the input budget, so a client may not leave it unread for ever. */
static void watch_progress(struct json_call *json)
{
    struct timers *timers = &json->stream->session->io->timers;
    if (json->text.size > 0)
        timer_set(timers, &json->stall, RESPONSE_STALL_MS);
    else
        timer_clear(timers, &json->stall);
}

static ssize_t read_text(nghttp2_session *nghttp2, int32_t id, uint8_t *into, size_t size_max,
                         uint32_t *flags, nghttp2_data_source *source, void *user)
{
    (void)nghttp2;
    (void)id;
    (void)user;
    struct rpc *rpc = source->ptr;
    struct json_call *json = rpc->json;
    json_call_produce(json);
    size_t size = (size_t)min_u64(json->text.size - json->sent, size_max);
    if (size == 0 && json->broken)
        return NGHTTP2_ERR_TEMPORAL_CALLBACK_FAILURE; /* resets the stream */
    if (size > 0) {
        /* One message per frame, because a reverse proxy may turn each frame into a chunk. */
        size = json_line_size(bytes_of(json->text.data + json->sent, size));
        memcpy(into, json->text.data + json->sent, size);
    }
    json->sent += size;
    if (json->sent == json->text.size) {
        json->sent = 0;
        buffer_release(&json->text);
        if (json->complete && !json->broken)
            *flags |= NGHTTP2_DATA_FLAG_EOF;
        json_call_produce(json);
    }
    watch_progress(json);
    if (size == 0 && !(*flags & NGHTTP2_DATA_FLAG_EOF)) {
        rpc->paused = true;
        return NGHTTP2_ERR_DEFERRED;
    }
    rpc->http2->pings = PINGS_BURST;
    return (ssize_t)size;
}

static void submit_response(struct rpc *rpc)
{
    uint8_t space[256];
    struct buffer header = buffer_over(space, sizeof space);
    struct http_response response = json_call_response(rpc->json);
    nghttp2_data_provider provider = {.source = {.ptr = rpc}, .read_callback = read_text};
    http_encode_header(&header, &response);
    rpc_submit_header(rpc, buffer_bytes(&header), !rpc->json->streaming, &provider);
}

void gateway_http2_respond(struct rpc *rpc)
{
    if (rpc->responding && !rpc->paused)
        return;
    json_call_produce(rpc->json);
    if (rpc->json->status == 0)
        return;
    watch_progress(rpc->json);
    if (rpc->responding)
        (void)nghttp2_session_resume_data(rpc->http2->nghttp2, rpc->id);
    else
        submit_response(rpc);
    rpc->paused = false;
    front_socket_touch(rpc->http2->socket);
}
