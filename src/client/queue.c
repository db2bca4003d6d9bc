/*
 * Queues and topics (doc/services/streams.md).
 *
 * Invariant: the user has a job only while its visibility timeout (`hold`) is certainly running.
 * The timeout starts somewhere between request and response, so it is counted from the request. A
 * job that arrives after a long wait is extended before the user gets it. Take is retried like a
 * read, because a job whose response was lost is delivered again.
 *
 * The member ends a limited wait. Cancelling the Take instead would abandon a job that is on its
 * way, and that delivery would count towards the group's limit.
 */
#include "client/task.h"

#include <stdio.h>
#include <synod_stream.pb-c.h>
#include <sys/random.h>
#include <unistd.h>

#define STREAM "/synod.v1.Stream/"
#define WAIT_MS 10000 /* of one Take */
#define ID_SIZE 48
#define TAKEN_OVER "lost: the job was delivered to another worker"

static bool on_refusal(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_UNIMPLEMENTED)
        task_end(task, SYNOD_REFUSED, status->code,
                 "this cluster does not support queues or topics; they require Synod");
    return task->over;
}

static struct synod_entry *entries_from_wire(struct reply *reply, Synod__V1__Entry *const *from,
                                             size_t count)
{
    struct synod_entry *entries = pool_array(&reply->pool, count, sizeof *entries);
    for (size_t i = 0; entries != NULL && i < count; i++) {
        size_t size = from[i]->n_fields;
        struct synod_field *fields = pool_array(&reply->pool, size, sizeof *fields);
        if (fields == NULL)
            return NULL;
        for (size_t f = 0; f < size; f++)
            fields[f] = (struct synod_field){from_wire(from[i]->fields[f]->name),
                                             from_wire(from[i]->fields[f]->value)};
        entries[i] = (struct synod_entry){from[i]->id, size == 1 ? fields[0].value : synod_text(""),
                                          fields, size, 0};
    }
    reply->view.entries = entries;
    reply->view.count = count;
    return entries;
}

/* --- Publishing ------------------------------------------------------------------------------ */

struct synod_task *synod_make_queue(struct synod *client, struct synod_bytes name)
{
    static const struct task_method method = {STREAM "Configure",
                                              &synod__v1__configure_response__descriptor,
                                              SYNOD_CALL_REPEATABLE, .refused = on_refusal};
    Synod__V1__ConfigureRequest request = SYNOD__V1__CONFIGURE_REQUEST__INIT;
    Synod__V1__Settings settings = SYNOD__V1__SETTINGS__INIT;
    settings.queue = true;
    request.stream = to_wire(name);
    request.settings = &settings;
    request.partial = true;
    return task_once(client, &method, &request.base);
}

static void handle_id(struct synod_task *task, struct reply *reply)
{
    const Synod__V1__PublishResponse *response = reply->response;
    reply->view.bytes = synod_text(response->n_ids == 1 ? response->ids[0] : "");
    task_conclude(task, reply);
}

struct synod_task *synod_publish(struct synod *client, struct synod_bytes name,
                                 struct synod_bytes body,
                                 const struct synod_publish_options *options)
{
    static const struct task_method method = {
        STREAM "Publish", &synod__v1__publish_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_id, .refused = on_refusal};
    Synod__V1__PublishRequest request = SYNOD__V1__PUBLISH_REQUEST__INIT;
    Synod__V1__Entry entry = SYNOD__V1__ENTRY__INIT;
    Synod__V1__Field field = SYNOD__V1__FIELD__INIT;
    uint8_t drawn[16];
    ProtobufCBinaryData repeat_id = {sizeof drawn, drawn};
    if (options != NULL && options->repeat_id.size > 0)
        repeat_id = to_wire(options->repeat_id);
    else if (getentropy(drawn, sizeof drawn) != 0)
        return task_invalid(client, "no random source is available: set a repeat ID explicitly");
    field.name = to_wire(synod_text("data"));
    field.value = to_wire(body);
    entry.fields = (Synod__V1__Field *[]){&field};
    request.stream = to_wire(name);
    request.entries = (Synod__V1__Entry *[]){&entry};
    request.repeat_ids = &repeat_id;
    entry.n_fields = request.n_entries = request.n_repeat_ids = 1;
    request.delay_ms = options != NULL ? options->delay_ms : 0;
    return task_once(client, &method, &request.base);
}

/* --- Jobs ------------------------------------------------------------------------------------ */

struct job {
    struct synod_task task;
    Synod__V1__TakeRequest request;
    ProtobufCBinaryData stream;
    const Synod__V1__Delivery *delivery; /* in the task's one reply */
    uint64_t until_ms;                   /* when the wait ends; 0: no wait; GRPC_NEVER: no limit */
};

