/* Snapshots of the machine (doc/formats/command.md). The machine's own record comes first; it is
 * small, so it is encoded at once. A record for each keyspace row follows, and keyspaces retain old
 * rows until they are saved. The store's records come last.
 *
 * Members of different releases exchange snapshots, so the format number follows the cluster
 * version. A field is present from the version that introduced it. An older release rejects a newer
 * format number instead of misreading the file. */
#include "machine/state.h"

#define RECORD_MACHINE 16u
#define RECORD_ROW 17u
#define RECORD_EXTRAS 18u /* replaces RECORD_MACHINE in a backup */
#define ROW_HEADER_SIZE 10u
#define SLICE_BYTES ((size_t)128 * 1024)
#define SLICE_ROWS 2048u
#define MACHINE_RECORD_MAX ((size_t)64 * 1024 * 1024)

static void code_sessions(struct codec *c, struct machine *machine)
{
    uint32_t count = machine->sessions_count;
    code_u32(c, &count);
    for (uint32_t i = 0; i < count && !c->in.failed; i++) {
        uint16_t origin = codec_reads(c) ? 0 : machine->sessions[i].origin;
        code_u16(c, &origin);
        code_check(c, i == 0 || origin > machine->sessions[i - 1].origin);
        struct session *session = machine_session_open(machine, origin);
        code_u64(c, &session->incarnation);
        code_u64(c, &session->sequence);
    }
}

/* The first record, after its kind and format. It ends with the number of rows that follow. */
static void code_machine(struct codec *c, struct machine *machine, uint8_t kind, uint16_t format,
                         uint64_t *rows)
{
    struct clock *clock = &machine->clock;
    if (kind == RECORD_MACHINE) {
        code_u64(c, &machine->slot);
        code_u64(c, &machine->digest);
        code_u64(c, &machine->invalid_batches);
        code_sessions(c, machine);
        code_cluster(c, machine, format);
        if (format >= FORMAT_BEFORE_VERSIONS + USERS_CLUSTER_VERSION)
            code_users(c, &machine->users);
        if (format >= FORMAT_BEFORE_VERSIONS + CLUSTER_VERSION_RAISE)
            code_raise_state(c, machine);
    }
    if (format < FORMAT_BEFORE_VERSIONS + CLOCK_CLUSTER_VERSION)
        return;
    if (kind == RECORD_MACHINE)
        code_u64(c, &machine->timestamp_ms);
    code_u64(c, &clock->now);
    code_u64(c, &clock->owner);
    code_u64(c, &clock->epoch);
    code_u64(c, &clock->base);
    code_u64(c, &clock->tokens);
    code_check(c, clock->now <= CLOCK_MAX && clock->base <= clock->now);
    code_u64(c, rows);
}

/* --- Saving ----------------------------------------------------------------------------------- */

struct machine_saver {
    struct mem *mem;
    const struct store *reporter;                    /* its host is told of a damaged row */
    struct store_saver *store;                       /* NULL: only the extras */
    struct keyspace_saver *keyspaces[KEYSPACES_MAX]; /* NULL: absent, or already saved */
    struct buffer record;                            /* empty once it is saved */
};

/* A backup requires only the version that its contents need, so older programs can restore it. */
static uint64_t extras_version(const struct machine *machine)
{
    uint64_t cluster_version = min_u64(machine->era.cluster_version, CLOCK_CLUSTER_VERSION);
    services_each (i) {
        if (keyspace_rows(machine->keyspaces[services[i]->keyspace]) > 0)
            cluster_version = max_u64(cluster_version, services[i]->keyspace_version);
        if (services[i]->rows_version != NULL)
            cluster_version = max_u64(cluster_version, services[i]->rows_version(machine));
    }
    return cluster_version;
}

