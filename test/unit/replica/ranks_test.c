/* Ranks: who leads, of those that can. Over every engine. */
#include "replica/internal.h"
#include "replica/support_cluster.h"
#include "test.h"

#include <string.h>

#define SEC SECOND

static int leader(struct cluster *c)
{
    return cluster_run_until_leader(c, 10 * SEC);
}

static void rank(struct cluster *c, uint32_t whom, uint8_t rank)
{
    cluster_change_rank(c, whom, whom, rank);
    for (int i = 0; i < 1000 && cluster_changed(c) == STATUS_BUSY; i++)
        cluster_run(c, SEC / 100);
    assert_int_equal(cluster_changed(c), STATUS_OK);
}

static void end(struct cluster *c)
{
    cluster_heal(c);
    cluster_run(c, 5 * SEC);
    cluster_check_end(c);
    if (cluster_violation(c) != NULL)
        fail_msg("%s", cluster_violation(c));
    cluster_free(c);
}

static void who_has_the_highest_rank_leads_when_it_has_kept_up(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(31, 3);
    uint32_t first = (uint32_t)leader(c);
    uint32_t preferred = (first + 1) % 3;
    rank(c, preferred, 2);
    cluster_run(c, 8 * SEC);
    assert_int_equal(leader(c), first);
    cluster_run(c, 5 * SEC);
    assert_int_equal(leader(c), preferred);
    cluster_run(c, 10 * SEC);
    cluster_crash(c, preferred, false);
    cluster_run(c, 5 * SEC);
    int other = leader(c);
    assert_true(other >= 0 && (uint32_t)other != preferred);
    cluster_restart(c, preferred);
    cluster_run(c, 8 * SEC);
    assert_int_equal(leader(c), other);
    cluster_run(c, 5 * SEC);
    assert_int_equal(leader(c), preferred);
    end(c);
}

/* It may be elected, for it has the log; but somebody else can lead as well. */
static void a_witness_hands_over_at_once(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(32, 3);
    uint32_t witness = (uint32_t)leader(c);
    rank(c, witness, 0);
    cluster_run(c, 2 * SEC);
    int other = leader(c);
    assert_true(other >= 0 && (uint32_t)other != witness);
    cluster_run(c, 11 * SEC); /* after a shorter leadership, the witness would pass it over */
    cluster_transfer(c, (uint32_t)other, witness);
    cluster_run(c, 3 * SEC);
    other = leader(c);
    assert_true(other >= 0 && (uint32_t)other != witness);
    cluster_crash(c, (uint32_t)other, false);
    cluster_run(c, 5 * SEC);
    assert_int_equal(leader(c), 3 - (int)witness - other); /* the third one */
    cluster_restart(c, (uint32_t)other);
    end(c);
}

/* Its disk hangs. Each try would have writes wait for an election timeout. */
static void who_cannot_lead_is_left_alone_for_a_while(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(33, 3);
    uint32_t first = (uint32_t)leader(c);
    uint32_t preferred = (first + 1) % 3;
    rank(c, preferred, 2);
    cluster_run(c, SEC);
    cluster_hang_disk(c, preferred);
    cluster_put(c, first); /* where it owns slots, it holds writes up once without any try */
    cluster_run(c, 2 * SEC);
    uint32_t late = 0;
    for (uint64_t i = 1; i < 250; i++) {
        cluster_put(c, first);
        cluster_run(c, SEC / 5);
        late += cluster_acknowledged(c) < i + 1;
    }
    assert_int_equal(late, 0);
    assert_true((uint32_t)leader(c) != preferred);
    end(c);
}

/* Only the witness reaches a quorum. It tries each of the others once, not two in turn for ever. */
static void a_witness_remembers_all_who_could_not_lead(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(35, 5);
    assert_true(cluster_run_until_leader(c, 10 * SEC) >= 0);
    cluster_run(c, SEC);
    rank(c, 0, 0);
    cluster_run(c, 3 * SEC);
    for (uint32_t a = 1; a < 5; a++) {
        for (uint32_t b = 1; b < 5; b++)
            cluster_cut(c, a, b, a != b);
    }
    cluster_run(c, 25 * SEC);
    for (uint64_t i = 1; i <= 50; i++) {
        cluster_put(c, 0);
        cluster_run(c, SEC / 2);
        assert_int_equal(cluster_acknowledged(c), i);
    }
    end(c);
}

/* It says once that it has its vote back, and the leader does not hear that. */
static void who_got_its_vote_back_unheard_leads_again(void **state)
{
    (void)state;
    struct cluster *c = cluster_new(34, 3);
    uint32_t first = (uint32_t)leader(c);
    uint32_t preferred = (first + 1) % 3;
    rank(c, preferred, 2);
    cluster_run(c, SEC);
    cluster_wipe(c, preferred);
    cluster_admit(c, preferred);
    for (int i = 0; !cluster_votes(c, preferred); i++) {
        assert_true(i < 1000000);
        cluster_run(c, SEC / 100000);
    }
    cluster_cut(c, preferred, first, true);
    cluster_run(c, SEC / 20);
    cluster_heal(c);
    cluster_run(c, 15 * SEC);
    assert_int_equal(cluster_era(c, first)->number, 3); /* none was needed to give it a vote */
    assert_int_equal(leader(c), preferred);
    end(c);
}

int main(void)
{
    int failed = 0;
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_has_the_highest_rank_leads_when_it_has_kept_up),
        cmocka_unit_test(a_witness_hands_over_at_once),
        cmocka_unit_test(who_cannot_lead_is_left_alone_for_a_while),
        cmocka_unit_test(a_witness_remembers_all_who_could_not_lead),
        cmocka_unit_test(who_got_its_vote_back_unheard_leads_again),
    };
    for (uint32_t i = 0; engines_all[i] != NULL; i++) {
        cluster_use_engine(engines_all[i]);
        failed += cmocka_run_group_tests_name(engines_all[i]->name, tests, NULL, NULL);
    }
    return failed;
}
