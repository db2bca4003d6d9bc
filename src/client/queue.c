/*
 * Taking and settling jobs (doc/services/streams.md).
 *
 * Invariant: the user has a job only while its visibility timeout (`hold`) is certainly running.
 * The timeout starts somewhere between request and response, so it is counted from the request. A
 * job that arrives after a long wait is extended before the user gets it. Take is retried like a
 * read, because a job whose response was lost is delivered again.
 *
 * A Take is not cancelled while its member answers, because that would abandon a job that is on its
 * way, and the delivery would count towards the group's limit. The member ends the wait instead: at
 * its limit, or when EndTake asks for that. A job that the user has not seen is then released.
 */
#include "client/stream.h"

#include <stdio.h>

#define WAIT_MS 10000  /* of one Take */
#define ERROR_MAX 1024 /* bytes that a member keeps of an error text */
#define TAKEN_OVER "lost: the job was removed, released or delivered to another worker"

/* What names one delivery of a job. */
struct receipt {
    ProtobufCBinaryData stream;
    ProtobufCBinaryData group;
    char *id;
    int64_t token;
};

struct job {
    struct synod_task task;
    Synod__V1__TakeRequest request;
    struct receipt receipt; /* its ID is in the task's one reply */
    int64_t hold_ms;
    uint64_t until_ms;          /* when the wait ends; 0: no wait; GRPC_NEVER: no limit */
    uint64_t extended_until_ms; /* it cannot expire before */
    uint64_t limit_ms;          /* when its run time is over; GRPC_NEVER: no limit */
    int64_t run_ms;
    int64_t retry_ms;         /* after that */
    bool overran;             /* it has failed for that reason */
    bool leaving;             /* the user has ended the wait */
    struct synod_task *child; /* then: EndTake, or the release of a job that has still come */
};

/* --- Settling -------------------------------------------------------------------------------- */

/* Completes the item and the request from the receipt, and sends them. */
static void ask_settle(struct synod_task *task, const struct task_method *method,
                       const struct receipt *receipt, Synod__V1__Settlement item,
                       Synod__V1__SettleRequest request)
{
    item.id = receipt->id;
    item.token = receipt->token;
    request.stream = receipt->stream;
    request.group = receipt->group;
    request.items = (Synod__V1__Settlement *[]){&item};
    request.n_items = 1;
    task_ask(task, method, &request.base);
}

static void ask_outcome(struct synod_task *task, const struct task_method *method,
                        const struct receipt *receipt, Synod__V1__Outcome outcome, int64_t ms)
{
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    item.outcome = outcome;
    item.ms = ms;
    ask_settle(task, method, receipt, item,
               (Synod__V1__SettleRequest)SYNOD__V1__SETTLE_REQUEST__INIT);
}

static bool is_settled(const Synod__V1__SettleResponse *response)
{
    return response->n_settled == 1 && response->settled[0];
}

/* An earlier attempt of this task may have settled the job. */
static void not_settled(struct synod_task *task)
{
    task->in_doubt &= task->tries > 0;
    task_end(task, SYNOD_LOST, GRPC_ABORTED,
             task->in_doubt ? "the job was already settled, or was delivered to another worker"
                            : TAKEN_OVER);
}

static void handle_settled(struct synod_task *task, struct reply *reply)
{
    const Synod__V1__SettleResponse *response = reply->response;
    const struct txn_task *txn = (struct txn_task *)task;
    if (response->txn != NULL)
        txn_from_wire(&reply->pool, response->txn, &reply->view);
    if (!is_settled(response))
        not_settled(task);
    else if (txn->then_count + txn->otherwise_count > 0 && !txn_answers(response->txn, txn))
        task_malformed(task);
    else
        task_conclude(task, reply);
}

static bool on_settle_refusal(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_ABORTED)
        not_settled(task);
    return stream_refused(task, status);
}

/* The beginning of an error text, in whole UTF-8 characters. */
static char *shorten(struct pool *pool, const char *error)
{
    struct synod_bytes text = synod_text(error);
    if (text.size > ERROR_MAX) {
        text.size = ERROR_MAX;
        while (text.size > ERROR_MAX - 3 && (text.data[text.size] & 0xc0) == 0x80)
            text.size--;
    }
    return (char *)pool_join(pool, text, "").data;
}

static void add_next_jobs(struct pool *pool, const struct synod_settlement *how,
                          Synod__V1__SettleRequest *request)
{
    Synod__V1__PublishRequest *next = pool_array(pool, how->next_count, sizeof *next);
    request->next = pool_array(pool, how->next_count, sizeof(void *));
    for (size_t i = 0; i < how->next_count && !pool->failed; i++) {
        next[i] = batch_to_wire(pool, &how->next[i]);
        request->next[request->n_next++] = &next[i];
    }
}