/* Saves the keyspaces from `first` on. Adds their size and the first record's to `*size`. */
static struct machine_saver *saver_new(struct machine *machine, uint8_t kind, unsigned first,
                                       uint64_t *size)
{
    struct machine_saver *saver = mem_zero(machine->mem, sizeof *saver);
    uint64_t cluster_version =
        kind == RECORD_EXTRAS ? extras_version(machine) : machine->era.cluster_version;
    uint16_t format = (uint16_t)(FORMAT_BEFORE_VERSIONS + cluster_version);
    uint64_t rows = 0;
    saver->mem = machine->mem;
    saver->reporter = machine->store;
    saver->store = kind == RECORD_MACHINE ? store_save(machine->store) : NULL;
    for (unsigned i = first;
         i < machine->keyspaces_count && machine->era.cluster_version >= CLOCK_CLUSTER_VERSION;
         i++) {
        saver->keyspaces[i] = keyspace_save(machine->keyspaces[i]);
        rows += keyspace_rows(machine->keyspaces[i]);
        *size += keyspace_content(machine->keyspaces[i]);
    }
    buffer_init(&saver->record, machine->mem, MACHINE_RECORD_MAX);
    buffer_u8(&saver->record, kind);
    buffer_u16(&saver->record, format);
    code_machine(&(struct codec){.out = &saver->record}, machine, kind, format, &rows);
    *size += sizeof(uint32_t) + saver->record.size + rows * ROW_HEADER_SIZE;
    return saver;
}

struct machine_saver *machine_save(struct machine *machine)
{
    return saver_new(machine, RECORD_MACHINE, 0, &(uint64_t){0});
}

struct machine_saver *machine_save_extras(struct machine *machine, uint64_t *ret_size)
{
    *ret_size = 0;
    if (machine->clock.epoch == 0 && !machine_needs_time(machine))
        return NULL;
    return saver_new(machine, RECORD_EXTRAS, KEYSPACE_FIRST_SERVICE, ret_size);
}

/* Returns false when the keyspace is completely saved. */
static bool save_rows(struct machine_saver *saver, uint8_t id, struct buffer *slice)
{
    size_t end = slice->size + SLICE_BYTES;
    for (uint32_t i = 0; i < SLICE_ROWS && slice->size < end; i++) {
        struct row row;
        uint8_t header[ROW_HEADER_SIZE] = {[4] = RECORD_ROW, [5] = id};
        if (!keyspace_save_next(saver->keyspaces[id], &row)) {
            if (!keyspace_save_intact(saver->keyspaces[id]))
                store_report_damage(saver->reporter, 0);
            keyspace_save_end(saver->keyspaces[id]);
            saver->keyspaces[id] = NULL;
            return false;
        }
        if (row.key.size == 0)
            continue;
        store_u32(header, (uint32_t)(ROW_HEADER_SIZE - 4 + row.key.size + row.value.size));
        store_u32(header + 6, (uint32_t)row.key.size);
        buffer_append(slice, bytes_of(header, sizeof header));
        buffer_append(slice, row.key);
        buffer_append(slice, row.value);
    }
    return true;
}

bool machine_save_next(struct machine_saver *saver, struct buffer *slice)
{
    if (saver->record.size > 0) {
        ensure(!saver->record.failed);
        buffer_u32(slice, (uint32_t)saver->record.size);
        buffer_append(slice, buffer_bytes(&saver->record));
        buffer_release(&saver->record);
    }
    bool more = false;
    for (unsigned i = 0; i < KEYSPACES_MAX; i++)
        more |= saver->keyspaces[i] != NULL && save_rows(saver, (uint8_t)i, slice);
    return more || (saver->store != NULL && store_save_next(saver->store, slice));
}

void machine_save_end(struct machine_saver *saver)
{
    for (unsigned i = 0; i < KEYSPACES_MAX; i++) {
        if (saver->keyspaces[i] != NULL)
            keyspace_save_end(saver->keyspaces[i]);
    }
    if (saver->store != NULL)
        store_save_end(saver->store);
    buffer_release(&saver->record);
    mem_free(saver->mem, saver, sizeof *saver);
}

/* --- Loading ---------------------------------------------------------------------------------- */

struct machine_loader {
    struct machine *machine;
    struct store_loader *store; /* NULL: only the extras */
    struct buffer record;       /* collects an incomplete record */
    uint16_t cluster_version;   /* the highest cluster version that is accepted */
    bool begun;                 /* the first record was read */
    uint64_t rows;              /* still expected; the store's records follow */
    unsigned only;              /* the keyspace of machine_load_only; 0: everything is loaded */
    enum status status;         /* the first error */
};

