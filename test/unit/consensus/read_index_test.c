/* Read index by itself: three members without an engine, whose messages are carried by hand. */
#include "consensus/shared/read_index.h"
#include "test.h"

#include "consensus/support_local.h"

#include <string.h>

#define SENT_MAX 64

static struct {
    uint16_t to[SENT_MAX];
    struct read_index_message message[SENT_MAX];
    uint32_t count;
} sent;

static struct effects fx;

struct stage {
    struct local my;
    struct election e;
    struct read_index reads;
    bool ready;
    uint64_t slot;
};

static void keep(const struct local *my, uint16_t to, const struct read_index_message *message,
                 struct effects *effects)
{
    (void)my;
    (void)effects;
    sent.to[sent.count % SENT_MAX] = to;
    sent.message[sent.count++ % SENT_MAX] = *message;
}

static struct read_index_view view(const struct stage *s)
{
    return (struct read_index_view){&s->my, &s->e, s->ready, s->slot, s->slot, keep, NULL};
}

static void stage_init(struct stage *s, bool leads)
{
    memset(&sent, 0, sizeof sent);
    effects_clear(&fx);
    effects_init(&fx, (struct lsn){0});
    local_make(&s->my, 3);
    local_hear_all(&s->my);
    election_init(&s->e, &s->my.config);
    read_index_init(&s->reads, &s->my.config);
    s->e.phase = leads ? PHASE_LEADING : PHASE_FOLLOWING;
    s->e.leader = leads ? NODE_NONE : 2;
    s->ready = leads;
    s->slot = 5;
}

static void ask(struct stage *s, uint64_t token)
{
    struct read_index_view v = view(s);
    read_index_ask(&s->reads, v, &(struct input){.token = token}, &fx);
    read_index_pump(&s->reads, v, &fx);
    read_index_check(&s->reads, v, 1);
}

static void hear(struct stage *s, uint16_t from, struct read_index_message message)
{
    struct read_index_view v = view(s);
    read_index_on_message(&s->reads, v, &s->my.peers[from - 1], &message, &fx);
    read_index_pump(&s->reads, v, &fx);
    read_index_check(&s->reads, v, 1);
}

static const struct effect *last_effect(void)
{
    return fx.count == 0 ? NULL : &fx.items[fx.count - 1];
}

static void a_leader_answers_when_a_quorum_still_follows(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, true);
    ask(&s, 77);
    assert_int_equal(sent.count, 2);
    assert_int_equal(sent.message[0].kind, READ_ROUND);
    assert_null(last_effect());
    s.slot = 9; /* what came later is not waited for */
    hear(&s, 3, (struct read_index_message){.kind = READ_ACK, .id = sent.message[0].id});
    assert_int_equal(last_effect()->kind, EFFECT_READ_OK);
    assert_int_equal(last_effect()->token, 77);
    assert_int_equal(last_effect()->slot, 5);
}

static void a_round_does_not_confirm_reads_that_came_after_it(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, true);
    ask(&s, 1);
    uint64_t first = sent.message[0].id;
    s.slot = 6;
    ask(&s, 2);
    hear(&s, 2, (struct read_index_message){.kind = READ_ACK, .id = first});
    assert_int_equal(fx.count, 1);
    assert_int_equal(last_effect()->token, 1);
    hear(&s, 2, (struct read_index_message){.kind = READ_ACK, .id = first});
    assert_int_equal(fx.count, 1);
    hear(&s, 2, (struct read_index_message){.kind = READ_ACK, .id = first + 1});
    assert_int_equal(last_effect()->token, 2);
    assert_int_equal(last_effect()->slot, 6);
}

