/* Copies the source's keys as they are at one revision, without the history before it. */
#include "migrate/copy/copier.h"

/* --- Into an empty cluster that serves clients ------------------------------------------------ */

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

/* Returns whether a key was last written at the base revision. */
static bool read_keys(struct copier *c, struct base *base)
{
    struct import *import = c->import;
    struct pages pages = copier_pages(c, c->source, 0);
    bool written = false;
    for (const Mvccpb__KeyValue *kv; (kv = copier_next(c, &pages)) != NULL; import->read++) {
        if (kv->mod_revision < pages.request.revision)
            changes_keep(&base->older, &base->arena, kv);
        else
            written = true;
        import_progress(import);
    }
    base->revision = pages.request.revision;
    pages_release(&pages);
    return written;
}

/* The watch's first reply that has events or has passed `revision`, or SYNOD_PENDING if the source
 * stays silent for the timeout. Silence counts only while the source is there. */
static const struct synod_reply *await_events(struct copier *c, struct synod_task *task,
                                              int64_t revision)
{
    struct synod *client = c->source->synod;
    for (bool begun = false;;) {
        const struct synod_reply *reply =
            synod_wait(task, (int)min_u64(c->source->timeout_ms, INT32_MAX));
        if (reply->status == SYNOD_OK && reply->count == 0 && reply->revision < revision) {
            begun = true;
        } else if (reply->status != SYNOD_PENDING ||
                   (begun && synod_outage_ms(client, NULL) == 0) ||
                   copier_revision(c, c->source) == 0) {
            return reply;
        }
    }
}

/* A revision may have no events: it was set by a restore, or etcd has compacted its deletions. A
 * watch reports that only by silence. */
static void read_last_events(struct copier *c, struct base *base)
{
    struct synod_keys keys = {.key = from_wire(c->range.key), .end = from_wire(c->range.end)};
    struct synod_watch_options from = {.revision = base->revision};
    struct synod_task *task = client_persist(synod_watch(c->source->synod, keys, &from));
    const struct synod_reply *reply = await_events(c, task, base->revision);
    if (copier_good(c))
        c->import->code = session_report(c->source, reply);
    copier_identify(c);
    for (size_t i = 0; reply->status == SYNOD_OK && i < reply->count; i++) {
        Mvccpb__KeyValue kv = kv_of(&reply->pairs[i]);
        if (kv.mod_revision != base->revision)
            break;
        changes_keep(&base->last, &base->arena, &kv);
        base->last_bytes += change_size(&kv);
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
            Mvccpb__KeyValue **kvs = changes_of(lists[k], &count);
            for (size_t i = 0; i < count; i++)
                used |= kvs[i]->lease == id;
        }
    }
    return id;
}

/* Only a key that exists can be deleted. So each deleted key gets an empty placeholder, which the
 * compaction removes. They are spread over the earlier revisions, because a revision must fit into
 * one request. If the deletions do not fit either, one lease revocation replaces them all. */
static void add_placeholders(struct base *base)
{
    size_t count;
    Mvccpb__KeyValue **kvs = changes_of(&base->last, &count);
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
            changes_keep(&base->older, &base->arena, &placeholder);
        }
        if (kvs[i]->version != 0 || lease == 0 || made == 1)
            kvs[kept++] = kvs[i];
    }
    base->last.size = kept * sizeof(Mvccpb__KeyValue *);
}

/* Keys are read in key order but must be written in revision order, so all are held in memory. */
void copier_first_copy(struct copier *c)
{
    struct base base = {0};
    arena_init(&base.arena, session_mem());
    buffer_init(&base.older, session_mem(), SIZE_MAX / 2);
    buffer_init(&base.last, session_mem(), SIZE_MAX / 2);
    bool written = read_keys(c, &base);
    if (copier_good(c) && base.revision > 1)
        read_last_events(c, &base);
    if (written && base.last.size == 0)
        import_fail(c->import, EXIT_CODE_FAILED,
                    "the source did not answer a watch in time: raise --timeout");
    else if (copier_good(c) && base.revision > 1 && base.last.size == 0)
        fprintf(stderr,
                "synod import: the source has no events at its revision %" PRId64
                ", so a watch from that revision gets none in this cluster either\n",
                base.revision);
    if (base.deletions > 0 && base.revision > 2)
        add_placeholders(&base);
    changes_sort(&base.older);
    c->request.without_past = true;
    copier_add_list(c, &base.older);
    copier_add_list(c, &base.last);
    c->request.upto = base.revision;
    copier_flush(c);
    c->request.without_past = false;
    buffer_release(&base.last);
    buffer_release(&base.older);
    arena_release(&base.arena);
}

/* --- Into a cluster that is receiving a move -------------------------------------------------- */

/* Collects the keys to write, and notes the fate of every key. A key that was last written at or
 * before the target's revision is there already, even after half a copy, because copies proceed in
 * the order of revisions. */
static void read_difference(struct copier *c, int64_t revision, struct deletions *deletions,
                            struct buffer *list)
{
    struct pages theirs = copier_pages(c, c->source, revision);
    struct pages ours = copier_pages(c, c->import->session, c->request.after);
    ours.request.keys_only = true;
    const Mvccpb__KeyValue *wanted = copier_next(c, &theirs);
    const Mvccpb__KeyValue *held = copier_next(c, &ours);
    c->import->read = 0;
    while ((wanted != NULL || held != NULL) && copier_good(c)) {
        if (wanted == NULL ||
            (held != NULL && bytes_compare(bytes_pb(held->key), bytes_pb(wanted->key)) < 0)) {
            deletions_note(deletions, held, KEY_DELETED);
            held = copier_next(c, &ours);
            continue;
        }
        bool both = held != NULL && bytes_equal(bytes_pb(held->key), bytes_pb(wanted->key));
        bool written = wanted->mod_revision > c->request.after;
        if (written)
            changes_keep(list, &deletions->arena, wanted);
        deletions_note(deletions, both ? held : wanted, written ? KEY_WRITTEN : KEY_KEPT);
        if (both)
            held = copier_next(c, &ours);
        wanted = copier_next(c, &theirs);
        c->import->read++;
        import_progress(c->import);
    }
    pages_release(&theirs);
    pages_release(&ours);
}

void copier_skip_to(struct copier *c, int64_t revision)
{
    struct deletions deletions;
    struct buffer list;
    deletions_init(&deletions);
    buffer_init(&list, session_mem(), SIZE_MAX / 2);
    read_difference(c, revision, &deletions, &list);
    if (copier_good(c)) {
        deletions_plan(&deletions, c->request.after, revision, &list);
        changes_sort(&list);
        c->import->deleted += deletions.count;
        c->request.without_past = true;
        copier_add_list(c, &list);
        c->request.upto = revision;
        copier_flush(c);
        c->request.without_past = false;
    }
    buffer_release(&list);
    deletions_release(&deletions);
}
