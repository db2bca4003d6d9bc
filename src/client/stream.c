/* Describing, trimming and deleting queues and topics, and what all their tasks share. */
#include "client/stream.h"

#define NO_NAME "a queue or a topic requires a name"
#define NO_KIND "the kind must be SYNOD_ANY_STREAM, SYNOD_QUEUE or SYNOD_TOPIC"

bool stream_refused(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_UNIMPLEMENTED)
        task_end(task, SYNOD_REFUSED, status->code,
                 "this cluster does not support queues or topics; they require Synod");
    return task->over;
}

struct synod_entry *entries_from_wire(struct reply *reply, Synod__V1__Entry *const *from,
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

/* --- Describing ------------------------------------------------------------------------------ */

struct describer {
    struct synod_task task;
    Synod__V1__DescribeRequest request;
    ProtobufCBinaryData group;
};

/* A group that does not exist yet will begin with the first entry. */
static struct synod_stream stream_from_wire(const Synod__V1__StreamInfo *info,
                                            ProtobufCBinaryData group)
{
    struct synod_stream stream = {.name = from_wire(info->name),
                                  .last_id = info->last_id,
                                  .queue = info->settings != NULL && info->settings->queue,
                                  .length = info->length,
                                  .size = info->bytes,
                                  .delayed = info->delayed,
                                  .waiting = info->length};
    for (size_t i = 0; i < info->n_groups; i++) {
        const Synod__V1__GroupInfo *one = info->groups[i];
        if (bytes_equal(bytes_of(one->name.data, one->name.len), bytes_of(group.data, group.len))) {
            stream.waiting = one->waiting;
            stream.held = one->held;
            stream.dead = one->dead;
        }
    }
    return stream;
}

static void handle_streams(struct synod_task *task, struct reply *reply)
{
    const Synod__V1__DescribeResponse *response = reply->response;
    struct synod_stream *streams = pool_array(&reply->pool, response->n_streams, sizeof *streams);
    for (size_t i = 0; streams != NULL && i < response->n_streams; i++)
        streams[reply->view.count++] =
            stream_from_wire(response->streams[i], ((struct describer *)task)->group);
    reply->streams = streams;
    reply->view.total = (int64_t)response->room;
    task_conclude(task, reply);
}

static void handle_space(struct synod_task *task, struct reply *reply)
{
    reply->view.total = (int64_t)((const Synod__V1__DescribeResponse *)reply->response)->room;
    task_conclude(task, reply);
}

static bool on_space_refusal(struct synod_task *task, const struct grpc_status *status)
{
    (void)status;
    task_succeed(task);
    return true;
}

/* The stream is missing. A list succeeds even so, and tells the free space. */
static void ask_space(struct describer *describer)
{
    static const struct task_method method = {
        STREAM_SERVICE "Describe", &synod__v1__describe_response__descriptor, SYNOD_CALL_READS,
        .handle = handle_space, .refused = on_space_refusal};
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.prefix = describer->request.stream;
    request.limit = 1;
    task_ask(&describer->task, &method, &request.base);
}

/* A missing group and a missing stream have the same code. */
static bool on_describe_refusal(struct synod_task *task, const struct grpc_status *status)
{
    Synod__V1__DescribeRequest *request = &((struct describer *)task)->request;
    if (status->code != GRPC_NOT_FOUND)
        return stream_refused(task, status);
    if (request->group.len == 0) {
        ask_space((struct describer *)task);
        return true;
    }
    request->group.len = 0;
    task_ask(task, task->method, &request->base);
    return true;
}

struct synod_task *synod_describe(struct synod *client, struct synod_bytes name,
                                  const struct synod_describe_options *options)
{
    static const struct task_method method = {
        STREAM_SERVICE "Describe", &synod__v1__describe_response__descriptor, SYNOD_CALL_READS,
        .handle = handle_streams, .refused = on_describe_refusal};
    struct synod_describe_options chosen =
        options != NULL ? *options : (struct synod_describe_options){0};
    if (name.size == 0 && !chosen.prefix)
        return task_invalid(client, NO_NAME);
    struct describer *describer = task_new(client, sizeof *describer);
    if (describer == NULL)
        return NULL;
    struct pool *pool = &describer->task.pool;
    Synod__V1__DescribeRequest *request = &describer->request;
    synod__v1__describe_request__init(request);
    if (chosen.prefix) {
        request->prefix = pool_join(pool, name, "");
        request->after = pool_join(pool, chosen.after, "");
    } else {
        request->stream = pool_join(pool, name, "");
    }
    request->group = describer->group =
        pool_join(pool, synod_text(chosen.group != NULL ? chosen.group : STREAM_GROUP), "");
    task_ask(&describer->task, &method, &request->base);
    return task_start(&describer->task);
}

const struct synod_stream *synod_stream_at(const struct synod_reply *reply, size_t index)
{
    if (reply == NULL || reply->status != SYNOD_OK || index >= reply->count)
        return NULL;
    const struct synod_stream *streams = ((const struct reply *)reply)->streams;
    return streams != NULL ? &streams[index] : NULL;
}

/* --- Trimming -------------------------------------------------------------------------------- */

/* A purge removes the delayed entries first, because they may become due, and then reads the last
 * ID. Each step has the client's timeout, and removes at most 1,000 entries. */
struct trimmer {
    struct synod_task task;
    Synod__V1__PurgeRequest request;
    uint64_t total;
};

static void ask_purge(struct trimmer *trimmer);

static bool on_missing_stream(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_NOT_FOUND)
        task_succeed(task);
    return stream_refused(task, status);
}

