/* How long a busy link postpones a resend. */
#include "consensus/multipaxos/multipaxos.h"
#include "consensus/resend.h"
#include "consensus/support_solo.h"
#include "test.h"

/* Its time is counted in heartbeats. */
struct sender {
    struct resend_wait wait;
    uint64_t now;
};

static uint64_t wait_for(struct sender *s, uint64_t position, uint64_t bytes)
{
    uint64_t began = ++s->now;
    while (!resend_allowed(&s->wait, (struct resend){true, position, bytes}, s->now, 1))
        assert_true(++s->now <= began + 2000);
    return s->now - began;
}

static void the_wait_grows_with_the_size_up_to_a_limit(void **state)
{
    (void)state;
    assert_int_equal(wait_for(&(struct sender){0}, 1, 0), 20);
    assert_int_equal(wait_for(&(struct sender){0}, 1, 50000), 70);
    assert_int_equal(wait_for(&(struct sender){0}, 1, UINT64_MAX), 100);
}

static void copies_double_the_wait_until_the_link_recovers(void **state)
{
    (void)state;
    struct sender s = {0};
    for (uint64_t i = 0; i < 6; i++)
        assert_int_equal(wait_for(&s, i / 2, 400000), 100U << min_u64(i, 3));
    for (uint64_t i = 0; i < 4; i++)
        assert_int_equal(wait_for(&s, 3, 1000000), min_u64(800U << i, 2000));
    assert_int_equal(wait_for(&s, 4, 0), 160);
    s.now += 600;
    assert_int_equal(wait_for(&s, 7, 0), 20);
    assert_true(resend_allowed(&s.wait, (struct resend){.position = 7}, s.now, 1));
    assert_int_equal(wait_for(&s, 7, 0), 20);
}

/* Each write follows the previous one's arrival, over a link of 1,000 bytes per heartbeat. */
static void copies_do_not_outgrow_a_slow_link(void **state)
{
    (void)state;
    for (uint64_t transfer = 100; transfer <= 6400; transfer *= 2) {
        struct sender s = {.now = 1};
        uint64_t idle_at = s.now;
        for (uint64_t slot = 1; slot <= 20; slot++) {
            idle_at += transfer;
            for (uint64_t arrives = idle_at; s.now < arrives; s.now++) {
                if (resend_allowed(&s.wait, (struct resend){true, slot, 1000 * transfer}, s.now, 1))
                    idle_at += transfer;
            }
            assert_in_range((idle_at - s.now) / transfer, 0, 12);
        }
    }
}

static void nothing_is_resent_while_the_peer_makes_progress(void **state)
{
    (void)state;
    struct resend_wait wait = {0};
    for (uint64_t now = 1; now < 1000; now++)
        assert_false(resend_allowed(&wait, (struct resend){true, now / 20, 0}, now, 1));
}

static void a_lost_promise_is_repeated_on_a_busy_link(void **state)
{
    (void)state;
    struct solo *s = solo_of(&engine_multipaxos, 3);
    struct multipaxos_message prepare = {MESSAGE_PREPARE, .ballot = {9, 2, BALLOT_CLASSIC},
                                         .slot = 1};
    uint8_t raw[HEADER_SIZE_MAX];
    struct bytes header = header_encode(&multipaxos_messages, &prepare, raw);
    for (uint32_t i = 0; i < 40; i++) {
        s->now += s->config.heartbeat_ns;
        solo_step(s, (struct input){INPUT_BACKLOG, .from = 2});
        solo_step(s, (struct input){INPUT_MESSAGE, .from = 2, .header = header});
        assert_int_equal(solo_count(s, EFFECT_SEND), i == 0 || i == 21);
    }
    solo_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_wait_grows_with_the_size_up_to_a_limit),
        cmocka_unit_test(copies_double_the_wait_until_the_link_recovers),
        cmocka_unit_test(copies_do_not_outgrow_a_slow_link),
        cmocka_unit_test(nothing_is_resent_while_the_peer_makes_progress),
        cmocka_unit_test(a_lost_promise_is_repeated_on_a_busy_link),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
