/* The parts of a probe that need no network: targets, the guard, requests and reports. */
#include "front/consul/probe/policy.h"
#include "front/consul/probe/redirect.h"
#include "front/consul/probe/request.h"
#include "test.h"
#include "world/real.h"

static void expect_request(struct consul_definition definition, const char *label, const char *wire)
{
    char storage[512] = "";
    struct buffer out = buffer_over(storage, sizeof storage - 1);
    struct consul_target target;
    definition.type = CONSUL_CHECK_HTTP;
    assert_null(consul_target_parse(&definition, &target));
    struct buffer fields;
    buffer_init(&fields, mem_system(), PROBE_FIELDS_MAX);
    struct http_client_request request = probe_request(&definition, &target, &fields);
    http_request_write(&request, &out);
    buffer_release(&fields);
    assert_string_equal(storage, wire);
    struct text text = text_of(storage, sizeof storage);
    probe_label(&definition, &target, &text);
    assert_string_equal(storage, label);
}

#define ENDING "X-Synod-Health-Check: 1\r\nConnection: close\r\n"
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
                   "Authorization: Basic bWU6cEBz\r\n" ENDING "\r\n");
    expect_request((struct consul_definition){.target = bytes_text("https://bob@[::1]/\xc3\xa9")},
                   "HTTP GET https://bob@[::1]/\xc3\xa9",
                   "GET /%C3%A9 HTTP/1.1\r\nHost: [::1]\r\n" DEFAULTS
                   "Authorization: Basic Ym9iOg==\r\n" ENDING "\r\n");
    expect_request(
        (struct consul_definition){.target = bytes_text("http://h/a b"),
                                   .method = bytes_text("PUT"),
                                   .headers = buffer_bytes(&headers),
                                   .body = bytes_text("ping")},
        "HTTP PUT http://h/a b",
        "PUT /a%20b HTTP/1.1\r\nHost: virtual\r\nAccept: a/b\r\nUser-Agent: mine\r\n" ENDING
        "Content-Length: 4\r\n\r\nping");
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

static void failures_warn_between_the_thresholds(void **state)
{
    struct consul_check check = {
        .output = bytes_text("old"),
        .definition = {.successes = 2,
                       .failures = 4,
                       .headers = bytes_text("\37" CONSUL_WARNING_HEADER "\0012")}};
    struct probe_history history = {0};
    const char *results = "CCCPPCCCCCPCC";
    const char *statuses = "PWWWPPWWCCCCC";
    (void)state;
    for (size_t i = 0; results[i] != '\0'; i++) {
        enum consul_health result = results[i] == 'P' ? CONSUL_PASSING : CONSUL_CRITICAL;
        probe_history_add(&history, result);
        struct consul_command report = {.member = SELF,
                                        .output = check.output,
                                        .status = probe_status(&check, &history, result)};
        if (probe_worth_reporting(&check, PROBE_ROLE_ONLY, &history, &report, 0))
            check.status = report.status;
        assert_int_equal("PWC"[check.status], statuses[i]);
    }
    check.status = CONSUL_WARNING;
    check.suspect = PEER; /* a confirmation is never softened */
    assert_int_equal(probe_status(&check, &history, CONSUL_CRITICAL), CONSUL_CRITICAL);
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

static void locations_are_resolved(void **state)
{
    static const struct {
        const char *location;
        const char *url; /* NULL: it is refused */
        bool keeps_headers;
    } cases[] = {
        {"g", "https://u:p@a/b/c/g", true},
        {"g/?y#s", "https://u:p@a/b/c/g/?y", true},
        {"/g//h", "https://u:p@a/g//h", true},
        {"?y=a:b", "https://u:p@a/b/c/d?y=a:b", true},
        {"#s", "https://u:p@a/b/c/d?q/r", true},
        {".", "https://u:p@a/b/c/", true},
        {"..", "https://u:p@a/b/", true},
        {"../../../g", "https://u:p@a/g", true},
        {"https://A:8/x/../y", "https://A:8/y", true},
        {"//g", "https://g", false},
        {"http://a?y", "http://a?y", false},
        {"mailto:a", NULL, false},
        {"http:", NULL, false},
        {"/a\tb", NULL, false},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        char storage[64];
        struct buffer url = buffer_over(storage, sizeof storage);
        struct consul_definition definition = {.type = CONSUL_CHECK_HTTP,
                                               .target = bytes_text("https://u:p@a/b/c/d?q/r#f"),
                                               .headers = bytes_text("\1k\1v")};
        const char *problem =
            redirect_follow(&definition, 302, bytes_text(cases[i].location), &url);
        assert_int_equal(problem != NULL, cases[i].url == NULL);
        if (problem == NULL) {
            assert_true(bytes_is(definition.target, cases[i].url));
            assert_int_equal(definition.headers.size > 0, cases[i].keeps_headers);
        }
    }
}

static void grpc_checks_are_stored_as_tcp_checks(void **state)
{
    struct consul_check check = {.output = bytes_text("gRPC check h:1/a/b: success"),
                                 .definition = {.type = CONSUL_CHECK_TCP,
                                                .target = bytes_text("grpcs://h:1/a/b"),
                                                .failures = CONSUL_GRPC_FAILURES_OFFSET + 2}};
    struct consul_command report = {.member = SELF, .status = CONSUL_CRITICAL};
    struct probe_history history = {.streak = 1, .failing = true};
    struct consul_target target;
    (void)state;
    assert_null(consul_target_parse(&check.definition, &target));
    assert_true(target.address.tls && target.address.port == 1 && bytes_is(target.path, "a/b"));
    assert_false(probe_worth_reporting(&check, PROBE_ROLE_FIRST, &history, &report, 0));
    history.streak = 2;
    assert_true(probe_worth_reporting(&check, PROBE_ROLE_FIRST, &history, &report, 0));
    check.definition.failures = 0;
    assert_non_null(consul_target_parse(&check.definition, &target));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_follow_the_definition),
        cmocka_unit_test(failures_warn_between_the_thresholds),
        cmocka_unit_test(locations_are_resolved),
        cmocka_unit_test(grpc_checks_are_stored_as_tcp_checks),
        cmocka_unit_test(malformed_targets_are_refused),
        cmocka_unit_test(the_guard_allows_the_origin_and_listed_networks),
        cmocka_unit_test(roles_follow_the_state),
        cmocka_unit_test(only_changes_are_reported),
        cmocka_unit_test(outputs_are_rate_limited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