static void handle_last_id(struct synod_task *task, struct reply *reply)
{
    struct trimmer *trimmer = (struct trimmer *)task;
    const Synod__V1__DescribeResponse *response = reply->response;
    if (response->n_streams != 1) {
        task_malformed(task);
        return;
    }
    const Synod__V1__StreamInfo *stream = response->streams[0];
    trimmer->request.delayed = !trimmer->request.delayed && stream->delayed > 0;
    if (!trimmer->request.delayed)
        trimmer->request.upto =
            (char *)pool_join(&task->pool, synod_text(stream->last_id), "").data;
    ask_purge(trimmer);
}

static void ask_last_id(struct trimmer *trimmer)
{
    static const struct task_method method = {
        STREAM_SERVICE "Describe", &synod__v1__describe_response__descriptor, SYNOD_CALL_READS,
        .handle = handle_last_id, .refused = on_missing_stream};
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    request.stream = trimmer->request.stream;
    task_ask(&trimmer->task, &method, &request.base);
}

static void handle_purged(struct synod_task *task, struct reply *reply)
{
    struct trimmer *trimmer = (struct trimmer *)task;
    const Synod__V1__PurgeResponse *response = reply->response;
    trimmer->total += response->count;
    reply->view.total = (int64_t)trimmer->total;
    task->deadline_ms = grpc_deadline(task_now(task), task->client->timeout_ms);
    if (response->more)
        ask_purge(trimmer);
    else if (trimmer->request.delayed)
        ask_last_id(trimmer);
    else
        task_conclude(task, reply);
}

static bool on_purge_refusal(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_ABORTED) /* an earlier step leaves no doubt about the guard */
        task->in_doubt = false;
    return on_missing_stream(task, status);
}

static void ask_purge(struct trimmer *trimmer)
{
    static const struct task_method plain = {
        STREAM_SERVICE "Purge", &synod__v1__purge_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_purged, .refused = on_purge_refusal};
    static const struct task_method guarded = {
        STREAM_SERVICE "PurgeIf", &synod__v1__purge_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_purged, .refused = on_purge_refusal};
    task_ask(&trimmer->task, trimmer->request.n_guards > 0 ? &guarded : &plain,
             &trimmer->request.base);
}

/* Every step sends the guards again, so they are copied. */
static void keep_guards(struct trimmer *trimmer, const struct synod_compare *when, size_t count)
{
    struct pool *pool = &trimmer->task.pool;
    struct synod_compare *copies = pool_array(pool, count, sizeof *copies);
    if (copies == NULL)
        return;
    for (size_t i = 0; i < count; i++) {
        copies[i] = when[i];
        copies[i].keys.key = from_wire(pool_join(pool, when[i].keys.key, ""));
        copies[i].keys.end = from_wire(pool_join(pool, when[i].keys.end, ""));
        copies[i].value = from_wire(pool_join(pool, when[i].value, ""));
    }
    Etcdserverpb__TxnRequest guards =
        txn_to_wire(pool, &(struct synod_transaction){.when = copies, count});
    trimmer->request.guards = guards.compare;
    trimmer->request.n_guards = guards.n_compare;
}

struct synod_task *synod_trim_as(struct synod *client, enum synod_kind kind,
                                 struct synod_bytes name, const char *upto,
                                 const struct synod_compare *when, size_t when_count)
{
    const char *problem = txn_problem(&(struct synod_transaction){.when = when, when_count});
    if (name.size == 0 || problem != NULL)
        return task_invalid(client, problem != NULL ? problem : NO_NAME);
    if (kind > SYNOD_TOPIC)
        return task_invalid(client, NO_KIND);
    struct trimmer *trimmer = task_new(client, sizeof *trimmer);
    if (trimmer == NULL)
        return NULL;
    synod__v1__purge_request__init(&trimmer->request);
    trimmer->request.stream = pool_join(&trimmer->task.pool, name, "");
    trimmer->request.upto = (char *)pool_join(&trimmer->task.pool, synod_text(upto), "").data;
    trimmer->request.kind = (Synod__V1__Kind)kind; /* the two enums have the same values */
    keep_guards(trimmer, when, when_count);
    if (upto != NULL)
        ask_purge(trimmer);
    else
        ask_last_id(trimmer);
    return task_start(&trimmer->task);
}

struct synod_task *synod_trim_if(struct synod *client, struct synod_bytes name, const char *upto,
                                 const struct synod_compare *when, size_t when_count)
{
    return synod_trim_as(client, SYNOD_ANY_STREAM, name, upto, when, when_count);
}

struct synod_task *synod_trim(struct synod *client, struct synod_bytes name, const char *upto)
{
    return synod_trim_if(client, name, upto, NULL, 0);
}

/* --- Deleting -------------------------------------------------------------------------------- */

static void handle_deleted(struct synod_task *task, struct reply *reply)
{
    reply->view.total = 1;
    task_conclude(task, reply);
}

/* Not retried: that could delete a stream that has been created since. */
struct synod_task *synod_delete_as(struct synod *client, enum synod_kind kind,
                                   struct synod_bytes name)
{
    static const struct task_method method = {
        STREAM_SERVICE "Delete", &synod__v1__configure_response__descriptor,
        .handle = handle_deleted, .refused = on_missing_stream};
    Synod__V1__DescribeRequest request = SYNOD__V1__DESCRIBE_REQUEST__INIT;
    if (kind > SYNOD_TOPIC)
        return task_invalid(client, NO_KIND);
    request.stream = to_wire(name);
    request.kind = (Synod__V1__Kind)kind;
    return task_once(client, &method, &request.base);
}

struct synod_task *synod_delete_stream(struct synod *client, struct synod_bytes name)
{
    return synod_delete_as(client, SYNOD_ANY_STREAM, name);
}
