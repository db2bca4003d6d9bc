/* The HTTP client: its response parser, and its connection to a server on loopback. */
#include "net/http/client.h"
#include "net/support_pair.h"
#include "test.h"

#define OK "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "Transfer-Encoding: chunked\r\n\r\n"
#define BAD_LENGTH "the response has an invalid Content-Length"

/* Feeds the input in pieces. Returns "STATUS TEXT|BODY|STATE", or the problem of a bad header. */
static const char *parse(const char *input, size_t step, struct http_reply_options options)
{
    static char storage[256];
    struct text text = text_of(storage, sizeof storage);
    struct pair pair;
    struct http_reply reply;
    pair_init(&pair);
    http_reply_init(&reply, pair.net.mem, options);
    for (struct bytes rest = bytes_text(input); rest.size > 0;)
        (void)http_reply_feed(&reply, bytes_take(&rest, step));
    if (reply.status == 0) {
        text_add(&text, reply.problem != NULL ? reply.problem : "more");
    } else {
        text_print(&text, "%s|", reply.status_text);
        text_bytes(&text, buffer_bytes(&reply.body));
        text_add(&text, reply.outcome == HTTP_OUTCOME_MALFORMED   ? "|malformed"
                        : reply.outcome == HTTP_OUTCOME_TOO_LARGE ? "|too large"
                        : http_reply_ends_at_close(&reply)        ? "|until close"
                        : reply.outcome == HTTP_OUTCOME_PENDING   ? "|more"
                        : reply.keep_alive                        ? "|reuse"
                                                                  : "|close");
    }
    http_reply_release(&reply);
    pair_release(&pair);
    return storage;
}

static void expect(const char *input, struct http_reply_options options, const char *result)
{
    for (size_t step = 1; step < 2 * strlen(input); step *= 2)
        assert_string_equal(parse(input, step, options), result);
}

