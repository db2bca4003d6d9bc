/* Locks and barriers through the whole front, with a clock and a log that move when told to. */
#include "base/text.h"
#include "front_etcd/support_rig.h"
#include "machine/service.h"
#include "test.h"

#include <stdio.h>
#include <string.h>
#include <synod_barrier.pb-c.h>
#include <synod_lock.pb-c.h>

#define LOCK "/synod.v1.Lock/"
#define TRY (-1)

static struct rig *rig;

static int set_up(void **state)
{
    (void)state;
    rig = rig_open();
    for (int64_t id = 1; id <= 9; id++)
        fake_replica_apply(rig->replica,
                           &(struct command){COMMAND_LEASE_GRANT, .payload = LEASE_PAYLOAD(id, 9)});
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    rig_close(rig);
    return 0;
}

static void apply(struct command command)
{
    fake_replica_apply(rig->replica, &command);
}

static void end_lease(int64_t id)
{
    apply((struct command){COMMAND_LEASE_REVOKE, .payload = LEASE_PAYLOAD(.id = id)});
    rig_turn(rig);
}

static void pass(uint64_t ns)
{
    rig->replica->passed_ns += ns;
    rig_turn(rig);
}

static void let_log_go_on(void)
{
    rig->replica->hold = false;
    fake_replica_release(rig->replica);
    rig_turn(rig);
}

static void give_up(struct exchange *call)
{
    rig_reset(call);
    rig_turn(rig);
}

static bool exists(const char *key)
{
    struct kv kv;
    return store_get(front_store(rig->front), bytes_text(key), NULL, &kv);
}

static struct exchange *ask(const char *path, int64_t lease, uint32_t shared_by, int64_t wait_ms)
{
    Synod__V1__AcquireRequest request = SYNOD__V1__ACQUIRE_REQUEST__INIT;
    request.name = rig_data("l");
    request.lease = lease;
    request.shared_by = shared_by;
    request.wait_ms = wait_ms;
    return rig_call(rig, path, &request.base);
}

static struct exchange *acquire(int64_t lease, uint32_t shared_by)
{
    return ask(LOCK "Acquire", lease, shared_by, 0);
}

/* The next message: the token if it holds, else minus those ahead; 0 if there is none. */
static int64_t told(struct exchange *call)
{
    Synod__V1__AcquireResponse *reply = rig_next(call, &synod__v1__acquire_response__descriptor);
    int64_t said = reply == NULL ? 0 : reply->acquired ? reply->token : -(int64_t)reply->ahead;
    synod__v1__acquire_response__free_unpacked(reply, NULL);
    return said;
}

static bool release(const char *key, int64_t token)
{
    Synod__V1__ReleaseRequest request = SYNOD__V1__RELEASE_REQUEST__INIT;
    request.key = rig_data(key);
    request.token = token;
    Synod__V1__ReleaseResponse *reply = rig_reply(rig_call(rig, LOCK "Release", &request.base),
                                                  &synod__v1__release_response__descriptor);
    bool released = reply->released;
    synod__v1__release_response__free_unpacked(reply, NULL);
    return released;
}

static void readers_share_and_a_writer_does_not_starve(void **state)
{
    (void)state;
    assert_int_equal(told(acquire(4, LOCK_READERS)), 2);
    assert_int_equal(told(acquire(3, LOCK_READERS)), 3);
    struct exchange *writer = acquire(2, 0);
    struct exchange *reader = acquire(1, LOCK_READERS);
    assert_int_equal(acquire(1, 0)->grpc_status, 9);
    assert_int_equal(acquire(2, 5)->grpc_status, 9);
    end_lease(4);
    assert_false(writer->closed);
    end_lease(3);
    assert_int_equal(told(writer), 4);
    assert_false(reader->closed);
    assert_true(release("l/2", 4));
    assert_int_equal(told(reader), 5);
}

static void a_release_that_is_sent_again_ends_no_later_lock(void **state)
{
    (void)state;
    assert_true(release("l/1", told(acquire(1, 0))));
    assert_int_equal(told(acquire(1, 0)), 4);
    assert_false(release("l/1", 2));
}

