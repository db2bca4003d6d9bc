/* A machine that joins a running cluster: it is there soon, under its name, at an address of its
 * own. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#define SEC SECOND
#define NEWCOMER 3

/* Three members, which have added a fourth that is not started yet. */
static struct cluster *begin(uint64_t seed)
{
    struct cluster *c = cluster_new_founded(seed, NEWCOMER + 1, NEWCOMER, 0);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_run(c, 3 * SEC);
    cluster_change_member(c, 0, MEMBER_ADD, NEWCOMER);
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, 10 * MILLISECOND);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    return c;
}

static void finish(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 8 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

/* It asks the others before they have a link to it, and hears nothing; but not for long. */
static void it_votes_soon(void **state)
{
    (void)state;
    for (uint64_t seed = 20; seed < 60; seed++) {
        struct cluster *c = begin(seed);
        cluster_admit(c, NEWCOMER);
        cluster_run(c, SEC / 2);
        assert_true(cluster_votes(c, NEWCOMER));
        finish(c);
    }
}

static bool knows_name(struct cluster *c, const char *name)
{
    uint32_t count;
    const struct command_member *members = machine_members(cluster_replica(c, 0)->machine, &count);
    for (uint32_t i = 0; i < count; i++) {
        if (bytes_equal(members[i].name, bytes_text(name)))
            return true;
    }
    return false;
}

/* An update of its address repeats what was known of it when that was asked for: here, no name. */
static void its_name_outlasts_an_update_that_overtakes_it(void **state)
{
    (void)state;
    struct cluster *c = begin(3);
    cluster_run(c, SEC);
    uint32_t via = (uint32_t)(cluster_run_until_leader(c, SEC) + 1) % NEWCOMER;
    for (uint32_t i = 0; i <= NEWCOMER; i++)
        cluster_cut(c, via, i, i != via);
    cluster_change_member(c, via, MEMBER_UPDATE, NEWCOMER);
    cluster_admit(c, NEWCOMER);
    cluster_run(c, 3 * SEC);
    assert_true(knows_name(c, "m4"));
    assert_int_equal(cluster_changed(c), STATUS_BUSY);
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    assert_int_equal(cluster_changed(c), STATUS_OK);
    assert_true(knows_name(c, "m4"));
    finish(c);
}

/* The others write down that it is there and votes, on disks that take their time. What it hands to
 * the leader meanwhile, first of all its name, must not get lost. */
static void it_is_heard_soon(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed < 20; seed++) {
        struct cluster *c = begin(seed);
        for (uint32_t i = 0; i < NEWCOMER; i++)
            cluster_slow_disk(c, i);
        cluster_admit(c, NEWCOMER);
        cluster_run(c, SEC);
        assert_true(knows_name(c, "m4"));
        finish(c);
    }
}

/* Its directory must be that of the same member when it starts again, and the log learns names
 * last. */
static void it_keeps_its_name(void **state)
{
    (void)state;
    struct cluster *c = begin(30);
    cluster_admit(c, NEWCOMER);
    for (int i = 0; i < 1000; i++) {
        const struct identity *identity = cluster_replica(c, NEWCOMER)->config.identity;
        assert_string_equal(identity_member(identity, identity->self)->name, "m4");
        cluster_run(c, MILLISECOND / 2);
    }
    finish(c);
}

static enum refusal refusal;

static void on_answer(struct request *request, enum status status, const struct result *result)
{
    (void)request;
    refusal = status == STATUS_OK ? result->refusal : REFUSAL_NONE;
}

static enum refusal add_at(struct cluster *c, const char *url)
{
    static struct request request;
    struct bytes urls[] = {bytes_text(url)};
    struct member_change add = {.verb = MEMBER_ADD, .peer_urls = urls, .peer_urls_count = 1};
    refusal = REFUSAL_NONE;
    request_init(&request, on_answer);
    replica_change_member(cluster_replica(c, 0), &request, &add);
    cluster_run(c, SEC);
    return refusal;
}

static void a_change_is_made_only_in_the_era_that_it_names(void **state)
{
    static struct request request;
    (void)state;
    struct cluster *c = begin(13);
    uint32_t era = cluster_era(c, 0)->number;
    struct member_change change = {.verb = MEMBER_REMOVE,
                                   .id = cluster_era(c, 0)->configuration.members[NEWCOMER].id};
    for (change.era = era - 1; change.era <= era; change.era++) {
        request_init(&request, on_answer);
        replica_change_member(cluster_replica(c, 0), &request, &change);
        cluster_run(c, SEC);
        assert_int_equal(refusal, change.era == era ? REFUSAL_NONE : REFUSAL_ERA_OVER);
        assert_int_equal(cluster_era(c, 0)->number, change.era + 1);
    }
    cluster_free(c);
}

/* Those with which the cluster began have theirs by the flags, and not by the log. */
static void it_gets_no_address_of_another(void **state)
{
    (void)state;
    struct cluster *c = begin(13);
    cluster_admit(c, NEWCOMER);
    cluster_run(c, SEC);
    for (uint16_t node = 1; node <= NEWCOMER + 1; node++) {
        const struct identity *identity = cluster_replica(c, 0)->config.identity;
        assert_int_equal(add_at(c, identity_member(identity, node)->peer_urls[0]),
                         REFUSAL_MEMBER_ADDRESS_TAKEN);
    }
    finish(c);
}

/* A founder that lost its disk asks one who is still learning the log, and is in an era from before
 * its own time. Those of that era may all be gone, or be the founder alone. */
static void it_tells_of_members_that_its_log_has_not_reached(void **state)
{
    static struct identity told;
    (void)state;
    struct cluster *c = begin(5);
    cluster_admit(c, NEWCOMER);
    const struct replica *r = cluster_replica(c, NEWCOMER);
    assert_int_equal(machine_era(r->machine)->node_last, NEWCOMER);
    struct bytes url = bytes_text(identity_member(r->config.identity, 1)->peer_urls[0]);
    assert_int_equal(replica_introduce(r, url, &told), STATUS_OK);
    assert_non_null(identity_member(&told, NEWCOMER + 1));
    finish(c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(it_votes_soon),
        cmocka_unit_test(it_is_heard_soon),
        cmocka_unit_test(its_name_outlasts_an_update_that_overtakes_it),
        cmocka_unit_test(it_keeps_its_name),
        cmocka_unit_test(it_tells_of_members_that_its_log_has_not_reached),
        cmocka_unit_test(a_change_is_made_only_in_the_era_that_it_names),
        cmocka_unit_test(it_gets_no_address_of_another),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
