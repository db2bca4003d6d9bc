/* synod import ENDPOINTS: the keys of an etcd as they are at one revision, then every revision
 * after it, by COPY commands (service/kv/command.h).
 *
 * Invariant, from the end of the first copy: the cluster at its revision is the source at that same
 * revision. So nothing else may make revisions here, and leases are held until the switch. */
#include "cli/import/import.h"
#include "cli/keys/keys.h"
#include "service/kv/command.h"

#include <stdlib.h>
#include <synod_import.pb-c.h>

#define BATCH_BYTES ((size_t)256 * 1024) /* a revision is never split, so one alone may be more */
#define CHANGE_BYTES 128u /* what each counts besides key and value: it bounds their number */
#define TRIES 5
#define QUIET_MS 500u /* for at least so long the source must see no put at the switch */

static const struct rpc_method rpc_copy = {"/synod.v1.Import/Copy",
                                           &synod__v1__copy_response__descriptor, "import again"};

struct copier {
    struct import *import;
    struct session source;
    struct range all;
    int64_t until; /* following ends at this revision */
    bool invited;  /* to press Ctrl-C: only when the watcher is there to catch it */
    Synod__V1__CopyRequest request; /* is being gathered in import->arena, */
    struct buffer changes;          /* with these pointers */
    size_t bytes;
};

static bool good(const struct copier *c)
{
    return c->import->code == EXIT_CODE_OK;
}

/* The answer, until the session's next call; NULL if this or anything before it has failed. */
static const void *ask(struct copier *c, struct session *side, const struct rpc_method *method,
                       const ProtobufCMessage *request)
{
    if (good(c))
        c->import->code = session_call(side, method, request);
    return good(c) ? session_response(side) : NULL;
}

static int64_t revision_of(struct copier *c, struct session *side)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = c->all.key;
    const Etcdserverpb__RangeResponse *response = ask(c, side, &rpc_range, &request.base);
    return response != NULL && response->header != NULL ? response->header->revision : 0;
}

/* --- Writing --------------------------------------------------------------------------------- */

/* A request names the revision that it follows: of several tries, at most one is applied. */
static void flush(struct copier *c)
{
    struct import *import = c->import;
    Synod__V1__CopyRequest *request = &c->request;
    if (!good(c) || request->upto == request->after)
        return;
    request->changes = (void *)c->changes.data;
    request->n_changes = c->changes.size / sizeof *request->changes;
    enum exit_code code = session_try(import->session, &rpc_copy, &request->base);
    for (int tries = 1; code == EXIT_CODE_IN_DOUBT && tries < TRIES; tries++) {
        code = session_try(import->session, &rpc_copy, &request->base);
        if (code == EXIT_CODE_FAILED && revision_of(c, import->session) == request->upto)
            code = EXIT_CODE_OK;
        else if (code == EXIT_CODE_FAILED) /* once more, for the reason */
            code = session_try(import->session, &rpc_copy, &request->base);
    }
    session_explain(import->session, &rpc_copy, code);
    if (code == EXIT_CODE_FAILED && c->bytes > BATCH_BYTES)
        import_fail(import, code,
                    "revision %" PRId64
                    " may be too large: start the members with --max-request-bytes %zu",
                    request->upto, c->bytes);
    import->code = code;
    import->zxid = (uint64_t)request->upto;
    import_progress(import);
    request->after = request->upto;
    c->bytes = 0;
    buffer_clear(&c->changes);
    arena_reset(&import->arena);
}

static size_t size_of(const Mvccpb__KeyValue *kv)
{
    return CHANGE_BYTES + kv->key.len + kv->value.len;
}

/* Appends a pointer to a copy in the arena. */
static void keep(struct buffer *list, struct arena *arena, const Mvccpb__KeyValue *kv)
{
    Mvccpb__KeyValue *kept = arena_alloc(arena, sizeof *kept);
    *kept = *kv;
    kept->base.n_unknown_fields = 0;
    kept->key = copying_keep(arena, bytes_pb(kv->key));
    kept->value = copying_keep(arena, bytes_pb(kv->value));
    buffer_append(list, bytes_of(&kept, sizeof(Mvccpb__KeyValue *)));
}

