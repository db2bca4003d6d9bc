/* Measures the source's keys, and compares both sides (preflight.h). */
#include "migrate/copy/preflight.h"

#include "compress/compress.h"

#include <stdlib.h>

#define KEY_BYTES_MIN 56u  /* that the store uses for a key, besides its name and value */
#define FIELD_BYTES_MIN 2u /* a tag and a length, in a request */
#define REVISION_SLOTS 65536u

/* --- Sizes ------------------------------------------------------------------------------------ */

/* Lower bounds, so that an import that would succeed is never refused. */
struct sizes {
    uint64_t stored;
    uint64_t request;  /* the keys of one revision travel in one request */
    struct buffer key; /* of that request */
};

static size_t compressed_size(struct bytes value)
{
    struct compressor *algorithm = compressor_system();
    if (value.size < COMPRESS_SIZE_MIN || value.size > COMPRESSED_VALUE_MAX)
        return value.size;
    uint8_t *out = allocated(malloc(value.size));
    size_t size = algorithm->compress(algorithm, value, BYTES_EMPTY, out, value.size);
    free(out);
    return size != 0 ? size : value.size;
}

static void measure(struct copier *c, int64_t after, bool compressed, struct sizes *sizes)
{
    /* To bound the memory, a revision takes over the slot of another, whose sum is lost. */
    struct slot {
        int64_t revision;
        uint64_t bytes;
    } *slots = allocated(calloc(REVISION_SLOTS, sizeof *slots));
    struct pages pages = copier_pages(c, c->source, 0);
    sizes->stored = c->import->read = 0;
    c->import->state = "checking";
    for (const Mvccpb__KeyValue *kv; (kv = copier_next(c, &pages)) != NULL; c->import->read++) {
        pages.request.revision = 0; /* each page is current, so a compaction does no harm */
        import_progress(c->import);
        if (kv->mod_revision <= after)
            continue;
        sizes->stored += KEY_BYTES_MIN + kv->key.len +
                         (compressed ? compressed_size(bytes_pb(kv->value)) : kv->value.len);
        struct slot *slot = &slots[(uint64_t)kv->mod_revision % REVISION_SLOTS];
        if (slot->revision != kv->mod_revision)
            *slot = (struct slot){kv->mod_revision, 0};
        slot->bytes += FIELD_BYTES_MIN + mvccpb__key_value__get_packed_size(kv);
        if (slot->bytes > sizes->request) {
            sizes->request = slot->bytes;
            buffer_clear(&sizes->key);
            buffer_append(&sizes->key, bytes_pb(kv->key));
        }
    }
    c->import->read = 0;
    c->import->state = "copying";
    pages_release(&pages);
    free(slots);
}

/* A move also copies the history, whose size only the source's status tells. A compaction would
 * make it fit too, but cancels the quiet watches that the move is meant to keep. */
static void check_history(struct copier *c, uint64_t space)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    const Etcdserverpb__StatusResponse *status =
        copier_ask(c, c->source, &rpc_status, &request.base);
    if (status != NULL && status->dbsizeinuse > 0 && (uint64_t)status->dbsizeinuse > space)
        check_finding(c->import, FINDING_WARNING, "quota",
                      "with its history the source uses %s, and %s of %s's quota is free%s: "
                      "raise --quota-backend-bytes on all members",
                      format_size((uint64_t)status->dbsizeinuse).text, format_size(space).text,
                      check_target_name(c->import),
                      c->import->check.split ? ", so the prefix's history may not fit" : "");
}

void preflight_sizes(struct copier *c, int64_t revision)
{
    struct sizes sizes = {0};
    buffer_init(&sizes.key, session_mem(), SIZE_MAX / 2);
    uint64_t space = check_free_space(c->import);
    measure(c, revision, false, &sizes);
    uint64_t plain = sizes.stored;
    if (plain > space)
        measure(c, revision, true, &sizes);
    if (plain > space && sizes.stored <= space)
        check_finding(c->import, FINDING_WARNING, "quota",
                      "the data needs %s before compression, and %s of %s's quota is "
                      "free, so it may not fit: raise --quota-backend-bytes on all members",
                      format_size(plain).text, format_size(space).text,
                      check_target_name(c->import));
    else if (plain <= space && c->moving && revision <= 1)
        check_history(c, space);
    check_fits(c->import, sizes.stored, sizes.request, buffer_bytes(&sizes.key));
    buffer_release(&sizes.key);
}

/* --- Comparing -------------------------------------------------------------------------------- */

void preflight_compare(struct copier *c)
{
    struct import *import = c->import;
    struct pages theirs = copier_pages(c, c->source, 0);
    struct pages ours = copier_pages(c, import->session, 0);
    const Mvccpb__KeyValue *a = copier_next(c, &theirs);
    const Mvccpb__KeyValue *b = copier_next(c, &ours);
    import->check.compares = true;
    while ((a != NULL || b != NULL) && copier_good(c)) {
        int order = changes_order(a, b);
        const Mvccpb__KeyValue *first = order <= 0 ? a : b;
        if (first != NULL && !changes_equal(a, b))
            check_difference(import, bytes_pb(first->key), changes_difference(a, b));
        check_compared(import);
        if (order <= 0)
            a = copier_next(c, &theirs);
        if (order >= 0)
            b = copier_next(c, &ours);
    }
    if (ours.request.revision != theirs.request.revision)
        check_finding(import, FINDING_WARNING, "revision",
                      "this cluster is at revision %" PRId64 ", and the source at %" PRId64
                      ". That is expected once clients use this cluster. Before that, an import "
                      "can continue only if nothing else has written here",
                      ours.request.revision, theirs.request.revision);
    pages_release(&theirs);
    pages_release(&ours);
}
