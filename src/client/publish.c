/* Adding entries to queues and topics. Every entry has a repeat ID, so a request can be retried. */
#include "client/stream.h"

#include <sys/random.h>
#include <unistd.h>

#define REPEAT_ID_SIZE 16

struct publisher {
    struct synod_task task;
    size_t count;
};

static struct synod_task *create_queue(struct synod *client, struct synod_bytes name)
{
    static const struct task_method method = {STREAM_SERVICE "Configure",
                                              &synod__v1__configure_response__descriptor,
                                              SYNOD_CALL_REPEATABLE, .refused = stream_refused};
    Synod__V1__ConfigureRequest request = SYNOD__V1__CONFIGURE_REQUEST__INIT;
    Synod__V1__Settings settings = SYNOD__V1__SETTINGS__INIT;
    settings.queue = true;
    request.stream = to_wire(name);
    request.settings = &settings;
    request.partial = true;
    return task_once(client, &method, &request.base);
}

static uint64_t name_hash(struct synod_bytes name)
{
    return hash_bytes(0, bytes_of(name.data, name.size));
}

static bool has_made_queue(struct synod *client, struct synod_bytes name)
{
    uint64_t hash = name_hash(name);
    bool found = false;
    client_enter(client);
    for (size_t i = 0; i < min_u64(client->queues_made, CLIENT_QUEUES_MAX) && !found; i++)
        found = client->queues[i] == hash;
    client_leave(client);
    return found;
}

struct synod_task *synod_make_queue(struct synod *client, struct synod_bytes name)
{
    if (client == NULL)
        return NULL;
    client_enter(client);
    if (!has_made_queue(client, name))
        client->queues[client->queues_made++ % CLIENT_QUEUES_MAX] = name_hash(name);
    client_leave(client);
    return create_queue(client, name);
}

const char *batch_problem(const struct synod_batch *batch)
{
    if (batch == NULL || batch->bodies == NULL || batch->count == 0 ||
        batch->count > SYNOD_BATCH_MAX)
        return "a batch must have 1 to 4096 entries";
    for (size_t i = 0; batch->repeat_ids != NULL && i < batch->count; i++) {
        if (batch->repeat_ids[i].size == 0)
            return "a repeat ID in a batch cannot be empty; pass NULL for random ones";
    }
    return txn_problem(&(struct synod_transaction){.when = batch->when, batch->when_count});
}

Synod__V1__PublishRequest batch_to_wire(struct pool *pool, const struct synod_batch *batch)
{
    Synod__V1__PublishRequest request = SYNOD__V1__PUBLISH_REQUEST__INIT;
    struct body {
        Synod__V1__Entry entry;
        Synod__V1__Field field;
        Synod__V1__Field *fields[1];
    } *bodies = pool_array(pool, batch->count, sizeof *bodies);
    request.entries = pool_array(pool, batch->count, sizeof(void *));
    request.repeat_ids = pool_array(pool, batch->count, sizeof *request.repeat_ids);
    for (size_t i = 0; i < batch->count && !pool->failed; i++) {
        struct body *body = &bodies[i];
        *body = (struct body){SYNOD__V1__ENTRY__INIT, SYNOD__V1__FIELD__INIT, {&body->field}};
        body->field.name = to_wire(synod_text("data"));
        body->field.value = to_wire(batch->bodies[i]);
        body->entry.fields = body->fields;
        body->entry.n_fields = 1;
        request.entries[request.n_entries++] = &body->entry;
        if (batch->repeat_ids != NULL)
            request.repeat_ids[request.n_repeat_ids++] = to_wire(batch->repeat_ids[i]);
    }
    if (batch->when_count > 0) {
        Etcdserverpb__TxnRequest guards =
            txn_to_wire(pool, &(struct synod_transaction){.when = batch->when, batch->when_count});
        request.guards = guards.compare;
        request.n_guards = guards.n_compare;
    }
    if (batch->if_last != NULL)
        request.if_last = (char *)(uintptr_t)(batch->if_last[0] != '\0' ? batch->if_last : "0-0");
    request.stream = to_wire(batch->name);
    request.delay_ms = batch->delay_ms;
    request.queue = batch->queue;
    return request;
}

