/* The connections of Redis clients: parses their requests, and starts and answers them in order
 * (internal.h). Requests start only in client_process, never inside a callback of the replica. */
#include "front/redis/internal.h"
#include "service/stream/preview.h"

#include <openssl/crypto.h>

#define BEGUN_MAX 1024u /* writes of one client in flight, and their bytes */
#define BEGUN_BYTES_MAX ((size_t)4 * 1024 * 1024)
/* The memory limit for a subscriber's unsent messages. The buffer grows by doubling, so at least
 * half of it is used. */
#define BEHIND_MAX ((size_t)16 * 1024 * 1024)

/* --- Requests ---------------------------------------------------------------------------------*/

static void unblock(struct redis_request *request)
{
    request->client->front->blocked -= request->blocked;
    request->blocked = false;
}

void redis_block(struct redis_request *request)
{
    request->blocked = true;
    request->meter.waits = true;
    request->client->front->blocked++;
}

static void audit(struct redis_request *request, enum grpc_code code)
{
    const struct redis_command *command = request->command;
    enum audit_mode mode = request->client->front->carrier->config.audit;
    if (mode == AUDIT_NONE || (mode == AUDIT_ADMIN && command->plan != redis_flush))
        return;
    uint32_t at = strchr(command->name, '|') != NULL ? 2 : 1;
    struct bytes name = at < request->count ? request->words[at] : BYTES_EMPTY;
    audit_raw(request->client->call, command->name,
              request->sources != NULL ? request->sources[0].name : name, code);
}

void redis_drop_sources(struct redis_request *request)
{
    size_t size = request->sources_count * sizeof *request->sources;
    if (request->sources == NULL)
        return;
    mem_free(request->client->front->mem, request->sources, size);
    (void)call_hold_input(request->client->call, 0, size);
    request->sources = NULL;
    request->sources_count = 0;
}

void redis_request_free(struct redis_request *request)
{
    struct redis_client *client = request->client;
    size_t size = request->block_size;
    if (request->unsure)
        audit(request, GRPC_CANCELED);
    meter_end(client->call, &request->meter,
              request->unsure          ? GRPC_CANCELED
              : request->meter.refused ? GRPC_RESOURCE_EXHAUSTED
              : request->error != NULL ? GRPC_FAILED_PRECONDITION
                                       : GRPC_OK);
    replica_cancel(&request->request);
    unblock(request);
    list_remove(&request->link);
    redis_drop_sources(request);
    if (request->command != NULL && (request->command->flags & REDIS_NO_AUTH) != 0)
        OPENSSL_cleanse(request, size); /* it may hold a password */
    mem_free(client->front->mem, request, size);
    (void)call_hold_input(client->call, 0, size);
}

/* Copies the request that was scanned; NULL if it has no words. */
static struct redis_request *request_new(struct redis_client *client, const uint8_t *bytes)
{
    const struct resp_scan *scan = &client->scan;
    size_t size = sizeof(struct redis_request) + scan->words * sizeof(struct bytes) + scan->size;
    struct redis_request *request = mem_alloc(client->front->mem, size);
    *request = (struct redis_request){
        .client = client, .arrival = client->arrivals, .size = scan->size, .block_size = size};
    list_init(&request->link);
    request_init(&request->request, NULL);
    (void)call_hold_input(client->call, size, 0);
    uint8_t *copy = memcpy(request->words + scan->words, bytes, scan->size);
    if (!resp_words(copy, scan, request->words, &request->count))
        client->closing = "ERR Protocol error: unbalanced quotes in request";
    if (client->closing != NULL || request->count == 0) {
        redis_request_free(request);
        return NULL;
    }
    redis_look_up(request);
    return request;
}

/* Parses a request into `next` unless there is one. Returns false if no complete request is
 * left. */
