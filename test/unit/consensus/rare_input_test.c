/* Inputs that healthy peers, intact logs and a punctual host never give an engine. */
#include "consensus/fastpaxos/fastpaxos.h"
#include "consensus/mencius/mencius.h"
#include "consensus/support_solo.h"
#include "test.h"

static const struct ballot of_second = {1, 2, BALLOT_CLASSIC};
static const struct ballot of_third = {2, 3, BALLOT_CLASSIC};

static struct engine_status status_of(const struct solo *s)
{
    struct engine_status status;
    s->host.ops->status(s->host.engine, &status);
    return status;
}

/* Gives the input with an entry of `size` bytes, or with none. */
static void give(struct solo *s, struct input input, size_t size)
{
    static const uint8_t zeros[3U << 20];
    input.entry = size > 0 ? blob_copy(&s->mem, bytes_of(zeros, size)) : NULL;
    solo_step(s, input);
    blob_drop(input.entry);
}

static void receive(struct solo *s, uint16_t from, struct multipaxos_message message, size_t size)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    struct bytes header = header_encode(s->host.ops->messages, &message, buffer);
    give(s, (struct input){INPUT_MESSAGE, .from = from, .header = header}, size);
}

static void learn(struct solo *s, uint64_t slot, size_t size)
{
    give(s, (struct input){INPUT_CHOSEN, .slot = slot}, size);
}

static struct multipaxos *begin_election(struct solo *s)
{
    struct multipaxos *p = s->host.engine;
    receive(s, 2, (struct multipaxos_message){MESSAGE_COMMIT, .ballot = of_second}, 0);
    receive(s, 3, (struct multipaxos_message){MESSAGE_HEARTBEAT, .ballot = of_second}, 0);
    receive(s, 2, (struct multipaxos_message){MESSAGE_TRANSFER_NOW, .ballot = of_second}, 0);
    assert_int_equal(p->election.phase, PHASE_CANDIDATE);
    solo_durable(s);
    return p;
}

static struct multipaxos *lead(struct solo *s)
{
    struct multipaxos *p = begin_election(s);
    receive(s, 2, (struct multipaxos_message){MESSAGE_PROMISE, FLAG_LAST, .ballot = p->ballot}, 0);
    assert_true(multipaxos_leads(p));
    return p;
}

static void a_second_start_changes_nothing(void **state)
{
    (void)state;
    for (size_t i = 0; engines_all[i] != NULL; i++) {
        struct solo *s = solo_of(engines_all[i], 3);
        uint64_t before = engines_all[i]->fingerprint(s->host.engine);
        solo_step(s, (struct input){.kind = INPUT_START});
        assert_int_equal(s->fx->count, 0);
        assert_int_equal(engines_all[i]->fingerprint(s->host.engine), before);
        solo_free(s);
    }
}

static void a_leader_that_contradicts_a_committed_entry_is_reported(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    struct multipaxos_message accept = {MESSAGE_ACCEPT, .ballot = of_second, .slot = 1};
    receive(s, 2, accept, 8);
    receive(s, 2,
            (struct multipaxos_message){MESSAGE_COMMIT, .ballot = of_second, .delivered_upto = 1},
            0);
    accept.ballot = of_third;
    receive(s, 3, accept, 8);
    assert_int_equal(solo_count(s, EFFECT_CONFLICT), 0);
    receive(s, 3, accept, 9);
    assert_int_equal(solo_count(s, EFFECT_CONFLICT), 1);
    solo_free(s);
}

static void two_fetched_values_for_one_slot_are_reported(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    learn(s, 2, 8);
    learn(s, 2, 8);
    assert_int_equal(solo_count(s, EFFECT_CONFLICT), 0);
    learn(s, 2, 9);
    assert_int_equal(solo_count(s, EFFECT_CONFLICT), 1);
    solo_free(s);
}

static void a_leader_steps_down_if_a_slot_that_it_never_proposed_is_chosen(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    const struct multipaxos *p = lead(s);
    learn(s, p->next_slot, 8);
    assert_false(multipaxos_leads(p));
    solo_free(s);
}

