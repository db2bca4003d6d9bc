/* The JSON writer: commas, the three styles of escaping, base64, and a full sink. */
#include "base/json.h"
#include "test.h"

#include <string.h>

static void assert_written(struct buffer *out, const char *expected)
{
    buffer_u8(out, 0);
    assert_false(out->failed);
    assert_string_equal((const char *)out->data, expected);
}

static void commas_separate_values_and_literal_text(void **state)
{
    (void)state;
    char storage[256];
    struct buffer out = buffer_over(storage, sizeof storage);
    struct json json = json_into(&out);
    json_raw(&json, NULL, "{\"a\":[");
    json_raw(&json, NULL, "");
    json_i64(&json, NULL, INT64_MIN);
    json_str(&json, NULL, bytes_text("["));
    json_raw(&json, NULL, "");
    json_u64(&json, NULL, UINT64_MAX);
    json_raw(&json, NULL, "],\"b\":null");
    json_key(&json, bytes_of("\"\0", 2));
    json_object_begin(&json, NULL);
    json_object_end(&json);
    json_array_begin(&json, "c");
    json_array_end(&json);
    json_bool(&json, "d", false);
    json_object_end(&json);
    assert_written(&out, "{\"a\":[-9223372036854775808,\"[\",18446744073709551615],\"b\":null,"
                         "\"\\\"\\u0000\":{},\"c\":[],\"d\":false}");
}

static void each_style_keeps_its_escapes(void **state)
{
    (void)state;
    static const char *const expected[] = {
        [JSON_FOR_API] = "\"a\\\"\\\\\\u000a\\u0009\177\342\200\250\303\251\\ufffd\\ufffd<\"",
        [JSON_FOR_LOG] = "\"a\\\"\\\\\\u000a\\u0009\\u007f\\u2028\303\251\\ufffd\\ufffd<\"",
        [JSON_FOR_TERMINAL] = "\"a\\\"\\\\\\n\\u0009\\u007f\\u2028\303\251\\ufffd\\ufffd<\""};
    for (unsigned style = 0; style < COUNT_OF(expected); style++) {
        char storage[128];
        struct buffer out = buffer_over(storage, sizeof storage);
        struct json json = json_into(&out);
        json.escaping = style;
        json_str(&json, NULL, bytes_text("a\"\\\n\t\177\342\200\250\303\251\342\200<"));
        assert_written(&out, expected[style]);
    }
}

/* The short cases are from RFC 4648, section 10. The long one spans several writes. */
static void base64_is_padded_only_at_its_end(void **state)
{
    (void)state;
    static const uint8_t zeros[1537];
    char storage[4096];
    struct buffer out = buffer_over(storage, sizeof storage);
    struct json json = json_into(&out);
    for (size_t size = 0; size <= 4; size++)
        json_base64(&json, NULL, bytes_of("foob", size));
    assert_written(&out, "\"\",\"Zg==\",\"Zm8=\",\"Zm9v\",\"Zm9vYg==\"");
    buffer_clear(&out);
    json = json_into(&out);
    json_base64(&json, NULL, bytes_of(zeros, sizeof zeros));
    buffer_u8(&out, 0);
    assert_int_equal(strspn(storage + 1, "A"), 2050);
    assert_string_equal(storage + 2051, "==\"");
}

static void a_full_sink_is_reported(void **state)
{
    (void)state;
    char storage[4];
    struct buffer out = buffer_over(storage, sizeof storage);
    struct json json = json_into(&out);
    json_str(&json, NULL, bytes_text("ab"));
    assert_false(json.failed);
    json_u64(&json, NULL, 1);
    assert_true(json.failed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(commas_separate_values_and_literal_text),
        cmocka_unit_test(each_style_keeps_its_escapes),
        cmocka_unit_test(base64_is_padded_only_at_its_end),
        cmocka_unit_test(a_full_sink_is_reported),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
