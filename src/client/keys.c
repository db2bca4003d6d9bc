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

/* --- Requests -------------------------------------------------------------------------------- */

static void set_range(struct pile *pile, struct synod_keys keys, ProtobufCBinaryData *key,
                      ProtobufCBinaryData *end)
{
    const ProtobufCBinaryData zero = to_wire((struct synod_bytes){"", 1});
    *key = keys.key.size == 0 && (keys.prefix || keys.end.size > 0) ? zero : to_wire(keys.key);
    *end = keys.prefix ? pile_join(pile, keys.key, "") : to_wire(keys.end);
    if (keys.prefix && end->len == 0)
        *end = zero;
    else if (keys.prefix)
        end->len = prefix_end(key->data, key->len, end->data);
}

Etcdserverpb__RangeRequest keys_to_wire(struct pile *pile, struct synod_keys keys,
                                        const struct synod_get_options *options)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    set_range(pile, keys, &request.key, &request.range_end);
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

static void operation_to_wire(struct pile *pile, const struct synod_operation *from,
                              struct operation *to)
{
    etcdserverpb__request_op__init(&to->any);
    if (from->verb == SYNOD_GET) {
        to->get = keys_to_wire(pile, from->keys, &from->get);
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
        set_range(pile, from->keys, &to->deletion.key, &to->deletion.range_end);
        to->any.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        to->any.request_delete_range = &to->deletion;
    }
}

static Etcdserverpb__RequestOp **branch_to_wire(struct pile *pile,
                                                const struct synod_operation *from, size_t count)
{
    Etcdserverpb__RequestOp **branch = pile_array(pile, count, sizeof(void *));
    struct operation *operations = pile_array(pile, count, sizeof *operations);
    for (size_t i = 0; i < count && !pile->failed; i++) {
        operation_to_wire(pile, &from[i], &operations[i]);
        branch[i] = &operations[i].any;
    }
    return branch;
}

Etcdserverpb__TxnRequest txn_to_wire(struct pile *pile, const struct synod_transaction *txn)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__Compare *compares = pile_array(pile, txn->when_count, sizeof *compares);
    request.compare = pile_array(pile, txn->when_count, sizeof(void *));
    for (size_t i = 0; i < txn->when_count && !pile->failed; i++) {
        const struct synod_compare *from = &txn->when[i];
        Etcdserverpb__Compare *to = request.compare[request.n_compare++] = &compares[i];
        etcdserverpb__compare__init(to);
        set_range(pile, from->keys, &to->key, &to->range_end);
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
    request.success = branch_to_wire(pile, txn->then, txn->then_count);
    request.failure = branch_to_wire(pile, txn->otherwise, txn->otherwise_count);
    request.n_success = txn->then_count;
    request.n_failure = txn->otherwise_count;
    return request;
}

static const struct synod_operation *operation_at(const struct synod_transaction *txn, size_t i)
{
    return i < txn->then_count ? &txn->then[i] : &txn->otherwise[i - txn->then_count];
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

void pairs_from_wire(struct pile *pile, Mvccpb__KeyValue *const *kvs, size_t count,
                     struct synod_reply *reply)
{
    struct synod_pair *pairs = pile_array(pile, count, sizeof *pairs);
    for (size_t i = 0; pairs != NULL && i < count; i++)
        pairs[reply->count++] = pair_from_wire(kvs[i]);
    reply->pairs = pairs;
}

void txn_from_wire(struct pile *pile, const Etcdserverpb__TxnResponse *response,
                   struct synod_reply *reply)
{
    struct synod_reply *results = pile_array(pile, response->n_responses, sizeof *results);
    for (size_t i = 0; results != NULL && i < response->n_responses; i++) {
        const Etcdserverpb__ResponseOp *one = response->responses[i];
        results[i] = *reply;
        if (one->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) {
            pairs_from_wire(pile, one->response_range->kvs, one->response_range->n_kvs,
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

static void hear_range(struct synod_task *task, struct parcel *parcel)
{
    const Etcdserverpb__RangeResponse *response = parcel->response;
    pairs_from_wire(&parcel->pile, response->kvs, response->n_kvs, &parcel->view);
    parcel->view.total = response->count;
    task_conclude(task, parcel);
}

static void hear_deletion(struct synod_task *task, struct parcel *parcel)
{
    const Etcdserverpb__DeleteRangeResponse *response = parcel->response;
    parcel->view.total = response->deleted;
    task_conclude(task, parcel);
}

bool txn_answers(const Etcdserverpb__TxnResponse *response, const struct txn_task *txn)
{
    return response != NULL &&
           response->n_responses == (response->succeeded ? txn->then_count : txn->otherwise_count);
}

static void hear_txn(struct synod_task *task, struct parcel *parcel)
{
    txn_from_wire(&parcel->pile, parcel->response, &parcel->view);
    if (txn_answers(parcel->response, (struct txn_task *)task))
        task_conclude(task, parcel);
    else
        task_malformed(task);
}

/* --- Tasks ----------------------------------------------------------------------------------- */

const struct task_method task_range = {KV "Range", &etcdserverpb__range_response__descriptor,
                                       SYNOD_CALL_READS, .hear = hear_range};

static struct synod_task *run(struct synod *client, const struct task_method *method,
                              const struct synod_operation *what)
{
    struct pile pile = {0};
    struct operation operation;
    operation_to_wire(&pile, what, &operation);
    struct synod_task *task = task_once(client, method, pile.failed ? NULL : &operation.message);
    pile_release(&pile);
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
    static const struct task_method method = {
        KV "DeleteRange", &etcdserverpb__delete_range_response__descriptor, .hear = hear_deletion};
    return run(client, &method, &(struct synod_operation){.verb = SYNOD_DELETE, .keys = keys});
}

struct synod_task *synod_txn(struct synod *client, const struct synod_transaction *transaction)
{
    static const struct task_method reads = {KV "Txn", &etcdserverpb__txn_response__descriptor,
                                             SYNOD_CALL_READS, .hear = hear_txn};
    static const struct task_method writes = {KV "Txn", &etcdserverpb__txn_response__descriptor,
                                              .hear = hear_txn};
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
    Etcdserverpb__TxnRequest request = txn_to_wire(&txn->task.pile, transaction);
    task_ask(&txn->task, method, &request.base);
    return task_start(&txn->task);
}