static struct synod_task *settle(const struct job *job, struct synod_settlement how)
{
    static const Synod__V1__Outcome outcomes[] = {
        SYNOD__V1__OUTCOME__DONE, SYNOD__V1__OUTCOME__RETRY, SYNOD__V1__OUTCOME__DEAD,
        SYNOD__V1__OUTCOME__RELEASE};
    static const struct task_method plain = {
        STREAM_SERVICE "Settle", &synod__v1__settle_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_settled, .refused = on_settle_refusal};
    static const struct task_method publishing = {
        STREAM_SERVICE "SettleAndPublish", &synod__v1__settle_response__descriptor,
        SYNOD_CALL_REPEATABLE, .handle = handle_settled, .refused = on_settle_refusal};
    struct synod *client = job->task.client;
    struct txn_task *settling = task_new(client, sizeof *settling);
    Synod__V1__SettleRequest request = SYNOD__V1__SETTLE_REQUEST__INIT;
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    Etcdserverpb__TxnRequest txn;
    if (settling == NULL)
        return NULL;
    struct synod_task *task = &settling->task;
    struct pool *pool = &task->pool;
    item.outcome = outcomes[how.outcome];
    item.ms = how.retry_ms;
    if (how.outcome == SYNOD_JOB_RETRY || how.outcome == SYNOD_JOB_DEAD)
        item.error = shorten(pool, how.error);
    if (how.transaction != NULL) {
        txn = txn_to_wire(pool, how.transaction);
        request.txn = &txn;
        settling->then_count = txn.n_success;
        settling->otherwise_count = txn.n_failure;
    }
    add_next_jobs(pool, &how, &request);
    /* The work is done, so keep trying to report it while the visibility timeout may last. */
    task->deadline_ms =
        grpc_client_clock(&client->grpc) + (uint64_t)job->hold_ms + client->timeout_ms;
    task->patient = true;
    ask_settle(task, how.next_count > 0 ? &publishing : &plain, &job->receipt, item, request);
    return task_start(task);
}

static struct synod_task *give_back(struct synod_task *task)
{
    const struct job *job = (struct job *)task;
    if (job->overran)
        return task_once(task->client, NULL, NULL);
    return settle(job, (struct synod_settlement){
                           .outcome = task->taken != NULL ? SYNOD_JOB_RETRY : SYNOD_JOB_UNSTARTED,
                           .error = task->over ? task->message
                                               : "the worker gave the job up without settling it"});
}

static bool is_received_job(const struct synod_task *task)
{
    return task->give_back == give_back && task->taken != NULL;
}

static const char *settlement_problem(const struct synod_settlement *how)
{
    const char *problem = how->transaction != NULL ? txn_problem(how->transaction) : NULL;
    for (size_t i = 0; i < how->next_count && problem == NULL; i++)
        problem = batch_problem(how->next != NULL ? &how->next[i] : NULL);
    return problem;
}

struct synod_task *synod_settle_with(struct synod_task *job,
                                     const struct synod_settlement *settlement)
{
    struct synod_settlement how = settlement != NULL ? *settlement : (struct synod_settlement){0};
    if (job == NULL)
        return NULL;
    struct synod *client = job->client;
    struct synod_task *task;
    client_enter(client);
    const char *problem = settlement_problem(&how);
    if (!is_received_job(job) || how.outcome > SYNOD_JOB_UNSTARTED)
        task = task_invalid(client,
                            "settling requires a job that you received and a SYNOD_JOB_ outcome");
    else if (problem != NULL)
        task = task_invalid(client, problem);
    else if (((struct job *)job)->overran)
        task = task_failed(client, SYNOD_LOST, job->message);
    else
        task = settle((struct job *)job, how);
    if (task != NULL && !task->over)
        job->give_back = NULL;
    synod_end(job);
    client_leave(client);
    return task;
}

struct synod_task *synod_settle(struct synod_task *job, enum synod_outcome outcome,
                                const struct synod_settle_options *options)
{
    struct synod_settlement how = {.outcome = outcome};
    if (options != NULL) {
        how.retry_ms = options->retry_ms;
        how.transaction = options->transaction;
    }
    return synod_settle_with(job, &how);
}

/* --- Limiting the run time ------------------------------------------------------------------- */

static void update_hold(struct job *job)
{
    job->task.alarm_ms = job->task.held_until_ms = min_u64(job->extended_until_ms, job->limit_ms);
}

