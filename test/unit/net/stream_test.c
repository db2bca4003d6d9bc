/* Streams over the system's own sockets: what is written arrives, once and in order, however it
 * travels and however slowly it is read. */
#include "net/support_pair.h"
#include "test.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#define LARGE ((size_t)16 * 1024 * 1024) /* no socket takes so much at once */

static int setup(void **state)
{
    static struct pair pair;
    pair_init(&pair);
    *state = &pair;
    return 0;
}

static int teardown(void **state)
{
    pair_release(*state);
    return 0;
}

static void bytes_travel_over_tcp(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, false);
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void bytes_travel_over_a_file(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, true);
    pair_connect(pair, &at);
    pair_talk(pair);
}

static void a_write_to_a_broken_connection_fails_without_a_signal(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, false);
    uv_os_fd_t descriptor;
    pair_connect(pair, &at);
    assert_int_equal(uv_fileno((uv_handle_t *)&pair->client.stream.handle, &descriptor), 0);
    assert_int_equal(shutdown(descriptor, SHUT_WR), 0);
    assert_int_equal(side_say(&pair->client, "late"), UV_EPIPE);
}

static uint8_t *large_make(void)
{
    uint8_t *large = malloc(LARGE);
    for (size_t i = 0; i < LARGE; i++)
        large[i] = (uint8_t)(i ^ i >> 8 ^ i >> 16);
    return large;
}

static void write_large(struct pair *pair, bool copy)
{
    const struct sockaddr_storage at = pair_listen(pair, false);
    uint8_t *large = large_make();
    uint8_t *sent = large_make();
    pair_connect(pair, &at);
    assert_int_equal(net_stream_read(&pair->server.stream, false), 0);
    uv_buf_t vectors[] = {uv_buf_init((char *)sent, 1000),
                          uv_buf_init((char *)sent + 1000, LARGE - 1000)};
    assert_int_equal(net_stream_write(&pair->client.stream, vectors, 2, copy), 1);
    assert_true(pair->client.stream.writing);
    assert_true(net_stream_unsent(&pair->client.stream) > 0);
    if (copy)
        memset(sent, 0, LARGE);
    for (int i = 0; i < 10; i++)
        (void)uv_run(&pair->loop, UV_RUN_NOWAIT);
    assert_int_equal(pair->client.written, 0);
    assert_int_equal(pair->server.heard.size, 0);
    assert_int_equal(net_stream_read(&pair->server.stream, true), 0);
    PAIR_UNTIL(pair, pair->server.heard.size == LARGE);
    PAIR_UNTIL(pair, pair->client.written == 1);
    assert_memory_equal(pair->server.heard.data, large, LARGE);
    assert_int_equal(net_stream_unsent(&pair->client.stream), 0);
    free(large);
    free(sent);
}

/* The loop does not run, so the progress is visible only in the kernel's queue. */
static void assert_delivery_is_seen(struct pair *pair, bool local)
{
    const struct sockaddr_storage at = pair_listen(pair, local);
    struct net_stream *stream = &pair->client.stream;
    uint8_t *large = large_make();
    uv_buf_t vector = uv_buf_init((char *)large, LARGE);
    uv_os_fd_t reader;
    pair_connect(pair, &at);
    assert_false(net_stream_backlogged(stream));
    assert_int_equal(net_stream_write(stream, &vector, 1, true), 1);
    assert_true(net_stream_backlogged(stream));
    for (int i = 0; net_stream_delivering(stream); i++) {
        assert_true(i < 100);
        uv_sleep(10);
    }
    assert_int_equal(uv_fileno(&pair->server.stream.handle.any, &reader), 0);
    for (int i = 0; !net_stream_delivering(stream); i++) {
        assert_true(i < 10000);
        if (read(reader, large, 4096) <= 0)
            uv_sleep(1);
    }
    free(large);
}

static void a_slow_reader_is_seen_over_tcp(void **state)
{
    assert_delivery_is_seen(*state, false);
}

static void a_slow_reader_is_seen_over_a_unix_socket(void **state)
{
    assert_delivery_is_seen(*state, true);
}

static void what_the_system_does_not_take_waits_in_place(void **state)
{
    write_large(*state, false);
}

static void what_the_system_does_not_take_waits_in_a_copy(void **state)
{
    write_large(*state, true);
}

