/* Get, put, delete and transactions: converts the structures of synod.h to etcd's messages and
 * back. A transaction of only gets counts as a read, so it can be retried safely. */
#include "client/task.h"

#define KV "/etcdserverpb.KV/"

struct synod_bytes synod_text(const char *text)
{
    return text != NULL ? (struct synod_bytes){text, strlen(text)} : (struct synod_bytes){"", 0};
}

struct synod_keys synod_key(const char *key)
{
    return (struct synod_keys){.key = synod_text(key)};
}

struct synod_keys synod_prefix(const char *prefix)
{
    return (struct synod_keys){.key = synod_text(prefix), .prefix = prefix != NULL};
}

struct synod_keys synod_all_keys(void)
{
    return (struct synod_keys){.key = {"", 1},
                               .end = {"", 1}}; /* from the lowest key, with no end */
}

/* --- Requests -------------------------------------------------------------------------------- */

static void set_range(struct pool *pool, struct synod_keys keys, ProtobufCBinaryData *key,
                      ProtobufCBinaryData *end)
{
    const ProtobufCBinaryData zero = to_wire((struct synod_bytes){"", 1});
    *key = keys.key.size == 0 && (keys.prefix || keys.end.size > 0) ? zero : to_wire(keys.key);
    *end = keys.prefix ? pool_join(pool, keys.key, "") : to_wire(keys.end);
    if (keys.prefix && end->len == 0)
        *end = zero;
    else if (keys.prefix)
        end->len = prefix_end(key->data, key->len, end->data);
}

Etcdserverpb__RangeRequest keys_to_wire(struct pool *pool, struct synod_keys keys,
                                        const struct synod_get_options *options)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    set_range(pool, keys, &request.key, &request.range_end);
    if (options != NULL) {
        request.revision = options->revision;
        request.limit = options->limit;
        request.keys_only = options->keys_only;
        request.count_only = options->count_only;
        request.serializable = options->stale;
    }
    return request;
}

struct operation {
    Etcdserverpb__RequestOp any;
    union {
        ProtobufCMessage message;
        Etcdserverpb__RangeRequest get;
        Etcdserverpb__PutRequest put;
        Etcdserverpb__DeleteRangeRequest deletion;
    };
};

static void operation_to_wire(struct pool *pool, const struct synod_operation *from,
                              struct operation *to)
{
    etcdserverpb__request_op__init(&to->any);
    if (from->verb == SYNOD_GET) {
        to->get = keys_to_wire(pool, from->keys, &from->get);
        to->any.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        to->any.request_range = &to->get;
    } else if (from->verb == SYNOD_PUT) {
        etcdserverpb__put_request__init(&to->put);
        to->put.key = to_wire(from->keys.key);
        to->put.value = to_wire(from->value);
        to->put.lease = from->lease;
        to->any.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        to->any.request_put = &to->put;
    } else {
        etcdserverpb__delete_range_request__init(&to->deletion);
        set_range(pool, from->keys, &to->deletion.key, &to->deletion.range_end);
        to->any.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        to->any.request_delete_range = &to->deletion;
    }
}

static Etcdserverpb__RequestOp **branch_to_wire(struct pool *pool,
                                                const struct synod_operation *from, size_t count)
{
    Etcdserverpb__RequestOp **branch = pool_array(pool, count, sizeof(void *));
    struct operation *operations = pool_array(pool, count, sizeof *operations);
    for (size_t i = 0; i < count && !pool->failed; i++) {
        operation_to_wire(pool, &from[i], &operations[i]);
        branch[i] = &operations[i].any;
    }
    return branch;
}

