/* Watcher: see watcher.h. Fragments are not asked for, so a revision is never split over two
 * replies. */
#include "cli/watcher.h"

#include <inttypes.h>
#include <signal.h>

struct watcher {
    struct session *session;
    Etcdserverpb__WatchCreateRequest *create;
    watcher_events_fn on_events;
    void *owner;
    struct grpc_call call;
    bool answered; /* some server has taken the stream: from now on, failures are survived */
    bool done;
    enum exit_code code;
};

static void hand_on(struct watcher *watcher, Mvccpb__Event *const *events, size_t count)
{
    for (size_t first = 0, end = 1; first < count && !watcher->done; first = end++) {
        if (events[first]->kv == NULL)
            continue;
        int64_t revision = events[first]->kv->mod_revision;
        while (end < count && events[end]->kv != NULL && events[end]->kv->mod_revision == revision)
            end++;
        if (watcher->on_events(watcher->owner, events + first, end - first))
            watcher->create->start_revision = revision + 1;
        else
            watcher->done = true;
    }
}

static void cancelled(struct watcher *watcher, const Etcdserverpb__WatchResponse *response)
{
    fprintf(stderr, "synod %s: ", watcher->session->command);
    if (response->compact_revision != 0)
        fprintf(stderr, "the history before revision %" PRId64 " is gone\n",
                response->compact_revision);
    else
        fprintf(stderr, "cancelled by the server: %s\n", response->cancel_reason);
    watcher->code = EXIT_CODE_FAILED;
    watcher->done = true;
}

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct watcher *watcher = call->owner;
    int64_t *next = &watcher->create->start_revision;
    Etcdserverpb__WatchResponse *response =
        watcher->done ? NULL
                      : etcdserverpb__watch_response__unpack(NULL, message.size, message.data);
    if (response == NULL)
        return;
    watcher->answered = true;
    /* Nothing is owed up to the header's revision when a watch begins with "now", or is told of
     * progress. */
    bool caught_up = response->created ? *next == 0 : response->n_events == 0;
    if (response->canceled)
        cancelled(watcher, response);
    else if (caught_up && response->header != NULL && response->header->revision >= *next)
        *next = response->header->revision + 1;
    hand_on(watcher, response->events, response->n_events);
    etcdserverpb__watch_response__free_unpacked(response, NULL);
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct watcher *watcher = call->owner;
    enum exit_code code = session_exit_code(status);
    if (watcher->done || (watcher->answered && code != EXIT_CODE_FAILED))
        return;
    session_print_error(watcher->session, status);
    watcher->code = code == EXIT_CODE_OK ? EXIT_CODE_FAILED : code;
}

static void on_signal(uv_signal_t *handle, int number)
{
    struct watcher *watcher = handle->data;
    (void)number;
    watcher->done = true;
}

static enum exit_code watcher_open(struct watcher *watcher)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = watcher->create;
    grpc_call_begin(&watcher->call);
    grpc_call_pack(&watcher->call, &request.base);
    return session_stream(watcher->session, &watcher->call, rpc_watch_path, watcher->answered);
}

enum exit_code watcher_run(struct session *session, Etcdserverpb__WatchCreateRequest *create,
                           watcher_events_fn on_events, void *owner)
{
    static const int numbers[] = {SIGINT, SIGTERM};
    uv_signal_t signals[2];
    uv_loop_t *loop = &session->client.loop;
    struct watcher watcher = {
        .session = session, .create = create, .on_events = on_events, .owner = owner};
    create->progress_notify = true; /* keeps it ahead of compactions on a quiet key */
    grpc_call_init(&watcher.call);
    watcher.call.on_message = on_message;
    watcher.call.on_end = on_end;
    watcher.call.owner = &watcher;
    for (size_t i = 0; i < 2; i++) {
        uv_signal_init(loop, &signals[i]);
        signals[i].data = &watcher;
        uv_signal_start(&signals[i], on_signal, numbers[i]);
    }
    uv_update_time(loop);
    uint64_t limit = uv_now(loop) + session->timeout_ms;
    while (!watcher.done && watcher.code == EXIT_CODE_OK) {
        if (!grpc_call_active(&watcher.call)) {
            watcher.code = watcher_open(&watcher);
        } else if (!watcher.answered && uv_now(loop) > limit) {
            fprintf(stderr, "synod %s: no answer within the timeout\n", session->command);
            watcher.code = EXIT_CODE_UNREACHABLE;
        } else {
            uv_run(loop, UV_RUN_ONCE);
            watcher.done = watcher.done || !on_events(owner, NULL, 0);
        }
    }
    grpc_call_release(&watcher.call);
    session_close_handles(session);
    return watcher.code;
}
