/* Shares by themselves: a leader and a holder without an engine, whose messages are carried by
 * hand. Whole clusters are in replica/local_reads_test.c. */
#include "consensus/shared/read_index.h"
#include "libc_mem.h"
#include "test.h"

#include "consensus/support_local.h"

#define LEASE (200 * MS)
#define DRIFT 10000
#define PEER 2 /* node; its place is 1 */

static struct effects fx;
static struct local my;
static struct election election;
static struct read_index reads;
static struct read_index_view view;
static struct blob *scope; /* of the messages that it hears */

static void lose(const struct local *from, uint16_t to, const struct read_index_message *message,
                 struct effects *effects)
{
    (void)from, (void)to, (void)message, (void)effects;
}

/* It has delivered slot 5, and holds a whole lease if it leads. */
static void begin(bool leads)
{
    static struct configuration three = {.count = 3,
                                         .members = {{.node = 1}, {.node = 2}, {.node = 3}}};
    struct engine_config config = {.self = 1,
                                   .configuration = &three,
                                   .heartbeat_ns = 100 * MS,
                                   .election_ns = 1000 * MS,
                                   .window_slots = 8,
                                   .lease_ns = LEASE,
                                   .lease_drift = DRIFT,
                                   .local_reads = !leads};
    three.quorums = quorum_majority(3);
    local_init(&my, &config);
    my.started = true;
    my.now = 1000 * MS;
    election_init(&election, &config);
    read_index_init(&reads, &config);
    read_index_start(&reads, &my, 0);
    view = (struct read_index_view){&my, &election, leads, 5, 5, lose, NULL};
    if (leads)
        read_lease_hold(&reads.lease, my.now, LEASE);
}

/* Returns the last message that it causes. */
static struct lease_message hear(struct lease_message message)
{
    uint8_t buffer[HEADER_SIZE_MAX];
    struct input input = {.from = PEER, .header = header_encode(&lease_messages, &message, buffer)};
    struct lease_message answer = {0};
    input.entry = scope;
    effects_clear(&fx);
    assert_true(local_reads_on_message(&reads, view, &input, &fx));
    if (fx.count > 0)
        assert_true(header_decode(&lease_messages, fx.items[fx.count - 1].header, &answer));
    return answer;
}

static struct lease_message request(void)
{
    return hear((struct lease_message){.kind = SHARE_ASK, .lease = LEASE});
}

static void grant(uint64_t life, uint64_t asked_ns, uint64_t slot)
{
    hear((struct lease_message){
        .kind = SHARE_GRANT, .incarnation = life, .stamp = asked_ns, .lease = LEASE, .slot = slot});
}

static bool reads_at_once(void)
{
    effects_clear(&fx);
    read_index_ask(&reads, view, &(struct input){.token = 7}, &fx);
    return fx.count == 1 && fx.items[0].kind == EFFECT_READ_OK;
}

static void a_share_counts_from_the_question_and_its_end_goes_with_the_answer(void **state)
{
    (void)state;
    begin(false);
    uint64_t asked_ns = my.now;
    my.now += LEASE / 2;
    grant(reads.local.incarnation, asked_ns, 5);
    assert_true(reads_at_once());
    assert_int_equal(fx.items[0].until, asked_ns + LEASE);
    my.now = asked_ns + LEASE;
    assert_false(reads_at_once());
}

static void a_read_waits_for_the_slot_that_came_with_the_share(void **state)
{
    (void)state;
    begin(false);
    grant(reads.local.incarnation, my.now, 6);
    assert_false(reads_at_once());
    hear((struct lease_message){.kind = SHARE_ANNOUNCE, .slot = 7}); /* came after the read */
    view.slot = 6;
    read_index_pump(&reads, view, &fx);
    assert_int_equal(fx.items[fx.count - 1].kind, EFFECT_READ_OK);
    assert_int_equal(fx.items[fx.count - 1].slot, 6);
}

static void what_was_said_to_an_earlier_life_does_not_count(void **state)
{
    (void)state;
    begin(false);
    grant(reads.local.incarnation + 1, my.now, 5);
    assert_false(reads_at_once());
    begin(true);
    request();
    hear((struct lease_message){
        .kind = SHARE_NOTED, .incarnation = reads.local.incarnation + 1, .slot = 9});
    assert_int_equal(read_index_limit(&reads, &my), 5);
}

/* The leader's clock is a hundredth fast, the holder's as slow, and messages take no time. */
static void a_share_ends_inside_the_lease_whatever_clocks_drift(void **state)
{
    (void)state;
    begin(true);
    assert_true(request().lease > LEASE * 9 / 10);
    for (; my.now <= reads.lease.held_until; my.now += MS / 3)
        assert_true(request().lease * 101 <= (reads.lease.held_until - my.now) * 99);
    assert_int_equal(request().lease, 0);
}

