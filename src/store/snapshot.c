/* Saves and loads the store as length-prefixed records (doc/formats/command.md): a header, the
 * leases, the versions in revision order, and an end record.
 *
 * A saver runs in slices (bounded steps) while commands are applied, so it remembers its position
 * as a revision, not an address. Later writes have a higher revision and are left out. Compaction
 * never frees a version that a saver has yet to read: it waits, or a backup keeps it (kept.h).
 *
 * The loader validates each record, on its own and against the earlier ones. So no input can
 * produce a state that commands could not have produced. */
#include "store/kept.h"
#include "store/store_internal.h"

#define STORE_FORMAT 2
#define STORE_FORMAT_COMPRESSED 3
#define FORM_SHIFT 4 /* in a version's flags */
#define LOAD_BACKLOG_MAX ((uint64_t)64 * 1024 * 1024)
#define RECORD_MAX (VERSION_VALUE_MAX * 2) /* more than a key and a value can be */
#define SLICE_BYTES ((size_t)128 * 1024)
#define VERIFIED_PER_BYTE 8U       /* a slice may verify this many times its size */
#define OLD_DAMAGE_REPORTS_MAX 32U /* for each snapshot */
#define COMPACTION_SLICE 16384u

enum record_kind {
    RECORD_HEADER = 1,
    RECORD_LEASE = 2,
    RECORD_VERSION = 3,
    RECORD_END = 4,
};

struct header {
    struct store_begin begin;
    bool compressed; /* values may be compressed; the cursor is then before (mod, sub) */
    int64_t mod;
    uint32_t sub;
};

struct record {
    enum record_kind kind;
    union {
        struct store_change change;
        struct header header;
        struct lease_info lease;
        uint64_t versions; /* END */
    };
};

static void code_change(struct codec *c, struct store_change *change)
{
    struct kv *kv = &change->kv;
    struct stored_form *stored = &change->stored;
    uint8_t first = (uint8_t)(version_flags(change) | stored->form << FORM_SHIFT);
    code_u8(c, &first);
    uint8_t flags = first & ((1 << FORM_SHIFT) - 1);
    code_check(c, first >> FORM_SHIFT <= VALUE_DELTA);
    stored->form = (enum value_form)(first >> FORM_SHIFT);
    code_signed(c, &kv->mod_revision);
    code_varint32(c, &change->sub, UINT32_MAX);
    if (flags & VERSION_REWRITE) {
        code_signed(c, &kv->create_revision);
        code_signed(c, &kv->version);
    } else {
        kv->create_revision = kv->mod_revision;
        kv->version = 1;
    }
    if (flags & VERSION_LEASED)
        code_u64(c, (uint64_t *)&kv->lease);
    if (stored->form != VALUE_PLAIN) {
        code_varint32(c, &stored->size, COMPRESSED_VALUE_MAX);
        code_u32(c, &stored->checksum);
    }
    code_sized(c, &kv->key);
    code_rest(c, &kv->value);
    change->deletion = flags & VERSION_TOMBSTONE;
    code_check(c, flags == version_flags(change));
}

static void code_header(struct codec *c, struct header *header)
{
    uint16_t format = header->compressed ? STORE_FORMAT_COMPRESSED : STORE_FORMAT;
    code_u16(c, &format);
    header->compressed = format == STORE_FORMAT_COMPRESSED;
    code_check(c, format == STORE_FORMAT || header->compressed);
    code_u64(c, (uint64_t *)&header->begin.revision);
    code_u64(c, (uint64_t *)&header->begin.compacted);
    code_u64(c, (uint64_t *)&header->begin.floor);
    code_u64(c, &header->begin.digest);
    code_u64(c, &header->begin.leases);
    if (header->compressed) {
        code_u64(c, (uint64_t *)&header->mod);
        code_u32(c, &header->sub);
    }
}

static void code_record(struct codec *c, struct record *record)
{
    code_byte(c, &record->kind, RECORD_END);
    switch (record->kind) {
    case RECORD_HEADER:
        code_header(c, &record->header);
        break;
    case RECORD_LEASE:
        code_u64(c, (uint64_t *)&record->lease.id);
        code_u64(c, (uint64_t *)&record->lease.ttl);
        code_u64(c, &record->lease.generation);
        if (code_more(c, record->lease.remaining != 0)) { /* only with lease checkpoints */
            code_u64(c, (uint64_t *)&record->lease.remaining);
            code_check(c,
                       record->lease.remaining > 0 && record->lease.remaining <= record->lease.ttl);
        }
        break;
    case RECORD_VERSION:
        code_change(c, &record->change);
        break;
    case RECORD_END:
        code_u64(c, &record->versions);
        break;
    }
}

