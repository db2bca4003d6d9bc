/* MULTI and EXEC. The writes of a transaction are adjacent in one log entry, so all or none are
 * applied, and nothing runs between them. Its reads run while this member applies that entry, each
 * as soon as the preceding command has its result. A TICK command goes first, so that leading reads
 * have a preceding command too. */
#include "front/redis/internal.h"

#define BYTES_PER_WORK (WHOLE_RESPONSE_MAX / REDIS_WORK_MAX)
#define STEP_REPLY_USUAL 24U /* bytes: an ID or a count */

void multi_clear(struct redis_client *client)
{
    list_each (at, &client->multi.steps)
        redis_request_free(container_of(at, struct redis_request, link));
    client->multi = (struct redis_multi){0};
    list_init(&client->multi.steps);
}

void redis_multi(struct redis_request *request, struct resp *out)
{
    if (request->client->multi.open)
        redis_fail(request, "ERR MULTI calls can not be nested");
    else
        request->client->multi.database = request->client->database;
    request->client->multi.open = true;
    resp_status(out, "OK");
}

void redis_discard(struct redis_request *request, struct resp *out)
{
    if (!request->client->multi.open)
        redis_fail(request, "ERR DISCARD without MULTI");
    multi_clear(request->client);
    resp_status(out, "OK");
}

void multi_queue(struct redis_request *request)
{
    struct redis_client *client = request->client;
    struct redis_multi *multi = &client->multi;
    const struct front_config *config = &client->front->carrier->config;
    multi->count++;
    multi->large += (request->command->flags & REDIS_LARGE) != 0;
    multi->bytes += request->size;
    multi->words += request->count;
    if ((request->command->flags & REDIS_NO_MULTI) != 0)
        redis_fail(request, "ERR Command not allowed inside a transaction");
    if (multi->count >= REPLICA_TOGETHER_MAX || multi->large > config->txn_ops_max ||
        multi->bytes > config->request_bytes_max || multi->words > RESP_WORDS_MAX)
        redis_fail(request, "ERR the transaction is too large: split it, or use a plain pipeline");
    if (!call_hold_input(client->call, 0, 0))
        redis_fail(request, redis_busy);
    if (request->error != NULL) {
        multi->aborted = true;
        return;
    }
    if (request->command->run == redis_select)
        multi->database = redis_selected(request, multi->database);
    resp_status(redis_out(client), "QUEUED");
    redis_send(request);
    request->queued = true;
    list_push(&multi->steps, &request->link);
    client->next = NULL;
}

uint32_t multi_share(const struct redis_request *request)
{
    uint32_t sharing = request->queued ? request->client->multi.large : 1;
    return (uint32_t)min_u64((STREAM_ITEMS_MAX + sharing - 1) / sharing, STREAM_WORK_MAX);
}

/* All answers of a transaction share the budget of one. */
static void step_finish(struct redis_request *step)
{
    struct redis_client *client = step->client;
    size_t work = client->front->out.bytes.size / BYTES_PER_WORK;
    if (work > 0 && client->work > REDIS_WORK_MAX)
        redis_fail(step, "ERR the transaction was applied, but its replies are too large to send");
    client->work += work;
    redis_send(step);
    redis_request_free(step);
}

/* Answers the steps up to the next one that is in the log. */
static void run_steps(struct redis_request *exec)
{
    struct redis_client *client = exec->client;
    if (!client->multi.answering) {
        resp_header(redis_out(client), RESP_ARRAY, client->multi.count);
        redis_send(exec);
        client->multi.answering = true;
    }
    list_each (at, &client->multi.steps) {
        struct redis_request *step = container_of(at, struct redis_request, link);
        if (step->unsure)
            break;
        (void)redis_out(client);
        if (step->error == NULL && redis_spend(step, 1))
            redis_run(step);
        step_finish(step);
    }
    (void)redis_out(client);
}

/* The commands enter the log together, so if the TICK fails, EXEC gets a single error. */
static void on_result(struct request *write, enum status status, const struct result *result)
{
    struct redis_request *step = container_of(write, struct redis_request, request);
    struct redis_client *client = step->client;
    struct redis_request *exec = redis_oldest(client);
    if (step != exec)
        redis_emit(step, status, result);
    else if (redis_succeeded(exec, status, true))
        (void)redis_allowed(exec, result->refusal);
    if (exec->error == NULL) {
        if (step != exec)
            step_finish(step);
        run_steps(exec);
    }
    if (--client->multi.in_flight > 0)
        return;
    multi_clear(client);
    redis_finish(exec);
}