static void messages_with_impossible_slots_are_dropped(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    receive(s, 3, (struct multipaxos_message){MESSAGE_PREPARE, .ballot = of_third}, 0);
    assert_int_equal(status_of(s).counters.dropped, 1);
    assert_true(ballot_is_zero(status_of(s).ballot));

    const struct multipaxos *p = begin_election(s);
    struct multipaxos_message page = {MESSAGE_PROMISE, FLAG_REPORT, .ballot = p->ballot,
                                      .vbal = of_second};
    receive(s, 2, page, 8);
    assert_int_equal(status_of(s).counters.dropped, 2);

    page.flags = FLAG_LAST;
    receive(s, 2, page, 0);
    assert_true(multipaxos_leads(p));
    receive(s, 2, (struct multipaxos_message){MESSAGE_ACCEPTED, .ballot = p->ballot, .slot = 9}, 0);
    assert_int_equal(status_of(s).counters.dropped, 3);
    assert_int_equal(status_of(s).delivered_upto, 0);
    solo_free(s);
}

static void a_member_may_not_skip_the_slots_of_another(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_mencius, 3);
    uint64_t slot = 1;
    while (engine_mencius.owner(&s->configuration, slot) != 2)
        slot++;
    receive(
        s, 2,
        (struct multipaxos_message){MENCIUS_SKIP, .ballot = of_second, .from = slot, .slot = slot},
        0);
    assert_int_equal(status_of(s).counters.dropped, 1);
    solo_free(s);
}

static void a_large_promise_is_sent_in_several_steps(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    const struct multipaxos *p = s->host.engine;
    for (uint64_t slot = 1; slot <= 3; slot++)
        receive(s, 2,
                (struct multipaxos_message){MESSAGE_ACCEPT, .ballot = of_second, .slot = slot},
                3U << 20);
    receive(s, 3, (struct multipaxos_message){MESSAGE_PREPARE, .ballot = of_third, .slot = 1}, 0);
    assert_int_equal(p->page_next, 3);
    assert_int_equal(engine_multipaxos.wake(p), s->now);
    uint64_t paused = engine_multipaxos.fingerprint(p);
    solo_step(s, (struct input){.kind = INPUT_TIME});
    assert_false(p->paging);
    assert_int_not_equal(engine_multipaxos.fingerprint(p), paused);
    solo_free(s);
}

static void a_member_does_not_vote_if_an_accepted_value_is_missing_from_its_log(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    receive(s, 2, (struct multipaxos_message){MESSAGE_ACCEPT, .ballot = of_second, .slot = 1}, 8);
    struct host_record *record = &s->host.log[s->host.log_count - 1];
    assert_int_equal(record->type, RECORD_ENTRY);
    record->type = RECORD_ACCEPT;
    solo_restart(s, s->host.log_count, 0, 0);
    assert_true(status_of(s).forgot);
    solo_free(s);
}

static void a_member_does_not_vote_if_its_log_has_an_entry_without_a_slot(void **state)
{
    (void)state;
    struct solo *s = solo_new(3);
    solo_append(s, 2, 1, 1, 1, 0);
    s->host.log[s->host.log_count - 1].slot = 0;
    solo_restart(s, s->host.log_count, 0, 0);
    assert_true(status_of(s).forgot);
    solo_free(s);
}

static void a_follower_takes_no_more_entries_than_its_window_holds(void **state)
{
    (void)state;
    struct solo *s = solo_new(3);
    uint64_t capacity = s->p->log.capacity;
    for (uint64_t slot = 1; slot <= capacity + 1; slot++)
        solo_append(s, 2, 1, slot, 1, slot > 1);
    assert_int_equal(s->p->log.last, capacity);
    solo_free(s);
}

static void a_peer_with_the_highest_round_cannot_make_it_overflow(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    const struct ballot highest = {HEADER_NUMBER_MAX, 2, BALLOT_CLASSIC};
    receive(s, 2, (struct multipaxos_message){MESSAGE_COMMIT, .ballot = highest}, 0);
    receive(s, 3, (struct multipaxos_message){MESSAGE_HEARTBEAT, .ballot = highest}, 0);
    receive(s, 2, (struct multipaxos_message){MESSAGE_TRANSFER_NOW, .ballot = highest}, 0);
    assert_int_equal(ballot_compare(status_of(s).ballot, highest), 0);
    assert_int_equal(status_of(s).role, ROLE_FOLLOWER);
    solo_free(s);
}

static void single_decree_paxos_refuses_what_it_cannot_do(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_paxos, 3);
    assert_int_equal(engine_paxos.proposer(s->host.engine), 1);
    solo_step(s, (struct input){.kind = INPUT_READ});
    assert_int_equal(solo_count(s, EFFECT_READ_FAIL), 1);
    solo_step(s, (struct input){INPUT_MESSAGE, .from = 2, .header = bytes_text("\xff")});
    assert_int_equal(status_of(s).counters.dropped, 1);
    learn(s, 1, 8);
    assert_int_equal(solo_count(s, EFFECT_DELIVER), 1);
    give(s, (struct input){.kind = INPUT_PROPOSE}, 8);
    assert_int_equal(s->fx->count, 0);
    give(s, (struct input){.kind = INPUT_PROPOSE}, 8);
    assert_int_equal(solo_count(s, EFFECT_REJECT), 1);
    solo_free(s);
}

