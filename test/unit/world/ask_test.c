/* Questions from a process that has no place in the cluster: the asking side on a thread of its
 * own, since it blocks, and a member or somebody else at the other end. */
#include "test.h"
#include "world/real.h"

#include "world/peer/frame.h"
#include "world/support_world.h"

#include <arpa/inet.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

struct asker {
    struct net net;
    struct mem mem; /* the thread's */
    pthread_t thread;
    const char *url;
    struct bytes question;
    uint64_t timeout_ms;
    struct buffer answer;
    char buffer[256];
    struct text error;
    enum status status;
    uint64_t took_ms;
    atomic_bool done;
};

static int setup(void **state)
{
    struct asker *asker = calloc(1, sizeof *asker);
    net_init(&asker->net);
    asker->mem = mem_for_threads(1);
    buffer_init(&asker->answer, &asker->mem, 1 << 20);
    asker->url = asker->net.urls[1];
    asker->question = bytes_text("who am I?");
    asker->timeout_ms = 20000;
    *state = asker;
    return 0;
}

static int teardown(void **state)
{
    struct asker *asker = *state;
    net_release(&asker->net);
    buffer_release(&asker->answer);
    free(asker);
    return mem_system()->used == 0 ? 0 : -1;
}

static void *run(void *context)
{
    struct asker *asker = context;
    uint64_t began = uv_hrtime();
    asker->status = link_ask(asker->url, NULL, asker->question, asker->timeout_ms, &asker->answer,
                             &asker->error);
    asker->took_ms = (uv_hrtime() - began) / 1000000;
    atomic_store(&asker->done, true);
    return NULL;
}

static void begin(struct asker *asker)
{
    asker->error = text_of(asker->buffer, sizeof asker->buffer);
    buffer_clear(&asker->answer);
    atomic_store(&asker->done, false);
    assert_int_equal(pthread_create(&asker->thread, NULL, run, asker), 0);
}

static bool is_done(void *context)
{
    return atomic_load(&((struct asker *)context)->done);
}

static enum status finish(struct asker *asker)
{
    net_run_until(&asker->net, is_done, asker);
    pthread_join(asker->thread, NULL);
    if (asker->status == STATUS_OK)
        assert_int_equal(asker->error.size, 0);
    else
        assert_int_equal(asker->answer.size, 0);
    return asker->status;
}

static enum status ask(struct asker *asker)
{
    begin(asker);
    return finish(asker);
}

/* The question as often as fits; or none, or one that is too long, as its first letter says. */
static bool echo(void *owner, struct bytes question, struct buffer *answer)
{
    (void)owner;
    if (question.size > 0 && question.data[0] == 'n')
        return false;
    if (question.size > 0 && question.data[0] == 'l')
        return buffer_extend(answer, ANSWER_SIZE_MAX + 1) == NULL;
    while (question.size > 0 && answer->size + question.size <= ANSWER_SIZE_MAX)
        buffer_append(answer, question);
    return true;
}

static bool stop(void *owner, struct bytes question, struct buffer *answer)
{
    struct member *member = owner;
    (void)question;
    (void)answer;
    real_world_stop(member->real);
    return true;
}

static void open_member(struct asker *asker)
{
    struct real_world_config config = net_config(&asker->net, 1, 2);
    net_open(&asker->net, 1, &config);
    asker->net.members[1].events.on_question = echo;
}

static void a_member_answers(void **state)
{
    struct asker *asker = *state;
    static uint8_t raw[QUESTION_SIZE_MAX + 1];
    open_member(asker);
    for (size_t size = 1; size <= QUESTION_SIZE_MAX; size = size * 4 + 1) {
        memset(raw, (int)('a' + size % 7), size);
        asker->question = bytes_of(raw, size);
        assert_int_equal(ask(asker), STATUS_OK);
        assert_int_equal(asker->answer.size, ANSWER_SIZE_MAX / size * size);
        assert_memory_equal(asker->answer.data, raw, size);
    }
    asker->question = BYTES_EMPTY; /* is echoed, and an empty answer is none */
    assert_int_equal(ask(asker), STATUS_NOT_FOUND);
    asker->question = bytes_of(raw, QUESTION_SIZE_MAX);
    assert_int_equal(ask(asker), STATUS_OK);
    assert_int_equal(asker->answer.size, ANSWER_SIZE_MAX);
    asker->question = bytes_of(raw, QUESTION_SIZE_MAX + 1);
    assert_int_equal(ask(asker), STATUS_TOO_LARGE);
    assert_int_equal(asker->net.members[1].ups, 0);
}

