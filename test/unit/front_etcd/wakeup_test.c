/* A call that waits for output space is never forgotten. */
#include "front/server/call.h"
#include "test.h"

#define ATTEMPTS 5000000U
#define CONNECTION_FULL ((size_t)1 << 30)

static struct front front;
static struct front_session session = {.io = &front.core};
static atomic_bool finished;

static void fill_and_drain(void *unused)
{
    (void)unused;
    while (!finished) {
        session.output_bytes = CONNECTION_FULL;
        session.output_bytes = 0;
    }
}

/* The call has no output of its own, so no EVENT_DRAINED will name it. It must be in a list. */
static void a_call_runs_or_waits_while_a_thread_drains_its_connection(void **state)
{
    (void)state;
    struct call call = {.front = &front, .stream.session = &session};
    list_init(&session.blocked);
    list_init(&call.woken);
    uv_thread_t thread;
    assert_int_equal(uv_thread_create(&thread, fill_and_drain, NULL), 0);
    unsigned forgotten = 0;
    for (unsigned i = 0; i < ATTEMPTS; i++) {
        if (!call_await_space(&call) && list_empty(&call.woken))
            forgotten++;
        list_remove(&call.woken);
    }
    finished = true;
    assert_int_equal(uv_thread_join(&thread), 0);
    assert_int_equal(forgotten, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_call_runs_or_waits_while_a_thread_drains_its_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
