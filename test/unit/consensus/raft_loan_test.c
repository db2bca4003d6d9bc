/* What a member does and does not lend, and take, of a log: one engine alone. */
#include "consensus/support_solo.h"
#include "test.h"

#define A_WHILE UINT64_C(10000000000)

/* A log of three entries of term 1, and nobody who leads. The peers up to `heard` are there. */
static struct solo *without_leader(uint32_t members, uint16_t heard)
{
    struct solo *s = solo_new(members);
    for (uint64_t slot = 1; slot <= 3; slot++)
        solo_append(s, 2, 1, slot, 1, slot == 1 ? 0 : 1);
    solo_durable(s);
    solo_wait(s, A_WHILE);
    assert_int_equal(s->p->election.leader, NODE_NONE);
    for (uint16_t node = 2; node <= heard; node++)
        solo_message(
            s, node,
            (struct raft_message){.kind = RAFT_BEAT, .flags = RAFT_FLAG_HEARS_YOU, .term = 1});
    return s;
}

static void ask(struct solo *s, uint64_t slot, uint64_t log_term)
{
    solo_message(s, 2,
                 (struct raft_message){
                     .kind = RAFT_PRE_VOTE, .term = 1, .slot = slot, .log_term = log_term});
}

static void who_reaches_no_quorum_lends_what_is_missing(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    struct raft_message lent;
    ask(s, 1, 1);
    assert_int_equal(solo_count_sent(s, 2, RAFT_LEND), 2);
    assert_true(solo_sent(s, 2, RAFT_LEND, &lent));
    assert_int_equal(lent.slot, 3);
    assert_int_equal(lent.last, 3);
    assert_int_equal(lent.last_term, 1);
    ask(s, 3, 1); /* as good as this one */
    assert_int_equal(solo_count_sent(s, 2, RAFT_LEND), 0);
    solo_free(s);
    s = without_leader(5, 3); /* it can lead itself */
    ask(s, 1, 1);
    assert_int_equal(solo_count_sent(s, 2, RAFT_LEND), 0);
    solo_free(s);
}

static struct raft_message loan(uint64_t slot, uint64_t log_term, uint64_t last, uint64_t last_term)
{
    return (struct raft_message){.kind = RAFT_LEND,
                                 .term = 2,
                                 .slot = slot,
                                 .log_term = log_term,
                                 .prev_term = 1,
                                 .last = last,
                                 .last_term = last_term};
}

static void only_a_better_log_is_taken_over(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    solo_message(s, 2, loan(2, 1, 2, 1)); /* shorter */
    assert_int_equal(s->p->log.last, 3);
    solo_message(s, 2, loan(5, 2, 5, 2)); /* behind a gap */
    assert_int_equal(s->p->log.last, 3);
    solo_message(s, 2, loan(4, 2, 4, 2));
    assert_int_equal(s->p->log.last, 4);
    assert_int_equal(s->p->history.commit, 0);
    struct raft_message known = loan(4, 2, 4, 2);
    known.delivered_upto = 9;
    solo_message(s, 2, known); /* it is there, and its owner has delivered it by now */
    assert_int_equal(s->p->log.delivered_upto, 4);
    solo_follow(s, 3, 3);
    solo_message(s, 2, loan(5, 2, 5, 2)); /* there is a leader */
    assert_int_equal(s->p->log.last, 4);
    solo_free(s);
}

/* A better log may lack what is chosen, where only members that do not need this one hold it. */
static void what_is_known_to_be_chosen_stays(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    solo_message(
        s, 3,
        (struct raft_message){
            .kind = RAFT_PROBE, .term = 3, .slot = 2, .prev_term = 1, .delivered_upto = 2});
    solo_wait(s, A_WHILE);
    assert_int_equal(s->p->history.commit, 2);
    solo_message(s, 2, loan(2, 2, 3, 2));
    assert_int_equal(solo_count(s, EFFECT_CONFLICT), 0);
    assert_int_equal(term_log_term(&s->p->history, 2), 1);
    struct raft_message behind = loan(3, 2, 3, 2);
    behind.prev_term = 2;
    solo_message(s, 2, behind);
    assert_int_equal(s->p->log.last, 3);
    assert_int_equal(term_log_term(&s->p->history, 3), 1);
    solo_free(s);
}

/* Whoever waits long, after many refusals, does not go on waiting with a good log. */
static void who_got_what_it_lacked_asks_again_soon(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    uint64_t heartbeat = s->config.heartbeat_ns;
    s->p->election.backoff = 5;
    s->p->election.campaign_at = s->p->my.now + A_WHILE;
    solo_message(s, 2, loan(4, 2, 5, 2));
    assert_int_equal(s->p->election.backoff, 0);
    assert_in_range(s->p->election.campaign_at, s->p->my.now + heartbeat / 2,
                    s->p->my.now + 11 * heartbeat / 10);
    struct raft_message rest = loan(5, 2, 5, 2);
    rest.prev_term = 2;
    solo_message(s, 2, rest);
    assert_int_equal(s->p->log.last, 5);
    assert_in_range(s->p->election.campaign_at, s->p->my.now, s->p->my.now + heartbeat / 2);
    solo_free(s);
}

/* It has told the leader of this term that the old entries are here: that one must not come back
 * and count on them. */
static void what_a_leader_counts_on_is_replaced_in_a_new_term(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    solo_message(s, 3,
                 (struct raft_message){.kind = RAFT_PROBE, .term = 3, .slot = 3, .prev_term = 1});
    assert_true(solo_sends(s, 3, RAFT_APPENDED, true));
    solo_wait(s, A_WHILE);
    assert_int_equal(s->p->term, 3);
    solo_message(s, 2, loan(3, 2, 3, 2));
    assert_int_equal(term_log_term(&s->p->history, 3), 2);
    assert_int_equal(s->p->term, 4);
    solo_restart(s, s->host.log_count, 0, 0);
    assert_int_equal(term_log_term(&s->p->history, 3), 2);
    assert_int_equal(s->p->term, 4);
    solo_free(s);
}

static void a_repair_cannot_make_the_term_overflow(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    solo_append(s, 3, HEADER_NUMBER_MAX, 3, 1, 1);
    solo_wait(s, A_WHILE);
    solo_message(s, 2, loan(3, 2, 3, 2));
    assert_int_equal(term_log_term(&s->p->history, 3), 1);
    assert_int_equal(s->p->term, HEADER_NUMBER_MAX);
    solo_free(s);
}

static void a_repair_stops_at_the_end_of_the_window(void **state)
{
    (void)state;
    struct solo *s = without_leader(5, 2);
    uint64_t capacity = s->p->log.capacity;
    for (uint64_t slot = 4; slot <= capacity; slot++)
        solo_message(s, 2, loan(slot, 1, slot, 1));
    struct raft_message beyond = loan(capacity + 1, 1, capacity + 1, 1);
    beyond.delivered_upto = beyond.slot;
    solo_message(s, 2, beyond);
    assert_int_equal(s->p->log.last, capacity);
    assert_true(s->p->history.commit <= capacity);
    solo_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(who_reaches_no_quorum_lends_what_is_missing),
        cmocka_unit_test(only_a_better_log_is_taken_over),
        cmocka_unit_test(what_is_known_to_be_chosen_stays),
        cmocka_unit_test(who_got_what_it_lacked_asks_again_soon),
        cmocka_unit_test(what_a_leader_counts_on_is_replaced_in_a_new_term),
        cmocka_unit_test(a_repair_cannot_make_the_term_overflow),
        cmocka_unit_test(a_repair_stops_at_the_end_of_the_window),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
