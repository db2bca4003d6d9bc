/* `synod status --may-stop`, on the documents of this release and of 0.5. */
#include "cli/status/may_stop.h"
#include "test.h"

#define LED "[[900,0,0,0],[1900,0,0,2]]"
#define LONG_UNLED "[[900,0,0,0],[5900,0,0,2]]"

static json_t *document_of(size_t members, const char *role, const char *health, const char *text,
                           int tolerated, const char *history)
{
    json_t *list = json_pack("[{ss s{ss}}]", "id", "a1", "report", "role", role);
    while (json_array_size(list) < members)
        json_array_insert_new(list, 0, json_pack("{ss}", "id", "b2"));
    return json_pack("{ss so s{ss ss si} so}", "member", "a1", "members", list, "verdict", "health",
                     health, "text", text, "failures_tolerated", tolerated, "history",
                     json_loads(history, 0, NULL));
}

static void an_earlier_release_is_judged_by_its_margin(void **state)
{
    static const struct {
        size_t members;
        const char *role, *health, *text, *history;
        int tolerated;
        bool may;
    } cases[] = {
        {3, "leader", "healthy", "Healthy", LED, 1, true},
        {3, "follower", "degraded", "Degraded", LED, 0, false},
        {5, "follower", "degraded", "Degraded", LED, 1, true},
        {3, "learner", "degraded", "Degraded", LED, 0, true},
        {1, "leader", "degraded", "Degraded", LED, 0, true},
        {2, "leader", "degraded", "Degraded", LED, 0, true},
        {3, "follower", "unavailable", "No leader: electing", LED, 0, false},
        {3, "follower", "unavailable", "No leader: electing", LONG_UNLED, 0, true},
        {3, "follower", "unavailable", "No quorum: start m2", LED, 0, true},
        {3, "leader", "unavailable", "Stalled", LED, 0, true},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        json_t *document = document_of(cases[i].members, cases[i].role, cases[i].health,
                                       cases[i].text, cases[i].tolerated, cases[i].history);
        assert_int_equal(may_stop(document), cases[i].may);
        /* The member's own answer overrides that. */
        json_object_set_new(status_member(document, 0xa1), "may_stop", json_boolean(!cases[i].may));
        assert_int_equal(may_stop(document), !cases[i].may);
        json_decref(document);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_earlier_release_is_judged_by_its_margin)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