static bool parse_next(struct redis_client *client)
{
    size_t most = client->front->carrier->config.request_bytes_max + FRONT_MESSAGE_SLACK;
    while (client->next == NULL && client->closing == NULL &&
           client->input_taken < client->input.size) {
        struct bytes rest = bytes_of(client->input.data + client->input_taken,
                                     client->input.size - client->input_taken);
        enum resp_parsed parsed = resp_scan(&client->scan, rest, most);
        if (parsed == RESP_BAD) {
            call_log_limit(client->call, LIMIT_REQUEST_SIZE);
            client->closing = "ERR Protocol error: a request is an array of bulk strings, and no "
                              "larger than --max-request-bytes";
        }
        if (parsed != RESP_WHOLE)
            break;
        client->next = request_new(client, rest.data);
        client->input_taken += client->scan.size;
        client->scan = (struct resp_scan){0};
    }
    return client->next != NULL;
}

/* --- Answers ----------------------------------------------------------------------------------*/

struct resp *redis_out(struct redis_client *client)
{
    struct resp *out = &client->front->out;
    if (out->bytes.capacity > FRONT_OUTPUT_HIGH)
        buffer_release(&out->bytes);
    buffer_clear(&out->bytes);
    out->version3 = client->version3;
    return out;
}

static bool has_flag(const struct redis_request *request, unsigned flags)
{
    return request->command != NULL && (request->command->flags & flags) != 0;
}

struct redis_request *redis_oldest(const struct redis_client *client)
{
    ensure(client->begun_count > 0);
    return container_of(client->begun.next, struct redis_request, link);
}

static bool failed_with(const struct redis_request *request, const char *code)
{
    return request->error != NULL && strncmp(request->error, code, strlen(code)) == 0;
}

/* Libraries subscribe again after a disconnect, but not after an error. So a subscription that
 * fails for a temporary reason closes the connection, also if that reason has failed its login. */
static bool leaves_deaf(const struct redis_request *request)
{
    return request->command != NULL && request->command->run == redis_subscribe &&
           (failed_with(request, "TRYAGAIN") ||
            (request->client->login_deferred && failed_with(request, "NOAUTH")));
}

void redis_send(struct redis_request *request)
{
    struct redis_client *client = request->client;
    struct resp *out = &client->front->out;
    if (has_flag(request, REDIS_NO_AUTH))
        client->login_deferred = failed_with(request, "TRYAGAIN") ||
                                 (client->login_deferred && failed_with(request, "NOAUTH"));
    if (request->hangs_up || leaves_deaf(request)) {
        call_finish(client->call);
        return;
    }
    if (out->bytes.failed)
        redis_fail_too_large(request);
    if (request->error != NULL)
        redis_write_error(request, redis_out(client));
    meter_output(client->call, &request->meter, out->bytes.size);
    if ((!client->silent && client->skipped == 0) ||
        (request->error == NULL && has_flag(request, REDIS_PUSHED)))
        (has_flag(request, REDIS_LARGE) ? call_write_shared
                                        : call_write)(client->call, buffer_bytes(&out->bytes));
}

static void send_pushes(struct redis_client *client)
{
    if (client->pushes.size == 0)
        return;
    call_hold(client->call, 0, client->pushes.size);
    call_write_shared(client->call, buffer_bytes(&client->pushes));
    buffer_release(&client->pushes);
}

/* Could the client's oldest request have published this message? */
static bool may_be_own(const struct redis_client *client, struct bytes payload)
{
    const struct redis_request *oldest = client->begun_count > 0 ? redis_oldest(client) : NULL;
    if (oldest == NULL || !has_flag(oldest, REDIS_BEFORE_PUSHES))
        return false;
    return oldest->command->run == redis_exec ? client->multi.answering
                                              : bytes_equal(oldest->words[2], payload);
}

/* Only a client's own messages wait for its reply, because `pushes` is not shared. The reply to
 * PUBLISH directly follows its message, so another message shows that the last was not its own. */
