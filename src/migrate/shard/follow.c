/* Brings the target's keys up to date with the source's, from whatever state the target is in,
 * while a key prefix moves between the two clusters (mover.h). It copies the events of a watch on
 * the source. If compaction has removed those, it copies the keys instead. */
#include "migrate/shard/mover.h"

#include <stdlib.h>

#define QUEUE_BYTES_MAX ((size_t)256 << 20) /* beyond it, the watch is closed and opened again */
#define PROGRESS_MS 5U    /* between progress requests; a member ignores those that come early */
#define LAG_MS 20U        /* the source is frozen once catching up takes less than this, */
#define LAG_GROWTH_MS 10U /* which grows by this much with every pass */
#define PASSES_MAX 100U
#define LEASES_FEW 1000U /* that may be left for the pause */
#define LEASE_PASSES_MAX 5U
#define COMPARISONS_MAX 5U /* that compaction may interrupt in one round */

/* --- The watch -------------------------------------------------------------------------------- */

static void on_message(struct grpc_call *call, struct bytes message)
{
    struct feed *feed = call->owner;
    buffer_sized(&feed->queue, message);
    feed->overflowed = feed->queue.size - feed->taken > QUEUE_BYTES_MAX;
    if (feed->overflowed)
        grpc_call_cancel(call);
}

static void on_end(struct grpc_call *call, const struct grpc_status *status)
{
    struct feed *feed = call->owner;
    if (status->message[0] != '\0')
        feed->end = *status;
}

void feed_init(struct feed *feed)
{
    *feed = (struct feed){.end = {.code = GRPC_UNAVAILABLE, .message = "the watch has ended"}};
    buffer_init(&feed->queue, session_mem(), SIZE_MAX / 2);
    grpc_call_init(&feed->call);
    feed->call.on_message = on_message;
    feed->call.on_end = on_end;
    feed->call.owner = feed;
}

void feed_release(struct feed *feed)
{
    grpc_call_cancel(&feed->call);
    grpc_call_release(&feed->call);
    buffer_release(&feed->queue);
}

/* It uses the connection and the token of the source's last call. */
static void feed_open(struct mover *m, int64_t revision)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct grpc_call *call = &m->feed.call;
    create.key = m->copier.range.key;
    create.range_end = m->copier.range.end;
    create.start_revision = revision;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    feed_release(&m->feed);
    feed_init(&m->feed);
    grpc_call_begin(call);
    if (mover_good(m) && grpc_call_pack(call, &request.base))
        (void)grpc_call_start(call, &m->source->synod->home.connection, rpc_watch_path, 0, true);
}

static void request_progress(struct feed *feed)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    if (grpc_call_pack(&feed->call, &request.base))
        grpc_call_push(&feed->call, false);
}

/* etcd 3.4 reports progress before it has sent the events, so it is never asked. It need not be:
 * all of its keys are watched, so every revision has an event. */
static void await_response(struct mover *m)
{
    struct feed *feed = &m->feed;
    struct synod *client = m->source->synod;
    uint64_t now = grpc_client_clock(&client->grpc);
    uint64_t deadline = now + m->source->timeout_ms;
    for (uint64_t ask_at = now; feed->queue.size == 0 && mover_good(m); now = client->grpc.now_ms) {
        if (!grpc_call_active(&feed->call)) {
            mover_setback(m, m->source, EXIT_CODE_UNREACHABLE, feed->end.message);
        } else if (now >= deadline) {
            mover_setback(m, m->source, EXIT_CODE_UNREACHABLE,
                          "the watch did not catch up in time: raise --timeout");
        } else {
            if (now >= ask_at && !m->from_etcd)
                request_progress(feed);
            if (now >= ask_at)
                ask_at = now + PROGRESS_MS;
            client_run_once(client, ask_at);
        }
    }
}

/* The caller frees it. NULL after a failure. */
static Etcdserverpb__WatchResponse *next_response(struct mover *m)
{
    struct feed *feed = &m->feed;
    Etcdserverpb__WatchResponse *response = NULL;
    await_response(m);
    if (!mover_good(m))
        return NULL;
    struct reader reader =
        reader_of(bytes_of(feed->queue.data + feed->taken, feed->queue.size - feed->taken));
    struct bytes message = read_sized(&reader);
    if (message_is_shallow(&etcdserverpb__watch_response__descriptor, message))
        response = etcdserverpb__watch_response__unpack(NULL, message.size, message.data);
    feed->taken = feed->queue.size - reader_left(&reader);
    if (feed->taken > feed->queue.size / 2) {
        buffer_consume(&feed->queue, feed->taken);
        feed->taken = 0;
    }
    if (response == NULL)
        mover_setback(m, m->source, EXIT_CODE_FAILED, "malformed watch response");
    return response;
}

/* --- Following -------------------------------------------------------------------------------- */

