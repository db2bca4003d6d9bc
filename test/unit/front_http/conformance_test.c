/* The server's parsers against the rules of RFC 9110, RFC 9112 and RFC 6455. */
#include "front/http/parser.h"
#include "front/http/websocket.h"
#include "test.h"

static struct http_request request;

static enum http_parsed parse(const char *text)
{
    size_t used;
    return http_parse(bytes_text(text), &request, &used);
}

static void expect_request(const char *text)
{
    assert_int_equal(parse(text), HTTP_PARSED_REQUEST);
}

static void http_1_0_has_no_later_features(void **state)
{
    (void)state;
    expect_request("PUT / HTTP/1.0\r\nTransfer-Encoding: chunked\r\nConnection: keep-alive\r\n"
                   "Expect: 100-continue\r\n\r\n");
    assert_false(request.keep_alive || request.waits);
    expect_request("GET / HTTP/1.0\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\n");
    assert_false(request.websocket);
    expect_request("PUT / HTTP/1.2\r\nHost: a\r\nExpect: 100-continue\r\n\r\n");
    assert_true(request.keep_alive && request.waits);
}

static void close_overrides_keep_alive(void **state)
{
    (void)state;
    expect_request("GET / HTTP/1.0\r\nConnection: close\r\nConnection: keep-alive\r\n\r\n");
    assert_false(request.keep_alive);
}

static void targets_and_hosts(void **state)
{
    (void)state;
    expect_request("\r\nGET /\xc3\xb6?\xc3\x9f HTTP/1.1\r\nHost: [::1]:1\r\n\r\n");
    assert_true(bytes_is(request.path, "/\xc3\xb6") && bytes_is(request.query, "\xc3\x9f"));
    expect_request("GET http://a:1?q HTTP/1.1\r\nHost: b\r\n\r\n");
    assert_true(bytes_is(request.host, "a:1") && bytes_is(request.path, "/"));
    expect_request("GET http://a/b/c HTTP/1.1\r\nHost: b\r\n\r\n");
    assert_true(bytes_is(request.path, "/b/c"));
    assert_int_equal(parse("GET /\xc3 HTTP/1.1\r\nHost: a\r\n\r\n"), HTTP_PARSED_BAD);
    assert_int_equal(parse("GET / HTTP/1.1\r\nHost: a b\r\n\r\n"), HTTP_PARSED_BAD);
}

static void chunk_lines_end_only_in_cr_lf(void **state)
{
    static const char *const bad[] = {"\n", "1;a\rb\r\nx\r\n0\r\n\r\n", "0\r\nX: y\n\r\n",
                                      "0\r\n\n\r\n"};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        uint8_t space[8];
        struct buffer chunks = buffer_over(space, sizeof space);
        struct bytes body;
        size_t used = 0;
        request = (struct http_request){.chunked = true};
        assert_int_equal(http_parse_body(bytes_text(bad[i]), &request, &chunks, &body, &used),
                         HTTP_PARSED_BAD);
    }
}

static bool close_is_accepted(const char *body)
{
    uint8_t frame[32] = {0x88, (uint8_t)(0x80 | strlen(body))}; /* the mask is 0 */
    uint8_t space[8];
    struct buffer scratch = buffer_over(space, sizeof space);
    struct bytes input = bytes_of(frame, 6 + bytes_copy(frame + 6, bytes_text(body)).size);
    struct websocket_reader reader = {0};
    struct bytes payload;
    return websocket_read(&reader, &input, &scratch, &payload) == WEBSOCKET_EVENT_CLOSE;
}

static void a_close_frame_is_validated(void **state)
{
    (void)state;
    assert_true(close_is_accepted(""));
    assert_true(close_is_accepted("\x03\xe8 bye"));
    assert_true(close_is_accepted("\x0f\xa0"));
    assert_false(close_is_accepted("x"));
    assert_false(close_is_accepted("\x03\xed")); /* 1005 is never sent */
    assert_false(close_is_accepted("\x03\xe8\xff"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http_1_0_has_no_later_features),
        cmocka_unit_test(close_overrides_keep_alive),
        cmocka_unit_test(targets_and_hosts),
        cmocka_unit_test(chunk_lines_end_only_in_cr_lf),
        cmocka_unit_test(a_close_frame_is_validated),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