static void a_slot_waits_until_it_is_noted_or_the_share_is_over(void **state)
{
    (void)state;
    begin(true);
    request();
    view.last = 6;
    assert_int_equal(request().slot, 6); /* this renewal may be lost */
    assert_int_equal(read_index_limit(&reads, &my), 5);
    hear((struct lease_message){
        .kind = SHARE_NOTED, .incarnation = reads.local.incarnation, .slot = 6});
    uint64_t until = reads.lease.held_until;
    read_lease_drop(&reads.lease); /* it steps down, and may be elected again */
    read_index_reset(&reads);
    read_index_pump(&reads, view, &fx);
    assert_int_equal(read_index_limit(&reads, &my), 6);
    assert_int_equal(read_index_wake(&reads, &election, &my), until);
    my.now = until;
    assert_int_equal(read_index_limit(&reads, &my), UINT64_MAX);
}

static void no_share_is_given_where_others_count_votes(void **state)
{
    (void)state;
    begin(true);
    my.config.direct_acks = true;
    assert_int_equal(request().lease, 0);
}

static struct mem mem = {.resize = libc_resize};
static struct window window;
static struct window_cell cells[64];

/* The peer holds a lease with the scope "a". */
static void begin_scoped(void)
{
    begin(true);
    memset(cells, 0, sizeof cells);
    window_init(&window, &my.config, 0, cells);
    window.base = window.delivered_upto = 5;
    view.log = &window;
    scope = blob_copy(&mem, bytes_text("a"));
    assert_int_equal(request().slot, 5);
}

static void end_scoped(void)
{
    local_release(&my);
    blob_drop(scope);
    scope = NULL;
    assert_int_equal(mem.used, 0);
}

/* Returns whether it was announced. */
static bool propose(bool marked)
{
    window_claim(&window, ++view.last)->spared = marked ? 0 : peer_bit(local_peer(&my, PEER));
    effects_clear(&fx);
    local_reads_pump(&reads, view, &fx);
    return fx.count > 0;
}

static uint64_t limit_after_noting(uint64_t slot)
{
    hear((struct lease_message){
        .kind = SHARE_NOTED, .incarnation = reads.local.incarnation, .slot = slot});
    return read_index_limit(&reads, &my);
}

static void only_marked_slots_wait_for_a_holder_with_a_scope(void **state)
{
    (void)state;
    begin_scoped();
    assert_false(propose(false));
    assert_int_equal(read_index_limit(&reads, &my), 6);
    assert_int_equal(request().slot, 5);
    assert_true(propose(true));
    assert_false(propose(false));
    assert_true(propose(true));
    assert_false(propose(false));
    assert_int_equal(read_index_limit(&reads, &my), 6);
    assert_int_equal(request().slot, 9);
    assert_int_equal(limit_after_noting(7), 8);
    assert_int_equal(limit_after_noting(9), 10);
    end_scoped();
}

static void the_scope_changes_only_between_leases(void **state)
{
    (void)state;
    begin_scoped();
    propose(false);
    blob_drop(scope);
    scope = blob_copy(&mem, bytes_text("b"));
    assert_int_equal(request().lease, 0);
    assert_true(bytes_is(engine_lease_scope(&my, 1), "a"));
    my.now += LEASE;
    read_lease_hold(&reads.lease, my.now, LEASE);
    assert_int_equal(request().slot, 6);
    assert_true(bytes_is(engine_lease_scope(&my, 1), "b"));
    end_scoped();
}

static void an_election_marks_the_slots_in_flight(void **state)
{
    (void)state;
    begin_scoped();
    propose(false);
    read_index_reset(&reads);
    assert_int_equal(limit_after_noting(5), 5);
    assert_int_equal(request().lease, 0);
    assert_int_equal(fx.count, 2); /* the announcement, and the refusal */
    assert_int_equal(limit_after_noting(6), 6);
    end_scoped();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_marked_slots_wait_for_a_holder_with_a_scope),
        cmocka_unit_test(the_scope_changes_only_between_leases),
        cmocka_unit_test(an_election_marks_the_slots_in_flight),
        cmocka_unit_test(a_share_counts_from_the_question_and_its_end_goes_with_the_answer),
        cmocka_unit_test(a_read_waits_for_the_slot_that_came_with_the_share),
        cmocka_unit_test(what_was_said_to_an_earlier_life_does_not_count),
        cmocka_unit_test(a_share_ends_inside_the_lease_whatever_clocks_drift),
        cmocka_unit_test(a_slot_waits_until_it_is_noted_or_the_share_is_over),
        cmocka_unit_test(no_share_is_given_where_others_count_votes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
