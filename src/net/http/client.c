/* The HTTP client's connection: writes the request, tries the addresses, and feeds the parser.
 *
 * Every new attempt begins in on_closed, or in http_client_send if there is no stream. So there is
 * never more than one stream. */
#include "net/http/client.h"

#define KEEPALIVE_S 10

/* --- Requests --------------------------------------------------------------------------------- */

void http_request_write(const struct http_client_request *request, struct buffer *out)
{
    char text[48];
    buffer_append(out, request->method);
    buffer_text(out, bytes_begin(request->target, bytes_text("/")) ? " " : " /");
    buffer_percent_encode(out, request->target, "^ ");
    buffer_text(out, " HTTP/1.1\r\nHost: ");
    buffer_append(out, request->host);
    buffer_text(out, "\r\n");
    buffer_append(out, request->fields);
    snprintf(text, sizeof text, "Content-Length: %zu\r\n", request->body.size);
    if (request->body.size > 0 || bytes_is(request->method, "POST") ||
        bytes_is(request->method, "PUT") || bytes_is(request->method, "PATCH"))
        buffer_text(out, text);
    buffer_text(out, "\r\n");
    buffer_append(out, request->body);
}

static void finish(struct http_client *client, enum http_outcome outcome)
{
    client->busy = false;
    client->reply.outcome = outcome;
    /* A server may respond before it has read the whole request. */
    if (outcome != HTTP_OUTCOME_OK || !client->reply.keep_alive || client->stream.writing)
        http_client_close(client);
    if (client->on_done != NULL)
        client->on_done(client);
}

/* --- The connection --------------------------------------------------------------------------- */

static struct http_client *client_of(struct net_stream *stream)
{
    return container_of(stream, struct http_client, stream);
}

static bool is_own_fault(const struct http_client *client, int error)
{
    /* For IPv4 this means that no local port is free. For IPv6 it usually means no route. */
    if (error == UV_EADDRNOTAVAIL)
        return client->addresses[client->addresses_tried - 1].ss_family == AF_INET;
    return error == UV_EMFILE || error == UV_ENFILE || error == UV_ENOMEM || error == UV_ENOBUFS;
}

static void on_lost(struct net_stream *stream, int error)
{
    struct http_client *client = client_of(stream);
    bool silent = client->reply.received == 0;
    if (client->busy && (stream->answered || client->addresses_tried == 1)) {
        client->error = error;
        client->cause = stream->net->cause;
        snprintf(client->why, sizeof client->why, "%s", net_loop_why(stream->net, error));
    }
    client->own_fault |= !stream->answered && is_own_fault(client, error);
    if (client->at_most_once && stream->answered)
        client->addresses_tried = client->addresses_count;
    if (!client->busy || !stream->answered || (client->reused && silent))
        net_stream_close(stream); /* on_closed continues the request, if there is one */
    else if (error == UV_EOF && http_reply_ends_at_close(&client->reply))
        finish(client, HTTP_OUTCOME_OK);
    else
        finish(client, silent ? HTTP_OUTCOME_NO_REPLY : HTTP_OUTCOME_TRUNCATED);
}

/* Also sends the request on a reused connection. */
static void on_connected(struct net_stream *stream)
{
    struct http_client *client = client_of(stream);
    if (client->request.size == 0 && client->on_input == NULL) {
        finish(client, HTTP_OUTCOME_OK);
        return;
    }
    uv_buf_t request = net_vector(client->request.data, client->request.size);
    net_stream_tune(stream, KEEPALIVE_S);
    int error = net_stream_read(stream, true);
    if (error == 0 && client->on_input != NULL)
        client->on_input(client, BYTES_EMPTY);
    else if (error == 0)
        error = net_stream_write(stream, &request, 1, true);
    if (error < 0)
        on_lost(stream, error);
}

static uv_buf_t on_buffer(struct net_stream *stream)
{
    return client_of(stream)->read_buffer;
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct http_client *client = client_of(stream);
    if (!client->busy)
        net_stream_close(stream); /* these bytes answer no request */
    else if (client->on_input != NULL)
        client->on_input(client, bytes);
    else if (http_reply_feed(&client->reply, bytes))
        finish(client, client->reply.outcome);
}

