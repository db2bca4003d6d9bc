/* Hexadecimal digits and percent-encoding. */
#include "base/base.h"
#include "test.h"

static void hexadecimal_digits_come_in_pairs(void **state)
{
    (void)state;
    char storage[8];
    uint8_t bytes[2];
    struct text text = text_of(storage, sizeof storage);
    text_hex_bytes(&text, bytes_of("\x00\xaf\x10", 3));
    assert_string_equal(storage, "00af10");

    struct reader r = reader_of(bytes_text("0aFf"));
    read_hex(&r, bytes, sizeof bytes);
    assert_true(reader_done(&r));
    assert_memory_equal(bytes, "\x0a\xff", 2);
    const char *const invalid[] = {"", "0af", "0afg", "0x0a", " 0af"};
    for (size_t i = 0; i < COUNT_OF(invalid); i++) {
        r = reader_of(bytes_text(invalid[i]));
        read_hex(&r, bytes, sizeof bytes);
        assert_true(r.failed);
    }
}

static void the_caller_chooses_the_plain_characters(void **state)
{
    (void)state;
    char storage[64];
    struct text text = text_of(storage, sizeof storage);
    text_percent_encode(&text, bytes_of("aZ9/@[\0~", 8), "/");
    assert_string_equal(storage, "aZ9/%40%5B%00%7E");
    text_cut(&text, 0);
    text_percent_encode(&text, bytes_text("a b%c\n\xc3\xa9~^\x7f"), "^%");
    assert_string_equal(storage, "a b%25c%0A%C3%A9~^%7F");
}

static void a_full_buffer_holds_no_partial_escape(void **state)
{
    (void)state;
    char storage[4];
    struct buffer out = buffer_over(storage, sizeof storage);
    buffer_percent_encode(&out, bytes_text("ab%c"), "^%");
    assert_true(bytes_is(buffer_bytes(&out), "ab"));
}

static bool decodes_to(const char *text, bool query, const char *expected)
{
    char storage[64];
    struct buffer out = buffer_over(storage, sizeof storage);
    bool valid = buffer_percent_decode(&out, bytes_text(text), query);
    assert_true(bytes_is(buffer_bytes(&out), expected));
    return valid;
}

static void malformed_escapes_are_copied_and_reported(void **state)
{
    (void)state;
    assert_true(decodes_to("a+%2b%2541", false, "a++%41"));
    assert_true(decodes_to("a+%2B", true, "a +"));
    assert_false(decodes_to("%%41", false, "%A"));
    assert_false(decodes_to("%4g%4", false, "%4g%4"));
    assert_false(decodes_to("%", false, "%"));
}

static void a_full_buffer_holds_the_start_of_the_decoded_text(void **state)
{
    (void)state;
    char storage[4];
    struct buffer out = buffer_over(storage, sizeof storage);
    assert_true(buffer_percent_decode(&out, bytes_text("a%20long%20text"), false));
    assert_true(bytes_is(buffer_bytes(&out), "a lo") && out.failed);
}

static void a_quoted_name_is_escaped_and_cut(void **state)
{
    (void)state;
    char storage[64];
    struct text text = text_of(storage, sizeof storage);
    text_quote(&text, bytes_of("a\"\\\0\xff", 5), 20);
    text_quote(&text, bytes_text("ab\ncd"), 3);
    assert_string_equal(storage, "\"a\\x22\\x5c\\x00\\xff\"\"ab\\x0a\"...");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(hexadecimal_digits_come_in_pairs),
        cmocka_unit_test(a_full_buffer_holds_the_start_of_the_decoded_text),
        cmocka_unit_test(a_quoted_name_is_escaped_and_cut),
        cmocka_unit_test(the_caller_chooses_the_plain_characters),
        cmocka_unit_test(a_full_buffer_holds_no_partial_escape),
        cmocka_unit_test(malformed_escapes_are_copied_and_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
