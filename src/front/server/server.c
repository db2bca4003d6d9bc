/* Opens and closes the client server, and runs the end of each event loop iteration. There it
 * resumes, for a bounded time, the calls that were woken (scheduled to continue by call_wake), and
 * then flushes the sockets. */
#include "front/server/output.h"
#include "front/server/space_limits.h"
#include "front/server/users/password_cache.h"

#define MIB (UINT64_C(1024) * 1024)
#define CRL_CHECK_MS 1000

const struct replica_status *front_status(struct front *front)
{
    if (!front->status_fresh) {
        replica_status(front->replica, &front->status);
        front->status_fresh = true;
    }
    return &front->status;
}

bool front_leaderless(struct front *front)
{
    const struct replica_status *status = front_status(front);
    return status->leader == 0 && status->leaderless_ns > max_u64(front->config.leaderless_ns_max,
                                                                  3 * status->election_ns);
}

bool front_blames_disk(struct front *front, enum status status)
{
    return status == STATUS_NO_LEADER && front_status(front)->leader != 0 &&
           front_status(front)->journal.full;
}

bool front_has_alarm(const struct front *front, uint64_t member, enum alarm_kind kind)
{
    uint32_t count;
    const struct alarm *alarms = machine_alarms(front_machine(front), &count);
    for (uint32_t i = 0; i < count; i++) {
        if (alarms[i].kind == kind && alarms[i].member == member)
            return true;
    }
    return false;
}

bool front_corrupt(struct front *front)
{
    return front_readable(front) == STATUS_CORRUPT ||
           (machine_alarmed(front_machine(front), ALARM_CORRUPT, 0) &&
            front_has_alarm(front, replica_header(front->replica).member, ALARM_CORRUPT));
}

enum refusal front_admit(struct front *front, const struct command *command, size_t size)
{
    if (front_corrupt(front) && command->kind != COMMAND_ALARM)
        return REFUSAL_CORRUPT;
    enum refusal refusal = command_check(command, front->config.txn_ops_max);
    if (refusal != REFUSAL_NONE)
        return refusal;
    return size > front->config.request_bytes_max ? REFUSAL_TOO_LARGE : REFUSAL_NONE;
}

void front_log(struct front *front, enum log_level level, const char *message, const char *fields)
{
    if (front->config.log != NULL)
        front->config.log(front->config.log_owner, level, message, fields);
}

/* --- The end of a loop iteration -------------------------------------------------------------- */

/* Fails the long-lived calls once this member's state is corrupt. Watches and subscriptions would
 * otherwise wait in silence, instead of moving to another member. An `anytime` method checks the
 * state itself, so its call is spared unless it is waiting for events. */
static void end_lasting_calls(struct front *front)
{
    list_each (at, &front->lasting) {
        struct call *call = container_of(at, struct call, lasting);
        if (!call->finished && (!call_method(call)->anytime || !list_empty(&call->listening)))
            (void)call_require_store(call);
    }
}

void front_end_iteration(struct front *front)
{
    front->status_fresh = false;
    decompress_resume(front);
    io_run_woken(&front->core);
    enum status readable = front_readable(front);
    if (readable == STATUS_CORRUPT)
        end_lasting_calls(front);
    if (readable == STATUS_OK || readable == STATUS_CORRUPT) {
        front_check_fence(front);
        list_each (at, &front->parked)
            call_wake(container_of(at, struct call, woken));
    }
    turns_run(front);
    passwords_run(front);
    front_listeners_resume(front);
    front_sockets_resume(front);
    io_flush(&front->core);
    front->turn_end_ns = 0;
    for (uint32_t i = 0; i < front->threads_count; i++)
        io_signal(&front->threads[i]);
    if (list_empty(&front->woken) && list_empty(&front->deferred) && !io_busy(&front->core) &&
        !output_can_admit(front) && list_empty(&front->passwords.decided))
        (void)uv_idle_stop(&front->core.idle);
    if (front->space_limits != NULL)
        space_limits_count(front);
}

static void on_progress_read(struct request *request, enum status status,
                             const struct result *result)
{
    struct front *front = container_of(request, struct front, progress_read);
    (void)result;
    front->progress_reading = false;
    front->behind = status != STATUS_OK;
}

/* A member whose disk is full or hangs still knows its leader, but soon applies nothing. A read
 * shows whether it is that far behind. */
static bool is_behind(struct front *front)
{
    const struct replica_status *status = front_status(front);
    if (!status->journal.full && status->disk_wait_ns <= front->config.leaderless_ns_max) {
        front->behind = false;
    } else if (!front->progress_reading) {
        front->progress_reading = true;
        replica_read(front->replica, &front->progress_read);
    }
    return front->behind;
}

/* Clients move to another member only after "no leader". etcd's compare the whole text, and the
 * `synod` command only its start. */
