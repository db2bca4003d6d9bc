/* The HTTP router, with a small key-value API on a listener of its own. Each test runs over
 * HTTP/1.1 and over HTTP/2, which is why it uses the rig of the gRPC tests. */
#include "front_etcd/support_rig.h"
#include "test.h"

#include <stdlib.h>
#include <string.h>

#define BODY_MAX 100000
#define MIB ((size_t)1024 * 1024)

/* --- The API ----------------------------------------------------------------------------------*/

static struct {
    struct http_router router;
    struct call *parked;
    unsigned ended; /* calls of the route's `over` */
} api;

struct query {
    struct call *call;
    struct timer timer;
};

static void respond_index(struct call *call, unsigned status, struct bytes body)
{
    static const struct http_header headers[] = {{"X-Index", "7\r\nX-Injected: 1"}, {0}};
    http_respond(call, &(struct http_response){status, HTTP_TYPE_TEXT, headers, body});
}

static void on_timeout(struct timer *timer)
{
    respond_index(container_of(timer, struct query, timer)->call, 404, bytes_text("unchanged"));
}

static void wait_for_change(struct call *call, const struct route_request *request)
{
    struct query *query = call_state(call, sizeof *query);
    int64_t ms = 600000;
    (void)http_query_number(request->query, "ms", &ms);
    query->call = api.parked = call;
    timer_init(&query->timer, on_timeout);
    timer_set(front_timers(call->front), &query->timer, (uint64_t)ms);
}

static void on_query_over(struct call *call)
{
    timer_clear(front_timers(call->front), &((struct query *)call->state)->timer);
    api.ended++;
}

static void echo(struct call *call, const struct route_request *request)
{
    struct bytes query = request->query;
    struct bytes value;
    struct buffer out;
    assert_ptr_equal(request->owner, &api);
    assert_true(bytes_begin(request->path, bytes_text("/echo/a/b"))
                    ? bytes_is(request->raw_path, "/echo/a%2Fb+c.d")
                    : bytes_equal(request->raw_path, request->path));
    assert_int_equal(request->certificate.size, 0);
    assert_ptr_equal(request->remote, call->stream.session->remote);
    buffer_init(&out, fake_mem(), MIB);
    buffer_append(&out, request->method);
    buffer_append(&out, request->path);
    while (http_query_value(&call->front->arena, &query, "tag", &value))
        buffer_print(&out, "[%.*s]", (int)value.size, (const char *)value.data);
    assert_false(http_header_value(request, "x-absent", &value));
    if (http_header_value(request, "X-TOKEN", &value))
        buffer_append(&out, value);
    buffer_append(&out, request->body);
    respond_index(call, 200, buffer_bytes(&out));
    buffer_release(&out);
}

static void on_stored(struct call *call, const struct result *result)
{
    (void)result;
    respond_index(call, 200, bytes_text("true"));
}

static void store(struct call *call, const struct route_request *request)
{
    struct command put = {.kind = COMMAND_PUT,
                          .put = {.key = request->path, .value = request->body}};
    call_submit(call, &put, on_stored);
}

static void large_page(struct call *call, const struct route_request *request)
{
    static const uint8_t page[2 * MIB];
    (void)request;
    respond_index(call, 200, bytes_of(page, sizeof page));
}

static const struct http_route routes[] = {
    {"GET", "/large", .handle = large_page},
    {"GET", "/page/*", .handle = echo},
    {"GET", "/wait", wait_for_change, .waits = true, .over = on_query_over},
    {"PUT", "/kv/*", store, .body_max = BODY_MAX},
    {NULL, "/echo/*", echo, .body_max = BODY_MAX, .decodes_path = true},
    {0},
};

/* --- A client for both versions ---------------------------------------------------------------*/

static struct client {
    bool http2;
    struct rig *rig;
    struct exchange *exchange;   /* HTTP/2 */
    struct front_socket *socket; /* HTTP/1.1; NULL: closed */
    struct buffer received;
} client;

static struct front_socket *connect_http1(void)
{
    struct front_socket *socket = front_socket_detached(&client.rig->front->core);
    socket->protocol = &api.router.protocol;
    return socket;
}