static void ask_settle(struct synod_task *task, const struct task_method *method,
                       const struct job *job, Synod__V1__Outcome outcome, int64_t ms,
                       Etcdserverpb__TxnRequest *txn)
{
    Synod__V1__SettleRequest request = SYNOD__V1__SETTLE_REQUEST__INIT;
    Synod__V1__Settlement item = SYNOD__V1__SETTLEMENT__INIT;
    item.id = job->delivery->entry->id;
    item.token = job->delivery->token;
    item.outcome = outcome;
    item.ms = ms;
    request.stream = job->stream;
    request.group = job->request.group;
    request.items = (Synod__V1__Settlement *[]){&item};
    request.n_items = 1;
    request.txn = txn;
    task_ask(task, method, &request.base);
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
    return task->over;
}

static struct synod_task *settle(struct job *job, Synod__V1__Outcome outcome,
                                 struct synod_settle_options options)
{
    static const struct task_method method = {
        STREAM "Settle", &synod__v1__settle_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_settled, .refused = on_settle_refusal};
    struct synod *client = job->task.client;
    struct txn_task *txn = task_new(client, sizeof *txn);
    Etcdserverpb__TxnRequest request;
    if (txn == NULL)
        return NULL;
    if (options.transaction != NULL) {
        request = txn_to_wire(&txn->task.pool, options.transaction);
        txn->then_count = request.n_success;
        txn->otherwise_count = request.n_failure;
    }
    /* The work is done, so keep trying to report it while the visibility timeout may last. */
    txn->task.deadline_ms =
        grpc_client_clock(&client->grpc) + (uint64_t)job->delivery->hold_ms + client->timeout_ms;
    txn->task.patient = true;
    ask_settle(&txn->task, &method, job, outcome, options.retry_ms,
               options.transaction != NULL ? &request : NULL);
    return task_start(&txn->task);
}

static struct synod_task *give_back(struct synod_task *task)
{
    return settle((struct job *)task, SYNOD__V1__OUTCOME__RETRY, (struct synod_settle_options){0});
}

struct synod_task *synod_settle(struct synod_task *job, enum synod_outcome outcome,
                                const struct synod_settle_options *options)
{
    static const Synod__V1__Outcome outcomes[] = {
        SYNOD__V1__OUTCOME__DONE, SYNOD__V1__OUTCOME__RETRY, SYNOD__V1__OUTCOME__DEAD};
    struct synod_settle_options chosen =
        options != NULL ? *options : (struct synod_settle_options){0};
    if (job == NULL)
        return NULL;
    struct synod *client = job->client;
    client_enter(client);
    const char *problem = chosen.transaction != NULL ? txn_problem(chosen.transaction) : NULL;
    if (job->give_back != give_back || job->taken == NULL || outcome > SYNOD_JOB_DEAD)
        problem = "settling requires a job that you received and a SYNOD_JOB_ outcome";
    struct synod_task *task = problem != NULL
                                  ? task_invalid(client, problem)
                                  : settle((struct job *)job, outcomes[outcome], chosen);
    if (task != NULL && !task->over)
        job->give_back = NULL;
    synod_end(job);
    client_leave(client);
    return task;
}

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
    static const struct task_method waits = {STREAM "Take", &synod__v1__take_response__descriptor,
                                             SYNOD_CALL_READS | SYNOD_CALL_WAITS,
                                             .handle = handle_job, .refused = on_refusal};
    static const struct task_method looks = {STREAM "Take", &synod__v1__take_response__descriptor,
                                             SYNOD_CALL_READS, .handle = handle_job,
                                             .refused = on_refusal};
    task_keep(&job->task, NULL);
    job->request.wait_ms = wait_left_ms(job);
    job->task.give_back = NULL;
    job->task.attempt_ms = WAIT_MS + job->task.client->timeout_ms;
    task_ask(&job->task, job->request.wait_ms > 0 ? &waits : &looks, &job->request.base);
}