static void who_tries_or_waits_too_long_leaves_nothing(void **state)
{
    (void)state;
    assert_int_equal(told(ask(LOCK "Acquire", 1, 0, TRY)), 2);
    assert_int_equal(told(ask(LOCK "Acquire", 2, 0, TRY)), -1);
    assert_int_equal(store_revision(front_store(rig->front)), 2);
    struct exchange *call = ask(LOCK "Acquire", 2, 0, 500);
    assert_int_equal(told(ask(LOCK "Acquire", 1, 0, TRY)), 2); /* the holder, with one behind it */
    pass(499 * MILLISECOND);
    assert_false(call->closed);
    pass(MILLISECOND);
    assert_int_equal(told(call), -1);
    assert_false(exists("l/2"));
}

static void a_call_that_is_given_up_takes_back_only_its_own_key(void **state)
{
    (void)state;
    rig->replica->hold = true;
    give_up(acquire(1, 0)); /* before its command was applied */
    let_log_go_on();
    assert_int_equal(told(acquire(2, 0)), 4);
    struct exchange *first = acquire(3, 0);
    struct exchange *again = acquire(3, 0);
    give_up(first);
    end_lease(2);
    assert_int_equal(told(again), 5);
}

static void an_answer_that_cannot_leave_takes_its_key_back(void **state)
{
    (void)state;
    nghttp2_settings_entry shut = {NGHTTP2_SETTINGS_INITIAL_WINDOW_SIZE, 0};
    nghttp2_submit_settings(rig->client, NGHTTP2_FLAG_NONE, &shut, 1);
    struct exchange *call = acquire(1, 0);
    assert_true(exists("l/1"));
    give_up(call);
    assert_false(exists("l/1"));
}

static void a_handover_takes_a_round_only_at_a_member_that_slept(void **state)
{
    (void)state;
    struct exchange *calls[3];
    for (int i = 0; i < 3; i++)
        calls[i] = acquire(i + 1, 0);
    pass(SECOND);
    rig->replica->hold = true;
    end_lease(1);
    assert_int_equal(told(calls[1]), 3);
    pass(SECOND);
    end_lease(2);
    assert_false(calls[2]->closed);
    pass(SECOND);
    fake_replica_release(rig->replica); /* the answer to a round in which it slept again */
    rig_turn(rig);
    assert_false(calls[2]->closed);
    end_lease(3);
    assert_int_equal(calls[2]->grpc_status, 10);
}

static void a_hold_lasts_while_it_is_renewed(void **state)
{
    (void)state;
    struct exchange *first = ask(LOCK "Hold", 1, 0, 0);
    struct exchange *second = ask(LOCK "Hold", 2, 0, 0);
    assert_int_equal(told(first), 2);
    assert_int_equal(told(second), -1);
    for (int i = 0; i < 5; i++)
        pass(3 * SECOND);
    give_up(first);
    assert_int_equal(told(second), 3);
    rig->replica->hold = true;
    pass(8 * SECOND);
    assert_false(second->closed);
    pass(SECOND);
    assert_int_equal(second->grpc_status, 10);
}

static void a_member_that_stops_releases_nothing(void **state)
{
    (void)state;
    struct exchange *holds = ask(LOCK "Hold", 1, 0, 0);
    struct exchange *waits = acquire(2, 0);
    front_stop(rig->front);
    rig_turn(rig);
    assert_true(holds->grpc_status == 14 && waits->grpc_status == 14);
    assert_true(exists("l/1") && exists("l/2"));
}

static void a_line_has_a_bound_and_may_go_at_once(void **state)
{
    (void)state;
    for (uint32_t i = 1; i < LOCK_QUEUE_MAX; i++) {
        char key[16];
        snprintf(key, sizeof key, "l/0%u", i);
        fake_replica_put(rig->replica, key, "");
    }
    struct exchange *last = acquire(1, 0);
    assert_int_equal(acquire(2, 0)->grpc_status, 8);
    apply((struct command){COMMAND_DELETE, .delete.range = {bytes_text("l/"), bytes_text("l/1")}});
    rig_turn(rig);
    assert_int_equal(told(last), LOCK_QUEUE_MAX + 1);
    /* What is deleted costs a reader nothing. */
    struct range_query query = {.range = {bytes_text("l/"), bytes_text("l0")}};
    struct range_result found;
    uint64_t budget = UINT64_C(2) * READ_KEY_COST;
    assert_int_equal(
        store_range_within(front_store(rig->front), &query, &rig->front->slice, &budget, &found),
        REFUSAL_NONE);
}

static struct exchange *arrive(const char *party, int64_t lease, uint32_t parties, uint64_t phase)
{
    Synod__V1__ArriveRequest request = SYNOD__V1__ARRIVE_REQUEST__INIT;
    request.name = rig_data("b");
    request.party = rig_data(party);
    request.lease = lease;
    request.parties = parties;
    request.phase = phase;
    return rig_call(rig, "/synod.v1.Barrier/Arrive", &request.base);
}

