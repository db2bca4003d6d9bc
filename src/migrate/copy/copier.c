/* The copier (copier.h): sends a source's changes to the target in batches of whole revisions, and
 * compares both clusters. */
#include "migrate/copy/copier.h"

#include "migrate/copy/check.h"
#include "migrate/copy/record.h"

#include <stdlib.h>

#define CHANGE_BYTES 128u /* overhead per change, which bounds their number */
#define TRIES 5

const struct rpc_method rpc_copy = {"/synod.v1.Import/Copy", &synod__v1__copy_response__descriptor,
                                    "import again"};

void copier_init(struct copier *c, struct import *import, struct session *source,
                 const char *prefix)
{
    *c = (struct copier){.import = import,
                         .source = source,
                         .source_range = &rpc_range,
                         .target_range = &rpc_range,
                         .request = SYNOD__V1__COPY_REQUEST__INIT};
    (void)range_of_prefix(import->options, prefix, &c->range);
    copying_any_size(source);
    copying_any_size(import->session);
    import->session->synod->leaves_full = true;
    import->owner = c;
    buffer_init(&c->changes, session_mem(), SIZE_MAX / 2);
    for (size_t i = 0; i < COUNT_OF(c->identity.witnesses); i++)
        buffer_init(&c->identity.witnesses[i].key, session_mem(), SIZE_MAX / 2);
}

void copier_release(struct copier *c)
{
    buffer_release(&c->changes);
    for (size_t i = 0; i < COUNT_OF(c->identity.witnesses); i++)
        buffer_release(&c->identity.witnesses[i].key);
}

/* --- Calls ----------------------------------------------------------------------------------- */

bool copier_good(struct copier *c)
{
    if (c->import->code == EXIT_CODE_OK && c->stop != NULL && *c->stop)
        c->import->code = EXIT_CODE_FAILED;
    return c->import->code == EXIT_CODE_OK;
}

void copier_forget_failure(struct copier *c)
{
    c->import->code = EXIT_CODE_OK;
    c->failed_at = NULL;
}

void copier_note(struct copier *c, const struct session *side, const struct rpc_method *method,
                 enum exit_code code)
{
    if (code == EXIT_CODE_OK)
        return;
    import_note(c->import, side, code);
    if (c->identity.hurries && side == c->source && code == EXIT_CODE_UNREACHABLE) {
        c->identity.unreachable = true;
    } else if (c->moving) {
        c->failed_at = side;
        c->failure = side->rpc.status;
    } else if (side == c->import->session) {
        import_explain(c->import, method, code);
    } else {
        session_explain(side, method, code);
    }
}

/* A mover repeats its whole round instead. */
static bool waits_for(const struct copier *c, const struct session *side)
{
    return side == c->source && !c->moving && !c->identity.hurries;
}

const void *copier_ask(struct copier *c, struct session *side, const struct rpc_method *method,
                       const ProtobufCMessage *request)
{
    if (copier_good(c))
        copier_note(c, side, method,
                    waits_for(c, side)           ? source_try(side, method, request)
                    : side == c->import->session ? import_try(c->import, method, request)
                                                 : session_try(side, method, request));
    if (side == c->source)
        copier_identify(c);
    return c->import->code == EXIT_CODE_OK ? session_response(side) : NULL;
}

static const struct rpc_method *range_method(const struct copier *c, const struct session *side)
{
    return side == c->source ? c->source_range : c->target_range;
}

int64_t copier_revision(struct copier *c, struct session *side)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = c->range.key;
    request.count_only = true; /* so that --local-read-prefix does not apply */
    const Etcdserverpb__RangeResponse *response =
        copier_ask(c, side, range_method(c, side), &request.base);
    return response != NULL && response->header != NULL ? response->header->revision : 0;
}

int64_t copier_count(struct copier *c, struct session *side)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = c->range.key;
    request.range_end = c->range.end;
    request.count_only = true;
    const Etcdserverpb__RangeResponse *response =
        copier_ask(c, side, range_method(c, side), &request.base);
    return response != NULL ? response->count : 0;
}