struct machine_loader *machine_load_extras(struct machine *machine)
{
    ensure(machine->slot == 0);
    struct machine_loader *loader = mem_zero(machine->mem, sizeof *loader);
    loader->machine = machine;
    loader->cluster_version = CLUSTER_VERSION_LATEST;
    buffer_init(&loader->record, machine->mem, MACHINE_RECORD_MAX);
    return loader;
}

struct machine_loader *machine_load(struct machine *machine, uint16_t cluster_version)
{
    struct machine_loader *loader = machine_load_extras(machine);
    loader->cluster_version = cluster_version;
    loader->store = store_load(machine->store);
    return loader;
}

void machine_load_only(struct machine_loader *loader, unsigned keyspace)
{
    loader->only = keyspace;
}

bool machine_load_needs_rows(const struct machine_loader *loader)
{
    return !loader->begun || loader->rows > 0;
}

static enum status load_first(struct machine_loader *loader, struct reader *r)
{
    struct machine *machine = loader->machine;
    uint8_t kind = read_u8(r);
    uint16_t format = read_u16(r);
    uint16_t cluster_version =
        (uint16_t)(format > FORMAT_BEFORE_VERSIONS ? format - FORMAT_BEFORE_VERSIONS : 0);
    if (kind != (loader->store != NULL ? RECORD_MACHINE : RECORD_EXTRAS) || format == 0)
        return STATUS_INVALID;
    if (cluster_version > loader->cluster_version)
        return STATUS_UNSUPPORTED;
    if (kind == RECORD_EXTRAS && machine->era.cluster_version < cluster_version)
        machine->era.cluster_version = cluster_version;
    struct codec c = {.in = *r};
    code_machine(&c, machine, kind, format, &loader->rows);
    return reader_done(&c.in) ? STATUS_OK : STATUS_INVALID;
}

static enum status load_row(struct machine_loader *loader, struct reader *r)
{
    uint8_t kind = read_u8(r);
    uint8_t id = read_u8(r);
    struct bytes key = read_bytes(r, read_u32(r));
    struct bytes value = read_rest(r);
    if (r->failed || kind != RECORD_ROW || id >= loader->machine->keyspaces_count ||
        key.size == 0 || key.size + value.size >= KEYSPACE_ROW_MAX)
        return STATUS_INVALID;
    loader->rows--;
    if (loader->only != 0 && id != loader->only && key.size > 1)
        return STATUS_OK;
    struct keyspace *keyspace = loader->machine->keyspaces[id];
    uint64_t before = keyspace_rows(keyspace);
    keyspace_put(keyspace, key, value);
    return keyspace_rows(keyspace) > before ? STATUS_OK : STATUS_INVALID; /* a duplicate key */
}

enum status machine_load_piece(struct machine_loader *loader, struct bytes piece)
{
    struct reader r;
    while (loader->status == STATUS_OK && machine_load_needs_rows(loader) &&
           store_next_record(&loader->record, &piece, &r)) {
        loader->status = loader->begun ? load_row(loader, &r) : load_first(loader, &r);
        loader->begun = true;
    }
    if (loader->record.failed)
        loader->status = STATUS_INVALID;
    if (loader->status == STATUS_OK && piece.size > 0 && loader->only == 0)
        loader->status =
            loader->store != NULL ? store_load_piece(loader->store, piece) : STATUS_INVALID;
    return loader->status;
}

enum status machine_load_end(struct machine_loader *loader)
{
    struct machine *machine = loader->machine;
    enum status end = loader->store != NULL ? store_load_end(loader->store) : STATUS_OK;
    enum status status = loader->status;
    bool premature = loader->store != NULL && store_compression_enabled(machine->store) &&
                     machine->era.cluster_version < CLUSTER_VERSION_COMPRESSION;
    if (status == STATUS_OK &&
        (end != STATUS_OK || !loader->begun || loader->rows > 0 || premature))
        status = STATUS_INVALID;
    services_each (i) {
        if (status == STATUS_OK && services[i]->loaded != NULL)
            status = services[i]->loaded(machine, loader->store == NULL);
    }
    buffer_release(&loader->record);
    mem_free(machine->mem, loader, sizeof *loader);
    return status;
}