static void responses_are_framed_as_rfc_9112_says(void **state)
{
    static const char *const cases[][2] = {
        {OK "content-length: 2\r\n\r\nhi", "200 OK|hi|reuse"},
        {OK "Content-Length: 2\r\n\r\nhi there", "200 OK|hi|close"},
        {OK "Content-Length: 2\r\n\r\nh", "200 OK|h|more"},
        {OK "Content-Length: 0\r\nConnection: x, Close\r\n\r\n", "200 OK||close"},
        {OK "Content-Length: 2, 2\r\nContent-Length: 2\r\n\r\nhi", "200 OK|hi|reuse"},
        {OK "Content-Length: 2\r\nContent-Length: 3\r\n\r\nhi", BAD_LENGTH},
        {OK "Content-Length: -1\r\n\r\n", BAD_LENGTH},
        {OK "Content-Length:\r\n\t2\r\nX: a\r\n Content-Length: 3\r\n\r\nhi", "200 OK|hi|reuse"},
        {"HTTP/1.0 200 OK\r\nContent-Length: 0\r\n\r\n", "200 OK||close"},
        {"HTTP/1.0 200 OK\r\nConnection: keep-alive\r\nContent-Length: 0\r\n\r\n", "200 OK||reuse"},
        {"HTTP/1.0 503\n\nto the end", "503|to the end|until close"},
        {"HTTP/1.1 204 No Content\r\n\r\n", "204 No Content||reuse"},
        {"HTTP/1.1 304 Same\r\nContent-Length: 9\r\n\r\n", "304 Same||reuse"},
        {"HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\nHTTP/1.1 429 Busy\r\n\r\nx",
         "429 Busy|x|until close"},
        {"HTTP/1.1 101 Switching\r\n\r\n", "101 Switching||close"},
        {CHUNKED "2;a=b\r\nab\r\nA\r\n0123456789\r\n0\r\nX: y\r\n\r\n",
         "200 OK|ab0123456789|reuse"},
        {CHUNKED "1\r\na\r\n0\r\n", "200 OK|a|more"},
        {CHUNKED "1\r\nabc\r\n", "200 OK|a|malformed"},
        {CHUNKED "x\r\n", "200 OK||malformed"},
        {OK "Transfer-Encoding: x, Chunked\r\nContent-Length: 9\r\n\r\n1\r\na\r\n0\r\n\r\n",
         "200 OK|a|close"},
        {OK "Transfer-Encoding: x\r\nContent-Length: 1\r\n\r\nab", "200 OK|ab|until close"},
        {OK "Date: now\r\n", "more"},
        {"HTTP/1.1 2000 OK\r\n", "the response is not HTTP/1.x"},
        {"SSH-2.0", "the response is not HTTP/1.x"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        expect(cases[i][0], (struct http_reply_options){.body_max = 64}, cases[i][1]);
        expect(cases[i][0], (struct http_reply_options){64, .preview = true}, cases[i][1]);
    }
    expect(CHUNKED, (struct http_reply_options){64, .head_request = true}, "200 OK||reuse");
}

static void a_body_is_bounded(void **state)
{
    const struct http_reply_options whole = {.body_max = 2};
    const struct http_reply_options preview = {2, .preview = true};
    (void)state;
    expect(OK "Content-Length: 2\r\n\r\nab", whole, "200 OK|ab|reuse");
    expect(OK "Content-Length: 3\r\n\r\n", whole, "200 OK||too large");
    expect(CHUNKED "2\r\nab\r\n1\r\n", whole, "200 OK|ab|too large");
    assert_string_equal(parse(OK "\r\nabc", 1, whole), "200 OK|ab|too large");
    expect(OK "Content-Length: 3\r\n\r\nab", preview, "200 OK|ab|close");
}

static void endless_responses_end(void **state)
{
    static const char *const cases[][2] = {{"", "HTTP/1.1 100 Continue\r\n\r\n"},
                                           {OK "Long: ", "value"},
                                           {OK, "X: y\r\n"},
                                           {CHUNKED "1;", "extension"},
                                           {CHUNKED "0\r\n", "X: y\r\n"}};
    struct pair pair;
    (void)state;
    pair_init(&pair);
    for (size_t i = 0; i < 2 * COUNT_OF(cases); i++) {
        struct http_reply reply;
        http_reply_init(&reply, pair.net.mem, (struct http_reply_options){64, .preview = i % 2});
        bool done = http_reply_feed(&reply, bytes_text(cases[i / 2][0]));
        while (!done && reply.received <= HTTP_REPLY_OVERHEAD_MAX)
            done = http_reply_feed(&reply, bytes_text(cases[i / 2][1]));
        assert_int_equal(reply.outcome, HTTP_OUTCOME_MALFORMED);
        http_reply_release(&reply);
    }
    pair_release(&pair);
}

/* --- The connection --------------------------------------------------------------------------- */

static struct pair pair;
static struct http_client client;

static void client_open(void)
{
    static char input[64];
    pair_init(&pair);
    client = (struct http_client){.net = &pair.net,
                                  .address = {"name", .port = 1},
                                  .addresses = {pair_listen(&pair, false)},
                                  .addresses_count = 1,
                                  .options.body_max = 64,
                                  .read_buffer = net_vector(input, sizeof input)};
}

static void client_close(void)
{
    http_client_release(&client);
    pair_release(&pair);
}

static void expect_request(void)
{
    static const char wire[] = "GET /a%20b HTTP/1.1\r\nHost: name:1\r\n\r\n";
    PAIR_UNTIL(&pair, pair.server.heard.size >= strlen(wire));
    assert_true(bytes_is(buffer_bytes(&pair.server.heard), wire));
    buffer_clear(&pair.server.heard);
}

static void send_request(void)
{
    const struct http_client_request get = {bytes_text("GET"), .target = bytes_text("/a b")};
    http_client_set_request(&client, &get);
    http_client_send(&client);
}

static void expect_outcome(enum http_outcome outcome, const char *body)
{
    PAIR_UNTIL(&pair, !client.busy);
    assert_int_equal(client.reply.outcome, outcome);
    assert_true(bytes_is(buffer_bytes(&client.reply.body), body));
}

static void a_connection_is_reused_and_replaced(void **state)
{
    struct bytes value;
    (void)state;
    client_open();
    for (int i = 0; i < 2; i++) {
        send_request();
        expect_request();
        (void)side_say(&pair.server, OK "X-A: one\r\n\ttwo\r\nContent-Length: 2\r\n\r\nhi");
        expect_outcome(HTTP_OUTCOME_OK, "hi");
        assert_true(http_reply_field(&client.reply, "x-a", &value) && bytes_is(value, "one  two"));
        assert_int_equal(client.addresses_tried, i == 0);
    }
    send_request();
    expect_request();
    pair_part(&pair); /* the server closes instead of responding */
    expect_request();
    pair_part(&pair); /* on a new connection that is final */
    expect_outcome(HTTP_OUTCOME_NO_REPLY, "");
    client_close();
}

static void only_an_orderly_close_ends_an_unframed_body(void **state)
{
    (void)state;
    client_open();
    for (int i = 0; i < 3; i++) {
        send_request();
        expect_request();
        (void)side_say(&pair.server, i == 0 ? OK "Content-Length: 3\r\n\r\nhi" : OK "\r\nhi");
        PAIR_UNTIL(&pair, client.reply.body.size == 2);
        if (i == 1)
            http_client_abort(&client, UV_ETIMEDOUT);
        pair_part(&pair);
        expect_outcome(i == 2 ? HTTP_OUTCOME_OK : HTTP_OUTCOME_TRUNCATED, "hi");
    }
    client_close();
}

static void the_next_address_is_tried(void **state)
{
    struct net_address absent = {.local = true};
    (void)state;
    client_open();
    snprintf(absent.host, sizeof absent.host, "%s/absent", pair.folder);
    client.addresses[client.addresses_count++] = client.addresses[0];
    assert_true(net_address_numeric(&absent, &client.addresses[0]));
    send_request();
    expect_request();
    assert_int_equal(client.addresses_tried, 2);
    client_close();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(responses_are_framed_as_rfc_9112_says),
        cmocka_unit_test(a_body_is_bounded),
        cmocka_unit_test(endless_responses_end),
        cmocka_unit_test(a_connection_is_reused_and_replaced),
        cmocka_unit_test(only_an_orderly_close_ends_an_unframed_body),
        cmocka_unit_test(the_next_address_is_tried),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
