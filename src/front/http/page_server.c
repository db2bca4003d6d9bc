#include "front/http/page_server.h"

#include "front/http/origin.h"
#include "front/http/parser.h"

#include <stdio.h>

struct page_connection {
    struct net_stream stream;
    struct page_server *server;
    uint32_t index;
    size_t size;
    char header[HTTP_HEADER_MAX]; /* the request's header, and then the response's */
};

static struct page_connection *connection_of(struct net_stream *stream)
{
    return container_of(stream, struct page_connection, stream);
}

static void disconnect(struct net_stream *stream)
{
    if (stream->closing)
        return;
    connection_of(stream)->server->connections[connection_of(stream)->index] = NULL;
    net_stream_close(stream);
}

static void answer(struct page_connection *v, const char *status, const char *type,
                   struct bytes body)
{
    int size = snprintf(v->header, sizeof v->header,
                        "HTTP/1.1 %s\r\nContent-Type: %s; charset=utf-8\r\nContent-Length: %zu\r\n"
                        "Content-Security-Policy: default-src 'self'; img-src data:\r\n"
                        "Allow: GET\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n",
                        status, type, body.size);
    uv_buf_t parts[] = {{v->header, (size_t)size}, {(char *)body.data, body.size}};
    (void)net_stream_read(&v->stream, false);
    if (net_stream_write(&v->stream, parts, body.size > 0 ? 2 : 1, true) != 1)
        disconnect(&v->stream);
}

static void serve(struct page_connection *v, struct bytes path)
{
    struct bytes body;
    const char *type = v->server->find(v->server->owner, path, &body);
    answer(v, type != NULL ? "200 OK" : "404 Not Found", type != NULL ? type : "text/plain", body);
}

static bool admits(const struct page_server *server, const struct http_request *request)
{
    if (!bytes_is(request->path, "/metrics"))
        return true;
    const struct front_config names = {.hosts = server->hosts, .hosts_count = server->hosts_count};
    struct buffer headers;
    buffer_init(&headers, server->net->mem, (size_t)2 * HTTP_HEADER_MAX);
    http_request_headers(request, &headers);
    bool allowed = http_browser_allowed(&names, false,
                                        &(struct route_request){.headers = buffer_bytes(&headers)});
    buffer_release(&headers);
    return allowed;
}

static uv_buf_t on_buffer(struct net_stream *stream)
{
    struct page_connection *v = connection_of(stream);
    return (uv_buf_t){v->header + v->size, sizeof v->header - v->size};
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct page_connection *v = connection_of(stream);
    struct http_request request;
    size_t used;
    v->size += bytes.size;
    enum http_parsed parsed = http_parse(bytes_of(v->header, v->size), &request, &used);
    if (parsed == HTTP_PARSED_MORE && v->size < sizeof v->header)
        return;
    if (parsed != HTTP_PARSED_REQUEST)
        answer(v, "400 Bad Request", "text/plain", bytes_text("Send a short HTTP/1.1 request\n"));
    else if (!bytes_equal(request.method, bytes_text("GET")))
        answer(v, "405 Method Not Allowed", "text/plain", bytes_text(""));
    else if (!admits(v->server, &request))
        answer(v, "403 Forbidden", "text/plain", bytes_text(HTTP_BROWSER_REFUSAL));
    else
        serve(v, request.path);
}

static void on_lost(struct net_stream *stream, int error)
{
    (void)error;
    disconnect(stream);
}

static void on_closed(struct net_stream *stream)
{
    mem_free(stream->net->mem, connection_of(stream), sizeof(struct page_connection));
}

static void on_connection(uv_stream_t *listener, int error)
{
    static const struct net_events events = {.buffer = on_buffer,
                                             .read = on_read,
                                             .written = disconnect,
                                             .lost = on_lost,
                                             .closed = on_closed};
    struct page_server *server = listener->data;
    if (error != 0)
        return;
    struct page_connection *v = mem_zero(server->net->mem, sizeof *v);
    v->server = server;
    v->index = server->accepted++ % PAGE_CONNECTIONS_MAX;
    if (server->connections[v->index] != NULL)
        disconnect(&server->connections[v->index]->stream);
    server->connections[v->index] = v;
    if (net_stream_accept(&v->stream, server->net, listener, &events) != 0 ||
        net_stream_read(&v->stream, true) != 0)
        disconnect(&v->stream);
}

int page_server_open(struct page_server *server, struct net_loop *net,
                     const struct sockaddr_storage *at,
                     const char *(*find)(void *owner, struct bytes path, struct bytes *ret_body),
                     void *owner)
{
    *server = (struct page_server){.net = net, .find = find, .owner = owner};
    int error = net_listen(&server->listener, net->loop, at, PAGE_CONNECTIONS_MAX, on_connection);
    server->listener.any.data = server;
    return error;
}

void page_server_close(struct page_server *server)
{
    if (server->net == NULL)
        return;
    uv_close(&server->listener.any, NULL);
    for (size_t i = 0; i < PAGE_CONNECTIONS_MAX; i++) {
        if (server->connections[i] != NULL)
            disconnect(&server->connections[i]->stream);
    }
}
