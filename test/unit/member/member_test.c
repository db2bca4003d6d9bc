/* Members in one process, on Unix sockets in a temporary directory. After each test no memory,
 * descriptor or libuv handle may be left. */
#include "test.h"

#include "backup/backup.h"
#include "member/member.h"
#include "member/offline.h"
#include "world/real.h"

#include <ftw.h>
#include <stdlib.h>
#include <sys/un.h>
#include <unistd.h>

#define DEADLINE_MS 60000
#define PUT "{\"key\":\"a2V5\",\"value\":\"dmFsdWU=\"}"
#define GET "{\"key\":\"a2V5\"}"
#define VALUE "\"value\":\"dmFsdWU=\""

struct node {
    char directory[64];
    char client_url[80];
    char peer_url[80];
    const char *urls[2];
    struct member_config config;
    struct local_member *member;
    bool ready;
    unsigned stopping;
    unsigned stopped;
};

struct rig {
    char root[32];
    char cluster[256];
    char error[1024];
    uv_loop_t loop;
    uv_timer_t tick; /* bounds each wait of the loop */
    struct node nodes[2];
    size_t memory;
    int descriptors;
};

static int count_descriptors(void)
{
    int count = 0;
    for (int fd = 0; fd < 1024; fd++)
        count += fcntl(fd, F_GETFD) != -1;
    return count;
}

static void on_ready(void *owner)
{
    ((struct node *)owner)->ready = true;
}

static void on_stopping(void *owner)
{
    ((struct node *)owner)->stopping++;
}

static void on_stopped(void *owner, enum member_outcome outcome, const char *error)
{
    assert_int_equal(outcome, MEMBER_OK);
    assert_string_equal(error, "");
    ((struct node *)owner)->stopped++;
}

static void on_fatal(void *owner, const char *reason)
{
    (void)owner;
    fail_msg("%s", reason);
}

static void on_tick(uv_timer_t *timer)
{
    uint64_t *ticks = timer->data;
    assert_true(++*ticks < DEADLINE_MS / 10);
}

static void configure(struct rig *rig, struct node *node, const char *name)
{
    snprintf(node->directory, sizeof node->directory, "%s/%s", rig->root, name);
    snprintf(node->client_url, sizeof node->client_url, "unix://%s/%s.client", rig->root, name);
    snprintf(node->peer_url, sizeof node->peer_url, "unix://%s/%s.peer", rig->root, name);
    node->urls[0] = node->client_url;
    node->urls[1] = node->peer_url;
    struct string_list clients = {&node->urls[0], 1};
    struct string_list peers = {&node->urls[1], 1};
    node->config = (struct member_config){
        .loop = &rig->loop,
        .directory = node->directory,
        .log_level = LOG_ERROR,
        .bootstrap = {.name = name, .cluster = rig->cluster, .token = "test", .peer_urls = peers},
        .listen = {[LISTEN_CLIENT] = clients, [LISTEN_PEER] = peers},
        .client_urls = clients,
        .heartbeat_ns = 50 * MILLISECOND,
        .election_ns = 500 * MILLISECOND,
        .history_ms = 3600000,
        .owner = node,
        .on_ready = on_ready,
        .on_stopping = on_stopping,
        .on_stopped = on_stopped,
        .on_fatal = on_fatal,
    };
}

static int set_up(void **state)
{
    static uint64_t ticks;
    struct rig *rig = *state = calloc(1, sizeof *rig);
    assert_non_null(rig);
    snprintf(rig->root, sizeof rig->root, "/tmp/synod-member-XXXXXX");
    assert_non_null(mkdtemp(rig->root));
    uv_loop_init(&rig->loop); /* the first loop opens descriptors that libuv keeps */
    uv_loop_close(&rig->loop);
    rig->descriptors = count_descriptors();
    rig->memory = mem_system()->used;
    uv_loop_init(&rig->loop);
    uv_timer_init(&rig->loop, &rig->tick);
    ticks = 0;
    rig->tick.data = &ticks;
    uv_timer_start(&rig->tick, on_tick, 10, 10);
    uv_unref((uv_handle_t *)&rig->tick);
    configure(rig, &rig->nodes[0], "a");
    configure(rig, &rig->nodes[1], "b");
    snprintf(rig->cluster, sizeof rig->cluster, "a=%s,b=%s", rig->nodes[0].peer_url,
             rig->nodes[1].peer_url);
    return 0;
}