static void add(struct copier *c, const Mvccpb__KeyValue *kv)
{
    keep(&c->changes, &c->import->arena, kv);
    c->bytes += size_of(kv);
    c->request.upto = kv->mod_revision;
}

/* --- The first copy -------------------------------------------------------------------------- */

static int by_revision(const void *left, const void *right)
{
    const Mvccpb__KeyValue *a = *(Mvccpb__KeyValue *const *)left;
    const Mvccpb__KeyValue *b = *(Mvccpb__KeyValue *const *)right;
    return (a->mod_revision > b->mod_revision) - (a->mod_revision < b->mod_revision);
}

/* The first copy: all keys at one revision, which becomes the compaction revision here. A watch may
 * start at that revision, so its events must be the source's, deletions included. */
struct base {
    int64_t revision;
    struct arena arena;
    struct buffer older; /* pointers to the keys that were last written before the revision */
    struct buffer last;  /* pointers to the changes of the revision; version 0 is a deletion */
    size_t last_bytes;
    size_t deletions;
};

static Mvccpb__KeyValue **kvs_of(const struct buffer *list, size_t *ret_count)
{
    *ret_count = list->size / sizeof(Mvccpb__KeyValue *);
    return (void *)list->data;
}

/* Returns whether a key was last written at the base revision. */
static bool read_keys(struct copier *c, struct base *base)
{
    struct import *import = c->import;
    struct pages pages = pages_of(&c->source, &c->all, 0, &import->code);
    bool written = false;
    for (const Mvccpb__KeyValue *kv; (kv = pages_next(&pages)) != NULL; import->read++) {
        if (kv->mod_revision < pages.request.revision)
            keep(&base->older, &base->arena, kv);
        else
            written = true;
        import_progress(import);
    }
    base->revision = pages.request.revision;
    pages_release(&pages);
    return written;
}

/* A revision may have no events: it was set by a restore, or etcd has compacted its deletions. A
 * watch reports that only by silence. */
static void read_last_events(struct copier *c, struct base *base)
{
    struct synod_keys keys = {.key = from_wire(c->all.key), .end = from_wire(c->all.end)};
    struct synod_watch_options from = {.revision = base->revision};
    struct synod_task *task = synod_watch(c->source.synod, keys, &from);
    const struct synod_reply *reply;
    do
        reply = synod_wait(task, (int)min_u64(c->source.timeout_ms, INT32_MAX));
    while (reply->status == SYNOD_OK && reply->count == 0 && reply->revision < base->revision);
    c->import->code = session_report(&c->source, reply);
    for (size_t i = 0; reply->status == SYNOD_OK && i < reply->count; i++) {
        Mvccpb__KeyValue kv = kv_of(&reply->pairs[i]);
        if (kv.mod_revision != base->revision)
            break;
        keep(&base->last, &base->arena, &kv);
        base->last_bytes += size_of(&kv);
        base->deletions += kv.version == 0;
    }
    synod_end(task);
}

static int64_t unused_lease(const struct base *base)
{
    const struct buffer *lists[] = {&base->older, &base->last};
    int64_t id = INT64_MAX;
    for (bool used = true; used; id -= used) {
        used = false;
        for (size_t k = 0, count; k < COUNT_OF(lists); k++) {
            Mvccpb__KeyValue **kvs = kvs_of(lists[k], &count);
            for (size_t i = 0; i < count; i++)
                used |= kvs[i]->lease == id;
        }
    }
    return id;
}

/* Only a key that exists can be deleted. So each deleted key gets an empty placeholder, which the
 * compaction removes. They are spread over the earlier revisions, because a revision must fit into
 * one request. If the deletions do not fit either, revoking a lease stands for all of them. */
