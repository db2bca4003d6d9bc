/* Snapshots of the machine: one record of its own (doc/formats/command.md), made whole at the
 * beginning because it is small; then a record for each row of the keyspaces, which keep old rows
 * until they are written; and then the store's records as they come.
 *
 * Members of different versions send each other snapshots. So the number of the format follows the
 * era's level, and what came with a level is there from that level on.
 * Whoever knows less refuses the file for its number, and does not misread it. */
#include "service/machine_internal.h"
#include "service/service.h"

#define RECORD_MACHINE 16u
#define RECORD_ROW 17u
#define RECORD_EXTRAS 18u /* in a backup, in the place of the machine's */
#define ROW_HEAD_SIZE 10u
#define SLICE_BYTES ((size_t)128 * 1024)
#define SLICE_ROWS 2048u
#define MACHINE_RECORD_MAX ((size_t)64 * 1024 * 1024)

struct machine_saver {
    struct mem *mem;
    struct store_saver *store;                   /* NULL: only the extras */
    struct keyspace_saver *keyspaces[KEYSPACES]; /* NULL: none, or it is out */
    struct buffer record;                        /* empty once it is out */
};

/* The clock, and how many rows follow of the keyspaces from `first` on. Returns their bytes. */
static uint64_t save_extras(struct machine_saver *saver, struct machine *machine, unsigned first)
{
    uint64_t rows = 0;
    uint64_t content = 0;
    for (unsigned i = first; i < KEYSPACES; i++) {
        saver->keyspaces[i] = keyspace_save(machine->keyspaces[i]);
        rows += keyspace_rows(machine->keyspaces[i]);
        content += keyspace_content(machine->keyspaces[i]);
    }
    clock_save(&machine->clock, &saver->record);
    buffer_u64(&saver->record, rows);
    return rows * ROW_HEAD_SIZE + content;
}

static void save_record(struct machine_saver *saver, struct machine *machine)
{
    struct buffer *buffer = &saver->record;
    buffer_u64(buffer, machine->slot);
    buffer_u64(buffer, machine->digest);
    buffer_u64(buffer, machine->invalid_batches);
    buffer_u32(buffer, machine->sessions_count);
    for (uint32_t i = 0; i < machine->sessions_count; i++) {
        buffer_u16(buffer, machine->sessions[i].origin);
        buffer_u64(buffer, machine->sessions[i].incarnation);
        buffer_u64(buffer, machine->sessions[i].sequence);
    }
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->save != NULL &&
            services[i]->level <= machine->era.level)
            services[i]->save(machine, buffer);
    }
    if (machine->era.level >= CLOCK_LEVEL) {
        buffer_u64(buffer, machine->moment_ms);
        (void)save_extras(saver, machine, 0);
    }
}

static struct machine_saver *saver_new(const struct machine *machine, uint8_t kind)
{
    struct machine_saver *saver = mem_zero(machine->mem, sizeof *saver);
    saver->mem = machine->mem;
    buffer_init(&saver->record, machine->mem, MACHINE_RECORD_MAX);
    buffer_u8(&saver->record, kind);
    buffer_u16(&saver->record, (uint16_t)(FORMAT_BEFORE_LEVELS + machine->era.level));
    return saver;
}

struct machine_saver *machine_save(struct machine *machine)
{
    struct machine_saver *saver = saver_new(machine, RECORD_MACHINE);
    saver->store = store_save(machine->store);
    save_record(saver, machine);
    return saver;
}

struct machine_saver *machine_save_extras(struct machine *machine, uint64_t *ret_size)
{
    *ret_size = 0;
    if (machine->clock.shift == 0 && !machine_needs_time(machine))
        return NULL;
    struct machine_saver *saver = saver_new(machine, RECORD_EXTRAS);
    *ret_size = save_extras(saver, machine, KEYSPACE_FIRST_SERVICE);
    *ret_size += sizeof(uint32_t) + saver->record.size;
    return saver;
}

/* False: that was all of this keyspace. */
static bool save_rows(struct machine_saver *saver, uint8_t id, struct buffer *slice)
{
    size_t end = slice->size + SLICE_BYTES;
    for (uint32_t i = 0; i < SLICE_ROWS && slice->size < end; i++) {
        struct row row;
        uint8_t head[ROW_HEAD_SIZE] = {[4] = RECORD_ROW, [5] = id};
        if (!keyspace_save_next(saver->keyspaces[id], &row)) {
            keyspace_save_end(saver->keyspaces[id]);
            saver->keyspaces[id] = NULL;
            return false;
        }
        if (row.key.size == 0)
            continue;
        store_u32(head, (uint32_t)(ROW_HEAD_SIZE - 4 + row.key.size + row.value.size));
        store_u32(head + 6, (uint32_t)row.key.size);
        buffer_append(slice, bytes_of(head, sizeof head));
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
    for (unsigned i = 0; i < KEYSPACES; i++)
        more |= saver->keyspaces[i] != NULL && save_rows(saver, (uint8_t)i, slice);
    return more || (saver->store != NULL && store_save_next(saver->store, slice));
}

void machine_save_end(struct machine_saver *saver)
{
    for (unsigned i = 0; i < KEYSPACES; i++) {
        if (saver->keyspaces[i] != NULL)
            keyspace_save_end(saver->keyspaces[i]);
    }
    if (saver->store != NULL)
        store_save_end(saver->store);
    buffer_release(&saver->record);
    mem_free(saver->mem, saver, sizeof *saver);
}

/* --- Loading ------------------------------------------------------------------------------------
 */

struct machine_loader {
    struct machine *machine;
    struct store_loader *store; /* NULL: only the extras */
    struct buffer record;       /* until it is whole */
    uint16_t level;             /* the newest that is taken */
    bool begun;                 /* the machine's record is taken */
    uint64_t rows;              /* still to come; the rest is the store's */
    enum status status;         /* the first that was not OK */
};

struct machine_loader *machine_load_extras(struct machine *machine)
{
    ensure(machine->slot == 0);
    struct machine_loader *loader = mem_zero(machine->mem, sizeof *loader);
    loader->machine = machine;
    loader->level = ERA_LEVEL;
    buffer_init(&loader->record, machine->mem, MACHINE_RECORD_MAX);
    return loader;
}

struct machine_loader *machine_load(struct machine *machine, uint16_t level)
{
    struct machine_loader *loader = machine_load_extras(machine);
    loader->level = level;
    loader->store = store_load(machine->store);
    return loader;
}

static void load_sessions(struct reader *r, struct machine *machine)
{
    uint32_t count = read_u32(r);
    for (uint32_t i = 0; i < count && !r->failed; i++) {
        uint16_t origin = read_u16(r);
        struct session session = {origin, read_u64(r), read_u64(r)};
        if (i > 0 && origin <= machine->sessions[machine->sessions_count - 1].origin)
            r->failed = true;
        if (!r->failed)
            *machine_session_open(machine, origin) = session;
    }
}

static void load_machine(struct reader *r, struct machine *machine, uint16_t format, uint16_t level)
{
    machine->slot = read_u64(r);
    machine->digest = read_u64(r);
    machine->invalid_batches = read_u64(r);
    load_sessions(r, machine);
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->load != NULL && services[i]->level <= level)
            services[i]->load(machine, r, format);
    }
    if (level >= CLOCK_LEVEL)
        machine->moment_ms = read_u64(r);
}