/* --- Saving ----------------------------------------------------------------------------------- */

struct store_saver {
    struct list link;
    struct mem *mem;
    struct store *store; /* NULL: it was freed, or the saver was cancelled */
    struct header header;
    struct arena values; /* of the last change */
    struct lease_info *leases;
    uint64_t leases_count;
    bool ready;     /* the compaction pass that was running at its start is over */
    bool begun;     /* the header and the leases are written */
    bool backup;    /* it may be cancelled */
    bool overtaken; /* compaction does not wait for it */
    bool rewinds;   /* it will go back to the first change */
    bool cancelled; /* `store` is NULL for that reason */
    struct kept kept;
    uint64_t versions;
    uint64_t content;    /* the store's at the start, less the hashes of the versions seen since */
    uint32_t old_damage; /* how often it has been reported */
    uint64_t decompressed; /* bytes that were decompressed for the current slice */
    int64_t mod;           /* the walk resumes at (mod, sub) */
    uint32_t sub;
};

struct store_saver *store_save(struct store *store)
{
    ensure(!store->open);
    struct store_saver *saver = mem_zero(store->mem.parent, sizeof *saver);
    saver->mem = store->mem.parent;
    saver->store = store;
    saver->header.begin = (struct store_begin){
        .revision = store->revision,
        .compacted = store->compacted,
        .digest = store->digest,
        .leases = store->leases_granted,
    };
    saver->content = store->content;
    saver->ready = !store->compaction.active;
    kept_init(&saver->kept, &store->kept_mem);
    saver->header.compressed = store->compression.enabled;
    if (store->compression.backlog > 0) {
        saver->header.mod = store->compression.mod;
        saver->header.sub = store->compression.sub;
    }
    arena_init(&saver->values, saver->mem);
    /* Leases are copied: they are few and small, and unlike versions they have no history. */
    saver->leases = mem_alloc(store->mem.parent, store->leases.count * sizeof *saver->leases);
    list_each (at, &store->leases_list)
        saver->leases[saver->leases_count++] = container_of(at, struct lease, link)->info;
    list_push(&store->savers, &saver->link);
    return saver;
}

struct store_saver *store_save_backup(struct store *store)
{
    struct store_saver *saver = store_save(store);
    saver->backup = saver->rewinds = true;
    return saver;
}

static bool saver_blocks(const struct store_saver *saver, int64_t revision)
{
    return !saver->overtaken && (saver->rewinds || saver->mod <= revision);
}

static bool saver_will_read(const struct store_saver *saver, const struct version *v)
{
    return v->mod <= saver->header.begin.revision &&
           (saver->rewinds || !version_precedes(v, saver->mod, saver->sub));
}

bool savers_need(const struct store *store, int64_t revision)
{
    list_each (at, &store->savers) {
        if (saver_blocks(container_of(at, struct store_saver, link), revision))
            return true;
    }
    return false;
}

/* A version that was current at the start is counted when the walk passes it or when it is
 * superseded, whichever comes first. */
void savers_on_superseded(struct store *store, const struct version *v)
{
    list_each (at, &store->savers) {
        struct store_saver *saver = container_of(at, struct store_saver, link);
        if (saver_will_read(saver, v))
            saver->content -= content_hash(v);
    }
}

void savers_on_compacted(struct store *store)
{
    list_each (at, &store->savers)
        container_of(at, struct store_saver, link)->ready = true;
}

/* A backup that began during this pass reads only what the pass leaves. */
static bool saver_keeps(const struct store_saver *saver, const struct version *v)
{
    return saver->overtaken && saver->ready && saver_will_read(saver, v);
}

bool savers_keep(struct store *store, struct version *v)
{
    bool kept = false;
    list_each (at, &store->savers) {
        struct store_saver *saver = container_of(at, struct store_saver, link);
        if (!saver_keeps(saver, v))
            continue;
        if (!kept)
            kept_detach(v, &store->mem, &store->kept_mem);
        kept = true;
        kept_add(&saver->kept, v, version_precedes(v, saver->mod, saver->sub));
    }
    return kept;
}

bool savers_lose_base(const struct store *store, const struct version *delta, bool base_leaves)
{
    list_each (at, &store->savers) {
        const struct store_saver *saver = container_of(at, struct store_saver, link);
        if (saver_keeps(saver, delta) && !(base_leaves && saver_keeps(saver, version_base(delta))))
            return true;
    }
    return false;
}