static void add_placeholders(struct base *base)
{
    size_t count;
    Mvccpb__KeyValue **kvs = kvs_of(&base->last, &count);
    int64_t lease = base->last_bytes > BATCH_BYTES ? unused_lease(base) : 0;
    size_t kept = 0;
    size_t made = 0;
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue placeholder = *kvs[i];
        if (placeholder.version == 0) {
            placeholder.mod_revision = 2 + (int64_t)made++ % (base->revision - 2);
            placeholder.create_revision = placeholder.mod_revision;
            placeholder.version = 1;
            placeholder.lease = kvs[i]->lease = lease;
            keep(&base->older, &base->arena, &placeholder);
        }
        if (kvs[i]->version != 0 || lease == 0 || made == 1)
            kvs[kept++] = kvs[i];
    }
    base->last.size = kept * sizeof(Mvccpb__KeyValue *);
}

/* The list is in the order of revisions. */
static void add_revisions(struct copier *c, const struct buffer *list)
{
    size_t count;
    Mvccpb__KeyValue **kvs = kvs_of(list, &count);
    for (size_t i = 0, end = 0; i < count && good(c);) {
        size_t bytes = 0;
        for (; end < count && kvs[end]->mod_revision == kvs[i]->mod_revision; end++)
            bytes += size_of(kvs[end]);
        if (c->bytes + bytes > BATCH_BYTES)
            flush(c);
        for (; i < end; i++) {
            add(c, kvs[i]);
            c->import->written += c->import->written < c->import->read; /* not the placeholders */
        }
    }
}

/* Keys are read by name, and a history grows by revision: in between, all are in memory. */
static void copy_base(struct copier *c)
{
    struct base base = {0};
    size_t count;
    arena_init(&base.arena, cli_mem());
    buffer_init(&base.older, cli_mem(), SIZE_MAX / 2);
    buffer_init(&base.last, cli_mem(), SIZE_MAX / 2);
    bool written = read_keys(c, &base);
    if (good(c) && base.revision > 1)
        read_last_events(c, &base);
    if (written && base.last.size == 0)
        import_fail(c->import, EXIT_CODE_FAILED,
                    "the source did not answer a watch in time: raise --timeout");
    else if (good(c) && base.revision > 1 && base.last.size == 0)
        fprintf(stderr,
                "synod import: the source has no events at its revision %" PRId64
                ", so a watch from that revision gets none in this cluster either\n",
                base.revision);
    if (base.deletions > 0 && base.revision > 2)
        add_placeholders(&base);
    Mvccpb__KeyValue **kvs = kvs_of(&base.older, &count);
    if (count > 0)
        qsort(kvs, count, sizeof(Mvccpb__KeyValue *), by_revision);
    c->request.without_past = true;
    add_revisions(c, &base.older);
    add_revisions(c, &base.last);
    c->request.upto = base.revision;
    flush(c);
    c->request.without_past = false;
    buffer_release(&base.last);
    buffer_release(&base.older);
    arena_release(&base.arena);
}

/* --- Following ------------------------------------------------------------------------------- */

/* One small request can delete more keys than any request can name: a range, or those of a lease.
 * If the cluster, which is at the revision before, shows that it was so, adds the same. */
static bool add_sweep(struct copier *c, const struct synod_pair *events, size_t count)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Etcdserverpb__LeaseTimeToLiveRequest lease = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    Mvccpb__KeyValue sweep = kv_of(&events[0]);
    Mvccpb__KeyValue last = kv_of(&events[count - 1]);
    for (size_t i = 1; i < count; i++)
        if (bytes_compare(bytes_synod(events[i - 1].key), bytes_synod(events[i].key)) >= 0)
            return false;
    range.key = sweep.key;
    range.range_end = last.key;
    range.limit = 1;
    const Etcdserverpb__RangeResponse *found = ask(c, c->import->session, &rpc_range, &range.base);
    if (found == NULL || found->n_kvs == 0)
        return false;
    if (found->count == (int64_t)count - 1) {
        sweep.value = range.range_end;
        add(c, &sweep);
        add(c, &last);
        return true;
    }
    sweep.lease = lease.id = found->kvs[0]->lease;
    lease.keys = true;
    const Etcdserverpb__LeaseTimeToLiveResponse *held =
        ask(c, c->import->session, &rpc_lease_time_to_live, &lease.base);
    bool same = held != NULL && held->n_keys == count;
    for (size_t i = 0; same && i < count; i++)
        same = bytes_equal(bytes_pb(held->keys[i]), bytes_synod(events[i].key));
    if (same)
        add(c, &sweep);
    return same;
}

