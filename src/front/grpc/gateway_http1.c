/* The JSON gateway over HTTP/1.1, and over a WebSocket as etcd's proxy has it: the client's
 * messages are the request body, and each line of the response is a text message. */
#include "front/grpc/gateway.h"

#include <openssl/evp.h>
#include <openssl/sha.h>

#define WEBSOCKET_PART_SIZE 16384
#define BACKLOG_HIGH ((size_t)256 * 1024)

struct gateway {
    struct front_socket *socket;
    struct front_session *session;
    struct stream *stream; /* NULL: none */
    size_t held;           /* of the input budget, for responses that the socket still writes */
    struct websocket_reader reader;
};

static struct gateway *gateway_of(struct front_socket *socket)
{
    if (socket->gateway == NULL) {
        socket->gateway = mem_zero(socket->io->mem, sizeof *socket->gateway);
        socket->gateway->socket = socket;
        socket->gateway->session = front_session_open_plain(socket);
    }
    return socket->gateway;
}

static void produce(struct gateway *gateway);

/* Responses to pipelined requests add up until the socket has written them. */
static void hold_response(struct gateway *gateway, size_t size)
{
    (void)input_hold(gateway->session, size, 0);
    gateway->held += size;
}

static void release_responses(struct gateway *gateway)
{
    (void)input_hold(gateway->session, 0, gateway->held);
    gateway->held = 0;
}

static void end_call(struct gateway *gateway)
{
    struct stream *stream = gateway->stream;
    gateway->stream = NULL;
    stream_gone(stream);
}

/* --- WebSocket --------------------------------------------------------------------------------*/

static void websocket_accept(struct gateway *gateway, const struct http_request *request)
{
    static const char suffix[] = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
    char key[HTTP_WEBSOCKET_KEY_MAX + sizeof suffix];
    uint8_t digest[SHA_DIGEST_LENGTH];
    uint8_t accept[2 * SHA_DIGEST_LENGTH];
    struct text text = text_of(key, sizeof key);
    text_bytes(&text, request->websocket_key);
    text_add(&text, suffix);
    (void)SHA1((const uint8_t *)key, text.size, digest);
    (void)EVP_EncodeBlock(accept, digest, sizeof digest);
    bool bearer = bytes_begin(request->websocket_protocol, bytes_text("Bearer"));
    buffer_print(http_session_output(gateway->socket->http),
                 "HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                 "Sec-WebSocket-Accept: %s\r\n%s\r\n",
                 (const char *)accept, bearer ? "Sec-WebSocket-Protocol: Bearer\r\n" : "");
    gateway->socket->websocket = gateway->session;
}

static void websocket_close(struct gateway *gateway, unsigned code)
{
    const uint8_t payload[2] = {(uint8_t)(code >> 8), (uint8_t)code};
    struct http_session *http = gateway->socket->http;
    websocket_write(http_session_output(http), WEBSOCKET_CLOSE, bytes_of(payload, sizeof payload));
    end_call(gateway);
    http_session_end(http);
}

void gateway_websocket_receive(struct gateway *gateway, struct bytes bytes)
{
    uint8_t part[WEBSOCKET_PART_SIZE];
    struct buffer scratch = buffer_over(part, sizeof part);
    while (gateway->stream != NULL && bytes.size > 0) {
        struct bytes payload;
        switch (websocket_read(&gateway->reader, &bytes, &scratch, &payload)) {
        case WEBSOCKET_EVENT_MORE:
            break;
        case WEBSOCKET_EVENT_DATA:
            stream_data(gateway->stream, payload);
            break;
        case WEBSOCKET_EVENT_PING:
            websocket_write(http_session_output(gateway->socket->http), WEBSOCKET_PONG, payload);
            break;
        case WEBSOCKET_EVENT_CLOSE:
            websocket_close(gateway, WEBSOCKET_CLOSE_NORMAL);
            break;
        case WEBSOCKET_EVENT_ERROR:
            websocket_close(gateway, WEBSOCKET_CLOSE_PROTOCOL_ERROR);
            break;
        }
    }
}

static void websocket_send(struct gateway *gateway, struct bytes lines, bool last)
{
    while (lines.size > 0)
        websocket_write(http_session_output(gateway->socket->http), WEBSOCKET_TEXT,
                        bytes_cut(&lines, '\n'));
    if (last)
        websocket_close(gateway, WEBSOCKET_CLOSE_NORMAL);
}

bool gateway_congested(const struct gateway *gateway)
{
    return gateway_busy(gateway) && gateway->socket->websocket != NULL &&
           gateway->stream->backlog.size >= BACKLOG_HIGH;
}

/* --- Requests and responses -------------------------------------------------------------------*/

bool gateway_post(void *owner, const struct http_request *request, struct bytes body)
{
    struct front_socket *socket = owner;
    struct gateway *gateway = gateway_of(socket);
    struct stream *stream = gateway->stream = stream_new(gateway->session, 1);
    timer_clear(&socket->io->timers, &socket->timer); /* the call has its own limits */
    json_call_begin(stream, request);
    if (stream->method == NULL) {
        produce(gateway); /* the refusal */
    } else if (request->websocket) {
        websocket_accept(gateway, request);
        gateway_websocket_receive(gateway, body);
    } else {
        stream_data(stream, body);
        stream_half_close(stream);
    }
    return true;
}

/* The call ends first, because the end of a response starts the next pipelined request. */
static void http_send(struct gateway *gateway, struct bytes text)
{
    struct http_session *http = gateway->socket->http;
    const struct json_call *json = gateway->stream->json;
    unsigned status = json->status;
    bool streaming = json->streaming;
    bool complete = json->complete;
    if (complete)
        end_call(gateway);
    if (!streaming)
        http_session_reply(http, status, text);
    if (streaming && text.size > 0)
        http_session_piece(http, text);
    if (streaming && complete)
        http_session_piece(http, BYTES_EMPTY);
}

static void produce(struct gateway *gateway)
{
    struct buffer *output = http_session_output(gateway->socket->http);
    while (gateway->stream != NULL && output->size < FRONT_GATHER_SIZE) {
        struct stream *stream = gateway->stream;
        struct json_call *json = stream->json;
        json_call_produce(json);
        if (json->status == 0 || (json->text.size == 0 && !json->complete))
            return;
        struct buffer text = json->text;
        buffer_init(&json->text, text.mem, text.limit);
        stream->delivered = json->complete && stream->code == GRPC_OK;
        if (json->complete)
            hold_response(gateway, text.size);
        if (gateway->socket->websocket != NULL)
            websocket_send(gateway, buffer_bytes(&text), json->complete);
        else
            http_send(gateway, buffer_bytes(&text));
        buffer_release(&text);
    }
}

void gateway_produce(struct gateway *gateway)
{
    release_responses(gateway); /* the socket has written what it had */
    produce(gateway);
}

bool gateway_busy(const struct gateway *gateway)
{
    return gateway != NULL && gateway->stream != NULL;
}

void gateway_stop(struct gateway *gateway)
{
    if (!gateway_busy(gateway) || gateway->stream->finished)
        return;
    if (method_lasts(gateway->stream->method) || !gateway->stream->taken)
        stream_fail(gateway->stream, failure_stopped);
}

void gateway_close(struct gateway *gateway)
{
    if (gateway == NULL)
        return;
    release_responses(gateway);
    gateway->socket->websocket = NULL;
    front_session_close(gateway->session);
    mem_free(gateway->socket->io->mem, gateway, sizeof *gateway);
}
