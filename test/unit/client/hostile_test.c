/* libsynod before a server that lies, hangs up, or falls silent. */
#include "client/support_server.h"
#include "test.h"

#include <poll.h>
#include <synod_lock.pb-c.h>
#include <synod_stream.pb-c.h>
#include <time.h>

#define HEADER "\x0a\x02\x18\x05" /* revision 5 */
#define EVENT(revision) "\x5a\x04\x12\x02\x18" revision
#define CREATED "\x18\x01"
#define CANCELLED(reason_size) "\x20\x01\x32" reason_size

static struct server s;

static int set_up(void **state)
{
    server_open(&s, *state);
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    server_close(&s);
    return 0;
}

static struct synod_task *put(void)
{
    return synod_put(s.client, synod_text("k"), synod_text("v"), 0);
}

static void answer(struct bytes message, const char *code)
{
    server_message(&s, message);
    server_status(&s, code);
}

static void only_reads_are_sent_again(void **state)
{
    (void)state;
    struct synod_task *write = put();
    struct synod_task *read = synod_get(s.client, synod_key("k"), NULL);
    server_accept(&s);
    shutdown(s.socket, SHUT_RDWR);
    server_accept(&s);
    answer(LITERAL(HEADER), "0");
    assert_int_equal(s.stream, 1);
    assert_int_equal(synod_wait(write, 0)->status, SYNOD_UNKNOWN);
    assert_int_equal(synod_wait(read, 0)->revision, 5);
}

static void a_write_stays_at_a_member_that_the_client_leaves(void **state)
{
    (void)state;
    struct synod_task *write = put();
    struct synod_task *read = synod_get(s.client, synod_key("k"), NULL);
    server_accept(&s);
    answer(LITERAL(HEADER), "14");
    assert_int_equal(s.client->home.connection.epoch, 1);
    s.stream = 1;
    server_frame(&s, 1, 4, LITERAL("\x88")); /* :status 200 */
    answer(LITERAL(HEADER), "0");
    assert_int_equal(synod_wait(write, 0)->status, SYNOD_OK);
    server_accept(&s);
    answer(LITERAL(HEADER), "0");
    assert_int_equal(synod_wait(read, 0)->status, SYNOD_OK);
}

static void a_server_that_reads_no_more_raises_no_signal(void **state)
{
    (void)state;
    (void)synod_connect(s.client);
    server_accept(&s);
    shutdown(s.socket, SHUT_RD);
    struct synod_task *write = put();
    assert_int_equal(synod_wait(write, 30000)->status, SYNOD_UNKNOWN);
}

static void a_silent_member_is_left(void **state)
{
    (void)state;
    s.client->home.connection.probe_ms = 10;
    (void)synod_watch(s.client, synod_key("k"), NULL);
    server_accept(&s);
    server_accept(&s);
    assert_non_null(strstr(s.client->home.connection.error, "is not responding"));
}

static void nonsense_leaves_the_outcome_open(void **state)
{
    (void)state;
    const char *const answers[][2] = {{HEADER, "fine"}, {HEADER, "2"}, {"\xff", "0"}, {"", "0"}};
    for (size_t i = 0; i < 4; i++) {
        struct synod_task *write = put();
        server_accept(&s);
        answer(bytes_text(answers[i][0]), answers[i][1]);
        assert_int_equal(synod_wait(write, 0)->status, SYNOD_UNKNOWN);
    }
}

static void an_endless_answer_is_not_waited_for(void **state)
{
    (void)state;
    struct synod_task *read = synod_get(s.client, synod_key("k"), NULL);
    server_accept(&s);
    server_announce(&s, UINT32_MAX);
    server_frame(&s, 0, 0, LITERAL("x"));
    assert_int_equal(synod_wait(read, 0)->status, SYNOD_REFUSED);
}

static void transactions_in_transactions_do_not_fill_the_stack(void **state)
{
    (void)state;
    static uint8_t nest[400000];
    for (size_t at = 0; at < sizeof nest; at += 4) {
        size_t size = sizeof nest - at - 4;
        memcpy(nest + at,
               (uint8_t[]){at % 8 == 0 ? 0x1a : 0x22, (uint8_t)(size | 128),
                           (uint8_t)(size >> 7 | 128), (uint8_t)(size >> 14)},
               4);
    }
    struct synod_operation one = {SYNOD_PUT, .keys = synod_key("k")};
    const struct bytes answers[] = {bytes_of(nest, sizeof nest), LITERAL(HEADER "\x10\x01")};
    for (size_t i = 0; i < 2; i++) { /* the second lacks its result */
        struct synod_task *txn =
            synod_txn(s.client, &(struct synod_transaction){.then = &one, .then_count = 1});
        server_accept(&s);
        answer(answers[i], "0");
        assert_int_equal(synod_wait(txn, 0)->status, SYNOD_UNKNOWN);
    }
}

