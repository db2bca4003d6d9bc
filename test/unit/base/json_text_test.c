/* The two ways to rewrite the numbers of a JSON document. */
#include "base/json_text.h"
#include "base/support_mem.h"
#include "test.h"

#define DOCUMENT                                                                                   \
    "[1,\"\\\"18446744073709551615\",18446744073709551615,-1234567890123456789,1.5,1e2]"
#define UNCHANGED "[1,\"\\\"18446744073709551615\","

static void numbers_outside_of_strings_are_normalized(void **state)
{
    (void)state;
    char storage[256];
    struct buffer out = buffer_over(storage, sizeof storage);
    assert_true(bytes_is(json_normalize_numbers(bytes_text(DOCUMENT), &out),
                         UNCHANGED "\"18446744073709551615\" ,-1234567890123456789 ,0.5 ,100 ]"));
}

static void only_long_unsigned_integers_are_marked(void **state)
{
    (void)state;
    struct test_mem mem;
    struct arena arena;
    test_mem_init(&mem);
    arena_init(&arena, &mem.mem);
    assert_true(bytes_is(quote_long_integers(&arena, bytes_text(DOCUMENT)), UNCHANGED
                         "\"\\u000018446744073709551615\",-1234567890123456789,1.5,1e2]"));
    arena_release(&arena);
    test_mem_check(&mem);

    uint64_t number;
    assert_true(unquote_long_integer(bytes_of("\00018446744073709551615", 21), &number));
    assert_true(number == UINT64_MAX);
    assert_false(unquote_long_integer(bytes_of("\00018446744073709551616", 21), &number));
    assert_false(unquote_long_integer(bytes_text("12"), &number));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(numbers_outside_of_strings_are_normalized),
        cmocka_unit_test(only_long_unsigned_integers_are_marked),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
