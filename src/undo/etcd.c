/* Undo for etcd keys. The earlier state comes from the cluster's history, or from an archive. */
#include "undo/internal.h"

#include "store/store.h"

#include <stdlib.h>

#define TXN_KEYS_MAX 10000U
#define SLICE_KEYS 256U
#define SLICE_BYTES ((uint64_t)1024 * 1024)

/* The keys of all spans at one revision. */
struct cursor {
    int64_t revision;
    size_t next_span;
    struct pages pages; /* of the span before that one */
};

struct etcd_keys {
    struct cursor now;
    struct cursor then;
    struct deleted_keys deleted;
    /* With an archive, these replace `then`. */
    struct range_walk walk;
    struct arena arena;
    struct kv *slice;
    uint32_t slice_count;
};

static struct key_state state_of(struct bytes key, struct bytes value, int64_t revision,
                                 const char *lock)
{
    return (struct key_state){true, key, value, .revision = (uint64_t)revision, .lock = lock};
}

static struct key_state state_of_pair(const Mvccpb__KeyValue *pair, const char *if_leased)
{
    if (pair == NULL)
        return (struct key_state){0};
    return state_of(bytes_pb(pair->key), bytes_pb(pair->value), pair->mod_revision,
                    pair->lease != 0 ? if_leased : NULL);
}

static enum exit_code read_key(struct undo *undo, struct key_state *state)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = pb_bytes(state->key);
    enum exit_code code = try_patiently(undo->session, &rpc_range, &request.base);
    const Etcdserverpb__RangeResponse *response = session_response(undo->session);
    if (code == EXIT_CODE_OK && response->n_kvs > 0)
        *state = state_of_pair(response->kvs[0], NULL);
    return code;
}

static const Mvccpb__KeyValue *cursor_next(struct undo *undo, struct cursor *cursor)
{
    const Mvccpb__KeyValue *pair = cursor->next_span > 0 ? pages_next(&cursor->pages) : NULL;
    while (pair == NULL && undo->code == EXIT_CODE_OK &&
           cursor->next_span < undo->shards.spans_count) {
        struct key_range span = undo->shards.spans[cursor->next_span++];
        struct range range = {.key = pb_bytes(span.key), .end = pb_bytes(span.end)};
        pages_release(&cursor->pages);
        cursor->pages = pages_of(undo->session, &range, cursor->revision, &undo->code);
        cursor->pages.quiet = cursor->pages.patient = true;
        pair = pages_next(&cursor->pages);
    }
    return pair;
}

static void open_keys(struct undo *undo)
{
    struct etcd_keys *keys = undo->state = allocated(calloc(1, sizeof *keys));
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.count_only = true; /* so that --local-read-prefix does not apply */
    arena_init(&keys->arena, session_mem());
    arena_init(&keys->deleted.arena, session_mem());
    undo_find_moves(undo);
    if (undo->code != EXIT_CODE_OK)
        return;
    request.key =
        undo->shards.spans_count > 0 ? pb_bytes(undo->shards.spans[0].key) : undo->range.key;
    undo_fail(undo, try_patiently(undo->session, &rpc_range, &request.base));
    if (undo->code != EXIT_CODE_OK)
        return;
    const Etcdserverpb__RangeResponse *response = session_response(undo->session);
    undo->revision = response->header != NULL ? (uint64_t)response->header->revision : 0;
    undo->cluster = response->header != NULL ? response->header->cluster_id : 0;
    keys->now.revision = (int64_t)undo->revision;
    keys->then.revision = undo->source.revision;
    bool previewed = undo->resumed || options_given(undo->options, "unchanged-since");
    if (previewed && undo->unchanged_since < undo->revision)
        deleted_keys_read(undo, &keys->deleted);
    if (undo->source.machine == NULL)
        return;
    const struct range_query query = {
        .range = {bytes_pb(undo->range.key), bytes_pb(undo->range.end)}};
    ensure(range_walk_begin(machine_store(undo->source.machine), &query, &keys->walk) ==
           REFUSAL_NONE);
}

static void close_keys(struct undo *undo)
{
    struct etcd_keys *keys = undo->state;
    pages_release(&keys->now.pages);
    pages_release(&keys->then.pages);
    arena_release(&keys->arena);
    arena_release(&keys->deleted.arena);
    free(keys);
}

