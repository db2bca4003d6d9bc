/* The table of error texts, against every text in the sources of the server and the proxy. */
#include "client/grpc/grpc.h"
#include "test.h"

#include <ftw.h>
#include <stdio.h>
#include <synod.h>

/* Every text of Synod's that has a type, by a part that no other has. */
static struct {
    enum server_error error;
    const char *part;
    bool seen;
} typed[] = {
#define ROW(name, words) {.error = ERROR_##name, .part = (words)}
    ROW(TOKEN_OLD, "invalid auth token"),
    ROW(TOKEN_OLD, "auth store is old"),
    ROW(NO_USER, "user name is empty"),
    ROW(PASSWORD_WRONG, "invalid user ID or password"),
    ROW(PASSWORDLESS, "no password user"),
    ROW(AUTH_DISABLED, "authentication is not enabled"),
    ROW(DENIED, "permission denied"),
    ROW(NO_LEADER, "etcdserver: no leader"),
    ROW(STOPPED, "server stopped"),
    ROW(INTERRUPTED, "request timed out"),
    ROW(INTERRUPTED, "context deadline exceeded"),
    ROW(INTERRUPTED, "outcome unknown"),
    ROW(CORRUPT, "corrupt cluster"),
    ROW(LEARNER, "not supported for learner"),
    ROW(UNHEALTHY, "unhealthy cluster"),
    ROW(CUSTOM_QUORUMS, "switch to majority quorums"),
    ROW(TOO_MANY_MEMBERS, "maximum number of members"),
    ROW(OVERLOADED, "too many requests"),
    ROW(RATE_LIMIT, "rate limit exceeded"),
    ROW(SPACE_LIMIT, "space limit exceeded"),
    ROW(NO_SPACE, "database space exceeded"),
    ROW(TOO_MANY_OPS, "too many operations in txn"),
    ROW(REQUEST_TOO_LARGE, "request is too large"),
    ROW(REQUEST_TOO_LARGE, "received message larger than max"),
    ROW(REQUEST_TOO_LARGE, "after decompression larger than max"),
    ROW(REQUEST_TOO_LARGE, "larger than --consul-max-value-bytes"),
    ROW(RESPONSE_TOO_LARGE, "request less at once"),
    ROW(RESPONSE_TOO_LARGE, "the events of one revision"),
    ROW(RESPONSE_TOO_LARGE, "the request was applied"),
    ROW(RESPONSE_WOULD_BE_TOO_LARGE, "nothing was written: put without"),
    ROW(RESPONSE_WOULD_BE_TOO_LARGE, "nothing was deleted"),
    ROW(RESPONSE_WOULD_BE_TOO_LARGE, "nothing was changed: leave out"),
    ROW(COMPACTED, "has been compacted"),
    ROW(NO_TIMESTAMPS, "timestamps are not kept"),
    ROW(LEASE_EXISTS, "lease already exists"),
    ROW(PREFIX_MOVED, "another cluster has these keys"),
    ROW(PREFIX_MOVED, "this proxy does not follow it"),
    ROW(PREFIX_MOVING, "is moving: nothing was changed"),
    ROW(MOVED_DURING_CALL, "during this call"),
    ROW(OUTSIDE_SHARD, "outside this shard"),
    ROW(NOT_THE_TARGET, "not the target of that move"),
    ROW(PROXY_REFUSES, "does not forward"),
    ROW(PROXY_NO_MEMBER, "got no answer from the cluster"),
    ROW(PAUSED, "this member was paused"),
    ROW(PAUSED, "this proxy was paused"),
};

/* What puts text in front of a string literal. */
static const struct {
    const char *code;
    const char *text;
} prefixes[] = {
    {"GRPC_PREFIX_MOVED_HEAD", GRPC_PREFIX_MOVED_HEAD},
    {"GRPC_OUTCOME_UNKNOWN", GRPC_OUTCOME_UNKNOWN},
    {"TOO_MUCH \"nothing", "grpc: trying to send message larger than max; "},
    {"SHARD(REFUSAL", "synod: "},
    {"relay_fail(relay, \"", "synod: "},
};

static unsigned texts_count;
static unsigned mistakes;

static bool begins(const char *text, const char *start)
{
    return bytes_begin(bytes_of(text, strnlen(text, strlen(start))), bytes_text(start));
}