/* A response holds whole revisions, because fragments are not requested. */
static void copy_events(struct mover *m, const Etcdserverpb__WatchResponse *response)
{
    struct synod_pair *pairs = allocated(calloc(response->n_events + 1, sizeof *pairs));
    size_t count = 0;
    for (size_t i = 0; i < response->n_events; i++) {
        const Mvccpb__KeyValue *kv = response->events[i]->kv;
        if (kv == NULL || kv->mod_revision <= m->copier.request.upto)
            continue;
        if (m->from_etcd && kv->lease != 0)
            buffer_append(&m->named_leases, bytes_of(&kv->lease, sizeof kv->lease));
        pairs[count++] = (struct synod_pair){.key = from_wire(kv->key),
                                             .value = from_wire(kv->value),
                                             .create_revision = kv->create_revision,
                                             .mod_revision = kv->mod_revision,
                                             .version = kv->version,
                                             .lease = kv->lease,
                                             .deleted = response->events[i]->type ==
                                                        MVCCPB__EVENT__EVENT_TYPE__DELETE};
    }
    for (size_t first = 0, end = 0; first < count && mover_good(m); first = end) {
        while (end < count && pairs[end].mod_revision == pairs[first].mod_revision)
            end++;
        Mvccpb__KeyValue last = kv_of(&pairs[end - 1]);
        copier_witness(&m->copier, &last, last.mod_revision);
        copier_add_events(&m->copier, pairs + first, end - first);
    }
    free(pairs);
}

/* A watch begins at the last revision that was copied, not the next. If the source was compacted
 * at the next one, it may have forgotten that revision's deletions, and would not say so. */
static void watch_from(struct mover *m, int64_t revision)
{
    copier_flush(&m->copier);
    int64_t head = copier_revision(&m->copier, m->source); /* the member is then up to date */
    if (revision > head)
        mover_setback(m, m->target, EXIT_CODE_FAILED,
                      "its revision is higher than the source's: use a new, empty cluster");
    feed_open(m, revision);
}

/* The watch is opened first, and collects the events that follow while the keys are copied. */
static void skip_compacted(struct mover *m, int64_t revision)
{
    m->ttls_queried = false;
    if (m->frozen_ns != 0 || revision <= m->copier.request.upto) {
        mover_setback(m, m->source, EXIT_CODE_FAILED, "compaction has cancelled the watch");
        return;
    }
    m->compared = false;
    watch_from(m, revision);
    copier_skip_to(&m->copier, revision);
}

void mover_drain(struct mover *m, int64_t revision)
{
    struct copier *c = &m->copier;
    while (c->request.upto < revision && mover_good(m)) {
        if (m->feed.overflowed && m->feed.queue.size == 0)
            watch_from(m, c->request.upto);
        Etcdserverpb__WatchResponse *response = next_response(m);
        if (response == NULL)
            break;
        if (response->compact_revision != 0)
            skip_compacted(m, response->compact_revision);
        else if (response->canceled)
            mover_setback(m, m->source, EXIT_CODE_FAILED, response->cancel_reason);
        else if (response->n_events > 0)
            copy_events(m, response);
        else if (!response->created && !m->from_etcd && response->header != NULL &&
                 response->header->revision > c->request.upto)
            c->request.upto = response->header->revision;
        etcdserverpb__watch_response__free_unpacked(response, NULL);
    }
    copier_flush(c);
}

/* Returns how long it took. */
static uint64_t catch_up(struct mover *m)
{
    uint64_t began = uv_hrtime();
    mover_drain(m, copier_revision(&m->copier, m->source));
    return (uv_hrtime() - began) / MILLISECOND;
}

/* A comparison that compaction interrupts is repeated without closing the watch, so that the
 * target loses no history. */
static void compare(struct mover *m)
{
    struct copier *c = &m->copier;
    for (unsigned tries = 1; !m->compared && mover_good(m); tries++) {
        copier_compare(c);
        m->compared = mover_good(m);
        if (c->failed_at == m->source && c->failure.code == GRPC_OUT_OF_RANGE &&
            tries < COMPARISONS_MAX)
            copier_forget_failure(c);
        (void)catch_up(m);
    }
}

/* An earlier run may have copied from a source that has since been rebuilt. */
static void recall_source(struct mover *m)
{
    struct copier *c = &m->copier;
    if (c->request.upto <= 1 || c->identity.witnesses[0].revision != 0)
        return;
    copier_recall(c, m->target);
    c->identity.revision = c->request.upto;
    c->identity.generation = 0;
}

void mover_approach(struct mover *m)
{
    struct copier *c = &m->copier;
    /* Applied late, that request could bring back a revoked lease. A new attempt voids it. */
    if (m->leases_in_doubt)
        (void)mover_receive(m, m->source_id);
    copier_seek(c, copier_revision(c, m->target));
    recall_source(m);
    import_report(&m->import, "copying", "");
    watch_from(m, c->request.upto);
    (void)catch_up(m);
    (void)catch_up(m);
    bool leases_close = false;
    for (unsigned pass = 1; pass <= PASSES_MAX && mover_good(m); pass++) {
        compare(m);
        if (!leases_close)
            leases_close = mover_copy_leases(m) <= LEASES_FEW || pass >= LEASE_PASSES_MAX;
        if (catch_up(m) <= LAG_MS + (pass - 1) * LAG_GROWTH_MS && leases_close && m->compared)
            return;
    }
    import_fail(&m->import, EXIT_CODE_FAILED,
                "the target cannot keep up with the source's writes: run the command again when "
                "the load is lower");
}