static void a_watch_goes_on_where_it_was(void **state)
{
    (void)state;
    struct synod_task *watch = synod_watch(s.client, synod_key("k"), NULL);
    server_accept(&s);
    server_message(&s, LITERAL(HEADER CREATED));
    server_message(&s, LITERAL(HEADER EVENT("\x06")));
    shutdown(s.socket, SHUT_RDWR);
    server_accept(&s);
    assert_non_null(memmem(watch->call.out.data, watch->call.out.size, "k\x18\x06", 3));
    server_message(&s, LITERAL("\x0a\x02\x18\x09" CREATED));
    server_message(&s, LITERAL(HEADER EVENT("\x06") EVENT("\x07")));
    for (int64_t revision = 5; revision <= 7; revision++) {
        const struct synod_reply *reply = synod_wait(watch, 0);
        assert_int_equal(reply->revision, revision);
        assert_int_equal(reply->count, revision > 5);
    }
    assert_null(synod_any(s.client, 0));
}

static void a_watch_that_is_not_allowed_has_the_code_for_that(void **state)
{
    (void)state;
    struct synod_task *watch = synod_watch(s.client, synod_key("k"), NULL);
    server_accept(&s);
    server_message(&s, LITERAL(HEADER CREATED CANCELLED("\x1d") "etcdserver: permission denied"));
    assert_int_equal(synod_wait(watch, 0)->status, SYNOD_REFUSED);
    assert_int_equal(synod_wait(watch, 0)->grpc_code, GRPC_PERMISSION_DENIED);
}

static void a_watch_that_nobody_reads_pauses(void **state)
{
    (void)state;
    static uint8_t large[4 + 4 + (1 << 20)] = HEADER "\x7a\x80\x80\x40";
    struct synod_task *watch = synod_watch(s.client, synod_key("k"), NULL);
    server_accept(&s);
    for (; grpc_call_active(&watch->call); large[3]++) {
        assert_true(large[3] < 10);
        server_message(&s, bytes_of(large, sizeof large));
    }
    while (synod_wait(watch, 0)->status == SYNOD_OK)
        continue;
    assert_true(grpc_call_active(&watch->call));
}

static void an_old_token_is_renewed_but_not_for_ever(void **state)
{
    (void)state;
    struct synod_task *write = put();
    server_accept(&s);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(synod_wait(write, 0)->status, SYNOD_PENDING);
        answer(LITERAL(HEADER "\x12\x01t"), "0");
        answer(LITERAL(HEADER), "16");
    }
    assert_int_equal(synod_wait(write, 0)->status, SYNOD_REFUSED);
}

static void half_a_stream_is_not_told_twice(void **state)
{
    (void)state;
    struct synod_task *call =
        synod_call(s.client, "/s/m", synod_text(""), SYNOD_CALL_READS | SYNOD_CALL_STREAMS);
    server_accept(&s);
    answer(LITERAL(HEADER "\x12\x01t"), "0");
    answer(LITERAL("piece"), "16");
    assert_int_equal(synod_wait(call, 0)->status, SYNOD_OK);
    assert_int_equal(synod_wait(call, 0)->status, SYNOD_REFUSED);
}

static void answer_with(const ProtobufCMessage *headless)
{
    static uint8_t packed[4 << 20] = HEADER;
    answer(bytes_of(packed, 4 + protobuf_c_message_pack(headless, packed + 4)), "0");
}

static struct synod_task *granted_lock(void)
{
    Synod__V1__AcquireResponse turn = SYNOD__V1__ACQUIRE_RESPONSE__INIT;
    struct synod_task *lock = synod_lock(s.client, synod_text("l"), NULL);
    server_accept(&s);
    answer(LITERAL(HEADER "\x10\x01\x18\xff\x7f"), "0"); /* lease 1, for hours */
    turn.acquired = true;
    answer_with(&turn.base);
    assert_true(synod_held_ms(lock) > 0);
    return lock;
}

static void a_lock_that_was_lost_unread_is_not_yours(void **state)
{
    (void)state;
    struct synod_task *lock = granted_lock();
    answer(LITERAL(HEADER), "0"); /* its key is missing */
    assert_int_equal(synod_wait(lock, 0)->status, SYNOD_LOST);
}

/* As after a freeze, when the user is awake before the client's thread. */
static void a_loss_does_not_wait_for_its_timer(void **state)
{
    (void)state;
    struct synod_task *lock = granted_lock();
    assert_int_equal(synod_wait(lock, 0)->status, SYNOD_OK);
    lock->held_until_ms = task_now(lock);
    assert_int_equal(synod_wait(lock, 0)->status, SYNOD_LOST);
}