static void single_decree_paxos_takes_no_promise_from_a_malformed_record(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_paxos, 3);
    give(s, (struct input){.kind = INPUT_PROPOSE}, 8);
    solo_restart(s, 1, 0, 0);
    assert_false(ballot_is_zero(status_of(s).ballot));
    s->host.log[0].header_size--;
    solo_restart(s, 1, 0, 0);
    assert_true(ballot_is_zero(status_of(s).ballot));
    solo_free(s);
}

static void only_the_coordinator_may_announce_a_chosen_value(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_fastpaxos, 3);
    const struct multipaxos_message chosen = {MESSAGE_CHOSEN, .id = 2, .ballot = of_second,
                                              .slot = 1};
    receive(s, 2, (struct multipaxos_message){MESSAGE_ACCEPT, .ballot = of_second, .slot = 1}, 8);
    receive(s, 2, chosen, 0);
    assert_int_equal(status_of(s).counters.dropped, 0);
    receive(s, 3, chosen, 0);
    assert_int_equal(status_of(s).counters.dropped, 1);
    solo_free(s);
}

static void a_direct_ack_that_overtakes_its_entry_changes_the_fingerprint(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    struct multipaxos_message accepted = {MESSAGE_ACCEPTED, .ballot = of_second, .slot = 1};
    s->config.direct_acks = true;
    solo_restart(s, 0, 0, 0);
    receive(s, 3, accepted, 0);
    uint64_t before = engine_multipaxos.fingerprint(s->host.engine);
    accepted.slot++;
    receive(s, 3, accepted, 0);
    assert_int_not_equal(engine_multipaxos.fingerprint(s->host.engine), before);
    solo_free(s);
}

/* --- More work than one step's effects can hold ----------------------------------------------- */

#define MANY (3 * EFFECTS_MAX)

static struct solo *solo_with_large_window(const struct engine_ops *ops)
{
    struct solo *s = solo_of(ops, 3);
    s->config.window_slots = 4 * EFFECTS_MAX;
    s->config.window_bytes = UINT32_MAX;
    solo_restart(s, 0, 0, 0);
    return s;
}

static void finish_pending_work(struct solo *s)
{
    while (s->host.ops->wake(s->host.engine) <= s->now)
        solo_step(s, (struct input){.kind = INPUT_TIME});
}

static void a_large_commit_is_delivered_in_several_steps(void **state)
{
    (void)state;
    struct solo *s = solo_with_large_window(&engine_raft);
    for (uint64_t slot = 1; slot <= MANY; slot++)
        solo_append(s, 2, 1, slot, 1, slot > 1);
    solo_message(s, 2, (struct raft_message){RAFT_COMMIT, .term = 1, .delivered_upto = MANY});
    assert_in_range(status_of(s).delivered_upto, 1, EFFECTS_MAX);
    finish_pending_work(s);
    assert_int_equal(status_of(s).delivered_upto, MANY);
    solo_free(s);
}

/* A new leader that knows MANY slots to be chosen, and has delivered only some of them. */
static const struct multipaxos *lead_with_a_backlog(struct solo *s)
{
    for (uint64_t slot = 2; slot <= MANY; slot++)
        learn(s, slot, 8);
    const struct multipaxos *p = begin_election(s);
    struct multipaxos_message page = {MESSAGE_PROMISE, FLAG_REPORT | FLAG_CHOSEN,
                                      .ballot = p->ballot, .slot = 1};
    receive(s, 2, page, 8);
    page.flags = FLAG_LAST;
    page.from = 1;
    receive(s, 2, page, 0);
    assert_true(multipaxos_leads(p));
    assert_true(p->log.delivered_upto < MANY - 1);
    return p;
}

static void a_new_leader_does_not_propose_slots_that_it_delivers_meanwhile(void **state)
{
    (void)state;
    for (int with_snapshot = 0; with_snapshot <= 1; with_snapshot++) {
        struct solo *s = solo_with_large_window(&engine_multipaxos);
        const struct multipaxos *p = lead_with_a_backlog(s);
        if (with_snapshot)
            engine_host_snapshot(&s->host, (struct host_mark){.slot = MANY - 1}, s->now);
        finish_pending_work(s);
        assert_true(multipaxos_leads(p));
        assert_int_equal(p->log.delivered_upto, MANY);
        assert_int_equal(p->barrier, MANY + 1);
        engine_multipaxos.check(p);
        solo_free(s);
    }
}