static void fail_behind(struct call *call)
{
    const struct front_session *session = call->stream.session;
    call_log_limit(call, LIMIT_BEHIND);
    if (session->of_operator)
        call_fail(call, (struct failure){GRPC_UNAVAILABLE,
                                         "etcdserver: no leader can be followed by this member, "
                                         "because its disk is full or hangs"});
    else
        call_fault(call, session->errors->faults[FAULT_BEHIND] ? FAULT_BEHIND : FAULT_NO_LEADER);
}

/* A client that only waits for events sends no request that could fail. So its call is failed here
 * if it needs a leader and this member follows none, or if it is a whole connection (`raw`) whose
 * user must log in again. */
static void on_leader_check(struct timer *timer)
{
    struct front *front = container_of(timer, struct front, leader_timer);
    bool leaderless = front_leaderless(front);
    bool behind = !leaderless && is_behind(front);
    list_each (at, &front->listening) {
        struct call *call = container_of(at, struct call, listening);
        if (leaderless && call->needs_leader)
            call_fault(call, FAULT_NO_LEADER);
        else if (behind && call->needs_leader)
            fail_behind(call);
        else if (call_method(call)->raw)
            (void)call_passes(call, access_any_user(call));
    }
    if (!list_empty(&front->listening))
        timer_set(front_timers(front), &front->leader_timer, FRONT_LEADER_CHECK_MS);
}

/* --- Other I/O threads -------------------------------------------------------------------------*/

struct io_thread *front_io_for(struct front *front)
{
    if (front->threads_count == 0)
        return &front->core;
    return &front->threads[front->thread_next++ % front->threads_count];
}

static void on_wake(uv_async_t *wake)
{
    struct front *front = wake->data;
    for (uint32_t i = 0; i < front->threads_count; i++)
        io_read_events(&front->threads[i]);
}

static void on_wake_closed(uv_handle_t *handle)
{
    front_handle_closed(handle->data);
}

void front_io_ended(struct front *front, struct io_thread *io)
{
    io->ended = true;
    io->actions_posted = false;
    if (--front->threads_left > 0)
        return;
    uv_close((uv_handle_t *)&front->wake, on_wake_closed);
    io_check_end(&front->core);
}

static enum status front_start_threads(struct front *front, struct text *error)
{
    uint32_t count = front->config.threads;
    if (count == 0)
        return STATUS_OK;
    (void)uv_async_init(front->loop, &front->wake, on_wake);
    front->wake.data = front;
    front->handles++;
    front->threads = mem_zero(front->mem, count * sizeof *front->threads);
    while (front->threads_count < count) {
        struct io_thread *io = &front->threads[front->threads_count];
        if (io_start(io, front, &front->config.threads_mem) != STATUS_OK) {
            text_add(error, "cannot start a connection thread: raise the limit on open files "
                            "(ulimit -n) or on threads, or lower --front-threads");
            return STATUS_NO_MEMORY;
        }
        front->threads_count++;
        front->threads_left++;
    }
    return STATUS_OK;
}

/* --- Startup ---------------------------------------------------------------------------------- */

static uint64_t or_else(uint64_t value, uint64_t otherwise)
{
    return value != 0 ? value : otherwise;
}

/* The output budget scales with the available memory, as the storage quota does. */
static uint64_t output_bytes(struct replica *replica)
{
    struct replica_status status = {0};
    if (replica != NULL)
        replica_status(replica, &status);
    uint64_t bytes = status.quota_bytes / 16;
    return status.quota_bytes == 0 ? 256 * MIB : min_u64(max_u64(bytes, 16 * MIB), 256 * MIB);
}

static void config_complete(struct front_config *config)
{
    config->request_bytes_max = or_else(config->request_bytes_max, 3 * MIB / 2);
    config->txn_ops_max = (uint32_t)or_else(config->txn_ops_max, 128);
    config->streams_max = (uint32_t)or_else(config->streams_max, 65536);
    config->connections_max = (uint32_t)or_else(config->connections_max, 16384);
    config->progress_interval_ns = or_else(config->progress_interval_ns, 600 * SECOND);
    config->leaderless_ns_max = or_else(config->leaderless_ns_max, 3 * SECOND);
    config->keepalive_interval_ms = or_else(config->keepalive_interval_ms, 7200000);
    config->keepalive_timeout_ms = or_else(config->keepalive_timeout_ms, 20000);
    config->input_bytes_max = or_else(config->input_bytes_max, 256 * MIB);
    config->upload_stall_ms = or_else(config->upload_stall_ms, 15000);
    config->output_bytes_max = or_else(config->output_bytes_max, output_bytes(config->replica));
    config->unread_bytes_max =
        or_else(config->unread_bytes_max, 96 * MIB + 4 * config->output_bytes_max);
    config->token_ttl_s = or_else(config->token_ttl_s, 300);
    config->bcrypt_cost = (uint32_t)or_else(config->bcrypt_cost, 10);
}

struct method *front_add_method(struct front *front, const struct method *method)
{
    ensure(front->methods_count < METHODS_MAX);
    struct method *copy = &front->methods[front->methods_count++];
    *copy = *method;
    copy->number = front->methods_count;
    return copy;
}