void redis_push(struct redis_client *client, struct bytes payload, size_t own)
{
    struct bytes push = buffer_bytes(&client->front->out.bytes);
    if (client->call->finished)
        return;
    struct meter message = {"message", .protocol = LOAD_REDIS, .exempt = true};
    meter_output(client->call, &message, push.size);
    bool waits = may_be_own(client, payload);
    if (!client->multi.answering && (!waits || bytes_begin(buffer_bytes(&client->pushes), push)))
        send_pushes(client);
    if (client->call->held > BEHIND_MAX || client->front->out.bytes.failed) {
        client->front->carrier->calls_cut++;
        call_log_limit(client->call, LIMIT_OUTPUT);
        call_fault(client->call, FAULT_UNREAD);
    } else if (waits) {
        buffer_append(&client->pushes, push);
        call_hold(client->call, push.size, 0);
    } else {
        meter_work_begin(client->front->carrier);
        meter_follow(&client->call->meter, &message);
        call_write_shared(client->call, bytes_of(push.data, own));
        call_write_shared(client->call, bytes_from(push, own));
        meter_work(client->call);
    }
}

void redis_dismiss(struct redis_client *client)
{
    struct redis_request *read = client->begun_count > 0 ? redis_oldest(client) : NULL;
    if (client->call->finished || client->closing != NULL)
        return;
    client->closing = "";
    client->dismissed = true;
    if (read != NULL && read->blocked && !read->unblocked) {
        read->unblocked = true;
        stream_end_wait(&read->request);
    }
    call_wake(client->call);
}

void redis_finish(struct redis_request *request)
{
    struct redis_client *client = request->client;
    do {
        redis_send(request);
        client->skipped = (uint8_t)(client->skipped - (client->skipped > 0));
        if (!list_empty(&request->link)) {
            ensure(request == redis_oldest(client));
            client->begun_count--;
            call_wake(client->call);
        }
        redis_request_free(request);
        request = client->begun_count > 0 ? redis_oldest(client) : NULL;
    } while (request != NULL && request->failed);
    call_unreserve(client->call);
    send_pushes(client);
}

/* --- Waiting ----------------------------------------------------------------------------------*/

struct request *redis_begin(struct redis_request *request, request_done_fn done)
{
    struct redis_client *client = request->client;
    ensure(request == client->next);
    client->next = NULL;
    list_push(&client->begun, &request->link);
    client->begun_count++;
    request->confirms = client->arrivals;
    request_init(&request->request, done);
    request->request.who = access_who(client->call);
    request->request.sender = call_sender(client->call);
    return &request->request;
}

void redis_again(struct redis_request *request)
{
    ensure(request->client->begun_count == 1);
    unblock(request);
    request->client->resumes = true;
    call_wake(request->client->call);
}

void redis_on_waited(struct request *waited, enum status status, const struct result *result)
{
    struct redis_request *request = container_of(waited, struct redis_request, request);
    (void)result;
    (void)redis_succeeded(request, status, false);
    redis_again(request);
}

static void on_fresh(struct request *read, enum status status, const struct result *result)
{
    struct redis_request *request = container_of(read, struct redis_request, request);
    struct redis_client *client = request->client;
    if (status == STATUS_OK && replica_read_holds(client->front->carrier->replica, read))
        client->confirmed = request->confirms;
    redis_on_waited(read, status, result);
}

bool redis_fresh(struct redis_request *request)
{
    struct redis_client *client = request->client;
    enum status readable = front_readable(client->front->carrier);
    if (readable == STATUS_INSTALLING)
        return redis_succeeded(request, readable, false);
    if (readable == STATUS_CORRUPT ||
        (readable == STATUS_OK && client->confirmed >= request->arrival))
        return redis_allowed(request, call_check_corrupt(client->call));
    if (front_leaderless(client->front->carrier))
        return redis_succeeded(request, STATUS_NO_LEADER, false);
    replica_read(client->front->carrier->replica, redis_begin(request, on_fresh));
    return false;
}