static int remove_entry(const char *path, const struct stat *found, int type, struct FTW *walk)
{
    (void)found;
    (void)type;
    (void)walk;
    return remove(path);
}

static int tear_down(void **state)
{
    struct rig *rig = *state;
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    uv_close((uv_handle_t *)&rig->tick, NULL);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    assert_int_equal(nftw(rig->root, remove_entry, 8, FTW_DEPTH | FTW_PHYS), 0);
    assert_int_equal(uv_loop_close(&rig->loop), 0);
    assert_int_equal(mem_system()->used, rig->memory);
    assert_int_equal(count_descriptors(), rig->descriptors);
    free(rig);
    return 0;
}

static enum member_outcome open_node(struct rig *rig, struct node *node)
{
    struct text error = text_of(rig->error, sizeof rig->error);
    node->ready = false;
    node->stopping = node->stopped = 0;
    return member_open(&node->config, &error, &node->member);
}

static void start(struct rig *rig, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (open_node(rig, &rig->nodes[i]) != MEMBER_OK)
            fail_msg("%s", rig->error);
    }
    for (size_t i = 0; i < count; i++) {
        while (!rig->nodes[i].ready)
            uv_run(&rig->loop, UV_RUN_ONCE);
    }
}

static void stop(struct rig *rig, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        member_stop(rig->nodes[i].member);
        member_stop(rig->nodes[i].member); /* has no effect */
    }
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(rig->nodes[i].stopping, 1);
        assert_int_equal(rig->nodes[i].stopped, 1);
    }
}

/* Posts to the JSON gateway, and runs the loop until the response has ended. */
static void post(struct rig *rig, const struct node *node, const char *path, const char *body,
                 const char *expected)
{
    char response[4096] = "";
    size_t size = 0;
    struct sockaddr_un to = {.sun_family = AF_UNIX};
    snprintf(to.sun_path, sizeof to.sun_path, "%s", node->client_url + strlen("unix://"));
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&to, sizeof to), 0);
    dprintf(
        fd,
        "POST %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n%s",
        path, strlen(body), body);
    for (ssize_t got = -1; got != 0; got = read(fd, response + size, sizeof response - 1 - size)) {
        size += got > 0 ? (size_t)got : 0;
        uv_run(&rig->loop, UV_RUN_ONCE);
    }
    close(fd);
    if (strstr(response, " 200 ") == NULL || strstr(response, expected) == NULL)
        fail_msg("%s", response);
}

static void two_members_replicate_a_write_and_keep_it(void **state)
{
    struct rig *rig = *state;
    start(rig, 2);
    assert_true(mem_system()->used > rig->memory);
    post(rig, &rig->nodes[0], "/v3/kv/put", PUT, "\"revision\":\"2\"");
    post(rig, &rig->nodes[1], "/v3/kv/range", GET, VALUE);
    stop(rig, 2);
    start(rig, 2);
    post(rig, &rig->nodes[0], "/v3/kv/range", GET, VALUE);
    stop(rig, 2);
}

static void a_recovered_member_serves_alone(void **state)
{
    struct rig *rig = *state;
    struct text error = text_of(rig->error, sizeof rig->error);
    struct recovery_report report;
    start(rig, 2);
    post(rig, &rig->nodes[0], "/v3/kv/put", PUT, "revision");
    stop(rig, 2);
    struct recovery *recovery = recovery_open(rig->nodes[0].directory, &error);
    assert_non_null(recovery);
    recovery_describe(recovery, &report);
    assert_true(bytes_is(report.self.name, "a"));
    assert_int_equal(report.others_count, 1);
    assert_true(bytes_is(report.others[0].peer_url, rig->nodes[1].peer_url));
    assert_true(recovery_run(recovery));
    recovery_close(recovery);
    start(rig, 1);
    post(rig, &rig->nodes[0], "/v3/kv/range", GET, VALUE);
    stop(rig, 1);
}

static void expect_failure(struct rig *rig, enum member_outcome outcome, const char *text)
{
    struct node *node = &rig->nodes[0];
    assert_int_equal(open_node(rig, node), outcome);
    assert_null(node->member);
    if (strstr(rig->error, text) == NULL)
        fail_msg("%s", rig->error);
    uv_run(&rig->loop, UV_RUN_DEFAULT);
    assert_int_equal(node->stopping + node->stopped, 0);
    assert_int_equal(mem_system()->used, rig->memory);
    configure(rig, node, "a");
}