Etcdserverpb__TxnRequest txn_to_wire(struct pool *pool, const struct synod_transaction *txn)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare *compares = pool_array(pool, txn->when_count, sizeof *compares);
    request.compare = pool_array(pool, txn->when_count, sizeof(void *));
    for (size_t i = 0; i < txn->when_count && !pool->failed; i++) {
        const struct synod_compare *from = &txn->when[i];
        Etcdserverpb__Compare *to = request.compare[request.n_compare++] = &compares[i];
        etcdserverpb__compare__init(to);
        set_range(pool, from->keys, &to->key, &to->range_end);
        /* The enums of synod.h have etcd's values, and etcd's fields are in target order. */
        to->result = (Etcdserverpb__Compare__CompareResult)from->relation;
        to->target = (Etcdserverpb__Compare__CompareTarget)from->target;
        to->target_union_case =
            ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION + (unsigned)from->target;
        if (from->target == SYNOD_IF_VALUE)
            to->value = to_wire(from->value);
        else
            to->version = from->number;
    }
    request.success = branch_to_wire(pool, txn->then, txn->then_count);
    request.failure = branch_to_wire(pool, txn->otherwise, txn->otherwise_count);
    request.n_success = txn->then_count;
    request.n_failure = txn->otherwise_count;
    return request;
}

static const struct synod_operation *operation_at(const struct synod_transaction *txn, size_t i)
{
    return i < txn->then_count ? &txn->then[i] : &txn->otherwise[i - txn->then_count];
}

static const char *deletion_problem(struct synod_keys keys)
{
    bool endless = keys.end.size == 1 && keys.end.data[0] == '\0';
    if (keys.key.size == 0 && (keys.prefix || endless))
        return "an empty prefix or start selects every key: use synod_all_keys() to delete them "
               "all";
    return nullptr;
}

const char *txn_problem(const struct synod_transaction *txn)
{
    for (size_t i = 0; i < txn->when_count; i++) {
        if (txn->when[i].target > SYNOD_IF_LEASE || txn->when[i].relation > SYNOD_NOT_EQUAL)
            return "a comparison has an unknown target or relation";
    }
    for (size_t i = 0; i < txn->then_count + txn->otherwise_count; i++) {
        const struct synod_operation *one = operation_at(txn, i);
        if (one->verb > SYNOD_DELETE)
            return "an operation has an unknown verb";
        if (one->verb == SYNOD_PUT && (one->keys.prefix || one->keys.end.size > 0))
            return "a put takes one key, not a range";
        if (one->verb == SYNOD_DELETE && deletion_problem(one->keys) != nullptr)
            return deletion_problem(one->keys);
    }
    return NULL;
}

/* --- Responses ------------------------------------------------------------------------------- */

struct synod_pair pair_from_wire(const Mvccpb__KeyValue *kv)
{
    return (struct synod_pair){.key = from_wire(kv->key),
                               .value = from_wire(kv->value),
                               .create_revision = kv->create_revision,
                               .mod_revision = kv->mod_revision,
                               .version = kv->version,
                               .lease = kv->lease};
}

void pairs_from_wire(struct pool *pool, Mvccpb__KeyValue *const *kvs, size_t count,
                     struct synod_reply *reply)
{
    struct synod_pair *pairs = pool_array(pool, count, sizeof *pairs);
    for (size_t i = 0; pairs != NULL && i < count; i++)
        pairs[reply->count++] = pair_from_wire(kvs[i]);
    reply->pairs = pairs;
}

void txn_from_wire(struct pool *pool, const Etcdserverpb__TxnResponse *response,
                   struct synod_reply *reply)
{
    struct synod_reply *results = pool_array(pool, response->n_responses, sizeof *results);
    for (size_t i = 0; results != NULL && i < response->n_responses; i++) {
        const Etcdserverpb__ResponseOp *one = response->responses[i];
        results[i] = *reply;
        if (one->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            pairs_from_wire(pool, one->response_range->kvs, one->response_range->n_kvs,
                            &results[i]);
            results[i].total = one->response_range->count;
        } else if (one->response_case ==
                   ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE) {
            results[i].total = one->response_delete_range->deleted;
        }
    }
    reply->results = results;
    reply->count = response->n_responses;
    reply->succeeded = response->succeeded;
}