static enum status load_first(struct machine_loader *loader, struct reader *r)
{
    struct machine *machine = loader->machine;
    uint8_t kind = read_u8(r);
    uint16_t format = read_u16(r);
    uint16_t level = (uint16_t)(format > FORMAT_BEFORE_LEVELS ? format - FORMAT_BEFORE_LEVELS : 0);
    if (kind != (loader->store != NULL ? RECORD_MACHINE : RECORD_EXTRAS) || format == 0)
        return STATUS_INVALID;
    if (level > loader->level)
        return STATUS_UNSUPPORTED;
    if (kind == RECORD_MACHINE)
        load_machine(r, machine, format, level);
    else if (machine->era.level < level)
        machine->era.level = level;
    if (level >= CLOCK_LEVEL) {
        clock_load(&machine->clock, r);
        loader->rows = read_u64(r);
    }
    return reader_done(r) ? STATUS_OK : STATUS_INVALID;
}

static enum status load_row(struct machine_loader *loader, struct reader *r)
{
    uint8_t kind = read_u8(r);
    uint8_t id = read_u8(r);
    struct bytes key = read_bytes(r, read_u32(r));
    struct bytes value = read_bytes(r, reader_left(r));
    if (r->failed || kind != RECORD_ROW || id >= KEYSPACES || key.size == 0 ||
        key.size + value.size >= KEYSPACE_ROW_MAX)
        return STATUS_INVALID;
    struct keyspace *keyspace = loader->machine->keyspaces[id];
    uint64_t before = keyspace_rows(keyspace);
    keyspace_put(keyspace, key, value);
    loader->rows--;
    return keyspace_rows(keyspace) > before ? STATUS_OK : STATUS_INVALID; /* no key comes twice */
}

/* Collects the first record, or a row's; returns how much of the piece belongs to it. */
static size_t load_collect(struct machine_loader *loader, struct bytes piece)
{
    struct buffer *record = &loader->record;
    size_t used = 0;
    while (used < piece.size && record->size < 4)
        buffer_u8(record, piece.data[used++]);
    if (record->size < 4)
        return used;
    uint64_t whole = 4 + (uint64_t)load_u32(record->data);
    if (whole > MACHINE_RECORD_MAX) {
        loader->status = STATUS_INVALID;
        return used;
    }
    size_t missing = (size_t)whole - record->size;
    size_t more = missing < piece.size - used ? missing : piece.size - used;
    buffer_append(record, bytes_of(piece.data + used, more));
    if (record->size == whole) {
        struct reader r = reader_of(bytes_of(record->data + 4, record->size - 4));
        loader->status = loader->begun ? load_row(loader, &r) : load_first(loader, &r);
        loader->begun = true;
        buffer_clear(record);
    }
    return used + more;
}

enum status machine_load_piece(struct machine_loader *loader, struct bytes piece)
{
    size_t used = 0;
    while (loader->status == STATUS_OK && used < piece.size) {
        struct bytes rest = bytes_of(piece.data + used, piece.size - used);
        if (!loader->begun || loader->rows > 0) {
            used += load_collect(loader, rest);
        } else {
            loader->status =
                loader->store != NULL ? store_load_piece(loader->store, rest) : STATUS_INVALID;
            used = piece.size;
        }
    }
    return loader->status;
}

enum status machine_load_end(struct machine_loader *loader)
{
    struct machine *machine = loader->machine;
    enum status end = loader->store != NULL ? store_load_end(loader->store) : STATUS_OK;
    enum status status = loader->status;
    if (status == STATUS_OK && (end != STATUS_OK || !loader->begun || loader->rows > 0))
        status = STATUS_INVALID;
    for (unsigned i = 0; i < SERVICES_MAX && status == STATUS_OK; i++) {
        if (services[i] != NULL && services[i]->loaded != NULL)
            status = services[i]->loaded(machine);
        if (status == STATUS_OK && loader->store == NULL && services[i] != NULL &&
            services[i]->restored != NULL)
            services[i]->restored(machine);
    }
    buffer_release(&loader->record);
    mem_free(machine->mem, loader, sizeof *loader);
    return status;
}