static void a_stream_that_is_closed_has_nothing_more_to_say(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, false);
    uint8_t *large = large_make();
    pair_connect(pair, &at);
    uv_buf_t vector = uv_buf_init((char *)large, LARGE);
    assert_int_equal(net_stream_write(&pair->client.stream, &vector, 1, false), 1);
    net_stream_close(&pair->client.stream);
    net_stream_close(&pair->client.stream);
    PAIR_UNTIL(pair, pair->client.closed);
    free(large);
    assert_int_equal(pair->client.written, 0);
    assert_int_equal(pair->client.lost, 0);
}

static void where_nobody_listens_the_stream_is_lost(void **state)
{
    struct pair *pair = *state;
    struct sockaddr_storage at = pair_listen(pair, false);
    uv_close(&pair->listener.any, NULL);
    pair->listening = false;
    (void)uv_run(&pair->loop, UV_RUN_DEFAULT);
    pair->client.closed = false;
    pair_dial(pair, &at);
    PAIR_UNTIL(pair, pair->client.lost != 0);
    assert_int_equal(pair->client.lost, UV_ECONNREFUSED);
    assert_false(pair->client.there);
}

/* As to another thread's loop, only that it is the same. */
static void a_connection_can_be_handed_on(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, false);
    struct net_handoff passage;
    pair_connect(pair, &at);
    assert_true(net_stream_export(&pair->server.stream, &passage));
    net_stream_close(&pair->server.stream);
    PAIR_UNTIL(pair, pair->server.closed);
    assert_int_equal(pair->client.lost, 0);
    pair->server.closed = false;
    assert_int_equal(net_stream_adopt(&pair->server.stream, &pair->net, &passage, &side_events), 0);
    assert_int_equal(net_stream_read(&pair->server.stream, true), 0);
    pair_talk(pair);
}

static void a_connection_that_nobody_takes_over_ends(void **state)
{
    struct pair *pair = *state;
    const struct sockaddr_storage at = pair_listen(pair, true);
    struct net_handoff passage;
    pair_connect(pair, &at);
    assert_true(net_stream_export(&pair->server.stream, &passage));
    net_stream_close(&pair->server.stream);
    net_handoff_close(&passage);
    PAIR_UNTIL(pair, pair->client.lost == UV_EOF);
}

static void a_file_that_was_left_behind_is_in_nobodys_way(void **state)
{
    struct pair *pair = *state;
    struct sockaddr_un at = {.sun_family = AF_UNIX};
    union net_handle second;
    (void)snprintf(at.sun_path, sizeof at.sun_path, "%s/socket", pair->folder);
    int left = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(left, (struct sockaddr *)&at, sizeof at), 0);
    (void)close(left);
    const struct sockaddr_storage taken = pair_listen(pair, true);
    int error = net_listen(&second, &pair->loop, &taken, 8, NULL);
    uv_close(&second.any, NULL);
    assert_int_equal(error, UV_EADDRINUSE);
    PAIR_UNTIL(pair,
               pair->server.lost == UV_EOF); /* that somebody is there was found out by asking */
    net_stream_close(&pair->server.stream);
    PAIR_UNTIL(pair, pair->server.closed);
    pair->server.there = false;
    pair_connect(pair, &taken);
    pair_talk(pair);
}

static void a_stream_without_a_socket_is_fed_by_hand(void **state)
{
    struct pair *pair = *state;
    struct side *side = &pair->client;
    struct buffer taken;
    buffer_init(&taken, &pair->mem.mem, 1000);
    side->closed = false;
    net_stream_detached(&side->stream, &pair->net, &side_events);
    assert_int_equal(side_say(side, "something"), 1);
    net_stream_take(&side->stream, &taken);
    assert_true(bytes_equal(buffer_bytes(&taken), bytes_of("something", 9)));
    assert_int_equal(side->written, 1);
    net_stream_take(&side->stream, &taken);
    assert_int_equal(taken.size, 9);
    assert_int_equal(side->written, 1);
    buffer_release(&taken);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(bytes_travel_over_tcp),
        TEST(bytes_travel_over_a_file),
        TEST(a_write_to_a_broken_connection_fails_without_a_signal),
        TEST(a_slow_reader_is_seen_over_tcp),
        TEST(a_slow_reader_is_seen_over_a_unix_socket),
        TEST(what_the_system_does_not_take_waits_in_place),
        TEST(what_the_system_does_not_take_waits_in_a_copy),
        TEST(a_stream_that_is_closed_has_nothing_more_to_say),
        TEST(where_nobody_listens_the_stream_is_lost),
        TEST(a_connection_can_be_handed_on),
        TEST(a_connection_that_nobody_takes_over_ends),
        TEST(a_file_that_was_left_behind_is_in_nobodys_way),
        TEST(a_stream_without_a_socket_is_fed_by_hand),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