/* Sends an action to every I/O thread except the core's. */
static void front_broadcast(struct front *front, enum io_action action)
{
    for (uint32_t i = 0; i < front->threads_count; i++)
        io_send_action(&front->threads[i], &(struct mail){.kind = (uint8_t)action}, BYTES_EMPTY);
}

/* A handshake checks the CAs and the CRL only once, and a connection can last for months. */
static void on_crl_check(struct timer *timer)
{
    struct front *front = container_of(timer, struct front, crl_timer);
    timer_set(front_timers(front), timer, CRL_CHECK_MS);
    net_tls_refresh(front->config.tls);
    if (front->crl_reloads == net_tls_reloads(front->config.tls))
        return;
    front->crl_reloads = net_tls_reloads(front->config.tls);
    io_send_action(&front->core, &(struct mail){.kind = ACTION_CHECK_CRL}, BYTES_EMPTY);
    front_broadcast(front, ACTION_CHECK_CRL);
}

enum status front_open(const struct front_config *config, struct text *error,
                       struct front **ret_front)
{
    struct front *front = mem_zero(config->mem, sizeof *front);
    front->config = *config;
    config_complete(&front->config);
    front->loop = config->loop;
    front->replica = config->replica;
    front->mem = config->mem;
    list_init(&front->woken);
    list_init(&front->parked);
    output_init(front);
    list_init(&front->deferred);
    list_init(&front->listening);
    list_init(&front->lasting);
    timer_init(&front->leader_timer, on_leader_check);
    request_init(&front->progress_read, on_progress_read);
    arena_init(&front->arena, front->mem);
    arena_init(&front->slice, front->mem);
    buffer_init(&front->posting, front->mem, SIZE_MAX / 2);
    buffer_init(&front->packed, front->mem, SIZE_MAX / 2);
    logins_init(&front->logins, front->mem);
    list_init(&front->passwords.waiting);
    list_init(&front->passwords.decided);
    front->passwords.cache = password_cache_new(front);
    list_init(&front->spares);
    list_init(&front->postponed);
    /* A member gives Consul's waiting queries as much (local_config.wait_bytes). */
    uint64_t query_bytes = front->config.input_bytes_max / 4;
    hosts_init(&front->hosts, front->mem, front->config.connections_max, query_bytes);
    meters_open(front);
    if (config->api != NULL)
        front->api_state = config->api->open(front);
    io_open(&front->core, front, front->loop, front->mem);
    front->handles = 1; /* for front->core */
    timer_init(&front->crl_timer, on_crl_check);
    if (config->tls != nullptr)
        timer_set(front_timers(front), &front->crl_timer, CRL_CHECK_MS);
    enum status status = front_start_threads(front, error);
    if (status == STATUS_OK)
        status = front_listeners_open(front, error);
    *ret_front = front; /* the caller closes it, also after a failure */
    return status;
}

/* --- Shutdown --------------------------------------------------------------------------------- */

void front_stop(struct front *front)
{
    front_listeners_close(front);
    io_stop(&front->core);
    front_broadcast(front, ACTION_STOP);
}

static void front_free(struct front *front)
{
    void (*closed)(void *owner) = front->closed;
    void *owner = front->closed_owner;
    io_release(&front->core);
    for (uint32_t i = 0; i < front->threads_count; i++)
        io_release(&front->threads[i]);
    mem_free(front->mem, front->threads, front->config.threads * sizeof *front->threads);
    if (front->config.api != NULL)
        front->config.api->free(front);
    mem_free(front->mem, front->listeners,
             (front->config.listen_urls_count + 1) * sizeof *front->listeners);
    arena_release(&front->arena);
    arena_release(&front->slice);
    buffer_release(&front->posting);
    buffer_release(&front->packed);
    logins_release(&front->logins);
    space_limits_free(front);
    meters_free(front);
    direct_free(front);
    rates_free(front);
    hosts_release(&front->hosts);
    mem_free(front->mem, front, sizeof *front);
    if (closed != NULL)
        closed(owner);
}

void front_handle_closed(struct front *front)
{
    ensure(front->handles > 0);
    if (--front->handles == 0)
        front_free(front);
}

void front_close(struct front *front, void (*closed)(void *owner), void *owner)
{
    front->closing = true;
    front->closed = closed;
    front->closed_owner = owner;
    timer_clear(front_timers(front), &front->leader_timer);
    replica_cancel(&front->progress_read);
    timer_clear(front_timers(front), &front->stall_timer);
    timer_clear(front_timers(front), &front->load_timer);
    timer_clear(front_timers(front), &front->crl_timer);
    password_cache_free(front->passwords.cache);
    front->passwords.cache = NULL;
    front_listeners_close(front);
    front_broadcast(front, ACTION_CLOSE);
    if (front->threads != NULL && front->threads_left == 0)
        uv_close((uv_handle_t *)&front->wake, on_wake_closed);
    io_close(&front->core);
}