static void a_member_does_not_yield_to_one_that_must_catch_up_first(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    const struct multipaxos *p = s->host.engine;
    engine_host_snapshot(&s->host, (struct host_mark){.slot = 100}, s->now);
    s->now = p->election.campaign_at;
    receive(s, 2, (struct multipaxos_message){MESSAGE_PRE_PREPARE, .delivered_upto = 99}, 0);
    assert_int_equal(p->election.campaign_at, s->now);
    receive(s, 2, (struct multipaxos_message){MESSAGE_PRE_PREPARE, .delivered_upto = 100}, 0);
    assert_true(p->election.campaign_at > s->now);
    solo_free(s);
}

static void a_leader_resends_many_proposals_in_several_steps(void **state)
{
    (void)state;
    struct solo *s = solo_with_large_window(&engine_multipaxos);
    const struct multipaxos *p = lead(s);
    struct multipaxos_message accepted = {MESSAGE_ACCEPTED, .ballot = p->ballot, .slot = 1};
    solo_durable(s);
    receive(s, 2, accepted, 0);
    for (uint32_t i = 0; i < MANY; i++)
        give(s, (struct input){.kind = INPUT_PROPOSE}, 8);
    assert_int_equal(p->next_slot, MANY + 2);
    solo_step(s, (struct input){INPUT_PEER, .from = 3, .up = true});
    uint32_t sent = solo_count(s, EFFECT_SEND_EARLY);
    assert_in_range(sent, 1, EFFECTS_MAX);
    while (engine_multipaxos.wake(p) <= s->now) {
        solo_step(s, (struct input){.kind = INPUT_TIME});
        sent += solo_count(s, EFFECT_SEND_EARLY);
    }
    assert_in_range(sent, MANY, MANY + 10);

    /* Slots that are delivered between two steps are not resent. */
    solo_durable(s);
    for (accepted.slot = MANY + 1; accepted.slot > 2; accepted.slot--)
        receive(s, 2, accepted, 0);
    solo_step(s, (struct input){INPUT_PEER, .from = 3, .up = true});
    receive(s, 2, accepted, 0);
    for (sent = 0; engine_multipaxos.wake(p) <= s->now; sent += solo_count(s, EFFECT_SEND_EARLY))
        solo_step(s, (struct input){.kind = INPUT_TIME});
    assert_int_equal(p->log.delivered_upto, MANY + 1);
    assert_true(sent <= 10);
    solo_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_second_start_changes_nothing),
        cmocka_unit_test(a_leader_that_contradicts_a_committed_entry_is_reported),
        cmocka_unit_test(two_fetched_values_for_one_slot_are_reported),
        cmocka_unit_test(a_leader_steps_down_if_a_slot_that_it_never_proposed_is_chosen),
        cmocka_unit_test(messages_with_impossible_slots_are_dropped),
        cmocka_unit_test(a_member_may_not_skip_the_slots_of_another),
        cmocka_unit_test(a_large_promise_is_sent_in_several_steps),
        cmocka_unit_test(a_member_does_not_vote_if_an_accepted_value_is_missing_from_its_log),
        cmocka_unit_test(a_member_does_not_vote_if_its_log_has_an_entry_without_a_slot),
        cmocka_unit_test(a_follower_takes_no_more_entries_than_its_window_holds),
        cmocka_unit_test(a_peer_with_the_highest_round_cannot_make_it_overflow),
        cmocka_unit_test(single_decree_paxos_refuses_what_it_cannot_do),
        cmocka_unit_test(a_large_commit_is_delivered_in_several_steps),
        cmocka_unit_test(a_new_leader_does_not_propose_slots_that_it_delivers_meanwhile),
        cmocka_unit_test(a_member_does_not_yield_to_one_that_must_catch_up_first),
        cmocka_unit_test(a_leader_resends_many_proposals_in_several_steps),
        cmocka_unit_test(single_decree_paxos_takes_no_promise_from_a_malformed_record),
        cmocka_unit_test(only_the_coordinator_may_announce_a_chosen_value),
        cmocka_unit_test(a_direct_ack_that_overtakes_its_entry_changes_the_fingerprint),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
