/* ZooKeeper's admin server: one HTTP/1.1 request per connection. It has its own listeners because,
 * unlike the client and metrics ports, it shows sessions and paths without authentication. */
#include "front/zookeeper/internal.h"

#include "front/http/origin.h"

/* A command's document, or the list of commands. The body is built in front->out. */
static struct http_response answer_page(struct zk_front *front, struct bytes path)
{
    const char *configured = front->config.command_path;
    struct bytes prefix = bytes_text(configured != NULL ? configured : "/commands");
    struct buffer *out = &front->out;
    while (prefix.size > 0 && prefix.data[prefix.size - 1] == '/')
        prefix.size--;
    buffer_clear(out);
    if (!bytes_begin(path, prefix) || (path.size > prefix.size && path.data[prefix.size] != '/')) {
        buffer_print(out, "see %.*s\n", (int)prefix.size, (const char *)prefix.data);
        return (struct http_response){404, "text/plain", NULL, buffer_bytes(out)};
    }
    if (path.size <= prefix.size + 1) {
        zk_write_links(prefix, out);
        return (struct http_response){200, "text/html", NULL, buffer_bytes(out)};
    }
    struct bytes name = bytes_from(path, prefix.size + 1);
    zk_write_command(front, name, out);
    /* With status 200, `curl -f` would save the error as a backup. */
    bool snapshot = bytes_is(name, "snapshot") || bytes_is(name, "snap");
    return (struct http_response){snapshot ? 501 : 200, "application/json", NULL,
                                  buffer_bytes(out)};
}

static void on_request(struct call *call, const struct route_request *request)
{
    struct zk_front *front = request->owner;
    if (!http_admit_browser(call, request))
        return;
    front->carrier = call->front;
    struct http_response response = answer_page(front, request->path);
    http_respond(call, &response);
    buffer_release(&front->out);
    arena_reset(&front->arena);
}

struct front_protocol *zookeeper_front_admin(struct front_protocol *protocol)
{
    static const struct http_route routes[] = {{NULL, "*", .handle = on_request}, {0}};
    if (protocol == NULL)
        return NULL;
    struct zk_front *front = container_of(protocol, struct zk_front, protocol);
    http_router_init(&front->admin, http1_transports);
    http_router_add(&front->admin, routes, front);
    front->admin.single_request = true;
    return &front->admin.protocol;
}
