/* Calls that end early: before their stream is opened, or inside a response message. */
#include "front_etcd/support_rig.h"
#include "test.h"

#define RANGE "/etcdserverpb.KV/Range"
#define DELETE "/etcdserverpb.KV/DeleteRange"
#define OLD_GO "grpc-go/1.33.3"
#define NEW_GO "application/2 grpc-go/1.73.0"

static const uint8_t unopened_reset[] = {0, 0, 4, NGHTTP2_RST_STREAM, 0, 0, 0, 1, 1, 0, 0, 0, 8};
static const uint8_t unopened_window[] = {0, 0, 4, NGHTTP2_WINDOW_UPDATE, 0, 0, 0, 1, 1, 0,
                                          0, 0, 5};
static const uint8_t unopened_end[] = {0, 0, 0, NGHTTP2_DATA, 1, 0, 0, 1, 1};

static void assert_serves(struct rig *rig)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    range.key = rig_data("none");
    assert_false(rig->went_away);
    assert_int_equal(rig_call(rig, RANGE, &range.base)->grpc_status, GRPC_OK);
}

static void frames_for_unopened_streams_are_ignored_at_any_split(void **state)
{
    (void)state;
    uint8_t space[64];
    struct buffer frames = buffer_over(space, sizeof space);
    buffer_append(&frames, bytes_of(unopened_window, sizeof unopened_window));
    buffer_append(&frames, bytes_of(unopened_end, sizeof unopened_end));
    buffer_append(&frames, bytes_of(unopened_reset, sizeof unopened_reset));
    struct rig *rig = rig_open();
    rig_turn(rig);
    for (size_t chunk = 1; chunk <= frames.size; chunk++) {
        for (struct bytes rest = buffer_bytes(&frames); rest.size > 0;)
            front_socket_receive(rig->socket, bytes_take(&rest, min_u64(chunk, rest.size)));
        assert_serves(rig);
    }
    rig_close(rig);
}

/* The loop's clock stands still meanwhile, so no tokens are added. */
static void send_many(struct rig *rig, struct bytes frame)
{
    assert_serves(rig);
    for (int i = 0; i < 10001; i++)
        front_socket_receive(rig->socket, frame);
    rig_turn(rig);
}

static void floods_of_useless_frames_close_the_connection(void **state)
{
    (void)state;
    static const uint8_t empty[] = {0, 0, 0, NGHTTP2_DATA, 0, 0, 0, 0, 1};
    static const uint8_t unknown[] = {0, 0, 0, 99, 0, 0, 0, 0, 0};
    const struct bytes frames[] = {bytes_of(unopened_reset, sizeof unopened_reset),
                                   bytes_of(empty, sizeof empty),
                                   bytes_of(unknown, sizeof unknown)};
    for (size_t i = 0; i < COUNT_OF(frames); i++) {
        struct rig *rig = rig_open();
        send_many(rig, frames[i]);
        assert_int_equal(rig->went_away_code, NGHTTP2_ENHANCE_YOUR_CALM);
        rig_close(rig);
    }
}

static void data_for_an_ended_call_is_no_flood(void **state)
{
    (void)state;
    static const uint8_t data[] = {0, 0, 1, NGHTTP2_DATA, 0, 0, 0, 0, 1, 'x'};
    struct rig *rig = rig_open();
    send_many(rig, bytes_of(data, sizeof data));
    assert_serves(rig);
    rig_close(rig);
}

static void message_boundaries_are_found_at_any_split(void **state)
{
    (void)state;
    static const uint8_t data[5 + 5 + 258] = {0, 0, 0, 0, 0, 1, 0, 0, 1, 2};
    for (size_t at = 1; at < sizeof data; at++) {
        struct truncation truncation = {.carrier = CARRIER_RESET};
        truncation_track(&truncation, bytes_of(data, at));
        assert_int_equal(truncation.left == 0 && truncation.header_sent == 0, at == 5);
        truncation_track(&truncation, bytes_of(data + at, sizeof data - at));
        assert_true(truncation.left == 0 && truncation.header_sent == 0);
    }
}

static struct exchange *fail_inside_message(struct rig *rig, const char *path, const char *agent,
                                            enum grpc_code code)
{
    static char value[1000001];
    memset(value, 'v', sizeof value - 1);
    fake_replica_put(rig->replica, "a", value);
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = rig_data("a");
    request.prev_kv = true; /* as a RangeRequest, a limit of 1 */
    rig->lazy = true;
    struct exchange *exchange = rig_begin(rig, path, "user-agent", agent);
    rig_send(exchange, &request.base);
    rig_end(exchange);
    rig_turn(rig);
    const struct http2 *http2 = rig->socket->state;
    struct rpc *rpc = nghttp2_session_get_stream_user_data(http2->nghttp2, exchange->stream);
    stream_fail(&rpc->call.stream, (struct failure){code, "cut"});
    rig_take(exchange);
    rig_turn(rig);
    assert_in_range(exchange->body.size, 1, sizeof value - 1);
    return exchange;
}

static void a_truncated_call_ends_in_a_way_that_its_client_understands(void **state)
{
    (void)state;
    static const struct {
        const char *agent;
        const char *path;
        enum grpc_code code;
        uint32_t reset;
        bool alone;
        bool closes;
    } cases[] = {
        {"grpc-python/1.51.1", RANGE, GRPC_UNAVAILABLE, .alone = true},
        {NEW_GO, RANGE, GRPC_UNAVAILABLE, .reset = NGHTTP2_REFUSED_STREAM, .alone = true},
        {NEW_GO, RANGE, GRPC_RESOURCE_EXHAUSTED, .reset = NGHTTP2_ENHANCE_YOUR_CALM},
        {NEW_GO, DELETE, GRPC_UNAVAILABLE, .alone = true, .closes = true},
        {NEW_GO, DELETE, GRPC_UNAVAILABLE, .alone = false},
        {OLD_GO, RANGE, GRPC_UNAVAILABLE, .alone = true, .closes = true},
        {OLD_GO, RANGE, GRPC_UNAVAILABLE, .reset = NGHTTP2_REFUSED_STREAM},
        {OLD_GO, DELETE, GRPC_UNAVAILABLE, .alone = false},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct rig *rig = rig_open();
        if (!cases[i].alone)
            (void)rig_begin(rig, "/etcdserverpb.Watch/Watch", NULL, NULL);
        struct exchange *exchange =
            fail_inside_message(rig, cases[i].path, cases[i].agent, cases[i].code);
        assert_int_equal(rig->went_away, cases[i].closes);
        assert_int_equal(exchange->closed, !cases[i].closes);
        assert_int_equal(exchange->error, cases[i].reset);
        if (!cases[i].closes && cases[i].reset == NGHTTP2_NO_ERROR)
            assert_int_equal(exchange->grpc_status, cases[i].code);
        if (!cases[i].closes)
            assert_serves(rig);
        rig_close(rig);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(frames_for_unopened_streams_are_ignored_at_any_split),
        cmocka_unit_test(floods_of_useless_frames_close_the_connection),
        cmocka_unit_test(data_for_an_ended_call_is_no_flood),
        cmocka_unit_test(message_boundaries_are_found_at_any_split),
        cmocka_unit_test(a_truncated_call_ends_in_a_way_that_its_client_understands),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