static void client_open(void **state, struct front_config config)
{
    memset(&api, 0, sizeof api);
    http_router_init(&api.router, http_transports);
    http_router_add(&api.router, routes, &api);
    client = (struct client){.http2 = *state != NULL, .rig = rig_open_with(config)};
    client.rig->socket->protocol = &api.router.protocol;
    client.socket = client.http2 ? NULL : connect_http1();
    buffer_init(&client.received, fake_mem(), 16 * MIB);
}

static void client_close(void)
{
    buffer_release(&client.received);
    rig_close(client.rig);
}

static void client_turn(void)
{
    for (int i = 0; i < 64; i++) {
        bool open = false;
        (void)rig_step(client.rig);
        list_each (at, &client.rig->front->core.sockets)
            open |= container_of(at, struct front_socket, link) == client.socket;
        client.socket = open ? client.socket : NULL;
        if (open && client.socket->stream.writing)
            front_socket_take(client.socket, &client.received);
    }
}

static void client_send(const char *method, const char *target, struct bytes body)
{
    char head[256];
    if (client.http2) {
        client.exchange = rig_request(client.rig, method, target, "x-token", "secret");
        rig_send_raw(client.exchange, body);
        rig_end(client.exchange);
    } else {
        snprintf(head, sizeof head,
                 "%s %s HTTP/1.1\r\nHost: a\r\nx-Token:  secret\r\nContent-Length: %zu\r\n\r\n",
                 method, target, body.size);
        buffer_clear(&client.received);
        front_socket_receive(client.socket, bytes_text(head));
        front_socket_receive(client.socket, body);
    }
    client_turn();
}

static bool client_has_response(void)
{
    return client.http2 ? client.exchange->http_status != 0 : client.received.size > 0;
}

/* Returns the body. `indexed`: it has the header of respond_index. */
static struct bytes client_response(int status, bool indexed)
{
    client_turn();
    if (client.http2) {
        assert_true(client.exchange->closed);
        assert_int_equal(client.exchange->http_status, status);
        assert_string_equal(client.exchange->index, indexed ? "7" : "");
        return buffer_bytes(&client.exchange->body);
    }
    struct bytes all = buffer_bytes(&client.received);
    const uint8_t *end = memmem(all.data, all.size, "\r\n\r\n", 4);
    assert_non_null(end);
    size_t size = (size_t)(end + 4 - all.data);
    assert_int_equal(strtol((const char *)all.data + 9, NULL, 10), status);
    assert_int_equal(memmem(all.data, size, "\r\nX-Index: 7\r\n", 14) != NULL, indexed);
    assert_null(memmem(all.data, size, "Injected", 8));
    return bytes_from(all, size);
}

/* --- Tests ------------------------------------------------------------------------------------*/

static void a_handler_sees_the_whole_request(void **state)
{
    client_open(state, (struct front_config){0});
    client_send("POST", "/echo/a%2Fb+c.d?tag=x+y&other=1&tag=%41%&tag", bytes_text("body"));
    assert_true(bytes_is(client_response(200, true), "POST/echo/a/b+c.d[x y][A%][]secretbody"));
    client_send("HEAD", "/echo/", BYTES_EMPTY);
    assert_int_equal(client_response(200, true).size, 0);
    client_send("GET", "/echo/%4", BYTES_EMPTY);
    (void)client_response(400, false);
    client_send("GET", "/page/%41%4", BYTES_EMPTY);
    assert_true(bytes_is(client_response(200, true), "GET/page/%41%4secret"));
    client_send("GET", "/health", BYTES_EMPTY); /* a route of other listeners */
    (void)client_response(404, false);
    client_send("DELETE", "/kv/a", BYTES_EMPTY);
    (void)client_response(404, false);
    client_close();
}

