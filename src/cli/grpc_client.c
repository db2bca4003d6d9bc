/* gRPC client: the loop, its tick and its endpoints.
 *
 * Deadlines are a list in order, not a heap: the calls of one program mostly share one timeout, so
 * a new deadline belongs at the end. */
#include "cli/grpc_internal.h"

#include "base/panic.h"

#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void *mem_malloc(struct mem *mem, void *at, size_t size_old, size_t size_new)
{
    (void)mem;
    (void)size_old;
    if (size_new == 0) {
        free(at);
        return NULL;
    }
    return realloc(at, size_new);
}

struct mem *cli_mem(void)
{
    static struct mem mem = {.resize = mem_malloc};
    return &mem;
}

/* What an endpoint may leave out is put in: the scheme, and etcd's port. */
static void complete_url(const char *text, bool tls, char *ret_url, size_t capacity)
{
    const char *usual = tls ? "https://" : "http://";
    const char *scheme = strstr(text, "://");
    const char *host = scheme != NULL ? scheme + 3 : text;
    if (strncmp(text, "unix", 4) == 0 && scheme != NULL) {
        snprintf(ret_url, capacity, "%s", text);
        return;
    }
    int size = (int)strcspn(host, "/");
    const char *colon = memrchr(host, ':', (size_t)size);
    const char *bracket = memrchr(host, ']', (size_t)size);
    bool port = colon != NULL && (bracket == NULL || colon > bracket);
    snprintf(ret_url, capacity, "%.*s%.*s%s", (int)(scheme != NULL ? host - text : 8),
             scheme != NULL ? text : usual, size, host, port ? "" : ":2379");
}

bool grpc_endpoint_parse(const char *text, bool tls, struct grpc_endpoint *ret_endpoint,
                         char *ret_error, size_t error_capacity)
{
    char url[300];
    struct net_address address;
    complete_url(text, tls, url, sizeof url);
    const char *problem = net_address_parse(url, &address);
    if (problem != NULL) {
        snprintf(ret_error, error_capacity, "\"%s\" is not an endpoint of the form host:port: %s",
                 text, problem);
        return false;
    }
    *ret_endpoint = (struct grpc_endpoint){.url = address};
    struct text plain = text_of(ret_endpoint->text, sizeof ret_endpoint->text);
    net_address_text(&address, &plain);
    snprintf(ret_endpoint->authority, sizeof ret_endpoint->authority, "%s",
             address.local ? "localhost" : ret_endpoint->text);
    return true;
}

static void on_flush(uv_prepare_t *handle)
{
    struct grpc_client *client = handle->data;
    struct list ready;
    list_init(&ready);
    list_splice(&ready, &client->dirty);
    list_each (at, &ready) {
        struct grpc_connection *connection = container_of(at, struct grpc_connection, dirty);
        list_remove(at);
        connection_flush(connection);
    }
}

static void expire_calls(struct grpc_client *client, uint64_t now_ms)
{
    while (!list_empty(&client->deadlines)) {
        struct grpc_call *call =
            container_of(client->deadlines.next, struct grpc_call, deadline_link);
        if (call->deadline_ms > now_ms)
            break;
        struct grpc_connection *connection = call->connection;
        nghttp2_session_set_stream_user_data(connection->session, call->stream, NULL);
        nghttp2_submit_rst_stream(connection->session, NGHTTP2_FLAG_NONE, call->stream,
                                  NGHTTP2_CANCEL);
        connection_touch(connection);
        call_end_with(call, GRPC_DEADLINE_EXCEEDED, "context deadline exceeded");
    }
}

static void on_tick(uv_timer_t *timer)
{
    struct grpc_client *client = timer->data;
    uint64_t now = uv_now(&client->loop);
    expire_calls(client, now);
    list_each (at, &client->connections)
        connection_tick(container_of(at, struct grpc_connection, link), now);
}

struct net_tls *client_tls(struct grpc_client *client)
{
    struct text problem = text_of(client->tls_problem, sizeof client->tls_problem);
    if (client->tls == NULL &&
        net_tls_open(&client->tls_config, &problem, &client->tls) != STATUS_OK)
        return NULL;
    return client->tls;
}

void grpc_client_init(struct grpc_client *client, const struct net_tls_config *tls)
{
    client->tls_config =
        tls != NULL ? *tls : (struct net_tls_config){.mem = cli_mem(), .http2 = true};
    client->tls = NULL;
    client->token = NULL;
    signal(SIGPIPE, SIG_IGN); /* a broken socket or pipe is an error of its write */
    if (uv_loop_init(&client->loop) != 0)
        panic("cannot make an event loop");
    net_loop_init(&client->net, &client->loop, cli_mem());
    list_init(&client->connections);
    list_init(&client->dirty);
    list_init(&client->deadlines);
    uv_prepare_init(&client->loop, &client->flush);
    uv_timer_init(&client->loop, &client->tick);
    client->flush.data = client;
    client->tick.data = client;
    uv_prepare_start(&client->flush, on_flush);
    uv_timer_start(&client->tick, on_tick, GRPC_TICK_MS, GRPC_TICK_MS);
}

static void close_left_over(uv_handle_t *handle, void *argument)
{
    (void)argument;
    if (!uv_is_closing(handle))
        uv_close(handle, NULL);
}

void grpc_client_release(struct grpc_client *client)
{
    list_each (at, &client->connections)
        grpc_connection_close(container_of(at, struct grpc_connection, link));
    uv_walk(&client->loop, close_left_over, NULL);
    uv_run(&client->loop, UV_RUN_DEFAULT);
    uv_loop_close(&client->loop);
    free(client->token);
    net_loop_release(&client->net);
    net_tls_close(client->tls);
}
