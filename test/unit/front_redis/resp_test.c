/* Requests in pieces, what is no request, and patterns. */
#include "base/hash.h"
#include "base/text.h"
#include "front/redis/glob.h"
#include "front/redis/resp.h"
#include "test.h"

#include <fnmatch.h>
#include <string.h>

#define LIMIT 100

/* Feeds it byte by byte; the words with a bar behind each, or what was found instead. */
static const char *parse(const char *request)
{
    static char room[LIMIT];
    uint8_t copy[LIMIT];
    struct text text = text_of(room, sizeof room);
    struct resp_scan scan = {0};
    enum resp_parsed parsed = RESP_MORE;
    struct bytes words[LIMIT];
    uint32_t count;
    for (size_t size = 0; size <= strlen(request) && parsed == RESP_MORE; size++)
        parsed = resp_scan(&scan, bytes_of(request, size), LIMIT);
    if (parsed != RESP_WHOLE)
        return parsed == RESP_BAD ? "bad" : "more";
    if (!resp_words(memcpy(copy, request, scan.size), &scan, words, &count))
        return "quotes";
    assert_true(count <= scan.words);
    for (uint32_t i = 0; i < count; i++) {
        text_bytes(&text, words[i]);
        text_add(&text, "|");
    }
    return room;
}

static void requests_are_understood_or_refused(void **state)
{
    static const char *const cases[][2] = {
        {"*3\r\n$1\r\na\r\n$0\r\n\r\n$2\r\n\r\n\r\n*1", "a||\r\n|"},
        {"*0\r\n", ""},
        {"*-1\r\n", ""},
        {"*2\r\n$1\r\na\r\n", "more"},
        {"*1\r\n:", "bad"},
        {"*1\r\n$-1\r\n", "bad"},
        {"*1\r\n$1\r\nab\r\n", "bad"},
        {"*1\r\n$100\r\n", "bad"},
        {"*1\r\n$9223372036854775807\r\n", "bad"},
        {"*1\r\n$18446744073709551617\r\n", "bad"},
        {"*65537\r\n", "bad"},
        {"*01\r\n", "bad"},
        {"*1\n", "bad"},
        {"*111111111111111111111111111", "bad"},
        {"a b c\n", "a|b|c|"},
        {" a \"b \\\"\\n\" '\\n' ''\r\n", "a|b \"\n|\\n||"},
        {"a \"b\\\n", "quotes"},
        {"'a'b\n", "quotes"},
    };
    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        assert_string_equal(parse(cases[i][0]), cases[i][1]);
}

static void patterns_match_as_those_of_the_shell(void **state)
{
    static const char *const parts[] = {"a", "b", "*", "*", "?", "[a-b]", "[^a]", "[b*]", "\\*"};
    struct prng prng = prng_seed(1);
    (void)state;
    for (int round = 0; round < 20000; round++) {
        char pattern[32];
        char name[8] = "";
        struct text text = text_of(pattern, sizeof pattern);
        for (uint64_t left = prng_below(&prng, 6); left > 0; left--)
            text_add(&text, parts[prng_below(&prng, sizeof parts / sizeof *parts)]);
        for (uint64_t left = prng_below(&prng, sizeof name); left > 0; left--)
            name[left - 1] = "aab*"[prng_below(&prng, 4)];
        if (glob_matches(bytes_text(pattern), bytes_text(name)) != (fnmatch(pattern, name, 0) == 0))
            fail_msg("%s and %s", pattern, name);
    }
}

static void matching_gives_up_rather_than_taking_long(void **state)
{
    char name[1024];
    (void)state;
    memset(name, 'a', sizeof name);
    name[sizeof name - 1] = 'b';
    assert_true(glob_matches(bytes_text("*a*a*a*a*a*a*a*a*ab"), bytes_of(name, sizeof name)));
    assert_false(glob_matches(bytes_text("*aaaaaaaaaaaaaaaaab"), bytes_of(name, sizeof name)));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(requests_are_understood_or_refused),
        cmocka_unit_test(patterns_match_as_those_of_the_shell),
        cmocka_unit_test(matching_gives_up_rather_than_taking_long),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