static void a_put_is_answered_when_it_is_applied(void **state)
{
    static const uint8_t value[BODY_MAX + 1];
    client_open(state, (struct front_config){0});
    int64_t revision = store_revision(front_store(client.rig->front));
    client.rig->replica->hold = true;
    client_send("PUT", "/kv/a", bytes_of(value, BODY_MAX));
    assert_false(client_has_response());
    assert_int_equal(client.rig->front->input_bytes, 0);
    fake_replica_release(client.rig->replica);
    assert_true(bytes_is(client_response(200, true), "true"));
    assert_int_equal(store_revision(front_store(client.rig->front)), revision + 1);
    client.rig->replica->hold = false;
    client.rig->replica->fail = STATUS_TIMEOUT;
    client_send("PUT", "/kv/a", bytes_text("b"));
    assert_true(bytes_is(client_response(503, false), "etcdserver: request timed out\n"));
    client_send("PUT", "/kv/a", bytes_of(value, BODY_MAX + 1));
    (void)client_response(413, false);
    assert_int_equal(client.rig->front->input_bytes, 0);
    client_close();
}

static void a_body_counts_against_the_input_budget(void **state)
{
    static const uint8_t value[BODY_MAX];
    client_open(state, (struct front_config){.input_bytes_max = 50000, .request_bytes_max = 1000});
    client_send("PUT", "/echo/", bytes_of(value, sizeof value));
    (void)client_response(429, false);
    assert_int_equal(client.rig->front->input_bytes, 0);
    client_close();
}

static void a_page_is_served_when_the_input_budget_is_used_up(void **state)
{
    char target[160];
    snprintf(target, sizeof target, "/page/%0150d", 0);
    client_open(state, (struct front_config){.input_bytes_max = 50000, .request_bytes_max = 1000});
    client.rig->front->input_bytes += MIB;
    client_send("GET", target, BYTES_EMPTY);
    (void)client_response(200, true);
    (void)bytes_copy((uint8_t *)target, bytes_text("/echo"));
    client_send("GET", target, BYTES_EMPTY);
    (void)client_response(429, false);
    client.rig->front->input_bytes -= MIB;
    client_close();
}

static void client_half_close(const char *requests)
{
    front_socket_receive(client.socket, bytes_text(requests));
    (void)rig_step(client.rig);
    front_socket_take(client.socket, &client.received);
    client.socket->stream.events->lost(&client.socket->stream, UV_EOF);
    client_turn();
    if (client.socket != NULL) { /* a call is parked: let its timeout expire */
        assert_true(heap_contains(&client.socket->timer.item));
        client.socket->timer.fire(&client.socket->timer);
        client_turn();
    }
    assert_null(client.socket);
    assert_int_equal(front_calls(client.rig->front), 0);
}