/* Whoever granted it counts from when it heard the question, which may have been at once. */
static void a_lease_runs_from_the_question_and_not_from_the_answer(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, true);
    s.reads.lease.reads = true;
    uint64_t asked = s.my.now;
    ask(&s, 1);
    struct read_index_message round = sent.message[0];
    assert_int_equal(round.lease, s.my.config.lease_ns);
    s.my.now += 50 * MS;
    hear(&s, 2,
         (struct read_index_message){.kind = READ_ACK, .id = round.id, .lease = round.lease});
    ask(&s, 2);
    assert_int_equal(last_effect()->token, 2);
    assert_true(last_effect()->until > s.my.now);
    assert_true(last_effect()->until < asked + s.my.config.lease_ns);
}

static void a_follower_asks_its_leader_again_and_then_gives_up(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, false);
    ask(&s, 3);
    assert_int_equal(sent.count, 1);
    assert_int_equal(sent.to[0], 2);
    assert_int_equal(sent.message[0].kind, READ_INDEX);
    struct read_index_view v = view(&s);
    s.my.now += 100 * MS;
    read_index_tick(&s.reads, v, &fx);
    assert_int_equal(sent.count, 2);
    assert_int_equal(sent.message[1].id, sent.message[0].id);
    hear(&s, 2, (struct read_index_message){.kind = READ_INDEX_OK, .id = 1234, .slot = 1});
    assert_int_equal(fx.count, 0);
    s.my.now += 900 * MS;
    read_index_tick(&s.reads, v, &fx);
    assert_int_equal(last_effect()->kind, EFFECT_READ_FAIL);
}

/* Who led is asked no more; reads of other members are theirs to repeat. */
static void a_change_of_leader_starts_reads_over(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, true);
    ask(&s, 4);
    hear(&s, 2, (struct read_index_message){.kind = READ_INDEX, .id = 50});
    assert_int_equal(s.reads.count, 2);
    s.ready = false;
    election_step_down(&s.e, &s.my);
    read_index_reset(&s.reads);
    assert_int_equal(s.reads.count, 1);
    hear(&s, 3, (struct read_index_message){.kind = READ_ACK, .id = sent.message[0].id});
    assert_int_equal(fx.count, 0);
    sent.count = 0;
    s.e.leader = 3;
    hear(&s, 3, (struct read_index_message){.kind = READ_INDEX_OK, .id = 999});
    assert_int_equal(sent.count, 1);
    assert_int_equal(sent.to[0], 3);
}

static void there_is_an_end_to_what_waits(void **state)
{
    (void)state;
    struct stage s;
    stage_init(&s, false);
    s.e.leader = NODE_NONE;
    for (uint64_t i = 0; i < READS_MAX; i++)
        ask(&s, i);
    assert_int_equal(fx.count, 0);
    ask(&s, READS_MAX);
    assert_int_equal(last_effect()->kind, EFFECT_READ_FAIL);
    assert_int_equal(last_effect()->token, READS_MAX);
}

static void the_fingerprint_covers_only_pending_reads(void **state)
{
    (void)state;
    static const uint64_t tokens[][2] = {{1, 2}, {3, 2}, {1, 3}}; /* answered, pending */
    uint64_t hashes[COUNT_OF(tokens)];
    for (size_t i = 0; i < COUNT_OF(tokens); i++) {
        struct stage s;
        stage_init(&s, true);
        ask(&s, tokens[i][0]);
        ask(&s, tokens[i][1]);
        hear(&s, 2, (struct read_index_message){.kind = READ_ACK, .id = sent.message[0].id});
        hashes[i] = read_index_fold(&s.reads, &s.my, 0);
    }
    assert_int_equal(hashes[0], hashes[1]);
    assert_int_not_equal(hashes[0], hashes[2]);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_answers_when_a_quorum_still_follows),
        cmocka_unit_test(a_round_does_not_confirm_reads_that_came_after_it),
        cmocka_unit_test(a_lease_runs_from_the_question_and_not_from_the_answer),
        cmocka_unit_test(a_follower_asks_its_leader_again_and_then_gives_up),
        cmocka_unit_test(a_change_of_leader_starts_reads_over),
        cmocka_unit_test(there_is_an_end_to_what_waits),
        cmocka_unit_test(the_fingerprint_covers_only_pending_reads),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
