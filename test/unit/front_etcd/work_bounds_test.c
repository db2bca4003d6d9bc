/* Small requests that cost much: gzip messages, floods of JSON messages, pipelined refusals. */
#include "front_etcd/support_rig.h"
#include "test.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#define ZLIB_CONST
#include <zlib.h>

#define MIB ((size_t)1024 * 1024)
#define PUT "/etcdserverpb.KV/Put"
#define FLOOD 10000
#define JSON_PER_ITERATION 1024

/* --- gzip -------------------------------------------------------------------------------------*/

/* Appends the message, compressed and framed. */
static void add_gzip(struct buffer *out, const ProtobufCMessage *message)
{
    static uint8_t packed[32768];
    size_t size = protobuf_c_message_get_packed_size(message);
    uint8_t *plain = malloc(size);
    protobuf_c_message_pack(message, plain);
    z_stream z = {
        .next_in = plain, .avail_in = (uInt)size, .next_out = packed, .avail_out = sizeof packed};
    assert_int_equal(deflateInit2(&z, 6, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
    assert_int_equal(deflate(&z, Z_FINISH), Z_STREAM_END);
    uint8_t *head = buffer_extend(out, FRAMING_HEADER_SIZE);
    framing_header_store(head, (uint32_t)z.total_out);
    head[0] = 1;
    buffer_append(out, bytes_of(packed, z.total_out));
    deflateEnd(&z);
    free(plain);
}

static void begin_gzip_puts(struct rig *rig, int count, size_t value_size)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    struct buffer framed;
    put.key = rig_data("k");
    put.value = (ProtobufCBinaryData){value_size, calloc(1, value_size)};
    buffer_init(&framed, fake_mem(), MIB);
    add_gzip(&framed, &put.base);
    rig_turn(rig); /* the windows open */
    for (int i = 0; i < count; i++) {
        struct exchange *exchange = rig_begin(rig, PUT, "grpc-encoding", "gzip");
        rig_send_raw(exchange, buffer_bytes(&framed));
        rig_end(exchange);
    }
    buffer_release(&framed);
    free(put.value.data);
}

/* A first step spans two iterations: the one that reads, and the start of the next. */
static void gzip_messages_beyond_16_mib_wait(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    begin_gzip_puts(rig, 50, MIB);
    rig_step(rig);
    assert_int_equal(rig->replica->submitted, 32);
    assert_true(rig->front->input_bytes > 0);
    rig_step(rig);
    assert_int_equal(rig->replica->submitted, 48);
    rig_turn(rig);
    for (int i = 0; i < 50; i++)
        assert_int_equal(rig->exchanges[i].grpc_status, 0);
    assert_int_equal(rig->front->input_bytes, 0);
    rig_close(rig);
}

static void oversized_gzip_messages_count(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    begin_gzip_puts(rig, 30, 3 * MIB);
    rig_step(rig);
    assert_int_equal(rig->exchanges_closed, 16);
    rig_turn(rig);
    for (int i = 0; i < 30; i++)
        rig_assert_failed(&rig->exchanges[i], 8,
                          "grpc: received message after decompression larger than max 2097152");
    rig_close(rig);
}

static void a_gzip_message_larger_than_the_bound_is_handled(void **state)
{
    (void)state;
    struct rig *rig = rig_open_with((struct front_config){.request_bytes_max = 20 * MIB});
    begin_gzip_puts(rig, 3, 17 * MIB);
    rig_step(rig);
    assert_int_equal(rig->replica->submitted, 2);
    rig_turn(rig);
    assert_int_equal(rig->replica->submitted, 3);
    rig_close(rig);
}

static void waiting_gzip_messages_end_with_their_connection(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    begin_gzip_puts(rig, 50, MIB);
    rig_step(rig);
    rig_reconnect(rig);
    rig_turn(rig);
    assert_int_equal(rig->replica->submitted, 32);
    assert_int_equal(rig->front->input_bytes, 0);
    rig_close(rig);
}

static void waiting_gzip_messages_keep_to_the_input_budget(void **state)
{
    (void)state;
    struct rig *rig =
        rig_open_with((struct front_config){.input_bytes_max = 8000, .request_bytes_max = 2000});
    begin_gzip_puts(rig, RIG_CALLS_MAX, MIB);
    rig_turn(rig);
    rig_assert_failed(&rig->exchanges[RIG_CALLS_MAX - 1], 8, "etcdserver: too many requests");
    assert_int_equal(rig->front->input_bytes, 0);
    rig_close(rig);
}

static void a_waiting_gzip_stream_keeps_its_order(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create.key = rig_data("w");
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    begin_gzip_puts(rig, 30, 3 * MIB);
    struct exchange *watch = rig_begin(rig, "/etcdserverpb.Watch/Watch", "grpc-encoding", "gzip");
    for (create.watch_id = 1; create.watch_id <= 3; create.watch_id++)
        add_gzip(&watch->sending, &request.base);
    rig_end(watch);
    rig_turn(rig);
    for (int id = 1; id <= 3; id++) {
        Etcdserverpb__WatchResponse *response =
            rig_next(watch, &etcdserverpb__watch_response__descriptor);
        assert_non_null(response);
        assert_int_equal(response->watch_id, id);
        protobuf_c_message_free_unpacked(&response->base, NULL);
    }
    rig_close(rig);
}

/* --- JSON -------------------------------------------------------------------------------------*/

static uint64_t received(const struct rig *rig)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < rig->front->methods_count; i++)
        count += front_counted(rig->front, &rig->front->methods[i], METHOD_RECEIVED);
    return count;
}

static struct bytes empty_objects(size_t count)
{
    static char text[2 * FLOOD];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = "{}"[i % 2];
    return bytes_of(text, 2 * count);
}