static struct key_state next_of(struct undo *undo, struct cursor *cursor, const char *if_leased)
{
    if (undo->code != EXIT_CODE_OK)
        return (struct key_state){0};
    const Mvccpb__KeyValue *pair = cursor_next(undo, cursor);
    undo_fail(undo, undo->code);
    if (undo->code != EXIT_CODE_OK && undo->source.machine == NULL)
        undo_explain_lost_history(undo);
    return state_of_pair(pair, if_leased);
}

static struct key_state next_now(struct undo *undo)
{
    struct etcd_keys *keys = undo->state;
    return next_of(undo, &keys->now, "it has a lease");
}

static struct key_state next_then(struct undo *undo)
{
    static const char leased[] = "it had a lease";
    struct etcd_keys *keys = undo->state;
    if (undo->source.machine == NULL)
        return next_of(undo, &keys->then, leased);
    while (keys->slice_count == 0 && !keys->walk.done) {
        arena_reset(&keys->arena);
        ensure(range_walk_next(machine_store(undo->source.machine), &keys->walk, &keys->arena,
                               SLICE_KEYS, SLICE_BYTES, &keys->slice,
                               &keys->slice_count) == REFUSAL_NONE);
    }
    if (keys->slice_count == 0)
        return (struct key_state){0};
    const struct kv *kv = keys->slice++;
    keys->slice_count--;
    return state_of(kv->key, kv->value, kv->mod_revision, kv->lease != 0 ? leased : NULL);
}

static void inspect(struct undo *undo, struct key_state *now)
{
    const struct etcd_keys *keys = undo->state;
    if (!now->exists && deleted_keys_contain(&keys->deleted, now->key))
        now->revision = undo->revision;
    now->deletion_unknown = !now->exists && keys->deleted.incomplete;
}

struct guarded_write {
    Etcdserverpb__Compare guard;
    Etcdserverpb__RequestOp operation;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__DeleteRangeRequest delete;
};

static void fill_write(struct guarded_write *write, const struct key_change *change)
{
    *write = (struct guarded_write){ETCDSERVERPB__COMPARE__INIT, ETCDSERVERPB__REQUEST_OP__INIT,
                                    ETCDSERVERPB__PUT_REQUEST__INIT,
                                    ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT};
    write->guard.key = write->put.key = write->delete.key = pb_bytes(change->now.key);
    write->guard.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    write->guard.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    write->guard.mod_revision = (int64_t)change->now.revision;
    if (change->then.exists) {
        write->put.value = pb_bytes(change->then.value);
        write->operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        write->operation.request_put = &write->put;
    } else {
        write->operation.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        write->operation.request_delete_range = &write->delete;
    }
}

static enum exit_code write_keys(struct undo *undo, struct key_change *changes, size_t count)
{
    Etcdserverpb__TxnRequest request = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct arena arena;
    arena_init(&arena, session_mem());
    struct guarded_write *writes = arena_alloc(&arena, count * sizeof *writes);
    request.compare = arena_alloc(&arena, count * sizeof(Etcdserverpb__Compare *));
    request.success = arena_alloc(&arena, count * sizeof(Etcdserverpb__RequestOp *));
    request.n_compare = request.n_success = count;
    for (size_t i = 0; i < count; i++) {
        fill_write(&writes[i], &changes[i]);
        request.compare[i] = &writes[i].guard;
        request.success[i] = &writes[i].operation;
    }
    enum exit_code code = session_try(undo->session, &rpc_txn, &request.base);
    arena_release(&arena);
    const Etcdserverpb__TxnResponse *response = session_response(undo->session);
    if (code == EXIT_CODE_OK && !response->succeeded) {
        undo->session->rpc.status =
            (struct grpc_status){.code = GRPC_ABORTED, .message = "the keys keep changing"};
        code = EXIT_CODE_FAILED;
    }
    for (size_t i = 0; i < count; i++) {
        changes[i].settled = code == EXIT_CODE_OK;
        changes[i].in_doubt |= code == EXIT_CODE_IN_DOUBT;
    }
    return code;
}

const struct undo_model undo_etcd = {TXN_KEYS_MAX, open_keys, close_keys, next_then,
                                     next_now,     inspect,   read_key,   write_keys};
