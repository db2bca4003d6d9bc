/*
 * Watches. Each has a gRPC stream of its own, which resumes where it broke.
 *
 * Invariant: every change before revision `next` has been queued for the user, and no later one.
 * Fragments are not requested, so a revision is never split over two messages.
 */
#include "client/task.h"

#include <stdio.h>

struct watch {
    struct synod_task task;
    struct synod_watch_options options;
    Etcdserverpb__RangeRequest range;
    int64_t next; /* 0: not known yet */
    bool begun;
    bool awaits_deletion; /* of the key that was made at this revision: */
    int64_t create_revision;
};

static void handle_existing(struct synod_task *task, struct reply *reply);
static void handle_changes(struct synod_task *task, struct reply *reply);
static void resume(struct synod_task *task);

static const struct task_method existing = {"/etcdserverpb.KV/Range",
                                            &etcdserverpb__range_response__descriptor,
                                            SYNOD_CALL_READS, .handle = handle_existing};
static const struct task_method changes = {
    "/etcdserverpb.Watch/Watch", &etcdserverpb__watch_response__descriptor,
    SYNOD_CALL_READS | SYNOD_CALL_STREAMS | METHOD_STAYS_OPEN, .handle = handle_changes,
    .resume = resume};

static void ask_from(struct watch *watch, int64_t revision)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
    if (watch->options.no_puts)
        filters[create.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    if (watch->options.no_deletions)
        filters[create.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    create.filters = filters;
    create.key = watch->range.key;
    create.range_end = watch->range.range_end;
    create.start_revision = revision;
    create.prev_kv = watch->options.before;
    create.progress_notify = true; /* keeps it ahead of compactions on a quiet key */
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    task_ask(&watch->task, &changes, &request.base);
}

/* Resumes one revision early: an older etcd that was compacted at exactly `next` silently omits the
 * deletions of that revision. A move's target is never etcd, and its history may begin at
 * `next`. */
static void resume(struct synod_task *task)
{
    struct watch *watch = (struct watch *)task;
    bool early = watch->next > 1 && watch->next > watch->options.revision &&
                 task->cluster == &task->client->home;
    ask_from(watch, watch->next - early);
}

static void hand_on(struct watch *watch, struct reply *reply)
{
    watch->begun = true;
    watch->task.deadline_ms = GRPC_NEVER;
    reply->view.revision = watch->next - 1;
    if (!watch->awaits_deletion)
        task_reply(&watch->task, reply);
    else if (reply->pool.failed || reply->view.count > 0)
        task_conclude(&watch->task, reply);
}

static void handle_existing(struct synod_task *task, struct reply *reply)
{
    struct watch *watch = (struct watch *)task;
    const Etcdserverpb__RangeResponse *response = reply->response;
    watch->next = reply->view.revision + 1;
    if (!watch->awaits_deletion) {
        pairs_from_wire(&reply->pool, response->kvs, response->n_kvs, &reply->view);
    } else if (response->n_kvs == 0 ||
               (watch->create_revision != 0 &&
                response->kvs[0]->create_revision != watch->create_revision)) {
        task_conclude(task, reply);
        return;
    }
    hand_on(watch, reply);
    ask_from(watch, watch->next);
}

static void cancelled(struct watch *watch, const Etcdserverpb__WatchResponse *response)
{
    struct synod_task *task = &watch->task;
    char why[sizeof task->message];
    enum server_error error = error_from_text(response->cancel_reason);
    if (error == ERROR_PREFIX_MOVED) {
        if (!route_follow(task))
            task_refuse(task, error, error_unwrap(response->cancel_reason));
    } else if (response->compact_revision != 0 && watch->awaits_deletion) {
        task_ask(task, &existing, &watch->range.base);
    } else if (response->compact_revision != 0) {
        snprintf(why, sizeof why, "the history before revision %" PRId64 " has been compacted",
                 response->compact_revision);
        task_end(task, SYNOD_COMPACTED, 0, why);
    } else if (!task_log_in_again(task)) { /* etcd reports an old token as "permission denied" */
        snprintf(why, sizeof why, "cancelled by the server: %s", response->cancel_reason);
        task_end(task, SYNOD_REFUSED, error == ERROR_DENIED ? GRPC_PERMISSION_DENIED : 0, why);
    }
}

/* Converts the events not yet reported. False: they are out of order, or memory ran out. */
static bool read_events(struct watch *watch, struct reply *reply)
{
    const Etcdserverpb__WatchResponse *response = reply->response;
    size_t count = response->n_events;
    struct synod_pair *pairs =
        pool_array(&reply->pool, watch->options.before ? 2 * count : count, sizeof *pairs);
    int64_t last = 0;
    for (size_t i = 0; pairs != NULL && i < count; i++) {
        const Mvccpb__Event *event = response->events[i];
        if (event->kv == NULL || event->kv->mod_revision < last ||
            event->kv->mod_revision == INT64_MAX)
            return false;
        last = event->kv->mod_revision;
        if (last < watch->next)
            continue;
        struct synod_pair *pair = &pairs[reply->view.count++];
        *pair = pair_from_wire(event->kv);
        pair->deleted = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        if (watch->options.before && event->prev_kv != NULL) {
            pair[count] = pair_from_wire(event->prev_kv);
            pair->before = &pair[count];
        }
    }
    reply->view.pairs = pairs;
    if (reply->view.count > 0)
        watch->next = last + 1;
    return pairs != NULL;
}

static void handle_changes(struct synod_task *task, struct reply *reply)
{
    struct watch *watch = (struct watch *)task;
    const Etcdserverpb__WatchResponse *response = reply->response;
    int64_t before = watch->next;
    if (response->canceled) {
        cancelled(watch, response);
        return;
    }
    task->expired = 0;
    if (!read_events(watch, reply)) {
        task_malformed(task);
        return;
    }
    /* A progress notification, or the creation of a watch from "now", means that no events are
     * outstanding up to the header's revision. */
    bool caught_up = response->created ? watch->next == 0 : response->n_events == 0;
    if (caught_up && reply->view.revision >= watch->next)
        watch->next = reply->view.revision + 1;
    if (!watch->begun || watch->next != before)
        hand_on(watch, reply);
}

static struct watch *watch_new(struct synod *client, struct synod_keys keys,
                               struct synod_watch_options options)
{
    struct watch *watch = task_new(client, sizeof *watch);
    if (watch == NULL)
        return NULL;
    struct pool *pool = &watch->task.pool;
    keys.key = from_wire(pool_join(pool, keys.key, ""));
    keys.end = from_wire(pool_join(pool, keys.end, ""));
    watch->range = keys_to_wire(pool, keys, NULL);
    watch->options = options;
    watch->next = options.revision;
    if (options.existing)
        task_ask(&watch->task, &existing, &watch->range.base);
    else
        ask_from(watch, watch->next);
    return watch;
}

struct synod_task *synod_watch(struct synod *client, struct synod_keys keys,
                               const struct synod_watch_options *options)
{
    struct synod_watch_options chosen =
        options != NULL ? *options : (struct synod_watch_options){0};
    if (chosen.revision < 0 || (chosen.existing && chosen.revision != 0))
        return task_invalid(client, "a watch takes a revision of 1 or higher, or `existing`");
    struct watch *watch = watch_new(client, keys, chosen);
    return watch != NULL ? task_start(&watch->task) : NULL;
}

struct synod_task *synod_await_deletion(struct synod *client, struct synod_bytes key,
                                        int64_t create_revision)
{
    struct watch *watch =
        watch_new(client, (struct synod_keys){.key = key},
                  (struct synod_watch_options){.existing = true, .no_puts = true});
    if (watch == NULL)
        return NULL;
    watch->awaits_deletion = true;
    watch->create_revision = create_revision;
    return task_start(client_persist(&watch->task));
}
