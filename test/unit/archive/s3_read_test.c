/* Reading ahead, and reading the start of an object, against a small server in this process. An
 * object's content is the number of its request, followed by zeros. */
#include "archive/bucket/ahead.h"
#include "test.h"
#include "world/real.h"

#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <unistd.h>

#define OBJECT_SIZE 100U

static struct net_loop net;
static int listener;
static pthread_t acceptor;
static atomic_uint requests, connections;
static atomic_uint gate;   /* no response is sent before so many requests have arrived */
static atomic_uint status; /* of the next response; 0: as usual */
static char endpoint[64], message[1024];
static struct text error;
static struct bucket *bucket;
static uint8_t storage[S3_AHEAD_SIZE_MAX + 1];
static struct buffer content;

static void respond(int peer, const char *request)
{
    static const char zeros[sizeof storage];
    unsigned code = atomic_exchange(&status, 0);
    uint8_t number = (uint8_t)++requests;
    size_t size = strstr(request, "/large ") != NULL ? sizeof storage : OBJECT_SIZE;
    if (code == 0 && strstr(request, "range: bytes=0-63\r\n") != NULL) {
        code = 206;
        size = BUCKET_PEEK_SIZE;
    }
    for (int ms = 0; requests < gate && ms < 5000; ms++)
        (void)poll(NULL, 0, 1);
    size = request[0] == 'G' ? size : 0;
    dprintf(peer, "HTTP/1.1 %u X\r\nContent-Length: %zu\r\n\r\n",
            requests < gate ? 400 : (code == 0 ? 200 : code), size);
    if (size > 0 && write(peer, &number, 1) == 1)
        (void)send(peer, zeros, size - 1, MSG_NOSIGNAL);
}

/* Requests have no body, and each arrives in one piece. */
static void *serve(void *owned)
{
    int peer = *(int *)owned;
    char request[4096];
    free(owned);
    setsockopt(peer, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    for (ssize_t size; (size = read(peer, request, sizeof request - 1)) > 0;) {
        request[size] = '\0';
        respond(peer, request);
    }
    close(peer);
    connections--;
    return NULL;
}

static void *accept_all(void *unused)
{
    for (int peer; (peer = accept(listener, NULL, NULL)) >= 0;) {
        pthread_t thread;
        int *owned = malloc(sizeof *owned);
        ensure(owned != NULL);
        *owned = peer;
        connections++;
        int number = pthread_create(&thread, NULL, serve, owned);
        ensure(number == 0);
        pthread_detach(thread);
    }
    return unused;
}

/* Returns the number of the request that has fetched the object. */
static unsigned get(const char *name)
{
    assert_int_equal(bucket_get(bucket, name, &content, &error), BUCKET_OK);
    return content.data[0];
}

/* Makes request 1. */
static int start(void **state)
{
    (void)state;
    struct sockaddr_in at = {AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    listener = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(listener, (struct sockaddr *)&at, sizeof at), 0);
    assert_int_equal(listen(listener, 128), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&at, &(socklen_t){sizeof at}), 0);
    snprintf(endpoint, sizeof endpoint, "http://127.0.0.1:%u", ntohs(at.sin_port));
    requests = gate = status = 0;
    assert_int_equal(pthread_create(&acceptor, NULL, accept_all, NULL), 0);
    error = text_of(message, sizeof message);
    content = buffer_over(storage, sizeof storage);
    bucket =
        bucket_open(&(struct bucket_config){"s3://b", .endpoint = endpoint, .net = &net}, &error);
    assert_non_null(bucket);
    assert_string_equal(bucket_server(bucket), endpoint + strlen("http://"));
    assert_int_equal(get("marker"), 1);
    return 0;
}

static int stop(void **state)
{
    (void)state;
    bucket_close(bucket);
    shutdown(listener, SHUT_RDWR);
    pthread_join(acceptor, NULL);
    while (connections > 0)
        (void)poll(NULL, 0, 1);
    return close(listener);
}

static const char *numbered(const char *folder, unsigned number)
{
    static char name[32];
    snprintf(name, sizeof name, "%s/%u", folder, number);
    return name;
}

/* Announces the object, and runs the loop until its request has arrived. Returns its number. */
static unsigned fetch(const char *name)
{
    unsigned number = requests + 1;
    bucket_expect(bucket, name);
    for (int ms = 0; requests < number && ms < 5000; ms++) {
        uv_run(uv_default_loop(), UV_RUN_NOWAIT);
        (void)poll(NULL, 0, 1);
    }
    assert_int_equal(requests, number);
    return number;
}

static void announced_objects_are_requested_together_and_once(void **state)
{
    (void)state;
    gate = 1 + BUCKET_AHEAD_MAX + 1;
    for (unsigned next = 0; next < 40; next++) {
        for (unsigned i = next + 1; i <= next + BUCKET_AHEAD_MAX && i < 40; i++)
            bucket_expect(bucket, numbered("log", i));
        get(numbered("log", next));
    }
    assert_int_equal(requests, 1 + 40);
    assert_in_range(connections, BUCKET_AHEAD_MAX, BUCKET_AHEAD_MAX + 2);
}

static void unused_hints_make_way(void **state)
{
    (void)state;
    for (unsigned i = 0; i < 3 * BUCKET_AHEAD_MAX; i++)
        fetch(numbered("unused", i));
    unsigned number = fetch("a");
    assert_int_equal(get("a"), number);
    assert_int_equal(get("a"), number + 1);
}

static void what_read_ahead_lacks_is_requested_again(void **state)
{
    (void)state;
    unsigned number = fetch("large");
    assert_int_equal(get("large"), number + 1);
    assert_int_equal(content.size, sizeof storage);
    const unsigned codes[] = {404, 503};
    for (size_t i = 0; i < COUNT_OF(codes); i++) {
        status = codes[i];
        number = fetch("a");
        assert_int_equal(get("a"), number + 1);
    }
}

static void a_write_or_a_peek_goes_to_the_server(void **state)
{
    (void)state;
    unsigned number = fetch("a");
    assert_int_equal(bucket_peek(bucket, "a", &content, &error), BUCKET_OK);
    assert_int_equal(content.data[0], number + 1);
    assert_int_equal(bucket_create(bucket, "a", BYTES_EMPTY, &error), BUCKET_OK);
    assert_int_equal(get("a"), number + 3);
    number = fetch("a");
    assert_true(bucket_remove(bucket, "a", &error));
    assert_int_equal(get("a"), number + 2);
}

static void a_peek_accepts_a_range_or_the_whole(void **state)
{
    (void)state;
    const unsigned codes[] = {0, 200, 416};
    for (size_t i = 0; i < COUNT_OF(codes); i++) {
        status = codes[i];
        assert_int_equal(bucket_peek(bucket, "large", &content, &error), BUCKET_OK);
        assert_int_equal(content.size, codes[i] == 416 ? 0 : BUCKET_PEEK_SIZE);
    }
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, start, stop)
    const struct CMUnitTest tests[] = {
        TEST(announced_objects_are_requested_together_and_once),
        TEST(unused_hints_make_way),
        TEST(what_read_ahead_lacks_is_requested_again),
        TEST(a_write_or_a_peek_goes_to_the_server),
        TEST(a_peek_accepts_a_range_or_the_whole),
    };
    clearenv();
    setenv("AWS_ACCESS_KEY_ID", "id", 1);
    setenv("AWS_SECRET_ACCESS_KEY", "secret", 1);
    net_loop_init(&net, uv_default_loop(), mem_system());
    return cmocka_run_group_tests(tests, NULL, NULL);
}