const Etcdserverpb__LeaseTimeToLiveResponse *copier_lease(struct copier *c, struct session *side,
                                                          int64_t id, bool keys)
{
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    request.keys = keys;
    return copier_ask(c, side, &rpc_lease_time_to_live, &request.base);
}

struct pages copier_pages(struct copier *c, struct session *side, int64_t revision)
{
    struct pages pages = pages_of(side, &c->range, revision, &c->import->code);
    pages.method = range_method(c, side);
    pages.quiet = true;
    pages.of_source = waits_for(c, side);
    return pages;
}

const Mvccpb__KeyValue *copier_next(struct copier *c, struct pages *pages)
{
    if (!copier_good(c))
        return NULL;
    const Mvccpb__KeyValue *kv = pages_next(pages);
    copier_note(c, pages->session, pages->method, c->import->code);
    if (pages->session != c->source)
        return kv;
    copier_identify(c);
    if (kv != NULL && copier_good(c) && !pages->request.keys_only)
        copier_witness(c, kv,
                       pages->page->header != NULL && pages->request.revision == 0
                           ? pages->page->header->revision
                           : pages->request.revision);
    return copier_good(c) ? kv : NULL;
}

/* --- Writing --------------------------------------------------------------------------------- */

void copier_seek(struct copier *c, int64_t revision)
{
    c->revision = c->request.after = c->request.upto = revision;
    c->bytes = 0;
    buffer_clear(&c->changes);
    arena_reset(&c->import->arena);
}

/* A request names the revision that it follows, so at most one of several attempts is applied. */
void copier_flush(struct copier *c)
{
    struct import *import = c->import;
    Synod__V1__CopyRequest *request = &c->request;
    if (!c->moving && request->upto != request->after)
        record_before_write(import);
    if (!copier_good(c) || request->upto == request->after)
        return;
    request->changes = (void *)c->changes.data;
    request->n_changes = c->changes.size / sizeof *request->changes;
    enum exit_code code = session_try(import->session, &rpc_copy, &request->base);
    for (int tries = 1; code == EXIT_CODE_IN_DOUBT && !c->moving && tries < TRIES; tries++) {
        code = session_try(import->session, &rpc_copy, &request->base);
        if (code == EXIT_CODE_FAILED && copier_revision(c, import->session) == request->upto)
            code = EXIT_CODE_OK;
        else if (code == EXIT_CODE_FAILED) /* once more, for the reason */
            code = session_try(import->session, &rpc_copy, &request->base);
    }
    bool large = code == EXIT_CODE_FAILED && c->bytes > BATCH_BYTES && import_too_large(import);
    if (large)
        session_explain(import->session, &rpc_copy, code);
    else
        copier_note(c, import->session, &rpc_copy, code);
    if (large)
        import_fail(import, code,
                    "revision %" PRId64
                    " may be too large: start the members with --max-request-bytes %zu",
                    request->upto, c->bytes);
    copier_seek(c, request->upto);
    import_progress(import);
    if (c->moving && request->without_past) /* so that compaction does not overtake the watch */
        client_run_once(c->source->synod, 0);
}

size_t change_size(const Mvccpb__KeyValue *kv)
{
    return CHANGE_BYTES + kv->key.len + kv->value.len;
}

void changes_keep(struct buffer *list, struct arena *arena, const Mvccpb__KeyValue *kv)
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
    changes_keep(&c->changes, &c->import->arena, kv);
    c->bytes += change_size(kv);
    c->request.upto = kv->mod_revision;
}

Mvccpb__KeyValue **changes_of(const struct buffer *list, size_t *ret_count)
{
    *ret_count = list->size / sizeof(Mvccpb__KeyValue *);
    return (void *)list->data;
}

static int by_revision(const void *left, const void *right, const void *context)
{
    (void)context;
    const Mvccpb__KeyValue *a = *(Mvccpb__KeyValue *const *)left;
    const Mvccpb__KeyValue *b = *(Mvccpb__KeyValue *const *)right;
    if (a->mod_revision == b->mod_revision)
        return (a->version != 0) - (b->version != 0);
    return (a->mod_revision > b->mod_revision) - (a->mod_revision < b->mod_revision);
}

