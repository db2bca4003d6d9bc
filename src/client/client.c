/*
 * The public entry points of a client: opening, closing, and waiting for replies.
 *
 * A client can be driven in three ways: by a blocking wait, by the program's event loop, or by a
 * background thread. All three run the same loop iteration, client_run_once, with the client's
 * mutex held (except in synod_close, when no other thread is left).
 */
#include "client/task.h"

#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <unistd.h>

#define PROBE_MS_MIN 500
#define CONNECT_MS 250 /* first connect timeout, if there is another endpoint */

static const struct synod_reply no_memory = {
    .status = SYNOD_NO_MEMORY, .message = "out of memory, or the client is NULL", .bytes.data = ""};
static const struct synod_reply pending = {
    .status = SYNOD_PENDING, .message = "no reply yet", .bytes.data = ""};

static bool report(struct synod_error *error, enum synod_status status, int code, const char *why)
{
    if (error != NULL) {
        error->status = status;
        error->grpc_code = code;
        snprintf(error->message, sizeof error->message, "%s", why);
    }
    return status == SYNOD_OK;
}

/* --- Running the loop ------------------------------------------------------------------------ */

static bool has_work(const struct synod *client)
{
    return !list_empty(&client->runnable) || !list_empty(&client->grpc.dirty);
}

int client_sleep_ms(struct synod *client, uint64_t until_ms)
{
    uint64_t now = grpc_client_clock(&client->grpc);
    uint64_t at = min_u64(client->grpc.due_ms, until_ms);
    if (has_work(client) || at <= now)
        return 0;
    return at == GRPC_NEVER ? -1 : (int)min_u64(at - now, INT32_MAX);
}

/* Reads first, so that no write is sent to a member that has already closed the connection. */
void client_run_once(struct synod *client, uint64_t until_ms)
{
    grpc_client_poll(&client->grpc, client_sleep_ms(client, until_ms));
    client->polled_ms = client->grpc.now_ms;
    do {
        while (!list_empty(&client->runnable))
            task_step(container_of(client->runnable.next, struct synod_task, run));
        grpc_client_flush(&client->grpc);
    } while (!list_empty(&client->runnable));
}

void client_enter(struct synod *client)
{
    pthread_mutex_lock(&client->mutex);
}

static void wake_thread(struct synod *client)
{
    if (client->asleep &&
        (client->closing || has_work(client) || client->grpc.due_ms < client->wakes_ms)) {
        client->asleep = false;
        (void)eventfd_write(client->wake_fd, 1);
    }
}

void client_leave(struct synod *client)
{
    wake_thread(client);
    pthread_mutex_unlock(&client->mutex);
}

static bool has_reply(const struct synod *client, const struct synod_task *task)
{
    return task != NULL ? task->over || !list_empty(&task->replies) : !list_empty(&client->ready);
}

static void run_and_announce(struct synod *client)
{
    client_run_once(client, 0);
    if (!list_empty(&client->ready))
        pthread_cond_broadcast(&client->replied);
    if (client->driver_asleep && has_reply(client, client->driven_for)) {
        client->driver_asleep = false;
        (void)eventfd_write(client->driver_fd, 1);
    }
}

static void *run_thread(void *argument)
{
    struct synod *client = argument;
    client_enter(client);
    while (!client->closing) {
        struct epoll_event event;
        run_and_announce(client);
        int timeout = client_sleep_ms(client, GRPC_NEVER);
        client->wakes_ms = client->grpc.due_ms;
        client->asleep = true;
        client_leave(client);
        (void)epoll_wait(client->thread_epoll, &event, 1, timeout);
        client_enter(client);
        client->asleep = false;
    }
    client_leave(client);
    return NULL;
}

static bool set_thread_events(struct synod *client, int operation, int fd, uint32_t events)
{
    struct epoll_event event = {.events = events};
    return epoll_ctl(client->thread_epoll, operation, fd, &event) == 0;
}

/* Runs the loop in the waiting thread, which saves a request its switches to the background thread
 * and back. Meanwhile, that thread ignores the sockets, but still starts other threads' tasks. */
static void drive(struct synod *client, const struct synod_task *task, uint64_t until_ms)
{
    struct pollfd both[] = {{client->driver_fd, POLLIN, 0}, {client->grpc.epoll, POLLIN, 0}};
    client->driven = true;
    client->driven_for = task;
    set_thread_events(client, EPOLL_CTL_MOD, client->grpc.epoll, 0);
    run_and_announce(client);
    while (!has_reply(client, task) && client->grpc.now_ms < until_ms) {
        eventfd_t wakeups;
        int timeout = client_sleep_ms(client, until_ms);
        client->driver_asleep = true;
        client_leave(client);
        if (poll(both, 2, timeout) > 0 && both[0].revents != 0)
            (void)eventfd_read(client->driver_fd, &wakeups);
        client_enter(client);
        client->driver_asleep = false;
        run_and_announce(client);
    }
    set_thread_events(client, EPOLL_CTL_MOD, client->grpc.epoll, EPOLLIN);
    client->driven = false;
}