void synod_limit_job(struct synod_task *job, int64_t run_ms, int64_t retry_ms)
{
    if (job == NULL)
        return;
    client_enter(job->client);
    if (is_received_job(job) && !job->over) {
        struct job *limited = (struct job *)job;
        limited->run_ms = run_ms;
        limited->retry_ms = retry_ms > limited->hold_ms / 10 ? retry_ms : limited->hold_ms / 10;
        limited->limit_ms = run_ms > 0 && run_ms <= TASK_HOLD_MS_MAX
                                ? grpc_client_clock(&job->client->grpc) + (uint64_t)run_ms
                                : GRPC_NEVER;
        update_hold(limited);
        task_schedule(job);
    }
    client_leave(job->client);
}

static void overrun(struct job *job)
{
    char why[80];
    snprintf(why, sizeof why, "the job ran longer than its limit of %" PRId64 " ms", job->run_ms);
    task_orphan(
        settle(job, (struct synod_settlement){SYNOD_JOB_RETRY, job->retry_ms, .error = why}));
    job->overran = true;
    task_end(&job->task, SYNOD_LOST, 0, why);
}

/* --- Ending a wait --------------------------------------------------------------------------- */

static void await_release(struct synod_task *task)
{
    const struct synod_reply *reply = task_take(((struct job *)task)->child);
    if (reply != NULL && reply->status == SYNOD_OK)
        task_succeed(task);
    else if (reply != NULL)
        task_end(task, reply->status, reply->grpc_code, reply->message);
}

/* Gives up on the answer if the Take has failed, or its member cannot end it or does not answer. */
static void await_answer(struct synod_task *task)
{
    struct synod_task *ending = ((struct job *)task)->child;
    if (task->state == REQUEST_UNSENT || task_now(task) >= task->alarm_ms ||
        (ending != NULL && ending->over && ending->end.status != SYNOD_DONE))
        task_succeed(task);
}

static void release_unseen(struct job *job)
{
    task_free(job->child);
    job->child = task_adopt(&job->task, give_back(&job->task));
    job->task.step = await_release;
}

static bool end_wait(struct synod_task *task)
{
    static const struct task_method method = {STREAM_SERVICE "EndTake",
                                              &synod__v1__configure_response__descriptor,
                                              .flags = SYNOD_CALL_READS};
    struct job *job = (struct job *)task;
    if (task->state != REQUEST_SENT && task->state != REQUEST_ENDED)
        return false;
    job->leaving = true;
    task->step = await_answer;
    task->alarm_ms = grpc_client_clock(&task->client->grpc) + task->client->timeout_ms;
    if (task->state == REQUEST_SENT && job->request.wait_ms > 0)
        job->child = task_adopt(task, task_once(task->client, &method, &job->request.base));
    return true;
}

/* --- Taking ---------------------------------------------------------------------------------- */

static void handle_job(struct synod_task *task, struct reply *reply);
static void handle_extended(struct synod_task *task, struct reply *reply);

/* TakeRequest.wait_ms, if it is sent now. */
static int64_t wait_left_ms(const struct job *job)
{
    uint64_t now = task_now(&job->task);
    return now < job->until_ms ? (int64_t)min_u64(job->until_ms - now, WAIT_MS) : -1;
}

static void take(struct job *job)
{
    static const struct task_method waits = {
        STREAM_SERVICE "Take", &synod__v1__take_response__descriptor,
        SYNOD_CALL_READS | SYNOD_CALL_WAITS, .handle = handle_job, .refused = stream_refused};
    static const struct task_method looks = {
        STREAM_SERVICE "Take", &synod__v1__take_response__descriptor, SYNOD_CALL_READS,
        .handle = handle_job, .refused = stream_refused};
    task_keep(&job->task, NULL);
    job->task.linger = end_wait;
    job->request.wait_ms = wait_left_ms(job);
    job->task.give_back = NULL;
    job->task.attempt_ms = WAIT_MS + job->task.client->timeout_ms;
    task_ask(&job->task, job->request.wait_ms > 0 ? &waits : &looks, &job->request.base);
}

/* The last request has restarted the visibility timeout. Schedules the next extension. */
static void held(struct job *job)
{
    static const struct task_method method = {STREAM_SERVICE "Settle",
                                              &synod__v1__settle_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_extended};
    struct synod_task *task = &job->task;
    uint64_t hold = (uint64_t)(job->hold_ms != 0 ? job->hold_ms : TASK_HOLD_MS_MAX);
    if (task->kept != NULL && task_now(task) <= task->sent_ms + hold / 2)
        task_reply(task, task->kept);
    if (task->kept == NULL) {
        job->extended_until_ms = task->sent_ms + hold - hold / 10;
        update_hold(job);
        task->deadline_ms = GRPC_NEVER;
    }
    task->patient = true;
    task->retry_ms = task->sent_ms + hold / 4;
    task->attempt_ms = hold / 3 + 1;
    ask_outcome(task, &method, &job->receipt, SYNOD__V1__OUTCOME__EXTEND, job->hold_ms);
}