static void handle_range(struct synod_task *task, struct reply *reply)
{
    const Etcdserverpb__RangeResponse *response = reply->response;
    pairs_from_wire(&reply->pool, response->kvs, response->n_kvs, &reply->view);
    reply->view.total = response->count;
    task_conclude(task, reply);
}

static void handle_delete(struct synod_task *task, struct reply *reply)
{
    const Etcdserverpb__DeleteRangeResponse *response = reply->response;
    reply->view.total = response->deleted;
    task_conclude(task, reply);
}

bool txn_answers(const Etcdserverpb__TxnResponse *response, const struct txn_task *txn)
{
    return response != NULL &&
           response->n_responses == (response->succeeded ? txn->then_count : txn->otherwise_count);
}

static void handle_txn(struct synod_task *task, struct reply *reply)
{
    txn_from_wire(&reply->pool, reply->response, &reply->view);
    if (txn_answers(reply->response, (struct txn_task *)task))
        task_conclude(task, reply);
    else
        task_malformed(task);
}

/* --- Tasks ----------------------------------------------------------------------------------- */

const struct task_method task_range = {KV "Range", &etcdserverpb__range_response__descriptor,
                                       SYNOD_CALL_READS, .handle = handle_range};

static struct synod_task *run(struct synod *client, const struct task_method *method,
                              const struct synod_operation *what)
{
    struct pool pool = {0};
    struct operation operation;
    operation_to_wire(&pool, what, &operation);
    struct synod_task *task = task_once(client, method, pool.failed ? NULL : &operation.message);
    pool_release(&pool);
    return task;
}

struct synod_task *synod_get(struct synod *client, struct synod_keys keys,
                             const struct synod_get_options *options)
{
    struct synod_operation get = {.verb = SYNOD_GET, .keys = keys};
    if (options != NULL)
        get.get = *options;
    return run(client, &task_range, &get);
}

struct synod_task *synod_put(struct synod *client, struct synod_bytes key, struct synod_bytes value,
                             int64_t lease)
{
    static const struct task_method method = {KV "Put",
                                              .response = &etcdserverpb__put_response__descriptor};
    struct synod_operation put = {
        .verb = SYNOD_PUT, .keys.key = key, .value = value, .lease = lease};
    return run(client, &method, &put);
}

struct synod_task *synod_delete(struct synod *client, struct synod_keys keys)
{
    static const struct task_method method = {KV "DeleteRange",
                                              &etcdserverpb__delete_range_response__descriptor,
                                              .handle = handle_delete};
    const char *problem = deletion_problem(keys);
    if (problem != nullptr)
        return task_invalid(client, problem);
    return run(client, &method, &(struct synod_operation){.verb = SYNOD_DELETE, .keys = keys});
}

struct synod_task *synod_txn(struct synod *client, const struct synod_transaction *transaction)
{
    static const struct task_method reads = {KV "Txn", &etcdserverpb__txn_response__descriptor,
                                             SYNOD_CALL_READS, .handle = handle_txn};
    static const struct task_method writes = {KV "Txn", &etcdserverpb__txn_response__descriptor,
                                              .handle = handle_txn};
    const struct task_method *method = &reads;
    const char *problem = transaction != NULL ? txn_problem(transaction) : "no transaction given";
    if (problem != NULL)
        return task_invalid(client, problem);
    struct txn_task *txn = task_new(client, sizeof *txn);
    if (txn == NULL)
        return NULL;
    txn->then_count = transaction->then_count;
    txn->otherwise_count = transaction->otherwise_count;
    for (size_t i = 0; i < txn->then_count + txn->otherwise_count; i++) {
        if (operation_at(transaction, i)->verb != SYNOD_GET)
            method = &writes;
    }
    Etcdserverpb__TxnRequest request = txn_to_wire(&txn->task.pool, transaction);
    task_ask(&txn->task, method, &request.base);
    return task_start(&txn->task);
}