static void await_thread(struct synod *client, uint64_t ms)
{
    struct timespec at;
    wake_thread(client);
    clock_gettime(CLOCK_MONOTONIC, &at);
    uint64_t ns = (uint64_t)at.tv_nsec + min_u64(ms, INT32_MAX) * MILLISECOND;
    at.tv_sec += (time_t)(ns / SECOND);
    at.tv_nsec = (long)(ns % SECOND);
    pthread_cond_timedwait(&client->replied, &client->mutex, &at);
}

/* Waits until the task has a reply; NULL: any task. */
static void await(struct synod *client, const struct synod_task *task, int timeout_ms)
{
    uint64_t now = grpc_client_clock(&client->grpc);
    uint64_t until = timeout_ms < 0 ? GRPC_NEVER : grpc_deadline(now, (uint64_t)timeout_ms);
    bool threaded = client->wake_fd >= 0;
    /* Leases must be renewed even while the user works through queued replies. A sole task that
     * holds nothing reads no further, which leaves its backlog at the server. */
    bool alone =
        client->tasks.next == client->tasks.prev && task != NULL && task->held_until_ms == 0;
    if (!threaded &&
        (has_reply(client, task) ? now > client->polled_ms && !alone : timeout_ms == 0))
        client_run_once(client, 0);
    for (; !has_reply(client, task) && now < until; now = grpc_client_clock(&client->grpc)) {
        if (!threaded)
            client_run_once(client, until);
        else if (client->driven)
            await_thread(client, until - now);
        else
            drive(client, task, until);
    }
}

void client_await(struct synod_task *task, int timeout_ms)
{
    if (task == NULL)
        return;
    client_enter(task->client);
    await(task->client, task, timeout_ms);
    client_leave(task->client);
}

struct synod_task *client_start_and_await(struct synod *client,
                                          struct synod_task *(*start)(const void *argument),
                                          const void *argument, int timeout_ms)
{
    client_enter(client);
    bool asleep = client->asleep;
    client->asleep = false; /* so that the start does not wake the thread */
    struct synod_task *task = start(argument);
    client->asleep = asleep;
    if (task != NULL && timeout_ms == 0)
        run_and_announce(client);
    else if (task != NULL)
        await(client, task, timeout_ms);
    client_leave(client);
    return task;
}

const struct synod_reply *synod_wait(struct synod_task *task, int timeout_ms)
{
    if (task == NULL)
        return &no_memory;
    client_enter(task->client);
    await(task->client, task, timeout_ms);
    /* After a process pause, the timer that reports a loss may not have fired. */
    if (task->step != NULL && task->held_until_ms != 0 && task_now(task) >= task->held_until_ms)
        task->step(task);
    const struct synod_reply *reply = task_take(task);
    client_leave(task->client);
    return reply != NULL ? reply : &pending;
}

struct synod_task *synod_any(struct synod *client, int timeout_ms)
{
    if (client == NULL)
        return NULL;
    client_enter(client);
    await(client, NULL, timeout_ms);
    struct synod_task *task = list_first(&client->ready, struct synod_task, ready);
    client_leave(client);
    return task;
}

int synod_fd(const struct synod *client)
{
    return client != NULL ? client->grpc.epoll : -1;
}

int synod_timeout_ms(struct synod *client)
{
    if (client == NULL)
        return -1;
    client_enter(client);
    int timeout = list_empty(&client->ready) ? client_sleep_ms(client, GRPC_NEVER) : 0;
    client_leave(client);
    return timeout;
}

void synod_notify(struct synod_task *task, int event_fd)
{
    if (task == NULL)
        return;
    client_enter(task->client);
    task->notify_fd = event_fd;
    if (has_reply(task->client, task))
        task_notify(task);
    client_leave(task->client);
}

struct synod_task *synod_notified(struct synod *client)
{
    if (client == NULL)
        return NULL;
    client_enter(client);
    struct synod_task *task = list_first(&client->notified, struct synod_task, notified);
    if (task != NULL)
        list_remove(&task->notified);
    client_leave(client);
    return task;
}

