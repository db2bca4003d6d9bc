/* A minimal HTTP server for `synod learn --web`, on the loopback address. It serves four fixed
 * files, with one request per connection. The stories were played beforehand, so no request runs an
 * engine. */
#include "front/http/parser.h"
#include "learn/learn.h"
#include "learn/library.h"
#include "net/net.h"

#include <stdlib.h>

#define CONNECTIONS_MAX 64 /* a further connection closes the oldest */

struct server {
    struct net_loop net;
    union net_handle listener;
    struct bytes course;
    struct connection *connections[CONNECTIONS_MAX];
    uint32_t accepted;
};

struct connection {
    struct net_stream stream;
    struct server *server;
    uint32_t index;
    size_t size;
    char header[HTTP_HEADER_MAX]; /* the request's header, and then the response's */
};

static struct connection *connection_of(struct net_stream *stream)
{
    return container_of(stream, struct connection, stream);
}

static void disconnect(struct net_stream *stream)
{
    if (stream->closing)
        return;
    connection_of(stream)->server->connections[connection_of(stream)->index] = NULL;
    net_stream_close(stream);
}

static void answer(struct connection *v, const char *status, const char *type, struct bytes body)
{
    int size = snprintf(v->header, sizeof v->header,
                        "HTTP/1.1 %s\r\nContent-Type: %s; charset=utf-8\r\nContent-Length: %zu\r\n"
                        "Content-Security-Policy: default-src 'self'; img-src data:\r\n"
                        "Allow: GET\r\nCache-Control: no-store\r\nConnection: close\r\n\r\n",
                        status, type, body.size);
    uv_buf_t parts[] = {{v->header, (size_t)size}, {(char *)body.data, body.size}};
    (void)net_stream_read(&v->stream, false);
    if (net_stream_write(&v->stream, parts, body.size > 0 ? 2 : 1, false) != 1)
        disconnect(&v->stream);
}

static void serve(struct connection *v, struct bytes path)
{
    const struct {
        const char *path;
        const char *type;
        struct bytes body;
    } files[] = {
        {"/", "text/html", library_file("lab/learn/page/index.html")},
        {"/learn.css", "text/css", library_file("lab/learn/page/learn.css")},
        {"/learn.js", "text/javascript", library_file("lab/learn/page/learn.js")},
        {"/course.json", "application/json", v->server->course},
    };
    for (size_t i = 0; i < sizeof files / sizeof files[0]; i++) {
        if (bytes_equal(path, bytes_text(files[i].path))) {
            answer(v, "200 OK", files[i].type, files[i].body);
            return;
        }
    }
    answer(v, "404 Not Found", "text/plain", bytes_text("The stories are at /\n"));
}

static uv_buf_t on_buffer(struct net_stream *stream)
{
    struct connection *v = connection_of(stream);
    return (uv_buf_t){v->header + v->size, sizeof v->header - v->size};
}

static void on_read(struct net_stream *stream, struct bytes bytes)
{
    struct connection *v = connection_of(stream);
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
    free(connection_of(stream));
}

static void on_connection(uv_stream_t *listener, int error)
{
    static const struct net_events events = {.buffer = on_buffer,
                                             .read = on_read,
                                             .written = disconnect,
                                             .lost = on_lost,
                                             .closed = on_closed};
    struct server *server = listener->data;
    if (error != 0)
        return;
    struct connection *v = calloc(1, sizeof *v);
    ensure(v != NULL);
    v->server = server;
    v->index = server->accepted++ % CONNECTIONS_MAX;
    if (server->connections[v->index] != NULL)
        disconnect(&server->connections[v->index]->stream);
    server->connections[v->index] = v;
    if (net_stream_accept(&v->stream, &server->net, listener, &events) != 0 ||
        net_stream_read(&v->stream, true) != 0)
        disconnect(&v->stream);
}

int learn_serve(const struct course *course, uint16_t port)
{
    static struct server server; /* lives until a signal ends the process */
    static struct mem mem;
    struct sockaddr_storage at = {0};
    int size = sizeof at;
    (void)uv_ip4_addr("127.0.0.1", port, (struct sockaddr_in *)&at);
    int error =
        net_listen(&server.listener, uv_default_loop(), &at, CONNECTIONS_MAX, on_connection);
    if (error == 0)
        error = uv_tcp_getsockname(&server.listener.tcp, (struct sockaddr *)&at, &size);
    if (error != 0) {
        fprintf(stderr, "synod learn: cannot listen on port %u: %s; try another --port\n", port,
                uv_strerror(error));
        return 1;
    }
    char *json;
    FILE *out = open_memstream(&json, &server.course.size);
    ensure(out != NULL);
    learn_json(course, out);
    fclose(out);
    server.course.data = (const uint8_t *)json;
    server.listener.any.data = &server;
    mem = story_heap();
    net_loop_init(&server.net, uv_default_loop(), &mem);
    signal(SIGPIPE, SIG_IGN);
    printf("Open http://127.0.0.1:%u/ in a browser. Ctrl-C ends this.\n",
           ntohs(((struct sockaddr_in *)&at)->sin_port));
    fflush(stdout);
    return uv_run(uv_default_loop(), UV_RUN_DEFAULT);
}
