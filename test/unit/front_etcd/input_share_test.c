/* However one host divides its uploads among connections, other hosts can still write. */
#include "front/server/call.h"
#include "test.h"

#define BUDGET ((size_t)128 << 20)
#define LARGEST ((size_t)3 << 19)

static struct front front;
static struct io_thread io = {.front = &front};

/* An upload on a new connection. If it is admitted, it stays unfinished. */
static bool upload(struct host *host, size_t size)
{
    struct front_session session = {.io = &io, .host = host};
    if (input_hold(&session, size, 0) || input_admits(&session, size))
        return true;
    (void)input_hold(&session, 0, size);
    return false;
}

static void fill(struct host *host, size_t size)
{
    while (upload(host, size))
        assert_true(front.input_bytes <= 2 * BUDGET);
}

static int setup(void **state)
{
    (void)state;
    front.config = (struct front_config){.input_bytes_max = BUDGET, .request_bytes_max = LARGEST};
    front.input_bytes = 0;
    return 0;
}

static void large_uploads_of_a_host_get_three_quarters(void **state)
{
    (void)state;
    struct host busy = {0};
    fill(&busy, LARGEST);
    assert_in_range(busy.input_bytes, BUDGET / 4 * 3 - LARGEST, BUDGET / 4 * 3);
    assert_true(upload(&busy, 16000));
}

static void another_host_can_always_write(void **state)
{
    (void)state;
    struct host busy = {0};
    for (size_t size = LARGEST; size > 256; size /= 2) {
        struct host other = {0};
        fill(&busy, size);
        assert_true(upload(&other, LARGEST));
        front.input_bytes -= other.input_bytes;
    }
}

static void many_hosts_leave_space_for_small_requests(void **state)
{
    (void)state;
    for (int i = 0; i < 1000; i++)
        fill(&(struct host){0}, LARGEST);
    assert_true(upload(&(struct host){0}, 16000));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(large_uploads_of_a_host_get_three_quarters, setup),
        cmocka_unit_test_setup(another_host_can_always_write, setup),
        cmocka_unit_test_setup(many_hosts_leave_space_for_small_requests, setup),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