/* Of the clusters that have tasks, the one that has been unreachable for longest. */
static const struct grpc_connection *worst_connection(const struct synod *client)
{
    const struct grpc_connection *worst = NULL;
    for (const struct synod_cluster *at = &client->home; at != NULL; at = at->next) {
        const struct grpc_connection *one = &at->connection;
        if (at->tasks > 0 && (worst == NULL || worst->failures == 0 ||
                              (one->failures > 0 && one->failed_ms < worst->failed_ms)))
            worst = one;
    }
    return worst != NULL ? worst : &client->home.connection;
}

int64_t client_unreachable_ms(struct synod *client, struct synod_error *ret_error)
{
    int64_t ms = 0;
    report(ret_error, SYNOD_OK, 0, "");
    client_enter(client);
    const struct grpc_connection *connection = worst_connection(client);
    if (connection->failures > 0) {
        ms = (int64_t)(grpc_client_clock(&client->grpc) - connection->failed_ms) + 1;
        report(ret_error, SYNOD_UNAVAILABLE, GRPC_UNAVAILABLE, connection->error);
    }
    client_leave(client);
    return ms;
}

int64_t synod_outage_ms(struct synod *client, struct synod_error *ret_error)
{
    report(ret_error, SYNOD_OK, 0, "");
    if (client == NULL)
        return 0;
    client_enter(client);
    int64_t ms = client_unreachable_ms(client, ret_error);
    const struct synod_task *task = list_first(&client->stalled, struct synod_task, stalled);
    if (task != NULL) {
        if (ms == 0)
            report(ret_error, SYNOD_UNAVAILABLE, GRPC_UNAVAILABLE, task->message);
        ms =
            (int64_t)max_u64((uint64_t)ms, grpc_client_clock(&client->grpc) - task->stalled_ms + 1);
    }
    client_leave(client);
    return ms;
}

/* --- Functions for every kind of task -------------------------------------------------------- */

void synod_set_context(struct synod_task *task, void *context)
{
    if (task != NULL)
        task->context = context;
}

void *synod_context(const struct synod_task *task)
{
    return task != NULL ? task->context : NULL;
}

struct synod_task *client_persist(struct synod_task *task)
{
    if (task == NULL)
        return NULL;
    client_enter(task->client);
    if (task->client->home.connection.reached)
        task->deadline_ms = GRPC_NEVER;
    client_leave(task->client);
    return task;
}

struct process_name client_process_name(void)
{
    struct process_name name;
    char host[65] = "";
    (void)gethostname(host, sizeof host - 1);
    snprintf(name.text, sizeof name.text, "%s pid %d", host, (int)getpid());
    return name;
}

int64_t synod_held_ms(struct synod_task *task)
{
    if (task == NULL)
        return 0;
    client_enter(task->client);
    int64_t left = (int64_t)task->held_until_ms - (int64_t)grpc_client_clock(&task->client->grpc);
    client_leave(task->client);
    return left > 0 ? left : 0;
}

struct synod_task *synod_release(struct synod_task *task)
{
    if (task == NULL)
        return NULL;
    struct synod *client = task->client;
    client_enter(client);
    struct synod_task *release = task;
    if (!task_linger(task)) {
        release = task->give_back != NULL ? task->give_back(task) : task_once(client, NULL, NULL);
        task_free(task);
    }
    client_leave(client);
    return release;
}

void synod_end(struct synod_task *task)
{
    if (task == NULL)
        return;
    struct synod *client = task->client;
    client_enter(client);
    bool urgent = task->give_back != NULL || task->state == REQUEST_SENT;
    if (task->give_back != NULL)
        task_orphan(task->give_back(task));
    if (task_linger(task))
        task_orphan(task);
    else
        task_free(task);
    if (urgent && client->wake_fd < 0 && !client->closing) /* the next wait may be far off */
        client_run_once(client, 0);
    client_leave(client);
}

enum synod_status synod_finish(struct synod_task *task, struct synod_error *ret_error)
{
    const struct synod_reply *reply = synod_wait(task, SYNOD_FOREVER);
    enum synod_status status = reply->status;
    report(ret_error, status, reply->grpc_code, reply->message);
    synod_end(task);
    return status;
}

/* --- Opening and closing --------------------------------------------------------------------- */

static const char *variable(const char *ours, const char *etcds)
{
    const char *value = secure_getenv(ours);
    return value != NULL && value[0] != '\0' ? value : secure_getenv(etcds);
}

/* 0 if the text is not a valid timeout. */
static uint32_t milliseconds(const char *text)
{
    int64_t ns;
    uint64_t ms = text != NULL && duration_parse(text, &ns) ? (uint64_t)ns / MILLISECOND : 0;
    return ms <= UINT32_MAX ? (uint32_t)ms : 0;
}