/* From the first step of member_open to the last. */
static void a_failed_start_releases_everything(void **state)
{
    static const char *const malformed[] = {"ftp://localhost:1"};
    static const char *const unbindable[] = {"unix:///nonexistent/socket"};
    struct rig *rig = *state;
    struct member_config *config = &rig->nodes[0].config;
    config->listen[LISTEN_REDIS] = (struct string_list){malformed, 1};
    expect_failure(rig, MEMBER_BAD_SETTING, "--listen-redis-urls");
    config->client_tls.certificate = "/nonexistent/certificate";
    expect_failure(rig, MEMBER_BAD_SETTING, "--key-file");
    config->bootstrap.name = "c";
    expect_failure(rig, MEMBER_BAD_SETTING, "couldn't find local name");
    config->jwt = (struct member_jwt){"HS256", .private_file = "/nonexistent/key"};
    expect_failure(rig, MEMBER_FAILED, "--auth-token");
    config->listen[LISTEN_CLIENT] = (struct string_list){unbindable, 1};
    config->front_threads = 2;
    expect_failure(rig, MEMBER_FAILED, "/nonexistent/socket");
    config->listen[LISTEN_PEER] = (struct string_list){unbindable, 1};
    expect_failure(rig, MEMBER_FAILED, "/nonexistent/socket");
    start(rig, 2);
    stop(rig, 2);
}

static void save_with_root(struct buffer *file)
{
    static const struct era era = {.number = 1, .cluster_version = 1};
    struct machine *machine = machine_new(mem_system(), &era);
    const struct users_change root = {USERS_ADD, .name = bytes_text(ROOT),
                                      .value = bytes_text("old")};
    uint8_t sum[DATABASE_SUM_SIZE];
    struct users users;
    struct buffer piece;
    users_init(&users, mem_system());
    assert_int_equal(users_apply(&users, &root), REFUSAL_NONE);
    assert_int_equal(machine_take_users(machine, &users), STATUS_OK);
    users_release(&users);
    buffer_init(&piece, mem_system(), INT32_MAX);
    struct backup *backup = backup_begin(machine, 1, 0, mem_system());
    for (enum backup_state state = BACKUP_MORE; state == BACKUP_MORE;) {
        state = backup_next(backup, &piece);
        buffer_append(file, buffer_bytes(&piece));
    }
    backup_sum(backup, sum);
    buffer_append(file, bytes_of(sum, sizeof sum));
    backup_end(backup);
    buffer_release(&piece);
    machine_free(machine);
}

static void the_generation_of_a_restore_covers_the_hash_of_root(void **state)
{
    static const char *const hashes[] = {NULL, "first", "second", "first"};
    struct rig *rig = *state;
    struct text error = text_of(rig->error, sizeof rig->error);
    uint64_t generations[COUNT_OF(hashes)];
    struct database database;
    struct buffer file;
    buffer_init(&file, mem_system(), INT32_MAX);
    save_with_root(&file);
    assert_int_equal(database_open(buffer_bytes(&file), false, &error, &database), STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(hashes); i++) {
        const struct database_change change = {.keep_revisions = true, .root_hash = hashes[i]};
        char directory[64];
        struct identity identity;
        struct restored restored;
        snprintf(directory, sizeof directory, "%s/restored%zu", rig->root, i);
        assert_true(bootstrap_identity(&rig->nodes[0].config.bootstrap, &identity, &error));
        assert_true(restore_directory(&database, &change, directory, &identity, &error, &restored));
        assert_true(restored.has_root);
        generations[i] = identity.generation;
    }
    /* As in release 0.5, so that either release can restore a member. */
    assert_int_equal(generations[0],
                     hash_fold(hash_bytes(0, bytes_of(database.sum, DATABASE_SUM_SIZE)), 0) | 1);
    assert_int_not_equal(generations[1], generations[0]);
    assert_int_not_equal(generations[1], generations[2]);
    assert_int_equal(generations[1], generations[3]);
    buffer_release(&file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(two_members_replicate_a_write_and_keep_it, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_recovered_member_serves_alone, set_up, tear_down),
        cmocka_unit_test_setup_teardown(a_failed_start_releases_everything, set_up, tear_down),
        cmocka_unit_test_setup_teardown(the_generation_of_a_restore_covers_the_hash_of_root, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