uint32_t store_overtake_backups(struct store *store)
{
    uint32_t count = 0;
    if (!store_work_blocked(store))
        return 0;
    list_each (at, &store->savers) {
        struct store_saver *saver = container_of(at, struct store_saver, link);
        if (saver->backup && saver_blocks(saver, compaction_next_target(store))) {
            saver->overtaken = true;
            count++;
        }
    }
    return count;
}

uint64_t store_kept_size(const struct store *store)
{
    return store->kept_mem.used;
}

static void saver_detach(struct store_saver *saver)
{
    if (saver->store != NULL)
        kept_release(&saver->kept);
    list_remove(&saver->link);
    saver->store = NULL;
}

void store_cancel_backups(struct store *store)
{
    list_each (at, &store->savers) {
        struct store_saver *saver = container_of(at, struct store_saver, link);
        saver->cancelled = saver->overtaken;
        if (saver->cancelled)
            saver_detach(saver);
    }
}

bool store_save_cancelled(const struct store_saver *saver)
{
    return saver->cancelled;
}

/* A running compaction pass has partly unlinked version chains, so it is finished first. */
bool store_save_ready(struct store_saver *saver)
{
    ensure(saver->store != NULL);
    if (!saver->ready)
        (void)compaction_slice(saver->store, COMPACTION_SLICE);
    return saver->ready;
}

/* Returns the cost, in bytes of a slice. Damage that was loaded is copied, because the previous
 * snapshot has it too, and a member that receives this one verifies it. */
static size_t saver_verify(struct store_saver *saver, const struct version *v)
{
    uint64_t decompressed = 0;
    bool damaged = !value_verify(saver->store, v, &decompressed);
    if (damaged && !version_is_as_loaded(v))
        store_report_damage(saver->store, v->mod);
    else if (damaged && saver->old_damage++ < OLD_DAMAGE_REPORTS_MAX)
        value_report_old_damage(saver->store, v);
    return decompressed / VERIFIED_PER_BYTE;
}

/* Compresses a delta again, without its base. */
static void saver_rebase(struct store_saver *saver, const struct version *v,
                         struct store_change *ret_change)
{
    if (!compression_encode(saver->store, v, NULL, compression_capacity(version_value_size(v)),
                            &saver->values, ret_change))
        return;
    struct compressed_value made = {ret_change->kv.value, ret_change->stored.size,
                                    ret_change->stored.checksum};
    struct bytes value;
    if (value_decompress(store_compressor(saver->store), ret_change->kv.key, &made, &saver->values,
                         &value) != VALUE_INTACT)
        store_report_damage(saver->store, v->mod);
}

/* Values keep their stored form, unless the reader could not use it. Returns the cost of
 * decompressing, in bytes of a slice. */
static size_t saver_describe(struct store_saver *saver, const struct version *v,
                             struct store_change *ret_change)
{
    *ret_change = version_change(v);
    if (v->form == VALUE_PLAIN) {
        /* Only the delta before it can show that a superseded plain value is damaged. */
        bool is_base = !saver->backup && v->prev != NULL && v->prev->form == VALUE_DELTA;
        return is_base ? saver_verify(saver, v->prev) : 0;
    }
    arena_reset(&saver->values);
    if (saver->backup || !saver->header.compressed) {
        ret_change->kv.value = store_value(saver->store, v, saver->rewinds ? NULL : &saver->values);
        ret_change->stored = (struct stored_form){.form = VALUE_PLAIN};
    } else if (v->form == VALUE_DELTA && version_base(v)->mod > saver->header.begin.revision) {
        saver_rebase(saver, v, ret_change);
    } else {
        return saver_verify(saver, v);
    }
    return saver->values.used;
}

static bool saver_next(struct store_saver *saver, struct history_position *position,
                       struct store_change *ret_change)
{
    const struct version *v = history_next(&saver->store->history, position);
    /* A backup seeks its position anew for each change. */
    const struct version *kept =
        saver->overtaken ? kept_take(&saver->kept, v, saver->rewinds) : NULL;
    v = kept != NULL ? kept : v;
    if (v == NULL || v->mod > saver->header.begin.revision) {
        if (!saver->rewinds && saver->content != 0)
            store_report_damage(saver->store, 0);
        return false;
    }
    if (!saver->rewinds && kept == NULL && v->key->newest == v && !version_tombstone(v))
        saver->content -= content_hash(v);
    saver->versions++;
    saver->mod = v->mod;
    saver->sub = v->sub + 1U;
    saver->decompressed += saver_describe(saver, v, ret_change);
    return true;
}