struct synod_config synod_environment(void)
{
    return (struct synod_config){
        .endpoints = variable("SYNOD_ENDPOINTS", "ETCDCTL_ENDPOINTS"),
        .cacert = variable("SYNOD_CACERT", "ETCDCTL_CACERT"),
        .cert = variable("SYNOD_CERT", "ETCDCTL_CERT"),
        .key = variable("SYNOD_KEY", "ETCDCTL_KEY"),
        .user = variable("SYNOD_USER", "ETCDCTL_USER"),
        .password = variable("SYNOD_PASSWORD", "ETCDCTL_PASSWORD"),
        .timeout_ms = milliseconds(variable("SYNOD_TIMEOUT", "ETCDCTL_COMMAND_TIMEOUT")),
    };
}

/* Returns NULL for an empty text. */
static char *copy(struct synod *client, const char *text)
{
    ProtobufCBinaryData data = pool_join(&client->pool, synod_text(text), "");
    return data.len > 0 ? (char *)data.data : NULL;
}

static bool read_endpoints(struct synod *client, const char *given, bool tls,
                           struct synod_error *error)
{
    char problem[sizeof error->message];
    char *list = copy(client, given != NULL ? given : "127.0.0.1");
    size_t most = 1;
    for (const char *at = list; at != NULL && *at != '\0'; at++)
        most += *at == ',';
    client->endpoints = pool_array(&client->pool, most, sizeof *client->endpoints);
    if (client->pool.failed)
        return report(error, SYNOD_NO_MEMORY, 0, "out of memory");
    for (char *one; (one = strsep(&list, ",")) != NULL;) {
        one += strspn(one, " ");
        if (one[0] != '\0' &&
            !grpc_endpoint_parse(one, tls, &client->endpoints[client->endpoints_count++], problem,
                                 sizeof problem))
            return report(error, SYNOD_INVALID, 0, problem);
    }
    return client->endpoints_count > 0 || report(error, SYNOD_INVALID, 0, "no endpoint given");
}

static void on_connection(struct grpc_connection *connection)
{
    struct synod_cluster *cluster = connection->owner;
    struct synod *client = cluster->client;
    cluster->only_etcd = false;
    failover_reset(&cluster->failover);
    if (cluster != &client->home) { /* the next server gets no token before it is checked */
        cluster->checked = cluster->logged_in = false;
        free(*connection->token);
        *connection->token = NULL;
    }
    list_splice(&client->runnable, &client->blocked);
}

void cluster_init(struct synod_cluster *cluster, struct synod *client, char **token)
{
    cluster->client = client;
    cluster->checked = cluster == &client->home;
    cluster->connection = (struct grpc_connection){
        .owner = cluster, .on_state = on_connection, .token = token, .state = GRPC_CLOSED};
    failover_init(&cluster->failover);
}

void cluster_set_endpoints(struct synod_cluster *cluster, const struct grpc_endpoint *endpoints,
                           size_t count)
{
    struct grpc_connection *connection = &cluster->connection;
    uint64_t timeout_ms = cluster->client->timeout_ms;
    connection->endpoints = endpoints;
    connection->endpoints_count = count;
    connection->endpoint = 0;
    connection->dial_timeout_ms = CONNECT_MS;
    connection->sole_timeout_ms = timeout_ms;
    if (connection->state == GRPC_CLOSED) /* opening it applies the upper limit */
        connection->probe_ms = max_u64(timeout_ms / 5, PROBE_MS_MIN);
}

void client_fix_timeout(struct synod *client, uint64_t timeout_ms)
{
    client->timeout_ms = timeout_ms;
    client->timeout_adapts = false;
}

void client_use_endpoints(struct synod *client, const struct grpc_endpoint *endpoints, size_t count)
{
    struct synod_cluster *home = &client->home;
    task_free(home->login);
    grpc_connection_close(&home->connection);
    failover_disconnect(&home->failover, "the client has new endpoints");
    failover_release(&home->failover);
    free(client->grpc.token);
    client->grpc.token = NULL;
    *home = (struct synod_cluster){.next = home->next, .tasks = home->tasks};
    cluster_init(home, client, &client->grpc.token);
    cluster_set_endpoints(home, endpoints, count);
}