static bool on_events(void *owner, const struct synod_pair *events, size_t count)
{
    struct copier *c = owner;
    size_t bytes = 0;
    size_t deleted = 0;
    if (c->until == INT64_MAX && !c->invited) {
        import_report(c->import, "following",
                      "To switch, stop the source's clients and press Ctrl-C.\n");
        c->invited = true;
    }
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue kv = kv_of(&events[i]);
        bytes += size_of(&kv);
        deleted += events[i].deleted;
    }
    if (count == 0 || c->bytes + bytes > BATCH_BYTES)
        flush(c);
    bool swept = bytes > BATCH_BYTES && deleted == count && add_sweep(c, events, count);
    for (size_t i = 0; !swept && i < count; i++) {
        Mvccpb__KeyValue kv = kv_of(&events[i]);
        add(c, &kv);
    }
    c->import->written += count - deleted;
    c->import->deleted += deleted;
    return good(c) && c->request.upto < c->until;
}

/* Up to that revision, or to a signal. */
static void follow(struct copier *c, int64_t until)
{
    struct synod_watch_options from = {.revision = c->request.upto + 1};
    c->until = until;
    if (!good(c) || c->request.upto >= until)
        return;
    enum exit_code code = watcher_run(&c->source, &c->all, &from, on_events, c);
    flush(c);
    if (good(c))
        c->import->code = code;
}

static void catch_up(struct copier *c)
{
    follow(c, revision_of(c, &c->source));
    if (c->request.upto < c->until)
        import_fail(c->import, EXIT_CODE_FAILED, "interrupted; run the import again to resume");
}

/* --- The switch ------------------------------------------------------------------------------ */

static bool same_pair(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    return a != NULL && b != NULL && bytes_equal(bytes_pb(a->key), bytes_pb(b->key)) &&
           bytes_equal(bytes_pb(a->value), bytes_pb(b->value)) &&
           a->create_revision == b->create_revision && a->mod_revision == b->mod_revision &&
           a->version == b->version && a->lease == b->lease;
}

/* Checks the invariant: all that the cluster has now, against the source's revision. */
static void compare(struct copier *c)
{
    struct import *import = c->import;
    if (!good(c))
        return;
    struct pages theirs = pages_of(&c->source, &c->all, c->request.upto, &import->code);
    struct pages ours = pages_of(import->session, &c->all, 0, &import->code);
    import->read = 0;
    import_report(import, "comparing", "");
    const Mvccpb__KeyValue *a = pages_next(&theirs);
    const Mvccpb__KeyValue *b = pages_next(&ours);
    for (; same_pair(a, b); a = pages_next(&theirs), b = pages_next(&ours)) {
        import->read++;
        import_progress(import);
    }
    if (a != NULL || b != NULL || ours.request.revision != c->request.upto)
        import_fail(import, EXIT_CODE_FAILED,
                    "the clusters differ; keys that matched before the first difference: %" PRIu64
                    "",
                    import->read);
    if (import->code == EXIT_CODE_FAILED)
        fprintf(stderr,
                "Cannot verify that this cluster equals the source at revision %" PRId64
                ". Import into a new cluster that no other client writes to.\n",
                c->request.upto);
    pages_release(&theirs);
    pages_release(&ours);
}