static void on_closed(struct net_stream *stream);

static void connect_next(struct http_client *client)
{
    static const struct net_events events = {on_buffer, on_read, on_connected,
                                             NULL,      on_lost, .closed = on_closed};
    struct net_address named = client->address;
    if (client->server_name != NULL)
        snprintf(named.host, sizeof named.host, "%s", client->server_name);
    if (client->on_attempt != NULL)
        client->on_attempt(client);
    client->open = true;
    client->reused = false;
    int error =
        net_stream_connect(&client->stream, client->net, &named,
                           &client->addresses[client->addresses_tried++], client->tls, &events);
    if (error != 0)
        on_lost(&client->stream, error);
}

static void on_closed(struct net_stream *stream)
{
    struct http_client *client = client_of(stream);
    client->open = false;
    if (client->busy && !client->own_fault && client->addresses_tried < client->addresses_count)
        connect_next(client);
    else if (client->busy)
        finish(client, HTTP_OUTCOME_NO_REPLY);
    if (!client->open && client->on_closed != NULL)
        client->on_closed(client);
}

void http_client_set_request(struct http_client *client, const struct http_client_request *request)
{
    char storage[NET_HOST_MAX + 16];
    struct text host = text_of(storage, sizeof storage);
    struct http_client_request whole = *request;
    ensure(!client->busy);
    net_address_text(&client->address, &host);
    if (whole.host.size == 0)
        whole.host = bytes_text(client->address.local ? "localhost" : storage);
    buffer_release(&client->request);
    buffer_init(&client->request, client->net->mem, INT32_MAX);
    if (whole.method.size > 0)
        http_request_write(&whole, &client->request);
    ensure(!client->request.failed);
    client->options.head_request = bytes_is(whole.method, "HEAD");
    http_reply_release(&client->reply);
    http_reply_init(&client->reply, client->net->mem, client->options);
}

void http_client_send(struct http_client *client)
{
    ensure(!client->busy && client->addresses_count > 0);
    client->busy = true;
    client->own_fault = false;
    client->addresses_tried = 0;
    client->reused = client->open && !client->stream.closing;
    if (client->reused)
        on_connected(&client->stream);
    else if (!client->open)
        connect_next(client);
}

void http_client_abort(struct http_client *client, int error)
{
    client->reused = false; /* a slow server does not get the request twice */
    if (client->open && !client->stream.closing)
        on_lost(&client->stream, error);
}

void http_client_close(struct http_client *client)
{
    client->busy = false;
    if (client->open)
        net_stream_close(&client->stream);
}

void http_client_release(struct http_client *client)
{
    http_client_close(client);
    while (client->open)
        uv_run(client->net->loop, UV_RUN_NOWAIT);
    buffer_release(&client->request);
    http_reply_release(&client->reply);
}

const struct http_reply *http_client_fetch(struct http_client *client,
                                           const struct http_client_request *request,
                                           uint64_t timeout_ms)
{
    http_client_set_request(client, request);
    if ((!client->open || client->stream.closing) &&
        net_address_resolve(&client->address, client->addresses, &client->addresses_count) != 0) {
        client->error = UV_EAI_NONAME;
        snprintf(client->why, sizeof client->why, "%s", uv_strerror(client->error));
        client->reply.outcome = HTTP_OUTCOME_NO_REPLY;
        return &client->reply;
    }
    static char input[64 * 1024]; /* the loop also reads between requests, to notice a close */
    client->read_buffer = net_vector(input, sizeof input);
    http_client_send(client);
    for (uint64_t progress = 0, since_ns = uv_hrtime(); client->busy;) {
        uv_run(client->net->loop, UV_RUN_ONCE);
        uint64_t before = progress;
        progress = client->reply.received - net_stream_unsent(&client->stream);
        bool expired = progress == before && uv_hrtime() - since_ns > timeout_ms * MILLISECOND;
        if (expired)
            http_client_abort(client, UV_ETIMEDOUT);
        if (expired || progress != before)
            since_ns = uv_hrtime();
    }
    return &client->reply;
}