/* --- Execution -------------------------------------------------------------------------------- */

static void rewind_words(struct redis_request *request)
{
    request->at = strchr(request->command->name, '|') != NULL ? 2 : 1;
}

void redis_run(struct redis_request *request)
{
    struct resp *out = redis_out(request->client);
    rewind_words(request);
    if (request->command->run != NULL)
        request->command->run(request, out);
    else
        buffer_text(&out->bytes, request->command->reply);
}

bool redis_plan(struct redis_request *request, struct command *ret_command)
{
    struct redis_front *front = request->client->front;
    memset(ret_command, 0, sizeof *ret_command);
    rewind_words(request);
    request->command->plan(request, ret_command);
    return request->error == NULL &&
           redis_allowed(request, front_admit(front->carrier, ret_command, request->size));
}

/* Waiting reveals something about the data, so only a permitted user's write waits. */
uint64_t redis_expected_size(const struct redis_request *request, const struct command *command)
{
    struct call *call = request->client->call;
    if ((command->kind != COMMAND_STREAM_TAKE && command->kind != COMMAND_STREAM_CLAIM) ||
        front_readable(call->front) != STATUS_OK || access_command(call, command) != REFUSAL_NONE)
        return 0;
    return stream_preview_reply(redis_streams(request), command,
                                replica_log_time(call->front->replica));
}

void redis_emit(struct redis_request *request, enum status status, const struct result *result)
{
    struct resp *out = redis_out(request->client);
    request->unsure = false;
    if (redis_succeeded(request, status, true)) {
        request->total += result->refusal == REFUSAL_NONE ? STREAM_RESULT(result)->count : 0;
        request->command->emit(request, result, out);
    }
    if (status != STATUS_OK)
        audit(request, call_failure(request->client->call, status, REFUSAL_NONE).code);
    else
        audit(request, result->refusal == REFUSAL_NONE
                           ? GRPC_OK
                           : call_failure(request->client->call, STATUS_OK, result->refusal).code);
}

/* Results come in order; only a refusal by this member can overtake them. */
static void on_written(struct request *write, enum status status, const struct result *result)
{
    struct redis_request *request = container_of(write, struct redis_request, request);
    struct redis_client *client = request->client;
    bool applied = status == STATUS_OK && result->refusal == REFUSAL_NONE;
    bool takes = request->sources != NULL;
    meter_work_begin(client->front->carrier);
    meter_follow(&client->call->meter, &request->meter);
    if (applied && !takes)
        client->confirmed = request->confirms;
    redis_emit(request, status, result);
    if (applied && !takes && STREAM_RESULT(result)->more && has_flag(request, REDIS_LARGE)) {
        redis_again(request);
    } else if (request == redis_oldest(client)) {
        redis_finish(request);
    } else {
        ensure(request->error != NULL);
        request->failed = true;
    }
    meter_work(client->call);
}

static void submit(struct redis_request *request)
{
    struct redis_front *front = request->client->front;
    struct command command;
    if (!redis_plan(request, &command))
        return;
    /* A command that is submitted again, for its next part, has changed something already. */
    if (request->confirms == 0 && call_is_late(request->client->call, PAUSE_PATIENCE_MS)) {
        (void)redis_allowed(request, REFUSAL_LATE);
        return;
    }
    if (front_leaderless(front->carrier)) {
        (void)redis_succeeded(request, STATUS_NO_LEADER, false);
        return;
    }
    request->postponed =
        !call_reserve(request->client->call, redis_expected_size(request, &command));
    if (request->postponed)
        return;
    struct request *write = redis_begin(request, on_written);
    request->unsure = true;
    if (request->wait_ms > 0)
        redis_block(request);
    if (command.kind == COMMAND_STREAM_TAKE)
        stream_take(front->carrier->replica, write, &command, request->wait_ms);
    else
        replica_submit(front->carrier->replica, write, &command);
}