static void a_member_that_has_no_answer_says_nothing(void **state)
{
    struct asker *asker = *state;
    open_member(asker);
    asker->question = bytes_text("no");
    assert_int_equal(ask(asker), STATUS_NOT_FOUND);
    asker->question = bytes_text("long");
    assert_int_equal(ask(asker), STATUS_NOT_FOUND);
    asker->net.members[1].events.on_question = NULL;
    asker->question = bytes_text("yes");
    assert_int_equal(ask(asker), STATUS_NOT_FOUND);
    asker->net.members[1].events.on_question = stop;
    assert_int_equal(ask(asker), STATUS_NOT_FOUND);
}

static void where_nobody_can_be_asked_the_reason_is_clear(void **state)
{
    struct asker *asker = *state;
    assert_int_equal(ask(asker), STATUS_IO);
    assert_non_null(strstr(asker->buffer, "cannot connect: connection refused"));
    asker->url = "http://no-such-member.invalid:2380";
    assert_int_equal(ask(asker), STATUS_IO);
    assert_non_null(strstr(asker->buffer, "cannot resolve the host name"));
    asker->url = "10.0.0.1:2380";
    assert_int_equal(ask(asker), STATUS_INVALID);
    assert_non_null(strstr(asker->buffer, "10.0.0.1:2380: it must begin with http://"));
    asker->url = "https://10.0.0.1:2380";
    assert_int_equal(ask(asker), STATUS_INVALID);
    assert_non_null(strstr(asker->buffer, "--peer-cert-file"));
}

/* Connections to it are made by the system; what is said on them is up to the test. */
static int listen_as_member(struct asker *asker)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons(asker->net.ports[1])};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    (void)setsockopt(listener, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
    assert_int_equal(bind(listener, (struct sockaddr *)&address, sizeof address), 0);
    assert_int_equal(listen(listener, 8), 0);
    return listener;
}

static void whoever_is_silent_costs_the_time_that_was_given(void **state)
{
    struct asker *asker = *state;
    int listener = listen_as_member(asker);
    asker->timeout_ms = 100;
    assert_int_equal(ask(asker), STATUS_TIMEOUT);
    assert_in_range(asker->took_ms, 90, 10000);
    close(listener);
}

static enum status hear(struct asker *asker, int listener, const void *reply, size_t size)
{
    static uint8_t question[HANDSHAKE_SIZE + FRAME_HEADER_SIZE + 9];
    begin(asker);
    int connection = accept(listener, NULL, NULL);
    assert_int_equal(recv(connection, question, sizeof question, MSG_WAITALL), sizeof question);
    assert_int_equal(send(connection, reply, size, MSG_NOSIGNAL), size);
    close(connection);
    return finish(asker);
}

static void only_a_whole_answer_counts(void **state)
{
    struct asker *asker = *state;
    int listener = listen_as_member(asker);
    static const char http[] = "HTTP/1.1 400 Bad Request\r\n\r\nsorry";
    uint8_t raw[HANDSHAKE_SIZE + FRAME_HEADER_SIZE + 4];
    struct handshake greeting = {.version = LINK_VERSION, .kind = HANDSHAKE_WELCOME};
    handshake_encode(&greeting, raw);
    frame_encode_header(bytes_text("five"), BYTES_EMPTY, raw + HANDSHAKE_SIZE);
    memcpy(raw + HANDSHAKE_SIZE + FRAME_HEADER_SIZE, "five", 4);
    assert_int_equal(hear(asker, listener, raw, sizeof raw), STATUS_OK);
    assert_memory_equal(asker->answer.data, "five", 4);
    assert_int_equal(hear(asker, listener, raw, sizeof raw - 1), STATUS_CORRUPT);
    assert_int_equal(hear(asker, listener, raw, HANDSHAKE_SIZE), STATUS_CORRUPT);
    assert_int_equal(hear(asker, listener, raw, 5), STATUS_INVALID);
    raw[sizeof raw - 1] ^= 1;
    assert_int_equal(hear(asker, listener, raw, sizeof raw), STATUS_CORRUPT);
    assert_int_equal(hear(asker, listener, http, sizeof http - 1), STATUS_INVALID);
    greeting.kind = HANDSHAKE_WRONG_VERSION;
    handshake_encode(&greeting, raw);
    assert_int_equal(hear(asker, listener, raw, HANDSHAKE_SIZE), STATUS_UNSUPPORTED);
    close(listener);
}

#define ASK_TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        ASK_TEST(a_member_answers),
        ASK_TEST(a_member_that_has_no_answer_says_nothing),
        ASK_TEST(where_nobody_can_be_asked_the_reason_is_clear),
        ASK_TEST(whoever_is_silent_costs_the_time_that_was_given),
        ASK_TEST(only_a_whole_answer_counts),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