/* Flattened, so that the codec's read path is optimized away. That matters for millions of
 * versions. */
__attribute__((flatten)) static void save_record(struct buffer *slice, struct record *record)
{
    size_t at = slice->size;
    buffer_u32(slice, 0);
    code_record(&(struct codec){.out = slice}, record);
    if (!slice->failed)
        store_u32(slice->data + at, (uint32_t)(slice->size - at - 4));
}

bool store_save_next(struct store_saver *saver, struct buffer *slice)
{
    if (!store_save_ready(saver))
        return true;
    if (!saver->begun) {
        saver->header.begin.floor = saver->store->compaction.floor;
        save_record(slice, &(struct record){RECORD_HEADER, .header = saver->header});
        for (uint64_t i = 0; i < saver->leases_count; i++)
            save_record(slice, &(struct record){RECORD_LEASE, .lease = saver->leases[i]});
        saver->begun = true;
    }
    struct history_position position = history_seek(&saver->store->history, saver->mod, saver->sub);
    struct record record = {.kind = RECORD_VERSION};
    saver->decompressed = 0;
    for (size_t end = slice->size + SLICE_BYTES;
         slice->size + saver->decompressed < end && !slice->failed;) {
        if (!saver_next(saver, &position, &record.change)) {
            save_record(slice, &(struct record){RECORD_END, .versions = saver->versions});
            return false;
        }
        save_record(slice, &record);
    }
    return true;
}

bool store_save_lost(const struct store_saver *saver)
{
    return saver->store == NULL;
}

int64_t store_save_revision(const struct store_saver *saver, int64_t *ret_compacted)
{
    *ret_compacted = saver->header.begin.compacted;
    return saver->header.begin.revision;
}

const struct lease_info *store_save_leases(const struct store_saver *saver, uint64_t *ret_count)
{
    *ret_count = saver->leases_count;
    return saver->leases;
}

bool store_save_change(struct store_saver *saver, struct store_change *ret_change)
{
    ensure(saver->store != NULL && saver->ready);
    struct history_position position = history_seek(&saver->store->history, saver->mod, saver->sub);
    return saver_next(saver, &position, ret_change);
}

void store_save_again(struct store_saver *saver)
{
    ensure(saver->rewinds);
    kept_rewind(&saver->kept);
    saver->rewinds = false;
    saver->versions = 0;
    saver->mod = 0;
    saver->sub = 0;
}

void savers_abandon(struct store *store)
{
    list_each (at, &store->savers)
        saver_detach(container_of(at, struct store_saver, link));
}

void store_save_end(struct store_saver *saver)
{
    struct mem *mem = saver->mem;
    saver_detach(saver);
    arena_release(&saver->values);
    mem_free(mem, saver->leases, saver->leases_count * sizeof *saver->leases);
    mem_free(mem, saver, sizeof *saver);
}

/* --- Loading ---------------------------------------------------------------------------------- */

struct store_loader {
    struct store *store;
    struct buffer partial; /* a record that spans two pieces */
    bool failed;
    bool damaged;          /* it failed because of a compressed value */
    enum record_kind last; /* 0: none yet */
    uint64_t generation;   /* of the last lease */
    int64_t torn;          /* up to here, etcd's unfinished compaction may have removed versions */
    uint64_t versions;
    bool compressed;   /* the header allows compressed values */
    uint64_t baseless; /* deltas whose base has not come yet */
    int64_t mod;       /* of the last version */
    uint32_t sub;
};

void store_distrust_snapshot(struct store *store)
{
    store->compression.distrusts = true;
}

struct store_loader *store_load(struct store *store)
{
    ensure(store->revision == 1 && store->history.count == 0 && store->leases.count == 0);
    struct store_loader *loader = mem_zero(store->mem.parent, sizeof *loader);
    loader->store = store;
    buffer_init(&loader->partial, store->mem.parent, RECORD_MAX);
    return loader;
}

static bool load_header(struct store *store, const struct store_begin *header)
{
    if (header->revision < 1 || header->floor < 0 || header->floor > header->compacted ||
        header->compacted > header->revision)
        return false;
    store->revision = header->revision;
    store->compacted = header->compacted;
    store->compaction.floor = header->floor;
    store->digest = header->digest;
    store->leases_granted = header->leases;
    return true;
}