static bool is_plain_write(const struct redis_request *request)
{
    return request->command != NULL && request->command->plan != NULL &&
           !has_flag(request, REDIS_LARGE);
}

/* Returns whether another write may join those in flight. */
static bool can_pipeline(const struct redis_client *client)
{
    return is_plain_write(redis_oldest(client)) && client->begun_count < BEGUN_MAX &&
           client->call->input_held < BEGUN_BYTES_MAX && !input_full(client->call->stream.session);
}

/* Channels belong to no database, and FLUSHALL covers all. */
static bool uses_database(const struct redis_request *request)
{
    redis_plan_fn *plan = request->command->plan;
    return has_flag(request, REDIS_READ) ||
           (plan != NULL && plan != redis_publish && !word_is(request->words[0], "flushall"));
}

static bool is_admitted(struct redis_request *request)
{
    struct redis_client *client = request->client;
    if (!has_flag(request, REDIS_NO_AUTH))
        (void)redis_allowed(request, access_any_user(client->call));
    if (client->subscribed > 0 && !client->version3 && !has_flag(request, REDIS_SUBSCRIBED))
        redis_fail(request, "ERR Can't execute '%n': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING "
                            "/ QUIT / RESET are allowed in this context");
    uint8_t database = client->multi.open ? client->multi.database : client->database;
    if (request->error == NULL && database != 0 && uses_database(request))
        redis_fail(request, "ERR '%n' works only in database 0, where Synod keeps all streams: use "
                            "SELECT 0, or /0 in the URL");
    return request->error == NULL;
}

/* The first stream or channel that a read or write names; or empty. */
static struct bytes first_name(struct redis_request *request)
{
    const struct redis_command *command = request->command;
    if (command->run == redis_scan || command->plan == redis_flush)
        return BYTES_EMPTY;
    uint32_t at = strchr(command->name, '|') != NULL ? 2 : 1;
    if (command->run == redis_xread || command->plan == redis_xreadgroup) {
        at = command->run == redis_xread ? 1 : 4; /* after the group and the consumer */
        while (at < request->count && !word_is(request->words[at++], "streams"))
            continue;
    }
    return at < request->count ? request->words[at] : BYTES_EMPTY;
}

/* XNACK with FORCE can add pending entries. Its options follow the stream, group and mode. */
static bool only_frees(const struct redis_request *request)
{
    for (uint32_t i = 4; request->command->plan == redis_xnack && i < request->count; i++) {
        if (word_is(request->words[i], "force"))
            return false;
    }
    return has_flag(request, REDIS_FREES);
}

/* Counts a request once. Returns false while a rate limit delays it. */
static bool is_due(struct redis_request *request)
{
    struct redis_client *client = request->client;
    struct meter *meter = &request->meter;
    if (meter->counted || client->delay.waiting)
        return meter->counted;
    meter_open(meter, LOAD_REDIS, request->command != NULL ? request->command->name : "unknown",
               request->size, front_now_ns(client->front->carrier));
    meter->write = request->command != NULL && request->command->plan != NULL;
    meter->exempt = request->error != NULL || (!meter->write && !has_flag(request, REDIS_READ));
    meter->waits = client->multi.open && !has_flag(request, REDIS_UNQUEUED); /* for EXEC */
    if (!meter->exempt)
        meter_key(client->call, meter, LOAD_REDIS, first_name(request));
    meter->exempt |= meter->write && only_frees(request);
    if (rates_pace(client->call, meter, &client->delay))
        return true;
    meter->operation = NULL; /* it has not begun */
    return false;
}

static void run_within_budget(struct redis_request *request)
{
    struct redis_client *client = request->client;
    const struct buffer *answer = &client->front->out.bytes;
    redis_run(request);
    if (client->next == request && has_flag(request, REDIS_READ) && request->error == NULL &&
        !answer->failed)
        request->postponed = !call_await_budget_for(client->call, buffer_bytes(answer));
}

