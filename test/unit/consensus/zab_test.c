/* Zab against peers that say anything: well-formed messages with numbers near the member's own,
 * which reach far more of it than random bytes do. Its invariants are checked after every step. */
#include "consensus/support_scenario.h"
#include "consensus/support_solo.h"
#include "consensus/zab/zab.h"
#include "test.h"

static uint64_t near(struct cluster *c, uint64_t number)
{
    return cluster_chance(c, 75) ? number
                                 : cluster_random(c, number < 3 ? 0 : number - 3, number + 2);
}

static struct zab_header any_head(struct cluster *c, const struct zab *z)
{
    struct zab_header head = {.kind = (uint8_t)cluster_random(c, 1, ZAB_KINDS - 1)};
    head.flags = cluster_chance(c, 20) ? (uint8_t)cluster_random(c, 0, 255) : ZAB_FLAG_HEARS_YOU;
    head.epoch = near(c, z->accepted_epoch);
    head.current = near(c, z->current_epoch);
    head.delivered_upto = near(c, z->log.delivered_upto);
    head.slot = near(c, z->log.last + cluster_random(c, 0, 1));
    head.slot_epoch = near(c, z->current_epoch);
    head.prev_epoch = near(c, term_log_last_term(&z->history));
    head.session = near(c, head.kind == ZAB_CEPOCH ? z->election.attempt : 1);
    return head;
}

static void no_message_breaks_an_invariant(void **state)
{
    static const enum input_kind others[] = {INPUT_TIME, INPUT_DURABLE, INPUT_PROPOSE, INPUT_READ};
    uint32_t phases = 0;
    bool pulled = false;
    (void)state;
    for (uint64_t seed = 1; seed <= 200; seed++) {
        struct cluster *c = cluster_of(&engine_zab, 3, seed);
        struct engine_host *host = &c->members[elect(c)].host;
        struct zab *z = host->engine;
        for (uint32_t step = 0; step < 5000; step++) {
            uint8_t buffer[HEADER_SIZE_MAX];
            struct zab_header head = any_head(c, z);
            struct input input = {.now = z->my.now + 5 * MS, .lsn = host->fx->lsn_last};
            input.kind = cluster_chance(c, 70) ? INPUT_MESSAGE : others[cluster_random(c, 0, 3)];
            input.from = (uint16_t)cluster_random(c, 1, 3);
            input.header = header_encode(&zab_messages, &head, buffer);
            effects_clear(host->fx);
            engine_step(&engine_zab, z, &input, host->fx);
            engine_zab.check(z);
            phases |= 1u << z->election.phase;
            pulled |= z->pulled_upto != 0;
        }
        cluster_free(c);
    }
    assert_int_equal(phases, (2u << PHASE_LEADING) - 1);
    assert_true(pulled);
}

static void say(struct cluster *c, uint32_t to, uint32_t from, struct zab_header head)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    cluster_inject(c, to, c->members[from].host.node, header_encode(&zab_messages, &head, buffer),
                   NULL);
}

/* Too many disks have forgotten: a member has delivered more of epoch 1 than epoch 2 began with.
 * That can never be fetched; only a leader can show it that it differs. */
static void a_member_that_delivered_something_else_does_not_hold_up_discovery(void **state)
{
    (void)state;
    struct cluster *c = cluster_of(&engine_zab, 3, 1);
    uint32_t first = elect(c);
    cluster_crash(c, first);
    cluster_run_until(c, cluster_has_leader, 1000 * MS);
    write_values(c, 2);
    cluster_run_for(c, 10 * MS);
    uint32_t second = (uint32_t)cluster_leader(c);
    uint32_t third = other_than(c, first, second);
    cluster_isolate(c, third, true);
    say(c, third, second,
        (struct zab_header){.kind = ZAB_TRANSFER_NOW, .flags = ZAB_FLAG_LEADING, .epoch = 2});
    cluster_run_for(c, 10 * MS);
    say(c, third, first,
        (struct zab_header){.kind = ZAB_ACKEPOCH,
                            .epoch = 3,
                            .current = 1,
                            .delivered_upto = 9,
                            .slot = 9,
                            .slot_epoch = 1});
    assert_true(zab_leads(cluster_engine(c, third)));
    cluster_free(c);
}

static void receive(struct solo *s, uint16_t from, struct zab_header header)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    struct bytes encoded = header_encode(&zab_messages, &header, buffer);
    solo_step(s, (struct input){INPUT_MESSAGE, .from = from, .header = encoded});
}

/* A candidate for epoch 2 that was sent the first `slots` of node 2's long history. */
static struct solo *pulling(uint64_t slots)
{
    struct solo *s = solo_of(&engine_zab, 3);
    struct zab_header header = {ZAB_ACKEPOCH, .epoch = 2, .current = 1, .slot = 999,
                                .slot_epoch = 1};
    receive(s, 2, (struct zab_header){ZAB_TRANSFER_NOW, ZAB_FLAG_LEADING, .epoch = 1});
    solo_durable(s);
    receive(s, 2, header);
    header.kind = ZAB_HISTORY;
    for (header.slot = 1; header.slot <= slots; header.slot++) {
        header.prev_epoch = header.slot > 1;
        receive(s, 2, header);
    }
    return s;
}

static void a_candidate_pulls_no_more_than_its_window_holds(void **state)
{
    (void)state;
    struct solo *s = pulling(200);
    const struct zab *z = s->host.engine;
    assert_int_equal(z->log.last, z->log.capacity);
    assert_int_equal(z->pulled_upto, z->log.capacity);
    solo_free(s);
}

static void only_the_source_of_the_history_prolongs_discovery(void **state)
{
    (void)state;
    struct solo *s = pulling(1);
    const struct zab *z = s->host.engine;
    uint64_t deadline = z->election.deadline;
    s->now = deadline - MS;
    solo_step(s, (struct input){INPUT_HEARD, .from = 3});
    assert_int_equal(z->election.deadline, deadline);
    solo_step(s, (struct input){INPUT_HEARD, .from = 2});
    assert_true(z->election.deadline > deadline);
    solo_free(s);
}

static void a_backlog_postpones_only_repeated_history_and_not_for_ever(void **state)
{
    (void)state;
    struct solo *s = pulling(1);
    const struct zab_header pull = {ZAB_PULL, ZAB_FLAG_HEARS_YOU, .epoch = 3, .slot = 1};
    receive(s, 3, (struct zab_header){ZAB_NEWEPOCH, .epoch = 3});
    solo_step(s, (struct input){INPUT_BACKLOG, .from = 3});
    receive(s, 3, pull);
    assert_int_equal(s->fx->count, 1);
    assert_int_equal(s->fx->items[0].header.data[0], ZAB_HISTORY);
    solo_step(s, (struct input){INPUT_BACKLOG, .from = 3});
    receive(s, 3, pull);
    assert_int_equal(s->fx->count, 0);
    s->now += 20 * s->config.heartbeat_ns;
    solo_step(s, (struct input){INPUT_BACKLOG, .from = 3});
    receive(s, 3, pull);
    assert_int_equal(s->fx->count, 1);
    assert_int_equal(s->fx->items[0].header.data[0], ZAB_HISTORY);
    solo_free(s);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(no_message_breaks_an_invariant),
        cmocka_unit_test(a_member_that_delivered_something_else_does_not_hold_up_discovery),
        cmocka_unit_test(a_candidate_pulls_no_more_than_its_window_holds),
        cmocka_unit_test(only_the_source_of_the_history_prolongs_discovery),
        cmocka_unit_test(a_backlog_postpones_only_repeated_history_and_not_for_ever),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
