/* The text of quorum systems: what each line means, that it survives being printed and read again,
 * and that a wrong one is refused with its reason. */
#include "quorum/quorum.h"
#include "test.h"

#include "base/hash.h"

#include <string.h>

static const char *const names[32] = {"m1",  "m2",  "m3",  "m4",  "m5",  "m6",  "m7",  "m8",
                                      "m9",  "m10", "m11", "m12", "m13", "m14", "m15", "m16",
                                      "m17", "m18", "m19", "m20", "m21", "m22", "m23", "m24",
                                      "m25", "m26", "m27", "m28", "m29", "m30", "m31", "m32"};

static struct quorum_system parsed(const char *line, uint32_t members)
{
    char why[512];
    struct text error = text_of(why, sizeof why);
    struct quorum_system system;
    if (!quorum_text_parse(line, names, members, &system, &error))
        fail_msg("%s: %s", line, why);
    assert_string_equal(why, "");
    assert_true(quorum_system_valid(&system, members));
    return system;
}

static void same_quorums(const struct quorum_system *a, const struct quorum_system *b,
                         uint32_t members)
{
    for (uint64_t set = 0; set < 1ull << members; set++) {
        assert_int_equal(quorum_phase1(a, set), quorum_phase1(b, set));
        assert_int_equal(quorum_phase2(a, set), quorum_phase2(b, set));
    }
}

/* The line means this system, is printed as `printed`, and that means the same. */
static void means(const char *line, uint32_t members, struct quorum_system expected,
                  const char *printed)
{
    char again[512];
    struct text text = text_of(again, sizeof again);
    struct quorum_system system = parsed(line, members);
    same_quorums(&system, &expected, members);
    assert_true(quorum_text_print(&system, names, members, &text));
    assert_string_equal(again, printed);
    system = parsed(again, members);
    same_quorums(&system, &expected, members);
}

static void lines_mean_what_they_say(void **state)
{
    (void)state;
    means("majority", 1, quorum_majority(1), "majority");
    means("  majority ", 4, quorum_majority(4), "majority");
    means("q1=4 q2=2", 5, quorum_flexible(5, 4, 2), "q1=4 q2=2");
    means("q2=4  q1=2", 5, quorum_flexible(5, 2, 4), "q1=2 q2=4");
    means("q1=3 q2=3", 5, quorum_majority(5), "majority");
    means("q1=4 q2=4", 5, quorum_flexible(5, 4, 4), "q1=4 q2=4");
    means("weights m3=0 m1=2 m2=255", 3, quorum_weighted(3, (const uint8_t[]){2, 255, 0}),
          "weights m1=2 m2=255 m3=0");
    const uint64_t thirds[] = {0x007, 0x038, 0x1c0};
    means("groups eu=m1+m2+m3 us=m4+m5+m6 ap=m7+m8+m9", 9, quorum_hierarchical(thirds, 3),
          "groups m1+m2+m3 m4+m5+m6 m7+m8+m9");
    const uint64_t uneven[] = {0x9, 0x2, 0x4};
    means("groups m4+m1 m2 x=m3", 4, quorum_hierarchical(uneven, 3), "groups m1+m4 m2 m3");
}

static void many_members_have_texts_too(void **state)
{
    (void)state;
    struct quorum_system system = parsed("q1=29 q2=4", 32);
    char line[64];
    struct text text = text_of(line, sizeof line);
    assert_true(quorum_text_print(&system, names, 32, &text));
    assert_string_equal(line, "q1=29 q2=4");
    parsed("groups m1 m2 m3 m4 m5 m6 m7 m8 m9 m10 m11 m12 m13 m14 m15 m16 m17 m18 m19 m20", 20);
}