/* Seconds, as the source granted them. What has ended there ends here at once. */
static int64_t ttl_of(struct copier *c, int64_t id)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    const Etcdserverpb__LeaseTimeToLiveResponse *lease =
        ask(c, &c->source, &rpc_lease_time_to_live, &request.base);
    bool lives = lease != NULL && lease->grantedttl > 0;
    c->import->sessions_written += lives;
    return lives ? lease->grantedttl : 1;
}

/* Grants here the leases that `side` has: to be held, or with the source's TTLs. */
static void grant_leases(struct copier *c, struct session *side, bool held)
{
    Etcdserverpb__LeaseLeasesRequest all = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    Etcdserverpb__LeaseGrantRequest *grants[COPY_LEASES_MAX];
    Synod__V1__CopyRequest request = SYNOD__V1__COPY_REQUEST__INIT;
    request.leases = grants;
    /* Once the first ones run, they may end, and make revisions. */
    request.after = request.upto = held ? c->request.upto : 0;
    /* The list is a member's own: a linearizable read brings that member up to date. */
    if (revision_of(c, side) == 0 || ask(c, side, &rpc_lease_leases, &all.base) == NULL)
        return;
    Etcdserverpb__LeaseLeasesResponse *list = session_take_response(side);
    for (size_t i = 0; i < list->n_leases; i++) {
        Etcdserverpb__LeaseGrantRequest *grant = arena_alloc(&c->import->arena, sizeof *grant);
        etcdserverpb__lease_grant_request__init(grant);
        grant->id = list->leases[i]->id;
        grant->ttl = held ? LEASE_TTL_MAX : ttl_of(c, grant->id);
        grants[request.n_leases++] = grant;
        if (request.n_leases < COPY_LEASES_MAX && i + 1 < list->n_leases)
            continue;
        ask(c, c->import->session, &rpc_copy, &request.base);
        import_progress(c->import);
        request.n_leases = 0;
        arena_reset(&c->import->arena);
    }
    etcdserverpb__lease_leases_response__free_unpacked(list, NULL);
}

/* The source may still delete, as the leases of its stopped clients end. A put is a client. */
static void switch_over(struct copier *c)
{
    struct import *import = c->import;
    catch_up(c);
    uint64_t written = import->written;
    uint64_t began = uv_hrtime();
    compare(c);
    grant_leases(c, &c->source, true);
    uint64_t passed_ms = (uv_hrtime() - began) / MILLISECOND;
    if (good(c) && passed_ms < QUIET_MS)
        uv_sleep((unsigned)(QUIET_MS - passed_ms));
    catch_up(c);
    if (import->written != written)
        import_fail(import, EXIT_CODE_FAILED,
                    "the source is still receiving writes: stop its clients, and run the import "
                    "again to resume");
    grant_leases(c, import->session, false);
}

void import_etcd(struct import *import)
{
    struct copier c = {.import = import, .request = SYNOD__V1__COPY_REQUEST__INIT};
    bool same;
    (void)range_of_prefix(import->options, "", &c.all);
    import->code = copying_open(&c.source, import->options, "source", "import: the source");
    if (!good(&c))
        return;
    copying_any_size(&c.source);
    copying_any_size(import->session);
    buffer_init(&c.changes, cli_mem(), SIZE_MAX / 2);
    import->code = copying_same_cluster(&c.source, import->session, &same);
    if (same)
        import_fail(import, EXIT_CODE_USAGE,
                    "the source and the destination have the same cluster ID: set --endpoints to "
                    "the new cluster, or create it with another --initial-cluster-token");
    c.request.after = c.request.upto = revision_of(&c, import->session);
    import->zxid = (uint64_t)c.request.upto;
    if (c.request.upto > 1)
        compare(&c);
    grant_leases(&c, import->session, true);
    if (c.request.upto == 1)
        copy_base(&c);
    import->state = "copying";
    if (!options_bool(import->options, "once")) {
        catch_up(&c);
        follow(&c, INT64_MAX);
    }
    switch_over(&c);
    buffer_release(&c.changes);
    session_release(&c.source);
}