static bool configure(struct synod *client, const struct synod_config *config,
                      struct synod_error *error)
{
    struct net_tls_config *tls = &client->grpc.tls_config;
    tls->trusted = copy(client, config->cacert);
    tls->certificate = copy(client, config->cert);
    tls->key = copy(client, config->key);
    tls->trusts_all = config->insecure;
    char *rest = copy(client, config->user);
    client->user = strsep(&rest, ":");
    client->password = rest != NULL ? rest : copy(client, config->password);
    client->timeout_ms = config->timeout_ms != 0 ? config->timeout_ms : CLIENT_TIMEOUT_MS;
    client->timeout_adapts = config->timeout_ms == 0;
    client->fail_fast = config->fail_fast;
    if (!read_endpoints(client, config->endpoints, tls->trusted != NULL || tls->certificate != NULL,
                        error))
        return false;
    if ((tls->certificate == NULL) != (tls->key == NULL))
        return report(error, SYNOD_INVALID, 0, "cert and key must be set together");
    cluster_set_endpoints(&client->home, client->endpoints, client->endpoints_count);
    return true;
}

static void close_thread_descriptors(struct synod *client)
{
    const int descriptors[] = {client->wake_fd, client->driver_fd, client->thread_epoll};
    for (size_t i = 0; i < sizeof descriptors / sizeof *descriptors; i++) {
        if (descriptors[i] >= 0)
            close(descriptors[i]);
    }
    client->wake_fd = -1;
}

/* `wake_fd` is edge-triggered, so nobody needs to read it. */
static bool start_thread(struct synod *client)
{
    client->wake_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    client->driver_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    client->thread_epoll = epoll_create1(EPOLL_CLOEXEC);
    bool started = client->driver_fd >= 0 &&
                   set_thread_events(client, EPOLL_CTL_ADD, client->wake_fd, EPOLLIN | EPOLLET) &&
                   set_thread_events(client, EPOLL_CTL_ADD, client->grpc.epoll, EPOLLIN) &&
                   net_thread_start(&client->thread, run_thread, client);
    if (!started)
        close_thread_descriptors(client);
    return started;
}

/* None of these calls allocates or fails on Linux. */
static void init_locks(struct synod *client)
{
    pthread_mutexattr_t recursive;
    pthread_mutexattr_init(&recursive);
    pthread_mutexattr_settype(&recursive, PTHREAD_MUTEX_RECURSIVE);
    pthread_mutex_init(&client->mutex, &recursive);
    pthread_mutexattr_destroy(&recursive);

    pthread_condattr_t monotonic;
    pthread_condattr_init(&monotonic);
    pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC);
    pthread_cond_init(&client->replied, &monotonic);
    pthread_condattr_destroy(&monotonic);
}

struct synod *synod_open(const struct synod_config *config, struct synod_error *ret_error)
{
    struct synod_config chosen = config != NULL ? *config : synod_environment();
    struct synod *client = calloc(1, sizeof *client);
    report(ret_error, SYNOD_NO_MEMORY, 0, "out of memory, file descriptors or threads");
    if (client == NULL)
        return NULL;
    client->wake_fd = -1;
    init_locks(client);
    list_init(&client->tasks);
    list_init(&client->orphans);
    list_init(&client->runnable);
    list_init(&client->blocked);
    list_init(&client->ready);
    list_init(&client->notified);
    list_init(&client->leases);
    list_init(&client->stalled);
    cluster_init(&client->home, client, &client->grpc.token);
    client->follows = true;
    if (!grpc_client_init(&client->grpc) || !configure(client, &chosen, ret_error) ||
        (chosen.thread && !start_thread(client))) {
        synod_close(client);
        return NULL;
    }
    report(ret_error, SYNOD_OK, 0, "");
    return client;
}

/* Is a background task left that closing must wait for? Logins and route lookups do not count. */
static bool owes(const struct synod *client)
{
    list_each (at, &client->orphans) {
        if (!container_of(at, struct synod_task, sibling)->internal)
            return true;
    }
    return false;
}

void synod_close(struct synod *client)
{
    if (client == NULL)
        return;
    client_enter(client);
    client->closing = true;
    client_leave(client);
    if (client->wake_fd >= 0) {
        pthread_join(client->thread, NULL);
        close_thread_descriptors(client);
    }
    while (!list_empty(&client->tasks))
        synod_end(container_of(client->tasks.next, struct synod_task, sibling));
    uint64_t until = grpc_client_clock(&client->grpc) + client->timeout_ms;
    while (owes(client) && client->grpc.now_ms < until)
        client_run_once(client, until);
    list_each (at, &client->orphans)
        task_free(container_of(at, struct synod_task, sibling));
    grpc_client_release(&client->grpc);
    failover_release(&client->home.failover);
    route_release(client);
    pool_release(&client->pool);
    pthread_cond_destroy(&client->replied);
    pthread_mutex_destroy(&client->mutex);
    free(client);
}
