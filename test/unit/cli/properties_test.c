/* Java properties. The expected values are those of java.util.Properties, trimmed. */
#include "cli/serve/properties.h"
#include "test.h"
#include "world/real.h"

static struct properties properties;

static const char *parse(const char *text)
{
    arena_release(&properties.arena);
    properties.count = 0;
    return properties_parse(&properties, bytes_text(text));
}

static void expect(const char *text, const char *key, const char *value)
{
    assert_null(parse(text));
    assert_non_null(properties_find(&properties, key));
    assert_string_equal(properties_find(&properties, key)->value, value);
}

static void every_spelling_gives_the_same_setting(void **state)
{
    (void)state;
    static const char *const texts[] = {"a.b=1 2",
                                        "\357\273\277a.b=1 2\r\n",
                                        "x\ra.b : 1 2\ry",
                                        "\f\t a.b\t1 2 \t\n",
                                        "a.\\\r\n   b=1 \\\n\t2",
                                        "# comment \\\na.b=1 2",
                                        "! comment\n\na.b=old\na.b = 1\\ 2",
                                        "\\u0061.b=1\\u00202\\",
                                        "x=\\\\\na.b=1 2"};
    for (size_t i = 0; i < COUNT_OF(texts); i++)
        expect(texts[i], "a.b", "1 2");
}

static void escapes_and_separators(void **state)
{
    (void)state;
    expect("a\\:b\\ c==:d", "a:b c", "=:d");
    expect("a=1\\\n#2", "a", "1#2");
    expect("a=1 # 2", "a", "1 # 2");
    expect("a=C:\\\\zk\\tx\\q", "a", "C:\\zk\txq");
    expect("a=\\u00e9\\u20ac\\ud83d\\ude00", "a", "\xc3\xa9\xe2\x82\xac\xf0\x9f\x98\x80");
    expect("a", "a", "");
}

static void bad_files_are_refused(void **state)
{
    (void)state;
    assert_non_null(strstr(parse("a=C:\\users"), "escape"));
    assert_non_null(strstr(parse("a=\\u12"), "escape"));
    assert_non_null(strstr(parse("\xff\xfe"
                                 "a"),
                           "UTF-16"));
    assert_non_null(strstr(properties_parse(&properties, bytes_of("a\0b", 3)), "not a text"));
}

static const char *same_key(const char *name)
{
    return strcmp(name, "skipped") != 0 ? name : NULL;
}

static void add_options(const char *text, enum jvm_syntax syntax)
{
    char *rest = arena_string(&properties.arena, bytes_text(text));
    for (char *option; (option = properties_next_option(&rest, syntax)) != NULL;)
        properties_add_option(&properties, option, same_key);
}

static void jvm_options(void **state)
{
    (void)state;
    assert_null(parse(""));
    add_options(" -Xmx1g  -Da=1=2\n-Db -Dskipped=1 -Dc=1 -Dc=2", JVM_UNQUOTED);
    assert_int_equal(properties.count, 3);
    assert_string_equal(properties_find(&properties, "a")->value, "1=2");
    assert_string_equal(properties_find(&properties, "b")->value, "");
    assert_string_equal(properties_find(&properties, "c")->value, "2");
}

static void jvm_quotes(void **state)
{
    static const struct {
        enum jvm_syntax syntax;
        const char *text;
        const char *value;
    } cases[] = {
        {JVM_UNQUOTED, "-Da=it's -Db='", "it's"},
        {JVM_QUOTED, "'' \"-Da=it's #\\\" -Db", "it's #\\"},
        {JVM_QUOTED, "-D'a'=x' 'y", "x y"},
        {JVM_ARGUMENT_FILE, "# it's\n-Da=1 # -Da=2\r\n", "1"},
        {JVM_ARGUMENT_FILE, "\"-Da=#\\\\\\t\\\"x\\\n  y\"", "#\\\t\"xy"},
        {JVM_ARGUMENT_FILE, "-Db='open\n-Da='end\\", "end"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        assert_null(parse(""));
        add_options(cases[i].text, cases[i].syntax);
        assert_string_equal(properties_find(&properties, "a")->value, cases[i].value);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_spelling_gives_the_same_setting),
        cmocka_unit_test(escapes_and_separators),
        cmocka_unit_test(jvm_quotes),
        cmocka_unit_test(bad_files_are_refused),
        cmocka_unit_test(jvm_options),
    };
    arena_init(&properties.arena, mem_system());
    int failed = cmocka_run_group_tests(tests, NULL, NULL);
    arena_release(&properties.arena);
    return failed;
}
