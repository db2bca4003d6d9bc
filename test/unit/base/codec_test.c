/* One description of a format, in both directions; and the helpers for text around it. */
#include "test.h"

#include "base/codec.h"
#include "base/text.h"

#include <string.h>

struct sample {
    uint16_t node;
    unsigned kind;
    bool first, second;
    uint32_t count;
    char name[3];
    struct bytes tail;
};

static void code_sample(struct codec *c, struct sample *sample)
{
    code_magic(c, "S");
    code_u16(c, &sample->node);
    code_byte(c, &sample->kind, 3);
    code_flags(c, (bool *[]){&sample->first, &sample->second}, 2);
    code_varint32(c, &sample->count, 300);
    code_string(c, sample->name, sizeof sample->name);
    if (code_more(c, sample->tail.size > 0))
        code_rest(c, &sample->tail);
}

static const uint8_t encoded[] = {'S', 2, 1, 3, 2, 0xac, 2, 2, 'a', 'b', 'z'};

static bool decodes(struct bytes bytes, struct sample *ret_sample)
{
    struct codec c = {.in = reader_of(bytes)};
    *ret_sample = (struct sample){0};
    code_sample(&c, ret_sample);
    return reader_done(&c.in);
}

static void what_is_read_is_written_again(void **state)
{
    (void)state;
    struct sample sample;
    assert_true(decodes(bytes_of(encoded, sizeof encoded), &sample));
    assert_true(sample.node == 258 && !sample.first && sample.second && sample.count == 300);
    uint8_t room[sizeof encoded];
    struct buffer out = buffer_over(room, sizeof room);
    code_sample(&(struct codec){.out = &out}, &sample);
    assert_false(out.failed);
    assert_memory_equal(room, encoded, sizeof room);
    buffer_u8(&out, 0);
    assert_true(out.failed);
}

static void what_is_cut_or_out_of_bounds_fails(void **state)
{
    (void)state;
    static const uint8_t flaws[][2] = {{0, 'T'}, {3, 4}, {4, 4}, {5, 0xad}, {7, 3}, {8, 0}};
    struct sample sample;
    for (size_t size = 0; size < sizeof encoded; size++)
        assert_int_equal(decodes(bytes_of(encoded, size), &sample), size == sizeof encoded - 1);
    for (size_t i = 0; i < COUNT_OF(flaws); i++) {
        uint8_t flawed[sizeof encoded];
        memcpy(flawed, encoded, sizeof flawed);
        flawed[flaws[i][0]] = flaws[i][1];
        assert_false(decodes(bytes_of(flawed, sizeof flawed), &sample));
    }
}

static void text_is_cut_at_separators_and_at_its_end(void **state)
{
    (void)state;
    struct bytes rest = bytes_text("a,,bc");
    assert_true(bytes_is(bytes_cut(&rest, ','), "a"));
    assert_true(bytes_is(bytes_cut(&rest, ','), ""));
    assert_true(bytes_is(bytes_cut(&rest, ','), "bc"));
    assert_int_equal(rest.size, 0);
    char room[4];
    struct text text = text_of(room, sizeof room);
    text_print(&text, "%d", 123);
    assert_false(text.truncated);
    assert_false(text_fail(&text, "%d", 4));
    assert_true(text.truncated && text.size == 3);
    assert_string_equal(room, "123");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_is_read_is_written_again),
        cmocka_unit_test(what_is_cut_or_out_of_bounds_fails),
        cmocka_unit_test(text_is_cut_at_separators_and_at_its_end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