/* Builds the writes after the TICK, and returns the number of commands including it. As in Redis, a
 * step with wrong arguments fails alone, and a step without permission aborts the transaction. */
static uint32_t plan_steps(struct redis_request *exec, struct request **requests,
                           struct command *commands)
{
    struct redis_client *client = exec->client;
    uint32_t count = 1;
    memset(commands, 0, sizeof *commands);
    commands[0].kind = COMMAND_TICK;
    list_each (at, &client->multi.steps) {
        struct redis_request *step = container_of(at, struct redis_request, link);
        if (step->command->plan == NULL || !redis_plan(step, &commands[count]))
            continue;
        if (access_command(client->call, &commands[count]) != REFUSAL_NONE)
            redis_fail_for(exec, "EXECABORT Transaction discarded because of: NOPERM for '%w'",
                           bytes_text(step->command->name));
        request_init(&step->request, on_result);
        step->request.who = access_who(client->call);
        requests[count++] = &step->request;
    }
    return count;
}

/* Runs the reads on the current state, and discards their replies. They may also return what the
 * transaction adds. */
static uint64_t measure_reads(struct redis_client *client)
{
    uint64_t size = 0;
    bool returns_entries = false;
    list_each (at, &client->multi.steps) {
        struct redis_request *step = container_of(at, struct redis_request, link);
        redis_run_fn *run = step->command->run;
        if (run == redis_echo || run == redis_ping)
            size += step->size;
        if ((step->command->flags & REDIS_READ) == 0 || size >= WHOLE_RESPONSE_MAX ||
            client->work > REDIS_WORK_MAX)
            continue;
        redis_run(step);
        size += step->error == NULL ? client->front->out.bytes.size : 0;
        returns_entries |= run == redis_xrange || run == redis_xread;
        step->error = NULL;
        redis_drop_sources(step);
    }
    client->work = client->skips = 0;
    return size + (returns_entries ? client->multi.bytes : 0);
}

/* The replies are written one by one, so all after the first piece are held like a large reply. */
static bool reserve_replies(struct redis_request *exec, const struct command *commands,
                            uint32_t count)
{
    struct redis_client *client = exec->client;
    uint64_t size = (uint64_t)client->multi.count * STEP_REPLY_USUAL;
    if (front_readable(client->front->carrier) == STATUS_OK)
        size += measure_reads(client);
    for (uint32_t i = 1; i < count && size < WHOLE_RESPONSE_MAX; i++)
        size += redis_expected_size(exec, &commands[i]);
    if (size > min_u64(call_piece_size(client->call), OUTPUT_PIECE))
        size = max_u64(size, FRONT_OUTPUT_HIGH);
    exec->postponed = !call_reserve(client->call, size);
    return !exec->postponed;
}

void redis_exec(struct redis_request *request, struct resp *out)
{
    struct redis_client *client = request->client;
    struct redis_multi *multi = &client->multi;
    struct arena *arena = &client->front->arena;
    (void)out;
    if (!multi->open)
        redis_fail(request, "ERR EXEC without MULTI");
    if (multi->aborted)
        redis_fail(request, "EXECABORT Transaction discarded because of previous errors.");
    if (front_leaderless(client->front->carrier))
        (void)redis_succeeded(request, STATUS_NO_LEADER, false);
    /* Permissions are checked against the local state. */
    if (request->error != NULL || (access_who(client->call) != NULL && !redis_fresh(request)))
        return;
    struct request **requests = arena_alloc(arena, (multi->count + 1) * sizeof(struct request *));
    struct command *commands = arena_alloc(arena, (multi->count + 1) * sizeof *commands);
    uint32_t count = plan_steps(request, requests, commands);
    if (request->error != NULL || (count == 1 && !redis_fresh(request)) ||
        !reserve_replies(request, commands, count))
        return;
    if (count == 1) {
        run_steps(request);
        return;
    }
    if (call_is_late(client->call, PAUSE_PATIENCE_MS)) {
        (void)redis_allowed(request, REFUSAL_LATE);
        return;
    }
    for (uint32_t i = 1; i < count; i++)
        container_of(requests[i], struct redis_request, request)->unsure = true;
    requests[0] = redis_begin(request, on_result);
    requests[0]->who = NULL; /* the TICK is this member's own */
    multi->in_flight = count;
    replica_submit_together(client->front->carrier->replica, requests, commands, count);
}