static void wrong_lines_are_refused_with_the_reason(void **state)
{
    (void)state;
    static const struct {
        const char *line;
        const char *why;
    } wrong[] = {
        {"", "\"\": unknown quorum system; use majority, q1=N q2=N, "
             "weights NAME=N NAME=N ..., or groups NAME+NAME NAME+NAME ..."},
        {"most", "\"most\": unknown quorum system; use majority, q1=N q2=N, "
                 "weights NAME=N NAME=N ..., or groups NAME+NAME NAME+NAME ..."},
        {"majority 4", "\"4\": unexpected text after majority"},
        {"q1=3", "q2=N is missing: the number of members that accept a write"},
        {"q2=3", "q1=N is missing: the number of members that elect a leader"},
        {"q1=3 q3=2", "\"q3=2\": expected q1=N or q2=N"},
        {"q1=3 q1=3", "\"q1=3\": specified twice"},
        {"q1=3 q2=", "\"q2=\": expected = and a number from 1 to 4"},
        {"q1=3 q2", "\"q2\": expected = and a number from 1 to 4"},
        {"q1=0 q2=4", "\"q1=0\": expected = and a number from 1 to 4"},
        {"q1=5 q2=4", "\"q1=5\": expected = and a number from 1 to 4"},
        {"q1=3x q2=4", "\"q1=3x\": expected = and a number from 1 to 4"},
        {"q1=4294967297 q2=4", "\"q1=4294967297\": expected = and a number from 1 to 4"},
        {"q1=2 q2=2", "not safe: m1 m2 could elect a leader that does not know what m3 m4 "
                      "accepted; q1 and q2 must add up to more than the 4 members"},
        {"q1=1 q2=3", "not safe: m1 could elect a leader that does not know what m2 m3 m4 "
                      "accepted; q1 and q2 must add up to more than the 4 members"},
        {"weights m1=1 m5=1", "\"m5=1\": unknown member \"m5\"; the members are m1 m2 m3 m4"},
        {"weights m1=1 m1=2", "\"m1=2\": m1 is listed twice"},
        {"weights m1=256", "\"m1=256\": expected = and a number from 0 to 255"},
        {"weights m1", "\"m1\": expected = and a number from 0 to 255"},
        {"weights m1=1 m3=1",
         "the quorum system omits m2 m4: give every member a weight, or 0 for no vote"},
        {"weights m1=0 m2=0 m3=0 m4=0", "all weights are 0, so no quorum is possible"},
        {"groups", "the quorum system omits m1 m2 m3 m4: every member must belong to a group"},
        {"groups m1+m2 m3", "the quorum system omits m4: every member must belong to a group"},
        {"groups m1+m2 m2+m3+m4", "\"m2+m3+m4\": m2 is listed twice"},
        {"groups a=m1+m2 b=m3+m4+",
         "\"b=m3+m4+\": unknown member \"\"; the members are m1 m2 m3 m4"},
        {"groups a=", "\"a=\": unknown member \"\"; the members are m1 m2 m3 m4"},
        {"groups m1 m2 m3 m4 m1", "\"m1\": m1 is listed twice"},
    };
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++) {
        char why[512];
        struct text error = text_of(why, sizeof why);
        struct quorum_system system;
        assert_false(quorum_text_parse(wrong[i].line, names, 4, &system, &error));
        assert_string_equal(why, wrong[i].why);
    }
}

static void groups_of_more_than_can_be_checked_are_refused(void **state)
{
    (void)state;
    char why[512];
    struct text error = text_of(why, sizeof why);
    struct quorum_system system;
    assert_false(quorum_text_parse("groups m1+m2", names, 21, &system, &error));
    assert_string_equal(
        why,
        "groups support at most 20 members, because larger systems cannot be checked for safety");
    error = text_of(why, sizeof why); /* one group more than there are members */
    assert_false(quorum_text_parse("groups m1 m2 m3 m4 m5 m6 m7 m8 m9 m10 m11 m12 m13 m14 m15 m16 "
                                   "m17 m18 m19 m20 m20",
                                   names, 20, &system, &error));
    assert_string_equal(why, "\"m20\": m20 is listed twice");
}

static void other_systems_have_no_text(void **state)
{
    (void)state;
    const uint64_t rows[] = {0x3, 0xc};
    const uint64_t overlapping[] = {0x3, 0x6, 0xc};
    struct quorum_system grid = quorum_grid(rows, 2);
    struct quorum_system few = quorum_majority(3); /* of 4: the last has no vote */
    struct quorum_system groups = quorum_hierarchical(overlapping, 3);
    const struct quorum_system *const systems[] = {&grid, &few, &groups};
    for (size_t i = 0; i < sizeof systems / sizeof systems[0]; i++) {
        char line[64];
        struct text text = text_of(line, sizeof line);
        assert_false(quorum_text_print(systems[i], names, 4, &text));
        assert_string_equal(line, "");
    }
}

/* Whatever is accepted is safe and survives being printed. */
static void any_line_is_refused_or_comes_back(void **state)
{
    (void)state;
    static const char *const parts[] = {"majority", "weights", "groups", "q1=", "q2=", "m1",
                                        "m2",       "m3",      "=",      "+",   "1",   "2",
                                        "3",        "0",       " ",      " ",   " ",   "a="};
    struct prng prng = prng_seed(3);
    uint32_t accepted = 0;
    for (uint32_t round = 0; round < 200000; round++) {
        char line[128] = "";
        char why[512];
        char printed[128];
        for (uint64_t left = prng_below(&prng, 10); left > 0; left--)
            strcat(line, parts[prng_below(&prng, sizeof parts / sizeof parts[0])]);
        struct text error = text_of(why, sizeof why);
        struct text text = text_of(printed, sizeof printed);
        struct quorum_system system;
        if (!quorum_text_parse(line, names, 3, &system, &error)) {
            assert_true(why[0] != '\0');
            continue;
        }
        accepted++;
        assert_true(quorum_text_print(&system, names, 3, &text));
        struct quorum_system again = parsed(printed, 3);
        same_quorums(&system, &again, 3);
    }
    assert_true(accepted > 100);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(lines_mean_what_they_say),
        cmocka_unit_test(many_members_have_texts_too),
        cmocka_unit_test(wrong_lines_are_refused_with_the_reason),
        cmocka_unit_test(groups_of_more_than_can_be_checked_are_refused),
        cmocka_unit_test(other_systems_have_no_text),
        cmocka_unit_test(any_line_is_refused_or_comes_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