/* The IDs of one request differ only in their first two bytes. False: there is no random source. */
static bool draw_repeat_ids(struct pool *pool, Synod__V1__PublishRequest *request)
{
    uint8_t drawn[REPEAT_ID_SIZE];
    uint8_t *ids = pool_array(pool, request->n_entries, sizeof drawn);
    if (getentropy(drawn, sizeof drawn) != 0)
        return false;
    for (size_t i = 0; i < request->n_entries && !pool->failed; i++) {
        uint8_t *id = memcpy(ids + i * sizeof drawn, drawn, sizeof drawn);
        id[0] ^= (uint8_t)i;
        id[1] ^= (uint8_t)(i >> 8);
        request->repeat_ids[request->n_repeat_ids++] = (ProtobufCBinaryData){sizeof drawn, id};
    }
    return true;
}

static void handle_ids(struct synod_task *task, struct reply *reply)
{
    const Synod__V1__PublishResponse *response = reply->response;
    size_t count = ((struct publisher *)task)->count;
    if (response->n_ids != count) {
        task_malformed(task);
        return;
    }
    struct synod_entry *entries = pool_array(&reply->pool, count, sizeof *entries);
    for (size_t i = 0; entries != NULL && i < count; i++)
        entries[i] = (struct synod_entry){response->ids[i], .body = synod_text("")};
    reply->view.entries = entries;
    reply->view.count = count;
    reply->view.gap = task->tries > 0;
    reply->view.bytes = synod_text(response->ids[count - 1]);
    task_conclude(task, reply);
}

static bool on_conditional_refusal(struct synod_task *task, const struct grpc_status *status)
{
    if (status->code == GRPC_ALREADY_EXISTS)
        task_end(task, SYNOD_BUSY, status->code, status->message);
    return stream_refused(task, status);
}

struct synod_task *synod_append(struct synod *client, const struct synod_batch *batch)
{
    static const struct task_method plain = {
        STREAM_SERVICE "Publish", &synod__v1__publish_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_ids, .refused = stream_refused};
    static const struct task_method conditional = {
        STREAM_SERVICE "PublishIf", &synod__v1__publish_response__descriptor, SYNOD_CALL_REPEATABLE,
        .handle = handle_ids, .refused = on_conditional_refusal};
    const char *problem = batch_problem(batch);
    if (problem != NULL)
        return task_invalid(client, problem);
    struct publisher *publisher = task_new(client, sizeof *publisher);
    if (publisher == NULL)
        return NULL;
    struct synod_task *task = &publisher->task;
    Synod__V1__PublishRequest request = batch_to_wire(&task->pool, batch);
    publisher->count = batch->count;
    if (batch->repeat_ids == NULL && !draw_repeat_ids(&task->pool, &request))
        task_end(task, SYNOD_INVALID, 0,
                 "no random source is available: set a repeat ID explicitly");
    task_ask(task, batch->if_last != NULL ? &conditional : &plain, &request.base);
    return task_start(task);
}

static struct synod_task *append_one(struct synod *client, struct synod_batch batch,
                                     const struct synod_publish_options *options)
{
    batch.count = 1;
    if (options != NULL) {
        batch.delay_ms = options->delay_ms;
        batch.repeat_ids = options->repeat_id.size > 0 ? &options->repeat_id : NULL;
    }
    return synod_append(client, &batch);
}

struct synod_task *synod_publish(struct synod *client, struct synod_bytes name,
                                 struct synod_bytes body,
                                 const struct synod_publish_options *options)
{
    bool queue = client != NULL && has_made_queue(client, name);
    return append_one(client, (struct synod_batch){name, &body, .queue = queue}, options);
}

struct synod_task *synod_push(struct synod *client, struct synod_bytes name,
                              struct synod_bytes body, const struct synod_publish_options *options)
{
    return append_one(client, (struct synod_batch){name, &body, .queue = true}, options);
}
