/* Saving: the store as records, each a 32-bit length and so many bytes (doc/formats/command.md):
 * a header, the leases, the versions in the order of their making, an end.
 *
 * The walk remembers a place by revision, not by address. What is written after it began has a
 * higher revision and is left out; giving memory back after a compaction does not begin while it
 * lasts. */
#include "store/snapshot_format.h"
#include "store/store_internal.h"

#define SLICE_BYTES ((size_t)128 * 1024)
#define COMPACTION_SLICE 16384u

struct store_saver {
    struct list link;
    struct mem *mem;
    struct store *store; /* NULL: it is gone */
    struct store_header header;
    struct lease_info *leases;
    uint64_t leases_count;
    bool begun; /* header and leases are out */
    uint64_t versions;
    int64_t mod; /* the walk goes on at this place */
    uint32_t sub;
};

/* The leases as they are now: they are few and small, and unlike versions they do go away. */
static void saver_take_leases(struct store_saver *saver)
{
    struct store *store = saver->store;
    saver->leases_count = store->leases.count;
    saver->leases = mem_alloc(store->parent, saver->leases_count * sizeof *saver->leases);
    uint64_t filled = 0;
    list_each (at, &store->leases_list)
        saver->leases[filled++] = container_of(at, struct lease, link)->info;
}

struct store_saver *store_save(struct store *store)
{
    ensure(!store->open);
    struct store_saver *saver = mem_zero(store->parent, sizeof *saver);
    saver->mem = store->parent;
    saver->store = store;
    saver->header = (struct store_header){
        .revision = store->revision,
        .compacted = store->compacted,
        .digest = store->digest,
        .leases_granted = store->leases_granted,
    };
    saver_take_leases(saver);
    list_push(&store->savers, &saver->link);
    return saver;
}

static void save_leases(struct store_saver *saver, struct buffer *slice)
{
    for (uint64_t i = 0; i < saver->leases_count; i++)
        store_record_lease(slice, &saver->leases[i]);
}

/* A pass of compaction that had begun is finished first: in its middle, chains are half cut. */
static bool saver_waits(struct store_saver *saver)
{
    struct store *store = saver->store;
    return !saver->begun && store->compaction.active && compaction_slice(store, COMPACTION_SLICE);
}

static const struct version *saver_next(struct store_saver *saver, struct history_place *place)
{
    const struct version *v = history_next(&saver->store->history, place);
    if (v == NULL || v->mod > saver->header.revision)
        return NULL;
    saver->versions++;
    saver->mod = v->mod;
    saver->sub = v->sub + 1;
    return v;
}

bool store_save_next(struct store_saver *saver, struct buffer *slice)
{
    struct store *store = saver->store;
    ensure(store != NULL);
    if (saver_waits(saver))
        return true;
    if (!saver->begun) {
        saver->header.floor = store->compaction.floor;
        store_record_header(slice, &saver->header);
        save_leases(saver, slice);
        saver->begun = true;
    }
    size_t size = slice->size;
    struct history_place place = history_seek(&store->history, saver->mod, saver->sub);
    while (slice->size - size < SLICE_BYTES && !slice->failed) {
        const struct version *v = saver_next(saver, &place);
        if (v == NULL) {
            store_record_end(slice, saver->versions);
            return false;
        }
        store_record_version(slice, v);
    }
    return true;
}

bool store_save_lost(const struct store_saver *saver)
{
    return saver->store == NULL;
}

int64_t store_save_revision(const struct store_saver *saver, int64_t *ret_compacted)
{
    *ret_compacted = saver->header.compacted;
    return saver->header.revision;
}

const struct lease_info *store_save_leases(const struct store_saver *saver, uint64_t *ret_count)
{
    *ret_count = saver->leases_count;
    return saver->leases;
}

bool store_save_ready(struct store_saver *saver)
{
    ensure(saver->store != NULL);
    if (saver_waits(saver))
        return false;
    saver->begun = true;
    return true;
}

bool store_save_change(struct store_saver *saver, struct store_change *ret_change)
{
    ensure(saver->store != NULL && saver->begun);
    struct history_place place = history_seek(&saver->store->history, saver->mod, saver->sub);
    const struct version *v = saver_next(saver, &place);
    if (v == NULL)
        return false;
    ret_change->kv = version_kv(v);
    ret_change->sub = v->sub;
    ret_change->deletion = version_tombstone(v);
    return true;
}

void store_save_again(struct store_saver *saver)
{
    saver->versions = 0;
    saver->mod = 0;
    saver->sub = 0;
}

void savers_abandon(struct store *store)
{
    list_each (at, &store->savers) {
        list_remove(at);
        container_of(at, struct store_saver, link)->store = NULL;
    }
}

void store_save_end(struct store_saver *saver)
{
    struct mem *mem = saver->mem;
    if (saver->store != NULL)
        list_remove(&saver->link);
    mem_free(mem, saver->leases, saver->leases_count * sizeof *saver->leases);
    mem_free(mem, saver, sizeof *saver);
}