/* All messages arrive, and no step handles more than `step_max` of them. */
static void assert_paced(struct rig *rig, uint64_t total, uint64_t step_max)
{
    uint64_t before = 0;
    for (bool moved = true; moved; before = received(rig)) {
        moved = rig_step(rig);
        assert_in_range(received(rig) - before, 0, step_max);
    }
    assert_int_equal(received(rig), total);
}

static struct front_socket *post_watch(struct rig *rig, struct bytes body)
{
    char head[128];
    struct front_socket *socket = front_socket_detached(&rig->front->core);
    snprintf(head, sizeof head, "POST /v3/watch HTTP/1.1\r\nHost: a\r\nContent-Length: %zu\r\n\r\n",
             body.size);
    front_socket_receive(socket, bytes_text(head));
    front_socket_receive(socket, body);
    return socket;
}

static void json_messages_are_paced_over_http1(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    post_watch(rig, empty_objects(FLOOD));
    assert_int_equal(received(rig), JSON_PER_ITERATION);
    assert_paced(rig, FLOOD, 2 * JSON_PER_ITERATION);
    rig_close(rig);
}

static void large_json_messages_are_paced_by_size(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    struct buffer body;
    buffer_init(&body, fake_mem(), MIB);
    for (int i = 0; i < 10; i++) {
        buffer_text(&body, "{\"x\":[0");
        for (int k = 0; k < 20000; k++)
            buffer_text(&body, ",0");
        buffer_text(&body, "]}");
    }
    post_watch(rig, buffer_bytes(&body));
    assert_int_equal(received(rig), 2);
    assert_paced(rig, 10, 4);
    buffer_release(&body);
    rig_close(rig);
}

static void json_messages_are_paced_across_websocket_frames(void **state)
{
    (void)state;
    static const uint8_t head[] = {0x81, 0x80 | 100, 0, 0, 0, 0};
    struct rig *rig = rig_open();
    struct front_socket *socket = front_socket_detached(&rig->front->core);
    front_socket_receive(socket, bytes_text("GET /v3/watch HTTP/1.1\r\nHost: a\r\n"
                                            "Connection: Upgrade\r\nUpgrade: websocket\r\n"
                                            "Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
                                            "Sec-WebSocket-Version: 13\r\n\r\n"));
    for (int i = 0; i < FLOOD / 50; i++) {
        front_socket_receive(socket, bytes_of(head, sizeof head));
        front_socket_receive(socket, empty_objects(50));
    }
    assert_int_equal(received(rig), JSON_PER_ITERATION);
    assert_paced(rig, FLOOD, 2 * JSON_PER_ITERATION);
    rig_close(rig);
}

static void json_streams_of_an_http2_connection_share_the_bound(void **state)
{
    (void)state;
    struct rig *rig = rig_open();
    for (int i = 0; i < 10; i++) {
        struct exchange *watch = rig_begin(rig, "/v3/watch", "content-type", "application/json");
        rig_send_raw(watch, empty_objects(FLOOD / 10));
        rig_end(watch);
    }
    struct exchange *range = rig_begin(rig, "/v3/kv/range", "content-type", "application/json");
    rig_send_raw(range, bytes_text("{\"key\":\"aw==\"}"));
    rig_end(range);
    assert_paced(rig, FLOOD + 1, 2 * (JSON_PER_ITERATION + 11));
    assert_int_equal(range->http_status, 200);
    rig_close(rig);
}

/* --- Pipelining -------------------------------------------------------------------------------*/

static void assert_unread_response_counts(size_t value_size)
{
    static const char requests[] =
        "POST /v3/kv/range HTTP/1.1\r\nHost: a\r\nContent-Length: 14\r\n\r\n{\"key\":\"aw==\"}"
        "POST /v3/unknown HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n";
    struct rig *rig = rig_open();
    struct buffer responses;
    char *value = calloc(1, value_size + 1);
    fake_replica_put(rig->replica, "k", memset(value, 'v', value_size));
    struct front_socket *socket = front_socket_detached(&rig->front->core);
    front_socket_receive(socket, bytes_text(requests));
    rig_turn(rig);
    assert_in_range(rig->front->input_bytes, value_size, 2 * value_size);
    buffer_init(&responses, fake_mem(), SIZE_MAX / 2);
    bool complete = false; /* the connection may be closed and freed then */
    for (int i = 0; i < 2 && !complete; i++) {
        front_socket_take(socket, &responses);
        rig_turn(rig);
        complete = memmem(responses.data, responses.size, "HTTP/1.1 404", 12) != NULL;
    }
    assert_true(complete);
    assert_int_equal(rig->front->input_bytes, 0);
    buffer_release(&responses);
    free(value);
    rig_close(rig);
}

static void a_pipelined_refusal_leaves_an_unread_response_counted(void **state)
{
    (void)state;
    assert_unread_response_counts(MIB);   /* exceeds the bound for pipelined responses */
    assert_unread_response_counts(40000); /* within it */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(gzip_messages_beyond_16_mib_wait),
        cmocka_unit_test(oversized_gzip_messages_count),
        cmocka_unit_test(a_gzip_message_larger_than_the_bound_is_handled),
        cmocka_unit_test(waiting_gzip_messages_end_with_their_connection),
        cmocka_unit_test(waiting_gzip_messages_keep_to_the_input_budget),
        cmocka_unit_test(a_waiting_gzip_stream_keeps_its_order),
        cmocka_unit_test(json_messages_are_paced_over_http1),
        cmocka_unit_test(large_json_messages_are_paced_by_size),
        cmocka_unit_test(json_streams_of_an_http2_connection_share_the_bound),
        cmocka_unit_test(json_messages_are_paced_across_websocket_frames),
        cmocka_unit_test(a_pipelined_refusal_leaves_an_unread_response_counted),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
