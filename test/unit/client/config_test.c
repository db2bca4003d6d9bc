/* What libsynod makes of its environment, and of endpoints that are names. */
#include "synod.h"
#include "test.h"

#include <netdb.h>
#include <poll.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define PATIENCE_MS 20000
#define ADDRESSES 7U

static atomic_int asked;
static atomic_int answered;
static atomic_int allowed;

static bool reaches(const atomic_int *count, int wanted)
{
    for (int ms = 0; *count < wanted && ms < PATIENCE_MS; ms++)
        (void)poll(NULL, 0, 1);
    return *count >= wanted;
}

/* The name service: every name is ADDRESSES addresses of this machine, in rotating order. */
int getaddrinfo(const char *name, const char *service, const struct addrinfo *req,
                struct addrinfo **pai)
{
    static _Thread_local struct sockaddr_in addresses[ADDRESSES];
    static _Thread_local struct addrinfo found[ADDRESSES];
    (void)name;
    (void)service;
    (void)req;
    (void)reaches(&allowed, ++asked);
    for (uint32_t i = 0; i < ADDRESSES; i++) {
        uint32_t host = INADDR_LOOPBACK + (i + (uint32_t)asked * (ADDRESSES - 1)) % ADDRESSES;
        addresses[i] = (struct sockaddr_in){AF_INET, .sin_addr = {htonl(host)}};
        found[i] = (struct addrinfo){.ai_addr = (struct sockaddr *)&addresses[i],
                                     .ai_addrlen = sizeof *addresses,
                                     .ai_next = i + 1 < ADDRESSES ? &found[i + 1] : NULL};
    }
    *pai = found;
    answered++;
    return 0;
}

void freeaddrinfo(struct addrinfo *ai)
{
    (void)ai;
}

static struct synod *open_by_name(bool thread, int answers)
{
    asked = answered = 0;
    allowed = answers;
    return synod_open(&(struct synod_config){"members:1", .timeout_ms = PATIENCE_MS,
                                             .fail_fast = true, .thread = thread},
                      NULL);
}

static void every_address_of_a_name_is_tried(void **state)
{
    (void)state;
    for (int thread = 0; thread < 2; thread++) {
        struct synod_error error;
        struct synod *client = open_by_name(thread, INT32_MAX);
        assert_int_equal(synod_finish(synod_connect(client), &error), SYNOD_UNAVAILABLE);
        synod_close(client);
        assert_string_equal(error.message, "members:1: connection refused");
        assert_true(answered >= (int)ADDRESSES);
    }
}

/* A socket that listens and never answers is what a client sees of a frozen member. */
static void frozen_addresses_are_left_long_before_the_timeout(void **state)
{
    (void)state;
    struct pollfd frozen[ADDRESSES];
    struct sockaddr_in at = {AF_INET, .sin_port = 0};
    char endpoint[32];
    for (uint32_t i = 0; i < ADDRESSES; i++) {
        at.sin_addr.s_addr = htonl(INADDR_LOOPBACK + i);
        frozen[i] = (struct pollfd){socket(AF_INET, SOCK_STREAM, 0), POLLIN, 0};
        assert_int_equal(bind(frozen[i].fd, (struct sockaddr *)&at, sizeof at), 0);
        assert_int_equal(listen(frozen[i].fd, 8), 0);
        assert_int_equal(getsockname(frozen[i].fd, (struct sockaddr *)&at, &(socklen_t){sizeof at}),
                         0);
    }
    (void)snprintf(endpoint, sizeof endpoint, "members:%u", ntohs(at.sin_port));
    asked = answered = 0;
    allowed = INT32_MAX;
    struct synod *client =
        synod_open(&(struct synod_config){endpoint, .timeout_ms = PATIENCE_MS}, NULL);
    struct synod_task *task = synod_connect(client);
    while (poll(frozen, ADDRESSES, 0) < (int)ADDRESSES)
        assert_int_equal(synod_wait(task, 10)->status, SYNOD_PENDING);
    assert_int_equal(answered, ADDRESSES); /* none was dialled twice */
    synod_close(client);
    for (uint32_t i = 0; i < ADDRESSES; i++)
        close(frozen[i].fd);
}

/* Who is cut off from the cluster is from the name service too, and must hear of a lost lock. */
static void a_client_with_a_thread_does_not_wait_for_a_name(void **state)
{
    (void)state;
    struct synod *client = open_by_name(true, 0);
    struct synod_task *task = synod_connect(client);
    assert_true(reaches(&asked, 1));
    assert_int_equal(synod_wait(task, 0)->status, SYNOD_PENDING);
    synod_close(client);
    assert_int_equal(answered, 0);
    allowed = 1;
    assert_true(reaches(&answered, 1));
}

static void a_notification_comes_once_and_ends_with_its_task(void **state)
{
    (void)state;
    struct pollfd event = {eventfd(0, EFD_NONBLOCK), POLLIN, 0};
    struct synod *client = open_by_name(true, 0);
    struct synod_task *task = synod_connect(client);
    synod_notify(task, event.fd);
    assert_null(synod_notified(client));
    allowed = INT32_MAX;
    assert_int_equal(poll(&event, 1, PATIENCE_MS), 1);
    assert_ptr_equal(synod_notified(client), task);
    assert_null(synod_notified(client));
    synod_notify(task, event.fd); /* the reply is still there */
    assert_ptr_equal(synod_notified(client), task);
    synod_notify(task, event.fd);
    synod_end(task);
    assert_null(synod_notified(client));
    synod_close(client);
    close(event.fd);
}

static void the_timeout_is_written_as_for_the_command_line(void **state)
{
    (void)state;
    const struct {
        const char *text;
        uint32_t ms;
    } cases[] = {{"5s", 5000},   {"500ms", 500}, {"1m30s", 90000}, {"1h", 3600000},
                 {"1.5s", 1500}, {"5", 0},       {"5sx", 0},       {"9999h", 0}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        setenv("SYNOD_TIMEOUT", cases[i].text, 1);
        assert_int_equal(synod_environment().timeout_ms, cases[i].ms);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_timeout_is_written_as_for_the_command_line),
        cmocka_unit_test(a_client_with_a_thread_does_not_wait_for_a_name),
        cmocka_unit_test(every_address_of_a_name_is_tried),
        cmocka_unit_test(frozen_addresses_are_left_long_before_the_timeout),
        cmocka_unit_test(a_notification_comes_once_and_ends_with_its_task),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