static void a_phase_opens_for_all_in_one_revision(void **state)
{
    (void)state;
    struct exchange *dies = arrive("x", 1, 3, 1);
    end_lease(1);
    assert_int_equal(dies->grpc_status, 10);
    struct exchange *calls[] = {arrive("x", 2, 3, 1), arrive("x", 3, 3, 1), arrive("y", 0, 3, 1)};
    assert_int_equal(arrive("z", 4, 2, 1)->grpc_status, 9);
    assert_int_equal(arrive("z", 4, 3, 2)->grpc_status, 9);
    assert_false(calls[0]->closed);
    assert_int_equal(arrive("z", 4, 3, 1)->grpc_status, 0);
    assert_int_equal(arrive("late", 1, 3, 1)->grpc_status, 0);
    assert_int_equal(store_revision(front_store(rig->front)), 7);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(calls[i]->grpc_status, 0);
}

static void a_barrier_may_be_removed_as_soon_as_it_is_open(void **state)
{
    (void)state;
    struct exchange *call = arrive("x", 1, 2, 1);
    apply((struct command){COMMAND_ARRIVE,
                           .payload = ARRIVE_PAYLOAD(bytes_text("b"), bytes_text("y"), 0, 2, 1)});
    apply((struct command){COMMAND_DELETE, .delete.range.key = bytes_text("b")});
    rig_turn(rig);
    assert_int_equal(call->grpc_status, 0);
}

static void reset_barrier(void)
{
    apply((struct command){COMMAND_DELETE, .delete.range.key = bytes_text("b")});
}

static void a_barrier_that_is_reset_counts_no_old_arrivals(void **state)
{
    (void)state;
    for (uint64_t phase = 1; phase <= 2; phase++) {
        struct exchange *old[] = {arrive("w", 0, 4, phase), arrive("x", 1, 4, phase),
                                  arrive("xx", 2, 4, phase)};
        reset_barrier();
        if (phase == 2)
            assert_int_equal(arrive("x", 0, 1, 1)->grpc_status, 0);
        struct exchange *again = arrive("x", 3, 2, phase);
        assert_false(again->closed);
        assert_true(old[0]->grpc_status == 10 && old[2]->grpc_status == 10);
        assert_int_equal(arrive("y", 0, 2, phase)->grpc_status, 0);
        assert_int_equal(again->grpc_status, 0);
        assert_int_equal(old[1]->grpc_status, 10);
    }
}

static void nonsense_is_refused(void **state)
{
    (void)state;
    char name[LOCK_NAME_MAX + 2] = "";
    memset(name, 'x', sizeof name - 1);
    struct exchange *bad[] = {acquire(0, 0),        ask(LOCK "Hold", 1, 0, -2),
                              arrive("", 1, 2, 1),  arrive(name, 1, 2, 1),
                              arrive("x", 1, 0, 1), arrive("x", 1, 2, 0)};
    for (size_t i = 0; i < sizeof bad / sizeof bad[0]; i++)
        assert_int_equal(bad[i]->grpc_status, 3);
    assert_int_equal(acquire(77, 0)->grpc_status, 5);
    assert_int_equal(ask(LOCK "Hold", 77, 0, INT64_MAX)->grpc_status, 5);
    assert_int_equal(arrive("x", 77, 1, 1)->grpc_status, 5);
    fake_replica_put(rig->replica, "b", "somebody's 1");
    assert_int_equal(arrive("x", 1, 1, 1)->grpc_status, 9);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(readers_share_and_a_writer_does_not_starve),
        TEST(a_release_that_is_sent_again_ends_no_later_lock),
        TEST(who_tries_or_waits_too_long_leaves_nothing),
        TEST(a_call_that_is_given_up_takes_back_only_its_own_key),
        TEST(an_answer_that_cannot_leave_takes_its_key_back),
        TEST(a_handover_takes_a_round_only_at_a_member_that_slept),
        TEST(a_hold_lasts_while_it_is_renewed),
        TEST(a_member_that_stops_releases_nothing),
        TEST(a_line_has_a_bound_and_may_go_at_once),
        TEST(a_phase_opens_for_all_in_one_revision),
        TEST(a_barrier_may_be_removed_as_soon_as_it_is_open),
        TEST(a_barrier_that_is_reset_counts_no_old_arrivals),
        TEST(nonsense_is_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
