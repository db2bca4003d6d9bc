/* The parts of a probe that need no network: targets, the guard, requests, responses and reports.
 */
#include "front/consul/probe/policy.h"
#include "front/consul/probe/request.h"
#include "front/consul/probe/response.h"
#include "test.h"

/* Feeds it in pieces. Returns "STATUS TEXT|BODY", a problem, or "more"; "..." marks an open body.
 */
static const char *parse(const char *input, size_t step, bool to_head)
{
    static char storage[256];
    struct text text = text_of(storage, sizeof storage);
    struct probe_response response = {.to_head = to_head};
    bool done = false;
    for (struct bytes rest = bytes_text(input); rest.size > 0 && !done;)
        done = probe_response_feed(&response, bytes_take(&rest, step));
    if (response.status == 0)
        return done ? response.problem : "more";
    text_bytes(&text, bytes_of(response.status_text, response.status_text_size));
    text_add(&text, "|");
    text_bytes(&text, bytes_of(response.body, response.body_size));
    text_add(&text, done ? "" : "...");
    return storage;
}

static void responses_parse_in_any_pieces(void **state)
{
    static const char *const cases[][2] = {
        {"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nhi there", "200 OK|hi"},
        {"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n", "200 OK|"},
        {"HTTP/1.0 503\n\nuntil close", "503|until close..."},
        {"HTTP/1.1 204 No Content\r\n\r\n", "204 No Content|"},
        {"HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\nHTTP/1.1 429 Busy\r\n\r\nx",
         "429 Busy|x..."},
        {"HTTP/1.1 101 Switching\r\n\r\n", "101 Switching|"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: Chunked\r\nContent-Length: 1\r\n\r\n"
         "2;a=b\r\nab\r\nA\r\n0123456789\r\n0\r\n",
         "200 OK|ab0123456789"},
        {"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\nabc\r\n", "200 OK|a"},
        {"HTTP/1.1 200 OK\r\nDate: now\r\n", "more"},
        {"HTTP/1.1 200 OK\r\nContent-Length: -1\r\n", "the response has an invalid Content-Length"},
        {"HTTP/1.1 2000 OK\r\n", "the response is not HTTP/1.x"},
        {"SSH-2.0", "the response is not HTTP/1.x"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        for (size_t step = 1; step <= strlen(cases[i][0]); step++)
            assert_string_equal(parse(cases[i][0], step, false), cases[i][1]);
    }
    assert_string_equal(parse("HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n", 1, true), "200 OK|");
}

static void endless_responses_end(void **state)
{
    static const char *const cases[][2] = {{"", "HTTP/1.1 100 Continue\r\n\r\n"},
                                           {"HTTP/1.1 200 OK\r\nLong: ", "value"},
                                           {"HTTP/1.1 200 OK\r\n\r\n", "body"}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct probe_response response = {0};
        bool done = probe_response_feed(&response, bytes_text(cases[i][0]));
        for (size_t fed = 0; !done && fed < PROBE_RESPONSE_MAX; fed += strlen(cases[i][1]))
            done = probe_response_feed(&response, bytes_text(cases[i][1]));
        assert_true(done);
        assert_int_equal(response.status, i == 2 ? 200 : 0);
        assert_int_equal(response.body_size, i == 2 ? CONSUL_OUTPUT_MAX : 0);
    }
}

static void expect_request(struct consul_definition definition, const char *label, const char *wire)
{
    char storage[512] = "";
    struct buffer out = buffer_over(storage, sizeof storage - 1);
    struct consul_target target;
    definition.type = CONSUL_CHECK_HTTP;
    assert_null(consul_target_parse(&definition, &target));
    probe_request_write(&definition, &target, &out);
    assert_string_equal(storage, wire);
    struct text text = text_of(storage, sizeof storage);
    probe_label(&definition, &target, &text);
    assert_string_equal(storage, label);
}

#define ENDING "X-Synod-Health-Check: 1\r\nConnection: close\r\n\r\n"
#define DEFAULTS "User-Agent: Consul Health Check\r\nAccept: text/plain, text/*, */*\r\n"

static void requests_follow_the_definition(void **state)
{
    static const char *const fields[] = {"host",       "virtual", "Accept",         "a/b",
                                         "User-Agent", "mine",    "Content-Length", "0"};
    char storage[128];
    struct buffer headers = buffer_over(storage, sizeof storage);
    (void)state;
    for (size_t i = 0; i < COUNT_OF(fields); i++)
        buffer_sized(&headers, bytes_text(fields[i]));
    expect_request((struct consul_definition){.target = bytes_text("http://me:p%40s@h:1?q#f")},
                   "HTTP GET http://me:xxxxx@h:1?q#f",
                   "GET /?q HTTP/1.1\r\nHost: h:1\r\n" DEFAULTS
                   "Authorization: Basic bWU6cEBz\r\n" ENDING);
    expect_request((struct consul_definition){.target = bytes_text("https://bob@[::1]/\xc3\xa9")},
                   "HTTP GET https://bob@[::1]/\xc3\xa9",
                   "GET /%C3%A9 HTTP/1.1\r\nHost: [::1]\r\n" DEFAULTS
                   "Authorization: Basic Ym9iOg==\r\n" ENDING);
    expect_request((struct consul_definition){.target = bytes_text("http://h/a b"),
                                              .method = bytes_text("PUT"),
                                              .headers = buffer_bytes(&headers),
                                              .body = bytes_text("ping")},
                   "HTTP PUT http://h/a b",
                   "PUT /a%20b HTTP/1.1\r\nHost: virtual\r\nAccept: a/b\r\nUser-Agent: mine\r\n"
                   "Content-Length: 4\r\n" ENDING "ping");
}

static void malformed_targets_are_refused(void **state)
{
    static const char *const urls[] = {"ftp://h",    "http:/h",     "http://h:0", "http://h:65536",
                                       "http://[::", "http://h h/", "http://h\\", "http://h/\r\n"};
    struct consul_definition definition = {.type = CONSUL_CHECK_TCP, .target = bytes_text("h")};
    struct consul_target target;
    (void)state;
    assert_non_null(consul_target_parse(&definition, &target));
    definition.type = CONSUL_CHECK_HTTP;
    for (size_t i = 0; i < COUNT_OF(urls); i++) {
        definition.target = bytes_text(urls[i]);
        assert_non_null(consul_target_parse(&definition, &target));
    }
}

/* Only compares addresses, which are those reserved for documentation. */
static bool allows(const char *network, const char *origin, const char *address)
{
    struct consul_guard guard = {.member_address = "192.0.2.1"};
    struct consul_ip ip;
    assert_true(network == NULL || consul_guard_add(&guard, network));
    assert_true(consul_ip_parse(bytes_text(address), &ip));
    return consul_guard_allows(&guard, &(struct consul_definition){.origin = bytes_text(origin)},
                               &ip);
}

static void the_guard_allows_the_origin_and_listed_networks(void **state)
{
    (void)state;
    assert_true(allows(NULL, "192.0.2.7", "::ffff:192.0.2.7"));
    assert_false(allows(NULL, "192.0.2.7", "192.0.2.8"));
    assert_true(allows("192.0.2.8/29", "192.0.2.7", "192.0.2.15"));
    assert_false(allows("192.0.2.8/29", "192.0.2.7", "192.0.2.16"));
    assert_true(allows("2001:db8::/32", "192.0.2.7", "2001:db8::1"));
    assert_false(allows("::/0", "192.0.2.7", "192.0.2.8"));
    assert_false(allows("0.0.0.0/0", "192.0.2.7", "127.0.0.1"));
    assert_false(allows("0.0.0.0/0", "192.0.2.7", "0.0.0.0"));
    assert_true(allows(NULL, "192.0.2.1", "::1"));
}

#define SELF 1
#define PEER 2

static void roles_follow_the_state(void **state)
{
    struct consul_check check = {0};
    struct consul_probers second = {PEER, SELF};
    (void)state;
    assert_int_equal(probe_role(&check, (struct consul_probers){SELF, 0}, SELF), PROBE_ROLE_ONLY);
    assert_int_equal(probe_role(&check, second, PEER), PROBE_ROLE_FIRST);
    assert_int_equal(probe_role(&check, second, SELF), PROBE_ROLE_NONE);
    check.suspect = PEER;
    assert_int_equal(probe_role(&check, second, SELF), PROBE_ROLE_SECOND);
    check = (struct consul_check){.status = CONSUL_CRITICAL};
    assert_int_equal(probe_role(&check, second, SELF), PROBE_ROLE_SECOND);
    assert_int_equal(probe_role(&check, second, 3), PROBE_ROLE_NONE);
}

/* Each letter of `results` is a probe: Passing, Warning or Critical. Both thresholds are 2. */
static bool reports(enum probe_role role, enum consul_health status, uint64_t suspect,
                    const char *results)
{
    struct consul_check check = {.status = status,
                                 .suspect = suspect,
                                 .output = bytes_text("same"),
                                 .definition = {.successes = 2, .failures = 2}};
    struct consul_command report = {.member = SELF, .output = check.output};
    struct probe_history history = {0};
    for (; *results != '\0'; results++) {
        report.status = *results == 'P'   ? CONSUL_PASSING
                        : *results == 'W' ? CONSUL_WARNING
                                          : CONSUL_CRITICAL;
        probe_history_add(&history, report.status);
    }
    return probe_worth_reporting(&check, role, &history, &report, 0);
}

static void only_changes_are_reported(void **state)
{
    (void)state;
    assert_false(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, 0, "PP"));
    assert_true(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, 0, "W"));
    assert_false(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, 0, "CPC"));
    assert_true(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, 0, "CC"));
    assert_false(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, SELF, "CCC"));
    assert_true(reports(PROBE_ROLE_ONLY, CONSUL_PASSING, SELF, "CCC"));
    assert_true(reports(PROBE_ROLE_FIRST, CONSUL_PASSING, SELF, "CCP"));
    assert_true(reports(PROBE_ROLE_SECOND, CONSUL_PASSING, PEER, "C"));
    assert_true(reports(PROBE_ROLE_SECOND, CONSUL_PASSING, PEER, "P"));
    assert_false(reports(PROBE_ROLE_FIRST, CONSUL_CRITICAL, 0, "CC"));
    assert_false(reports(PROBE_ROLE_SECOND, CONSUL_CRITICAL, 0, "PCP"));
    assert_true(reports(PROBE_ROLE_SECOND, CONSUL_CRITICAL, 0, "WP"));
    assert_false(reports(PROBE_ROLE_NONE, CONSUL_PASSING, PEER, "CC"));
}

static void outputs_are_rate_limited(void **state)
{
    struct consul_check check = {0};
    struct consul_command report = {.member = SELF, .output = bytes_text("new")};
    struct probe_history history = {.streak = 1, .output_ms = 100};
    (void)state;
    assert_true(probe_worth_reporting(&check, PROBE_ROLE_FIRST, &history, &report, 0));
    check.output = bytes_text("old");
    assert_false(probe_worth_reporting(&check, PROBE_ROLE_FIRST, &history, &report, 99));
    assert_true(probe_worth_reporting(&check, PROBE_ROLE_FIRST, &history, &report, 100));
    assert_false(probe_worth_reporting(&check, PROBE_ROLE_SECOND, &history, &report, 100));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(responses_parse_in_any_pieces),
        cmocka_unit_test(endless_responses_end),
        cmocka_unit_test(requests_follow_the_definition),
        cmocka_unit_test(malformed_targets_are_refused),
        cmocka_unit_test(the_guard_allows_the_origin_and_listed_networks),
        cmocka_unit_test(roles_follow_the_state),
        cmocka_unit_test(only_changes_are_reported),
        cmocka_unit_test(outputs_are_rate_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