static bool load_cursor(struct store_loader *loader, const struct header *header)
{
    struct compression *compression = &loader->store->compression;
    if (!header->compressed)
        return true;
    if (compression->host.algorithm == NULL || header->mod < 0 ||
        header->mod > header->begin.revision)
        return false;
    loader->compressed = compression->enabled = true;
    compression->backlog = header->mod != 0;
    compression->mod = header->mod != 0 ? header->mod : header->begin.revision;
    compression->sub = header->mod != 0 ? header->sub : UINT32_MAX;
    return true;
}

static bool load_lease(struct store_loader *loader, const struct lease_info *info)
{
    if (info->id == 0 || info->ttl > LEASE_TTL_MAX || lease_find(loader->store, info->id) != NULL ||
        info->generation <= loader->generation || info->generation > loader->store->leases_granted)
        return false;
    loader->generation = info->generation;
    lease_add(loader->store, info);
    return true;
}

/* Checks the fields of a change on their own. */
static bool change_valid(const struct store_change *change)
{
    const struct kv *kv = &change->kv;
    bool first = kv->create_revision == kv->mod_revision && kv->version == 1;
    bool later =
        kv->create_revision > 1 && kv->create_revision <= kv->mod_revision && kv->version > 1;
    return kv->mod_revision > 1 && change->sub < VERSION_SUB_MAX && kv->key.size > 0 &&
           kv->key.size < UINT32_MAX && kv->value.size < VERSION_VALUE_MAX &&
           (change->deletion ? kv->lease == 0 && kv->value.size == 0 : first || later);
}

/* Whether the change may follow `before`, the newest version of its key, or NULL. */
static bool change_fits(const struct store_loader *loader, const struct version *before,
                        const struct store_change *change)
{
    const struct store *store = loader->store;
    const struct kv *kv = &change->kv;
    if (kv->mod_revision <= loader->torn) /* the backup may have interrupted a compaction */
        return before == NULL || !version_tombstone(before) || !change->deletion;
    if (kv->mod_revision < store->compaction.floor)
        return before == NULL && !change->deletion;
    if (kv->mod_revision == store->compaction.floor && before == NULL)
        return true; /* compaction removed its predecessor */
    if (change->deletion)
        return version_lives(before);
    if (kv->mod_revision <= store->compacted)
        return true; /* it may have been put with a `past` */
    if (!version_lives(before))
        return kv->version == 1;
    const struct kv last = version_kv(before);
    return kv->create_revision == last.create_revision && kv->version - 1 == last.version;
}

static bool form_fits(struct store_loader *loader, const struct version *before,
                      const struct store_change *change)
{
    const struct stored_form *stored = &change->stored;
    size_t size = stored->form == VALUE_PLAIN ? change->kv.value.size : stored->size;
    if (before != NULL && before->form == VALUE_DELTA) {
        if (change->deletion || size > COMPRESSED_VALUE_MAX ||
            !version_may_be_delta(before, &change->kv))
            return false;
        loader->baseless--;
    }
    loader->baseless += stored->form == VALUE_DELTA;
    return stored->form == VALUE_PLAIN ||
           (loader->compressed && change->kv.value.size > 0 &&
            change->kv.value.size + VERSION_COMPRESSED_OVERHEAD <= size);
}

/* A delta precedes its base, so a chain is verified when its full value has been loaded. */
static bool chain_intact(const struct store *store, const struct version *v)
{
    if (v->form == VALUE_DELTA)
        return true;
    while (v->prev != NULL && v->prev->form == VALUE_DELTA)
        v = v->prev;
    return v->form == VALUE_PLAIN || value_verify(store, v, &(uint64_t){0});
}

static bool load_change(struct store_loader *loader, const struct store_change *change)
{
    struct store *store = loader->store;
    int64_t mod = change->kv.mod_revision;
    bool in_order = mod > loader->mod || (mod == loader->mod && change->sub > loader->sub);
    if (!change_valid(change) || mod > store->revision || !in_order)
        return false;
    struct tree_path path;
    struct key *key = tree_find(&store->keys, change->kv.key, &path);
    const struct version *before = key == NULL ? NULL : key->newest;
    if (!change_fits(loader, before, change) || !form_fits(loader, before, change))
        return false;
    const struct version *v = store_append(store, key, &path, change);
    if (v->form != VALUE_PLAIN && !store->compression.distrusts)
        version_mark_loaded(v);
    loader->damaged = store->compression.distrusts && !chain_intact(store, v);
    loader->versions++;
    loader->mod = mod;
    loader->sub = change->sub;
    return !loader->damaged;
}