/* The last request has restarted the visibility timeout. Schedules the next extension. */
static void held(struct job *job)
{
    static const struct task_method method = {STREAM "Settle",
                                              &synod__v1__settle_response__descriptor,
                                              SYNOD_CALL_READS, .handle = handle_extended};
    struct synod_task *task = &job->task;
    uint64_t hold =
        (uint64_t)(job->delivery->hold_ms != 0 ? job->delivery->hold_ms : TASK_HOLD_MS_MAX);
    if (task->kept != NULL && task_now(task) <= task->sent_ms + hold / 2)
        task_reply(task, task->kept);
    if (task->kept == NULL) {
        task->alarm_ms = task->held_until_ms = task->sent_ms + hold - hold / 10;
        task->deadline_ms = GRPC_NEVER;
    }
    task->patient = true;
    task->retry_ms = task->sent_ms + hold / 4;
    task->attempt_ms = hold / 3 + 1;
    ask_settle(task, &method, job, SYNOD__V1__OUTCOME__EXTEND, job->delivery->hold_ms, NULL);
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

static void handle_job(struct synod_task *task, struct reply *reply)
{
    struct job *job = (struct job *)task;
    const Synod__V1__TakeResponse *response = reply->response;
    const Synod__V1__Delivery *one = response->n_deliveries > 0 ? response->deliveries[0] : NULL;
    if (one == NULL && wait_left_ms(job) > 0) {
        take(job);
    } else if (one == NULL) {
        task_end(task, SYNOD_BUSY, 0, "no job is available");
    } else if (one->entry == NULL || one->hold_ms < 0 || one->hold_ms > TASK_HOLD_MS_MAX) {
        task_malformed(task);
    } else {
        struct synod_entry *entry = entries_from_wire(reply, &one->entry, 1);
        if (entry != NULL)
            entry->deliveries = one->count;
        reply->view.token = one->token;
        job->delivery = one;
        if (job->until_ms != 0) /* leaves time to extend it */
            job->until_ms = max_u64(job->until_ms, task_now(task));
        task->give_back = give_back;
        task_keep(task, reply);
        held(job);
    }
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
    else if (task->held_until_ms != 0 && task_now(task) >= task->held_until_ms)
        task_end(task, SYNOD_LOST, 0, "lost: the visibility timeout could not be extended in time");
}

struct synod_task *synod_take_within(struct synod *client, struct synod_bytes name, int64_t wait_ms,
                                     const struct synod_take_options *options)
{
    struct synod_take_options chosen = options != NULL ? *options : (struct synod_take_options){0};
    struct job *job = task_new(client, sizeof *job);
    char host[256] = "";
    if (job == NULL)
        return NULL;
    /* Tokens distinguish the workers of one host. Per-worker names would pile up on the server. */
    (void)gethostname(host, sizeof host - 1);
    struct pool *pool = &job->task.pool;
    synod__v1__take_request__init(&job->request);
    job->stream = pool_join(pool, name, "");
    job->request.streams = &job->stream;
    job->request.n_streams = 1;
    job->request.group =
        pool_join(pool, synod_text(chosen.group != NULL ? chosen.group : "workers"), "");
    job->request.consumer =
        pool_join(pool, synod_text(chosen.consumer != NULL ? chosen.consumer : host), "");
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

/* --- Topics ---------------------------------------------------------------------------------- */

struct follower {
    struct synod_task task;
    ProtobufCBinaryData stream;
    char cursor[ID_SIZE]; /* where to resume, at any member; from the last response */
};

static void handle_entries(struct synod_task *task, struct reply *reply)
{
    struct follower *follower = (struct follower *)task;
    const Synod__V1__ReadResponse *response = reply->response;
    snprintf(follower->cursor, sizeof follower->cursor, "%s", response->upto);
    (void)entries_from_wire(reply, response->entries, response->n_entries);
    reply->view.bytes = synod_text(response->upto);
    reply->view.gap = response->lost;
    task->deadline_ms = GRPC_NEVER;
    task->expired = 0;
    task_reply(task, reply);
}

static void follow(struct synod_task *task)
{
    static const struct task_method method = {STREAM "Read",
                                              &synod__v1__read_response__descriptor,
                                              SYNOD_CALL_READS | SYNOD_CALL_STREAMS,
                                              handle_entries,
                                              follow,
                                              on_refusal};
    struct follower *follower = (struct follower *)task;
    Synod__V1__ReadRequest request = SYNOD__V1__READ_REQUEST__INIT;
    request.stream = follower->stream;
    request.after = follower->cursor;
    request.follow = true;
    task_ask(task, &method, &request.base);
}

struct synod_task *synod_follow(struct synod *client, struct synod_bytes name, const char *after)
{
    if (after != NULL && strlen(after) >= ID_SIZE)
        return task_invalid(client,
                            "invalid entry ID; expected two numbers, such as 1700000000000-0");
    struct follower *follower = task_new(client, sizeof *follower);
    if (follower == NULL)
        return NULL;
    follower->stream = pool_join(&follower->task.pool, name, "");
    snprintf(follower->cursor, sizeof follower->cursor, "%s", after != NULL ? after : "$");
    follow(&follower->task);
    return task_start(&follower->task);
}