static void handle_extended(struct synod_task *task, struct reply *reply)
{
    if (is_settled(reply->response))
        held((struct job *)task);
    else if (task->kept != NULL)
        take((struct job *)task);
    else
        task_end(task, SYNOD_LOST, GRPC_ABORTED, TAKEN_OVER);
}

static void receive_job(struct job *job, struct reply *reply, const Synod__V1__Delivery *delivery)
{
    struct synod_task *task = &job->task;
    job->receipt.id = delivery->entry->id;
    job->receipt.token = delivery->token;
    job->hold_ms = delivery->hold_ms;
    task->linger = NULL;
    if (job->leaving) {
        release_unseen(job);
        return;
    }
    struct synod_entry *entry = entries_from_wire(reply, &delivery->entry, 1);
    if (entry != NULL)
        entry->deliveries = delivery->count;
    reply->view.token = delivery->token;
    if (job->until_ms != 0) /* leaves time to extend it */
        job->until_ms = max_u64(job->until_ms, task_now(task));
    task->give_back = give_back;
    task_keep(task, reply);
    held(job);
}

static void handle_job(struct synod_task *task, struct reply *reply)
{
    struct job *job = (struct job *)task;
    const Synod__V1__TakeResponse *response = reply->response;
    const Synod__V1__Delivery *one = response->n_deliveries > 0 ? response->deliveries[0] : NULL;
    if (one == NULL && job->leaving)
        task_succeed(task);
    else if (one == NULL && wait_left_ms(job) > 0)
        take(job);
    else if (one == NULL)
        task_end(task, SYNOD_BUSY, 0, "no job is available");
    else if (one->entry == NULL || one->hold_ms < 0 || one->hold_ms > TASK_HOLD_MS_MAX)
        task_malformed(task);
    else
        receive_job(job, reply, one);
}

/* After a limited wait, a request that is under way has the client's timeout to be answered. */
static void limit_wait(struct job *job)
{
    struct synod_task *task = &job->task;
    const struct grpc_connection *connection = &task->cluster->connection;
    bool unsent = task->state == REQUEST_UNSENT && task->give_back == NULL;
    bool over = task_now(task) >= job->until_ms;
    task->alarm_ms = over ? grpc_deadline(job->until_ms, task->client->timeout_ms) : job->until_ms;
    if (task_now(task) >= task->alarm_ms ||
        (over && unsent &&
         (task->tries > 0 || connection->failures > 0 || task->cluster->failover.leaderless)))
        task_end(task, SYNOD_UNAVAILABLE, GRPC_UNAVAILABLE,
                 connection->failures > 0 ? connection->error : "no member answered in time");
    else if (unsent && job->request.wait_ms != wait_left_ms(job))
        take(job);
}

static void job_step(struct synod_task *task)
{
    struct job *job = (struct job *)task;
    if (task->held_until_ms == 0 && job->until_ms != 0 && job->until_ms != GRPC_NEVER)
        limit_wait(job);
    else if (task_now(task) >= job->limit_ms)
        overrun(job);
    else if (task->held_until_ms != 0 && task_now(task) >= task->held_until_ms)
        task_end(task, SYNOD_LOST, 0, "lost: the visibility timeout could not be extended in time");
}

struct synod_task *synod_take_within(struct synod *client, struct synod_bytes name, int64_t wait_ms,
                                     const struct synod_take_options *options)
{
    struct synod_take_options chosen = options != NULL ? *options : (struct synod_take_options){0};
    struct job *job = task_new(client, sizeof *job);
    if (job == NULL)
        return NULL;
    struct pool *pool = &job->task.pool;
    synod__v1__take_request__init(&job->request);
    job->receipt.stream = pool_join(pool, name, "");
    job->request.streams = &job->receipt.stream;
    job->request.n_streams = 1;
    job->request.group = job->receipt.group =
        pool_join(pool, synod_text(chosen.group != NULL ? chosen.group : STREAM_GROUP), "");
    job->request.consumer = pool_join(
        pool, synod_text(chosen.consumer != NULL ? chosen.consumer : client_process_name().text),
        "");
    job->limit_ms = GRPC_NEVER;
    if (!chosen.no_wait && wait_ms != 0) {
        uint64_t now = grpc_client_clock(&client->grpc);
        bool endless = wait_ms < 0 || wait_ms > TASK_HOLD_MS_MAX;
        job->until_ms = endless ? GRPC_NEVER : grpc_deadline(now, (uint64_t)wait_ms);
        job->task.patient = true;
        (void)client_persist(&job->task);
    }
    job->task.step = job_step;
    take(job);
    return task_start(&job->task);
}

struct synod_task *synod_take(struct synod *client, struct synod_bytes name,
                              const struct synod_take_options *options)
{
    return synod_take_within(client, name, SYNOD_FOREVER, options);
}