/* Starts, queues or answers `next`. Returns false if it must wait. */
static bool start_next(struct redis_client *client)
{
    struct redis_request *request = client->next;
    if (client->begun_count > 0 && (!is_plain_write(request) || request->error != NULL))
        return false;
    if (!is_due(request))
        return false;
    request->postponed = false;
    meter_follow(&client->call->meter, &request->meter);
    client->work = client->skips = 0;
    client->last_command = request->command;
    client->uses_data |= request->meter.write || !request->meter.exempt;
    client->active_ns = replica_now(client->front->carrier->replica);
    if (!is_admitted(request))
        client->multi.aborted = client->multi.open;
    else if (client->multi.open && !has_flag(request, REDIS_UNQUEUED))
        multi_queue(request);
    else if (request->command->plan != NULL)
        submit(request);
    else if (!has_flag(request, REDIS_READ) || redis_fresh(request))
        run_within_budget(request);
    arena_reset(&client->front->arena);
    if (client->next != NULL && client->next->postponed)
        return false;
    if (client->next != NULL && client->begun_count == 0) {
        client->next = NULL;
        if (request->command != NULL && request->command->run == redis_exec)
            multi_clear(client);
        redis_finish(request);
    }
    return true;
}

/* Starts as many requests as possible. Returns true if no complete request is left. */
static bool start_requests(struct redis_client *client)
{
    while (!client->call->finished) {
        if (client->resumes) {
            ensure(client->next == NULL);
            client->next = redis_oldest(client);
            list_remove(&client->next->link);
            client->begun_count = 0;
            client->resumes = false;
        }
        if (client->begun_count > 0 && !can_pipeline(client))
            break;
        if (!parse_next(client))
            return true;
        if (!call_await_space(client->call) || !call_await_turn(client->call) ||
            !start_next(client))
            break;
        if (client->input_taken < client->input.size) /* the next one may have another prefix */
            meter_work(client->call);
    }
    return false;
}

static void drop_taken_input(struct redis_client *client)
{
    size_t taken = client->closing != NULL ? client->input.size : client->input_taken;
    if (taken == 0 || taken < client->input.size / 2)
        return;
    (void)call_hold_input(client->call, 0, taken);
    struct buffer rest;
    buffer_init(&rest, client->input.mem, client->input.limit);
    buffer_append(&rest, bytes_of(client->input.data + taken, client->input.size - taken));
    buffer_release(&client->input);
    client->input = rest;
    client->input_taken = 0;
}

/* Processes the buffered input. Returns whether to keep reading from the socket. */
static bool client_process(struct redis_client *client)
{
    call_resume_taker(&client->gate);
    bool starved = start_requests(client);
    drop_taken_input(client);
    call_await_input(client->call, starved ? client->input.size - client->input_taken : 0);
    const struct redis_request *oldest = client->begun_count > 0 ? redis_oldest(client) : NULL;
    bool idle =
        oldest == NULL ? starved : oldest->blocked && (client->ending || !oldest->unblocked);
    if (idle && client->closing != NULL && client->closing[0] != '\0') {
        struct resp *out = redis_out(client);
        resp_line(out, RESP_ERROR, bytes_text(client->closing));
        call_write(client->call, buffer_bytes(&out->bytes));
    }
    if (idle && (client->ending || client->closing != NULL))
        call_finish(client->call);
    return starved || client->input.size - client->input_taken < FRONT_READ_SIZE;
}

/* --- The connection's call --------------------------------------------------------------------*/