static void an_unread_job_is_extended_and_may_be_lost(void **state)
{
    (void)state;
    static char large[TASK_UNREAD_MAX / 2];
    Synod__V1__TakeResponse taken = SYNOD__V1__TAKE_RESPONSE__INIT;
    Synod__V1__Delivery delivery = SYNOD__V1__DELIVERY__INIT;
    Synod__V1__Entry entry = SYNOD__V1__ENTRY__INIT;
    entry.id = memset(large, '1', sizeof large - 1);
    delivery.entry = &entry;
    taken.deliveries = (Synod__V1__Delivery *[]){&delivery};
    taken.n_deliveries = 1;
    struct synod_task *job = synod_take(s.client, synod_text("q"), NULL);
    server_accept(&s);
    answer_with(&taken.base);
    job->retry_ms = 0;
    task_schedule(job);
    client_run_once(s.client, 0);
    assert_true(grpc_call_active(&job->call));
    answer(LITERAL(HEADER), "0");
    assert_int_equal(synod_wait(job, 0)->status, SYNOD_LOST);
}

static void a_job_on_its_way_outlasts_the_wait(void **state)
{
    (void)state;
    Synod__V1__TakeResponse taken = SYNOD__V1__TAKE_RESPONSE__INIT;
    Synod__V1__Delivery delivery = SYNOD__V1__DELIVERY__INIT;
    Synod__V1__Entry entry = SYNOD__V1__ENTRY__INIT;
    delivery.entry = &entry;
    taken.deliveries = (Synod__V1__Delivery *[]){&delivery};
    taken.n_deliveries = 1;
    struct synod_task *job = synod_take_within(s.client, synod_text("q"), 10, NULL);
    server_accept(&s);
    assert_int_equal(synod_wait(job, 20)->status, SYNOD_PENDING);
    answer_with(&taken.base);
    assert_int_equal(synod_wait(job, 0)->status, SYNOD_OK);
}

static void a_limited_wait_ends_without_an_answer(void **state)
{
    (void)state;
    struct synod_task *job = synod_take_within(s.client, synod_text("q"), 10, NULL);
    server_accept(&s);
    s.client->timeout_ms = 10;
    task_schedule(job);
    assert_int_equal(synod_wait(job, 5000)->status, SYNOD_UNAVAILABLE);
}

static void a_member_is_not_blamed_for_a_user_who_looks_seldom(void **state)
{
    (void)state;
    s.client->home.connection.dial_timeout_ms = 1;
    (void)synod_wait(put(), 0);
    (void)poll(NULL, 0, 2 * GRPC_TICK_MS);
    client_run_once(s.client, 0); /* only now can it greet */
    assert_int_equal(s.client->home.connection.failures, 0);
}

static uint64_t boot_ns(void)
{
    struct timespec now;
    clock_gettime(CLOCK_BOOTTIME, &now);
    return (uint64_t)now.tv_sec * SECOND + (uint64_t)now.tv_nsec;
}

/* Returns late in the first millisecond of a tick, where rounding down loses the most. */
static uint64_t await_worst_start(void)
{
    uint64_t now = boot_ns();
    while (now % (GRPC_TICK_MS * MILLISECOND) / (MILLISECOND / 4) != 2)
        now = boot_ns();
    return now;
}

static void no_request_times_out_early(void **state)
{
    (void)state;
    (void)synod_connect(s.client);
    server_accept(&s);
    s.client->timeout_ms = GRPC_TICK_MS;
    s.client->home.connection.endpoints_count = 1; /* so that it keeps the connection */
    for (int i = 0; i < 10; i++) {
        uint64_t began = await_worst_start();
        struct synod_task *write = put();
        while (!write->over)
            client_run_once(s.client, 0);
        assert_true(boot_ns() - began >= GRPC_TICK_MS * MILLISECOND);
        assert_int_equal(synod_wait(write, 0)->status, SYNOD_UNKNOWN);
    }
}

#define TEST(name, user) cmocka_unit_test_prestate_setup_teardown(name, set_up, tear_down, user)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_reads_are_sent_again, NULL),
        TEST(a_write_stays_at_a_member_that_the_client_leaves, NULL),
        TEST(a_server_that_reads_no_more_raises_no_signal, NULL),
        TEST(a_silent_member_is_left, NULL),
        TEST(nonsense_leaves_the_outcome_open, NULL),
        TEST(an_endless_answer_is_not_waited_for, NULL),
        TEST(transactions_in_transactions_do_not_fill_the_stack, NULL),
        TEST(a_watch_goes_on_where_it_was, NULL),
        TEST(a_watch_that_is_not_allowed_has_the_code_for_that, NULL),
        TEST(a_watch_that_nobody_reads_pauses, NULL),
        TEST(an_old_token_is_renewed_but_not_for_ever, "ann:secret"),
        TEST(half_a_stream_is_not_told_twice, "ann:secret"),
        TEST(a_lock_that_was_lost_unread_is_not_yours, NULL),
        TEST(a_job_on_its_way_outlasts_the_wait, NULL),
        TEST(a_limited_wait_ends_without_an_answer, NULL),
        TEST(a_loss_does_not_wait_for_its_timer, NULL),
        TEST(an_unread_job_is_extended_and_may_be_lost, NULL),
        TEST(a_member_is_not_blamed_for_a_user_who_looks_seldom, NULL),
        TEST(no_request_times_out_early, NULL),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