static void a_half_close_does_not_cut_a_response(void **state)
{
    client_open(state, (struct front_config){0});
    client_half_close("GET /large HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_int_equal(client_response(200, true).size, 2 * MIB);
    client_close();
}

static void a_half_closed_client_gets_a_later_response(void **state)
{
    client_open(state, (struct front_config){0});
    client.rig->replica->hold = true;
    client_send("PUT", "/kv/a", bytes_text("v"));
    client.socket->stream.events->lost(&client.socket->stream, UV_EOF);
    client_turn();
    fake_replica_release(client.rig->replica);
    client_turn();
    assert_true(bytes_is(client_response(200, true), "true"));
    assert_null(client.socket);
    client.socket = connect_http1();
    client_send("GET", "/wait", BYTES_EMPTY);
    client.socket->stream.events->lost(&client.socket->stream, UV_EOF);
    client_turn();
    respond_index(api.parked, 200, bytes_text("changed"));
    client_turn();
    assert_true(bytes_is(client_response(200, true), "changed"));
    assert_null(client.socket);
    client_close();
}

static void a_half_close_ends_a_parked_request(void **state)
{
    client_open(state, (struct front_config){0});
    client_half_close("GET /wait HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_false(client_has_response());
    assert_int_equal(api.ended, 1);
    client.socket = connect_http1(); /* also one that parks after the end of the input */
    client_half_close("GET /large HTTP/1.1\r\nHost: a\r\n\r\n"
                      "GET /wait HTTP/1.1\r\nHost: a\r\n\r\n");
    assert_int_equal(client_response(200, true).size, 2 * MIB);
    assert_int_equal(api.ended, 2);
    client_close();
}

static void a_parked_request_is_answered_later(void **state)
{
    static uint8_t large[2 * MIB];
    client_open(state, (struct front_config){0});
    client_send("GET", "/wait", BYTES_EMPTY);
    assert_false(client_has_response());
    assert_true(client.http2 || !heap_contains(&client.socket->timer.item));
    large[sizeof large - 1] = 'z';
    respond_index(api.parked, 200, bytes_of(large, sizeof large));
    assert_true(client.rig->front->held_bytes >= sizeof large); /* of the output budget */
    for (int i = 0; i < 8; i++)
        client_turn();
    assert_true(bytes_equal(client_response(200, true), bytes_of(large, sizeof large)));
    assert_int_equal(client.rig->front->held_bytes, 0);
    assert_int_equal(api.ended, 1);
    client_send("GET", "/wait?ms=1", BYTES_EMPTY);
    while (!client_has_response()) {
        uv_run(&client.rig->loop, UV_RUN_NOWAIT);
        client_turn();
    }
    assert_true(bytes_is(client_response(404, true), "unchanged"));
    assert_int_equal(api.ended, 2);
    client_close();
}

static void a_disconnect_ends_a_parked_request(void **state)
{
    client_open(state, (struct front_config){0});
    client_send("GET", "/wait", BYTES_EMPTY);
    assert_int_equal(api.ended, 0);
    front_socket_close(client.http2 ? client.rig->socket : client.socket);
    client.rig->socket = client.http2 ? NULL : client.rig->socket;
    client_turn();
    assert_int_equal(api.ended, 1);
    assert_int_equal(front_calls(client.rig->front), 0);
    client_close();
}

static void a_shutdown_fails_a_parked_request(void **state)
{
    client_open(state, (struct front_config){0});
    client_send("GET", "/wait", BYTES_EMPTY);
    front_stop(client.rig->front);
    assert_true(bytes_is(client_response(503, false), "etcdserver: server stopped\n"));
    assert_int_equal(api.ended, 1);
    client_close();
}

static void a_response_that_fails_midway_is_not_completed(void **state)
{
    static const uint8_t large[2 * MIB];
    client_open(state, (struct front_config){0});
    client_send("GET", "/wait", BYTES_EMPTY);
    respond_index(api.parked, 200, bytes_of(large, sizeof large));
    call_cut(api.parked, FAULT_UNREAD);
    client_turn();
    if (client.http2)
        assert_int_equal(client.exchange->error, NGHTTP2_CANCEL);
    else
        assert_null(client.socket);
    assert_int_equal(api.ended, 1);
    client_close();
}

static void parked_connections_are_small(void **state)
{
    const unsigned count = 10000;
    client_open(state, (struct front_config){0});
    size_t before = fake_mem()->used;
    for (unsigned i = 0; i < count; i++)
        front_socket_receive(connect_http1(), bytes_text("GET /wait HTTP/1.1\r\nHost: a\r\n\r\n"));
    client_turn();
    assert_int_equal(front_calls(client.rig->front), count);
    size_t each = (fake_mem()->used - before) / count;
    print_message("a parked HTTP/1.1 request holds %zu bytes\n", each);
    assert_in_range(each, 1, 4096);
    client_close();
    assert_int_equal(api.ended, count);
}

#define OVER_BOTH(test) cmocka_unit_test(test), cmocka_unit_test_prestate(test, &api)

int main(void)
{
    const struct CMUnitTest tests[] = {
        OVER_BOTH(a_handler_sees_the_whole_request),
        OVER_BOTH(a_put_is_answered_when_it_is_applied),
        OVER_BOTH(a_body_counts_against_the_input_budget),
        OVER_BOTH(a_page_is_served_when_the_input_budget_is_used_up),
        cmocka_unit_test(a_half_close_does_not_cut_a_response),
        cmocka_unit_test(a_half_closed_client_gets_a_later_response),
        cmocka_unit_test(a_half_close_ends_a_parked_request),
        OVER_BOTH(a_parked_request_is_answered_later),
        OVER_BOTH(a_disconnect_ends_a_parked_request),
        OVER_BOTH(a_shutdown_fails_a_parked_request),
        OVER_BOTH(a_response_that_fails_midway_is_not_completed),
        cmocka_unit_test(parked_connections_are_small),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