void changes_sort(struct buffer *list)
{
    size_t count;
    Mvccpb__KeyValue **kvs = changes_of(list, &count);
    if (count == 0)
        return;
    /* Stable, so that the changes of one revision keep their order. */
    void *scratch = allocated(malloc(list->size));
    sort_stable((void *)kvs, scratch, count, sizeof(Mvccpb__KeyValue *), by_revision, NULL);
    free(scratch);
}

void copier_add_list(struct copier *c, const struct buffer *list)
{
    size_t count;
    Mvccpb__KeyValue **kvs = changes_of(list, &count);
    for (size_t i = 0, end = 0; i < count && copier_good(c);) {
        size_t bytes = 0;
        for (; end < count && kvs[end]->mod_revision == kvs[i]->mod_revision; end++)
            bytes += change_size(kvs[end]);
        if (c->bytes + bytes > BATCH_BYTES)
            copier_flush(c);
        for (; i < end; i++) {
            add(c, kvs[i]);
            if (c->moving)
                c->import->written += kvs[i]->version != 0;
            else /* not the placeholders */
                c->import->written += c->import->written < c->import->read;
        }
    }
}

/* --- Events ---------------------------------------------------------------------------------- */

/* One small request can delete more keys than a COPY can name: a range, or the keys of a lease. If
 * the target, which is at the previous revision, shows that these events are such a deletion, adds
 * it as one. */
static bool add_sweep(struct copier *c, const struct synod_pair *events, size_t count)
{
    Etcdserverpb__RangeRequest range = ETCDSERVERPB__RANGE_REQUEST__INIT;
    Mvccpb__KeyValue sweep = kv_of(&events[0]);
    Mvccpb__KeyValue last = kv_of(&events[count - 1]);
    for (size_t i = 1; i < count; i++)
        if (bytes_compare(bytes_synod(events[i - 1].key), bytes_synod(events[i].key)) >= 0)
            return false;
    range.key = sweep.key;
    range.range_end = last.key;
    range.limit = 1;
    const Etcdserverpb__RangeResponse *found =
        copier_ask(c, c->import->session, c->target_range, &range.base);
    if (found == NULL || found->n_kvs == 0)
        return false;
    if (found->count == (int64_t)count - 1) {
        sweep.value = range.range_end;
        add(c, &sweep);
        add(c, &last);
        return true;
    }
    if (c->moving) /* a receiving cluster refuses lease queries */
        return false;
    sweep.lease = found->kvs[0]->lease;
    const Etcdserverpb__LeaseTimeToLiveResponse *held =
        copier_lease(c, c->import->session, sweep.lease, true);
    bool same = held != NULL && held->n_keys == count;
    for (size_t i = 0; same && i < count; i++)
        same = bytes_equal(bytes_pb(held->keys[i]), bytes_synod(events[i].key));
    if (same)
        add(c, &sweep);
    return same;
}

static int by_key(const void *left, const void *right)
{
    return bytes_compare(*(const struct bytes *)left, *(const struct bytes *)right);
}

/* Handles any mix of ranges and leases, but has to read all of the target's keys. */
static void add_condensed(struct copier *c, const struct synod_pair *events, size_t count)
{
    struct bytes *gone = allocated(calloc(count, sizeof *gone));
    size_t gone_count = 0;
    for (size_t i = 0; i < count; i++) {
        if (events[i].deleted)
            gone[gone_count++] = bytes_synod(events[i].key);
    }
    qsort(gone, gone_count, sizeof *gone, by_key);
    struct deletions deletions;
    struct buffer list;
    deletions_init(&deletions);
    buffer_init(&list, session_mem(), SIZE_MAX / 2);
    struct pages held = copier_pages(c, c->import->session, c->request.after);
    held.request.keys_only = true;
    for (const Mvccpb__KeyValue *kv; (kv = copier_next(c, &held)) != NULL;) {
        struct bytes key = bytes_pb(kv->key);
        bool deleted = bsearch(&key, gone, gone_count, sizeof *gone, by_key) != NULL;
        deletions_note(&deletions, kv, deleted ? KEY_DELETED : KEY_KEPT);
    }
    deletions_plan(&deletions, events[0].mod_revision - 1, events[0].mod_revision, &list);
    copier_add_list(c, &list);
    pages_release(&held);
    buffer_release(&list);
    deletions_release(&deletions);
    free(gone);
}

