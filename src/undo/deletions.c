/* Finds the keys that were deleted after the preview. A missing key has no revision that a guard
 * could compare, so this watches the history up to the present. */
#include "undo/internal.h"

#include <stdlib.h>

#define KEYS_BYTES_MAX ((size_t)256 * 1024 * 1024)
#define PROGRESS_MS 20U /* between progress requests; a member ignores those that come early */

struct deletion_watch {
    struct undo *undo;
    struct deleted_keys *deleted;
    struct grpc_call call;
    struct grpc_status failure;
    bool answered; /* since the deadline was set */
    bool done;
};

static int compare_keys(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

static void take_response(struct deletion_watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct deleted_keys *deleted = watch->deleted;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__KeyValue *kv = response->events[i]->kv;
        if (kv == NULL || (uint64_t)kv->mod_revision <= watch->undo->unchanged_since ||
            !undo_selects(watch->undo, bytes_pb(kv->key)))
            continue;
        deleted->keys =
            arena_more(&deleted->arena, deleted->keys, deleted->count, sizeof *deleted->keys);
        deleted->keys[deleted->count++] = arena_copy(&deleted->arena, bytes_pb(kv->key));
    }
    if (response->compact_revision != 0 || deleted->arena.used > KEYS_BYTES_MAX) {
        watch->done = deleted->incomplete = true;
    } else if (response->canceled) {
        watch->failure.code = GRPC_FAILED_PRECONDITION;
        snprintf(watch->failure.message, sizeof watch->failure.message,
                 "cannot watch the prefix: %s", response->cancel_reason);
    } else if (!response->created && response->n_events == 0 && response->header != NULL) {
        watch->done = (uint64_t)response->header->revision >= watch->undo->revision;
    }
    if (watch->done || response->canceled)
        grpc_call_cancel(&watch->call);
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct deletion_watch *watch = call->owner;
    Etcdserverpb__WatchResponse *response = NULL;
    if (message_is_shallow(&etcdserverpb__watch_response__descriptor, message))
        response = etcdserverpb__watch_response__unpack(NULL, message.size, message.data);
    if (response == NULL) {
        watch->failure =
            (struct grpc_status){.code = GRPC_INTERNAL, .message = "malformed response"};
        grpc_call_cancel(call);
        return;
    }
    watch->answered |= response->n_events > 0;
    take_response(watch, response);
    etcdserverpb__watch_response__free_unpacked(response, NULL);
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct deletion_watch *watch = call->owner;
    if (status->code != GRPC_OK)
        watch->failure = *status;
}

/* It uses the connection and the token of the session's last call. It begins at the preview's own
 * revision, because a compaction at the next one may have dropped that one's deletions. */
static void start(struct deletion_watch *watch, struct key_range span)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType no_puts =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    const struct undo *undo = watch->undo;
    create.key = pb_bytes(span.key);
    create.range_end = pb_bytes(span.end);
    create.start_revision = (int64_t)max_u64(undo->unchanged_since, 1);
    create.filters = &no_puts;
    create.n_filters = 1;
    create.fragment = true;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    grpc_call_init(&watch->call);
    watch->call.on_message = on_message;
    watch->call.on_end = on_end;
    watch->call.owner = watch;
    grpc_call_begin(&watch->call);
    if (grpc_call_pack(&watch->call, &request.base))
        (void)grpc_call_start(&watch->call, &undo->session->synod->home.connection, rpc_watch_path,
                              0, true);
}

static void request_progress(struct grpc_call *call)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    if (grpc_call_pack(call, &request.base))
        grpc_call_push(call, false);
}

static void read_span(struct undo *undo, struct key_range span, struct deleted_keys *deleted)
{
    struct synod *client = undo->session->synod;
    struct deletion_watch watch = {
        undo, deleted,
        .failure = {.code = GRPC_UNAVAILABLE,
                    .message = "cannot read the deletions since the preview: retry, or raise "
                               "--timeout"}};
    uint64_t now = grpc_client_clock(&client->grpc);
    uint64_t deadline = now + undo->session->timeout_ms;
    start(&watch, span);
    for (uint64_t ask_at = now; grpc_call_active(&watch.call) && now < deadline;) {
        if (now >= ask_at) {
            request_progress(&watch.call);
            ask_at = now + PROGRESS_MS;
        }
        client_run_once(client, ask_at);
        now = client->grpc.now_ms;
        if (watch.answered)
            deadline = now + undo->session->timeout_ms;
        watch.answered = false;
    }
    grpc_call_cancel(&watch.call);
    grpc_call_release(&watch.call);
    if (!watch.done) {
        undo->session->rpc.status = watch.failure;
        undo_fail(undo, session_exit_code(&watch.failure));
    }
}

void deleted_keys_read(struct undo *undo, struct deleted_keys *deleted)
{
    for (size_t i = 0; i < undo->shards.spans_count && undo->code == EXIT_CODE_OK; i++)
        read_span(undo, undo->shards.spans[i], deleted);
    if (deleted->count > 0)
        qsort(deleted->keys, deleted->count, sizeof *deleted->keys, compare_keys);
}

bool deleted_keys_contain(const struct deleted_keys *deleted, struct bytes key)
{
    return deleted->count > 0 &&
           bsearch(&key, deleted->keys, deleted->count, sizeof key, compare_keys) != NULL;
}
