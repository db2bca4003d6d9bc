/* The admin server: one request of HTTP/1.1 a connection. It has addresses of its own, because it
 * tells anybody of sessions and paths, which the ports for clients and metrics do not. */
#include "front/zookeeper/admin/report.h"

#define REQUEST_MS 5000

struct visitor {
    struct call *call;
    struct buffer head;
    struct timer timer;
};

static void answer(struct call *call, const char *status, const char *type, struct bytes body)
{
    char head[256];
    snprintf(head, sizeof head,
             "HTTP/1.1 %s\r\nContent-Type: %s\r\nContent-Length: %zu\r\n"
             "X-Content-Type-Options: nosniff\r\nConnection: close\r\n\r\n",
             status, type, body.size);
    call_write(call, bytes_text(head));
    call_write(call, body);
    call_finish(call);
}

static void on_timer(struct timer *timer)
{
    call_finish(container_of(timer, struct visitor, timer)->call);
}

static void on_bytes(struct call *call, struct bytes bytes)
{
    struct zk_front *front = container_of(call_method(call), struct zk_front, admin.method);
    const struct bytes folder = bytes_text("/commands/");
    struct visitor *visitor = call->state;
    struct http_request request;
    size_t used;
    front->carrier = call->front;
    if (visitor == NULL) {
        visitor = call_state(call, sizeof *visitor);
        visitor->call = call;
        buffer_init(&visitor->head, front->mem, HTTP_HEAD_MAX);
        timer_init(&visitor->timer, on_timer);
        timer_set(front_timers(front->carrier), &visitor->timer, REQUEST_MS);
    }
    buffer_append(&visitor->head, bytes);
    enum http_parsed parsed = visitor->head.failed
                                  ? HTTP_PARSED_TOO_LARGE
                                  : http_parse(buffer_bytes(&visitor->head), &request, &used);
    if (parsed == HTTP_PARSED_MORE)
        return;
    if (parsed != HTTP_PARSED_REQUEST) {
        answer(call, "400 Bad Request", "text/plain", bytes_text("Bad Request\n"));
    } else if (!bytes_begin(request.path, folder) &&
               !bytes_equal(request.path, bytes_text("/commands"))) {
        answer(call, "404 Not Found", "text/plain", bytes_text("see /commands\n"));
    } else {
        struct bytes name = bytes_from(request.path, folder.size);
        buffer_clear(&front->out);
        zk_command_page(front, name, &front->out);
        answer(call, "200 OK", name.size > 0 ? "application/json" : "text/html",
               buffer_bytes(&front->out));
        buffer_release(&front->out);
    }
}

static void on_over(struct call *call)
{
    struct visitor *visitor = call->state;
    timer_clear(front_timers(call->front), &visitor->timer);
    buffer_release(&visitor->head);
}

struct front_protocol *zookeeper_front_admin(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return NULL;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    front->admin.method = (struct method){.name = "http",
                                          .access = ACCESS_ASKED,
                                          .stream = true,
                                          .raw = true,
                                          .message = on_bytes,
                                          .half_closed = call_finish,
                                          .over = on_over};
    return &front->admin;
}