void copier_add_events(struct copier *c, const struct synod_pair *events, size_t count)
{
    size_t bytes = 0;
    size_t deleted = 0;
    size_t deleted_bytes = 0;
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue kv = kv_of(&events[i]);
        bytes += change_size(&kv);
        deleted += events[i].deleted;
        deleted_bytes += events[i].deleted ? change_size(&kv) : 0;
    }
    if (c->bytes + bytes > BATCH_BYTES)
        copier_flush(c);
    bool swept = bytes > BATCH_BYTES && deleted == count && add_sweep(c, events, count);
    if (!swept && c->moving && deleted_bytes > BATCH_BYTES) {
        add_condensed(c, events, count);
        swept = true;
    }
    for (size_t i = 0; i < count; i++) {
        Mvccpb__KeyValue kv = kv_of(&events[i]);
        if (!swept || !events[i].deleted)
            add(c, &kv);
    }
    c->import->written += count - deleted;
    c->import->deleted += deleted;
}

/* --- Comparing ------------------------------------------------------------------------------- */

bool changes_equal(const Mvccpb__KeyValue *a, const Mvccpb__KeyValue *b)
{
    return a != NULL && b != NULL && bytes_equal(bytes_pb(a->key), bytes_pb(b->key)) &&
           bytes_equal(bytes_pb(a->value), bytes_pb(b->value)) &&
           a->create_revision == b->create_revision && a->mod_revision == b->mod_revision &&
           a->version == b->version && a->lease == b->lease;
}

int changes_order(const Mvccpb__KeyValue *source, const Mvccpb__KeyValue *target)
{
    if (source == NULL || target == NULL)
        return source == NULL ? 1 : -1;
    return bytes_compare(bytes_pb(source->key), bytes_pb(target->key));
}

const char *changes_difference(const Mvccpb__KeyValue *source, const Mvccpb__KeyValue *target)
{
    int order = changes_order(source, target);
    if (order != 0)
        return order < 0 ? "is only at the source" : "is only at the target";
    if (!bytes_equal(bytes_pb(source->value), bytes_pb(target->value)))
        return "has another value";
    return source->lease != target->lease ? "has another lease" : "has another revision or version";
}

void copier_compare(struct copier *c)
{
    struct import *import = c->import;
    if (!copier_good(c))
        return;
    struct pages theirs = copier_pages(c, c->source, c->request.upto);
    /* During a move, an earlier mover may still be adding revisions. */
    struct pages ours = copier_pages(c, import->session, c->moving ? c->request.upto : 0);
    import->read = 0;
    import_report(import, "comparing", "");
    const Mvccpb__KeyValue *a = copier_next(c, &theirs);
    const Mvccpb__KeyValue *b = copier_next(c, &ours);
    for (; changes_equal(a, b); a = copier_next(c, &theirs), b = copier_next(c, &ours)) {
        import->read++;
        import_progress(import);
    }
    const char *advice = c->moving ? ". Start again with a new target cluster" : "";
    const Mvccpb__KeyValue *first = changes_order(a, b) <= 0 ? a : b;
    if (first != NULL && copier_good(c))
        import_fail(import, EXIT_CODE_FAILED, "the clusters differ: the key %s %s%s",
                    check_name(bytes_pb(first->key)).text, changes_difference(a, b), advice);
    else if (ours.request.revision != c->request.upto)
        import_fail(import, EXIT_CODE_FAILED, "the clusters differ in their revisions%s", advice);
    if (import->code == EXIT_CODE_FAILED && !c->moving)
        fprintf(stderr,
                "Cannot verify that this cluster equals the source at revision %" PRId64
                ". Import into a new cluster that no other client writes to.\n",
                c->request.upto);
    pages_release(&theirs);
    pages_release(&ours);
}