/* Attaches the live keys to their leases, once the last version of each is known. */
static bool load_attach(struct store *store)
{
    for (struct tree_cursor at = tree_first(&store->keys); at.node != NULL; tree_next(&at)) {
        struct key *key = tree_key(&at);
        int64_t lease = version_lease(key->newest);
        if (!tree_live(&at) || lease == 0)
            continue;
        if (lease_find(store, lease) == NULL)
            return false;
        lease_attach(store, lease, key);
    }
    return true;
}

/* Records must be ordered by kind, with exactly one header and one end. */
static bool load_record(struct store_loader *loader, const struct record *record)
{
    bool valid = !loader->failed && loader->last != RECORD_END && record->kind >= loader->last &&
                 (record->kind == RECORD_HEADER) == (loader->last == 0);
    if (record->kind == RECORD_HEADER)
        valid = valid && load_header(loader->store, &record->header.begin) &&
                load_cursor(loader, &record->header);
    else if (record->kind == RECORD_LEASE)
        valid = valid && load_lease(loader, &record->lease);
    else if (record->kind == RECORD_VERSION)
        valid = valid && load_change(loader, &record->change);
    else
        valid = valid && record->versions == loader->versions && loader->baseless == 0 &&
                load_attach(loader->store);
    loader->last = record->kind;
    loader->failed = !valid;
    return valid;
}

bool store_next_record(struct buffer *partial, struct bytes *piece, struct reader *ret_record)
{
    struct reader r = reader_of(*piece);
    *ret_record = reader_of(read_bytes(&r, read_u32(&r)));
    if (partial->size == 0 && !r.failed) {
        *piece = read_rest(&r);
        return true;
    }
    for (;;) {
        size_t whole = 4 + (size_t)(partial->size < 4 ? 0 : load_u32(partial->data));
        if (partial->size == whole)
            break;
        partial->failed = whole > partial->limit;
        if (partial->failed || piece->size == 0)
            return false;
        buffer_append(partial, bytes_take(piece, whole - partial->size));
    }
    *ret_record = reader_of(bytes_from(buffer_bytes(partial), 4));
    buffer_clear(partial);
    return true;
}

enum status store_load_piece(struct store_loader *loader, struct bytes piece)
{
    struct codec c = {0};
    while (!loader->failed && store_next_record(&loader->partial, &piece, &c.in)) {
        struct record record = {0};
        code_record(&c, &record);
        loader->failed = !reader_done(&c.in) || !load_record(loader, &record);
    }
    loader->failed |= loader->partial.failed;
    if (loader->damaged)
        return STATUS_CORRUPT;
    return loader->failed ? STATUS_INVALID : STATUS_OK;
}

bool store_load_begin(struct store_loader *loader, const struct store_begin *begin)
{
    loader->torn = begin->compacted;
    return load_record(loader, &(struct record){RECORD_HEADER, .header.begin = *begin});
}

bool store_load_lease(struct store_loader *loader, int64_t id, int64_t ttl)
{
    const struct lease_info lease = {.id = id, .ttl = ttl, .generation = loader->generation + 1};
    return load_record(loader, &(struct record){RECORD_LEASE, .lease = lease});
}

void store_load_checkpoint(struct store_loader *loader, int64_t id, int64_t remaining)
{
    struct lease *lease = lease_find(loader->store, id);
    if (lease != NULL && remaining > 0 && remaining < lease->info.ttl)
        lease->info.remaining = remaining;
}

bool store_load_change(struct store_loader *loader, const struct store_change *change)
{
    if (!load_record(loader, &(struct record){RECORD_VERSION, .change = *change}))
        return false;
    while (store_compression_backlog(loader->store) > LOAD_BACKLOG_MAX)
        (void)store_compress(loader->store, SLICE_BYTES);
    return true;
}

bool store_load_complete(struct store_loader *loader)
{
    return load_record(loader, &(struct record){RECORD_END, .versions = loader->versions});
}

enum status store_load_end(struct store_loader *loader)
{
    struct store *store = loader->store;
    bool whole = !loader->failed && loader->last == RECORD_END && loader->partial.size == 0;
    buffer_release(&loader->partial);
    mem_free(store->mem.parent, loader, sizeof *loader);
    return whole ? STATUS_OK : STATUS_INVALID;
}