static struct redis_client *client_of(struct call *call)
{
    if (call->state != NULL)
        return call->state;
    struct redis_front *front =
        container_of(call_method(call), struct redis_front, protocol.method);
    struct redis_client *client = call_state(call, sizeof *client);
    front->carrier = call->front;
    front->clients++;
    client->front = front;
    client->call = call;
    client->came_to_master = front->sentinel.named || front_status(call->front)->leading;
    /* IDs start at a random multiple of 2^32, so that CLIENT KILL or UNBLOCK sent to the wrong
     * member finds no client. They stay exact in a double. */
    if (front->last_id == 0)
        front->last_id = replica_random(call->front->replica) >> 44 << 32;
    client->id = ++front->last_id;
    client->connected_ns = client->active_ns = replica_now(call->front->replica);
    list_push(&front->connections, &client->link);
    map_put(&front->client_by_id, client->id, client);
    buffer_init(&client->library_name, front->mem, REDIS_LIBRARY_MAX);
    buffer_init(&client->library_version, front->mem, REDIS_LIBRARY_MAX);
    buffer_init(&client->name, front->mem, STREAM_NAME_MAX);
    buffer_init(&client->input, front->mem, SIZE_MAX / 2);
    buffer_init(&client->pushes, front->mem, INT32_MAX);
    list_init(&client->begun);
    list_init(&client->multi.steps);
    list_init(&client->subscriptions);
    list_init(&client->noticed);
    map_init(&client->subscription_of, front->mem);
    return client;
}

static void on_bytes(struct call *call, struct bytes bytes)
{
    struct redis_client *client = client_of(call);
    client->arrivals++;
    buffer_append(&client->input, bytes);
    if (!call_hold_input(client->call, bytes.size, 0)) {
        call_log_limit(call, LIMIT_INPUT_SHARE);
        client->closing = redis_busy;
    }
    call->busy = !client_process(client);
}

static void on_woken(struct call *call)
{
    if (client_process(client_of(call)) && call->busy)
        call_resume(call);
}

static void on_half_closed(struct call *call)
{
    client_of(call)->ending = true;
    on_woken(call);
}

static void on_over(struct call *call)
{
    struct redis_client *client = call->state;
    rates_cancel(&client->delay);
    pubsub_leave(client);
    multi_clear(client);
    list_each (at, &client->begun)
        redis_request_free(container_of(at, struct redis_request, link));
    if (client->next != NULL)
        redis_request_free(client->next);
    (void)call_hold_input(client->call, 0, client->input.size);
    call_hold(call, 0, client->pushes.size);
    list_remove(&client->link);
    (void)map_take(&client->front->client_by_id, client->id);
    if (client->master_name != NULL)
        mem_free(client->front->mem, client->master_name, sizeof *client->master_name);
    buffer_release(&client->name);
    buffer_release(&client->library_name);
    buffer_release(&client->library_version);
    buffer_release(&client->input);
    buffer_release(&client->pushes);
    map_release(&client->subscription_of);
    client->front->clients--;
}

struct front_protocol *redis_front_new(struct mem *mem)
{
    struct redis_front *front = mem_zero(mem, sizeof *front);
    front->protocol.first_byte = RESP_ARRAY;
    front->protocol.pooled = true;
    front->protocol.method = (struct method){
        "redis",           RAW_METHOD,     .message = on_bytes, .half_closed = on_half_closed,
        .woken = on_woken, .over = on_over};
    front->mem = mem;
    buffer_init(&front->out.bytes, mem, WHOLE_RESPONSE_MAX);
    arena_init(&front->arena, mem);
    list_init(&front->connections);
    map_init(&front->client_by_id, mem);
    list_init(&front->channels);
    tally_init(&front->tally, mem);
    sentinel_init(&front->sentinel);
    return &front->protocol;
}

void redis_front_free(struct front_protocol *protocol)
{
    if (protocol == NULL)
        return;
    struct redis_front *front = container_of(protocol, struct redis_front, protocol);
    ensure(front->clients == 0);
    buffer_release(&front->out.bytes);
    arena_release(&front->arena);
    map_release(&front->client_by_id);
    mem_free(front->mem, front, sizeof *front);
}
