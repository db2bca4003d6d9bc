/* `synod status --may-stop` follows the status document. */
#include "roster/may_stop.h"
#include "test.h"

static json_t *document_of(const char *author)
{
    return json_pack("{ss s[{ss ss sb}{ss ss sb}]}", "member", author, "members", "id", "a1",
                     "name", "m1", "may_stop", true, "id", "b2", "name", "m2", "may_stop", false);
}

static void only_a_needed_member_must_run(void **state)
{
    static const struct {
        const char *author;
        bool may;
    } cases[] = {{"a1", true}, {"b2", false}, {"c3", true /* it was removed */}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *document = document_of(cases[i].author);
        assert_int_equal(may_stop(document), cases[i].may);
        assert_true(may_stop_other(document, "m1"));
        assert_false(may_stop_other(document, "m2"));
        assert_false(may_stop_other(document, "m3"));
        json_decref(document);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_a_needed_member_must_run)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