static void check_text(const char *text)
{
    static const char *const starts[] = {"synod: ", "etcdserver: ", "auth: ", "grpc: ", "context "};
    bool is_error = false;
    for (size_t i = 0; i < COUNT_OF(starts); i++)
        is_error |= begins(text, starts[i]);
    if (!is_error || strcmp(text, prefixes[2].text) == 0)
        return;
    texts_count++;
    enum server_error error = error_from_text(text);
    bool intended = error == ERROR_OTHER;
    for (size_t i = 0; i < COUNT_OF(typed); i++) {
        if (typed[i].error == error && strstr(text, typed[i].part) != NULL)
            intended = typed[i].seen = true;
    }
    if (!intended) {
        print_error("has type %d by accident: %s\n", (int)error, text);
        mistakes++;
    }
}

/* Appends adjacent string literals, and returns what follows them. */
static const char *read_literals(const char *at, struct text *text)
{
    while (*at == '"') {
        for (at++; *at != '"' && *at != '\0'; at++) {
            at += *at == '\\';
            text_print(text, "%c", *at);
        }
        at += *at == '"';
        at += strspn(at, " \n\\");
    }
    return at;
}

static int check_file(const char *path, const struct stat *status, int type)
{
    static char source[1 << 20];
    char storage[1024];
    struct text text = text_of(storage, sizeof storage);
    (void)status;
    if (type != FTW_F || strcmp(path + strlen(path) - 2, ".c") != 0)
        return 0;
    FILE *file = fopen(path, "r");
    assert_non_null(file);
    source[fread(source, 1, sizeof source - 1, file)] = '\0';
    fclose(file);
    for (const char *at = source; *at != '\0';) {
        for (size_t i = 0; i < COUNT_OF(prefixes); i++) {
            if (*at == prefixes[i].code[0] && begins(at, prefixes[i].code))
                text_add(&text, prefixes[i].text);
        }
        if (*at == '"') {
            at = read_literals(at, &text);
            check_text(storage);
            text_cut(&text, 0);
        } else if (at[0] == '/' && at[1] == '*') {
            at = strstr(at, "*/") + 2;
        } else {
            at += *at != '\'' ? 1 : at[1] == '\\' ? 4 : 3;
        }
    }
    return 0;
}

static void the_table_agrees_with_the_server(void **state)
{
    (void)state;
    assert_int_equal(ftw(SOURCES "/front", check_file, 8), 0);
    assert_int_equal(ftw(SOURCES "/proxy", check_file, 8), 0);
    check_text(GRPC_PREFIX_MOVED);
    check_text(GRPC_PREFIX_MOVING);
    check_text(GRPC_MEMBER_PAUSED);
    check_text(GRPC_PROXY_PAUSED);
    for (size_t i = 0; i < COUNT_OF(typed); i++) {
        if (!typed[i].seen) {
            print_error("the server has no such text of type %d: %s\n", (int)typed[i].error,
                        typed[i].part);
            mistakes++;
        }
    }
    assert_true(texts_count > 150);
    assert_int_equal(mistakes, 0);
}

static void texts_that_only_etcd_sends_are_known(void **state)
{
    static const char *const open[] = {
        "context canceled", "raft: stopped", "etcdserver: request cancelled",
        "etcdserver: request timed out, possibly due to previous leader failure",
        "waiting for request to catch up its applied index has timed out"};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(open); i++)
        assert_int_equal(error_from_text(open[i]), ERROR_INTERRUPTED);
    assert_int_equal(error_from_text("auth: revision in header is old"), ERROR_TOKEN_OLD);
    assert_int_equal(
        error_from_text("rpc error: code = PermissionDenied desc = etcdserver: permission denied"),
        ERROR_DENIED);
}

static void quoted_text_has_no_effect(void **state)
{
    (void)state;
    assert_int_equal(error_from_text("synod: space limit exceeded: prefix etcdserver: no leader"),
                     ERROR_SPACE_LIMIT);
    assert_int_equal(error_from_text("synod: no stream is named stopped"), ERROR_OTHER);
    assert_int_equal(error_from_text("synod: key x desc = etcdserver: no leader"), ERROR_OTHER);
    /* A connection that is dropped for one call's refusal says nothing about its other calls. */
    assert_int_equal(error_from_text("10.0.0.1:2379: etcdserver: unhealthy cluster"), ERROR_OTHER);
    assert_false(synod_is_login_failure(GRPC_RESOURCE_EXHAUSTED,
                                        "synod: rate limit exceeded: user authentication failed"));
    assert_true(synod_is_login_failure(GRPC_INVALID_ARGUMENT, "etcdserver: user name is empty"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_table_agrees_with_the_server),
        cmocka_unit_test(texts_that_only_etcd_sends_are_known),
        cmocka_unit_test(quoted_text_has_no_effect),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
