/* Separate stores with one ID are told from a member that has two addresses, or that restarts. */
#include "cli/status/survey.h"
#include "test.h"

#include <string.h>

static json_t *answer(const char *process)
{
    return json_pack("{ss ss s[{ss}] s{ss s[]}}", "member", "a1", "process", process, "members",
                     "id", "a1", "verdict", "health", "healthy", "findings");
}

/* Each letter is the process that answers at one endpoint. */
static json_t *round_of(const char *processes)
{
    json_t *round = json_object();
    for (const char *at = processes; *at != '\0'; at++) {
        json_t *document = answer((char[]){*at, '\0'});
        stores_note(round, at, document);
        json_decref(document);
    }
    return round;
}

static void only_processes_that_run_at_the_same_time_are_separate_stores(void **state)
{
    static const struct {
        const char *first, *second, *health;
    } cases[] = {
        {"xx", "xx", "healthy"},    /* two addresses, or a proxy */
        {"xy", "yy", "healthy"},    /* a restart */
        {"xy", "yz", "healthy"},    /* and another */
        {"xy", "", "healthy"},      /* and a stop */
        {"xy", "xy", "degraded"},   /* two stores */
        {"xyz", "zxx", "degraded"}, /* three behind a load balancer */
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *first = round_of(cases[i].first);
        json_t *second = round_of(cases[i].second);
        json_t *document = answer("x");
        assert_int_equal(stores_suspected(first), strchr(cases[i].first, 'y') != NULL);
        stores_report(document, first, second);
        assert_string_equal(field_text(json_object_get(document, "verdict"), "health"),
                            cases[i].health);
        json_decref(first);
        json_decref(second);
        json_decref(document);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_processes_that_run_at_the_same_time_are_separate_stores),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
