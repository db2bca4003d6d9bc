/* Snapshots of the machine: one record of its own (doc/formats/command.md), made whole at the
 * beginning because it is small, and then the store's records as they come.
 *
 * Members of different versions send each other snapshots. So the number of the format follows the
 * era's level, and what came with a level is there from that level on.
 * Whoever knows less refuses the file for its number, and does not misread it. */
#include "base/panic.h"
#include "service/machine_internal.h"
#include "service/service.h"

#define RECORD_MACHINE 16u
#define MACHINE_RECORD_MAX ((size_t)64 * 1024 * 1024)

struct machine_saver {
    struct mem *mem;
    struct store_saver *store;
    struct buffer record; /* empty once it is out */
};

static void save_record(struct buffer *buffer, const struct machine *machine)
{
    buffer_u32(buffer, 0);
    buffer_u8(buffer, RECORD_MACHINE);
    buffer_u16(buffer, (uint16_t)(FORMAT_BEFORE_LEVELS + machine->era.level));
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
    ensure(!buffer->failed);
    store_u32(buffer->data, (uint32_t)(buffer->size - 4));
}

struct machine_saver *machine_save(struct machine *machine)
{
    struct machine_saver *saver = mem_zero(machine->mem, sizeof *saver);
    saver->mem = machine->mem;
    saver->store = store_save(machine->store);
    buffer_init(&saver->record, machine->mem, MACHINE_RECORD_MAX);
    save_record(&saver->record, machine);
    return saver;
}

bool machine_save_next(struct machine_saver *saver, struct buffer *slice)
{
    if (saver->record.size > 0) {
        buffer_append(slice, buffer_bytes(&saver->record));
        buffer_release(&saver->record);
    }
    return store_save_next(saver->store, slice);
}

void machine_save_end(struct machine_saver *saver)
{
    store_save_end(saver->store);
    buffer_release(&saver->record);
    mem_free(saver->mem, saver, sizeof *saver);
}

/* --- Loading ------------------------------------------------------------------------------------
 */

struct machine_loader {
    struct machine *machine;
    struct store_loader *store;
    struct buffer record; /* until it is whole */
    uint16_t level;       /* the newest that is taken */
    bool begun;           /* the machine's record is taken: the rest is the store's */
    enum status status;   /* the first that was not OK */
};

struct machine_loader *machine_load(struct machine *machine, uint16_t level)
{
    ensure(machine->slot == 0);
    struct machine_loader *loader = mem_zero(machine->mem, sizeof *loader);
    loader->machine = machine;
    loader->level = level;
    loader->store = store_load(machine->store);
    buffer_init(&loader->record, machine->mem, MACHINE_RECORD_MAX);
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

static enum status load_machine(struct machine *machine, uint16_t level, struct bytes content)
{
    struct reader r = reader_of(content);
    bool machines = read_u8(&r) == RECORD_MACHINE;
    uint16_t format = read_u16(&r);
    if (!machines || format == 0)
        return STATUS_INVALID;
    if (format > FORMAT_BEFORE_LEVELS + level)
        return STATUS_UNSUPPORTED;
    machine->slot = read_u64(&r);
    machine->digest = read_u64(&r);
    machine->invalid_batches = read_u64(&r);
    load_sessions(&r, machine);
    unsigned saved_at = format > FORMAT_BEFORE_LEVELS ? format - FORMAT_BEFORE_LEVELS : 0;
    for (unsigned i = 0; i < SERVICES_MAX; i++) {
        if (services[i] != NULL && services[i]->load != NULL && services[i]->level <= saved_at)
            services[i]->load(machine, &r, format);
    }
    return reader_done(&r) ? STATUS_OK : STATUS_INVALID;
}

/* Collects the machine's record; returns how much of the piece belongs to it. */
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
        loader->begun = true;
        loader->status = load_machine(loader->machine, loader->level,
                                      bytes_of(record->data + 4, record->size - 4));
        buffer_release(record);
    }
    return used + more;
}

enum status machine_load_piece(struct machine_loader *loader, struct bytes piece)
{
    size_t used = 0;
    if (loader->status == STATUS_OK && !loader->begun)
        used = load_collect(loader, piece);
    if (loader->status == STATUS_OK && loader->begun && used < piece.size) {
        struct bytes rest = bytes_of(piece.data + used, piece.size - used);
        loader->status = store_load_piece(loader->store, rest);
    }
    return loader->status;
}

enum status machine_load_end(struct machine_loader *loader)
{
    struct machine *machine = loader->machine;
    enum status end = store_load_end(loader->store);
    enum status status = loader->status;
    if (status == STATUS_OK && (end != STATUS_OK || !loader->begun))
        status = STATUS_INVALID;
    for (unsigned i = 0; i < SERVICES_MAX && status == STATUS_OK; i++) {
        if (services[i] != NULL && services[i]->loaded != NULL)
            status = services[i]->loaded(machine);
    }
    buffer_release(&loader->record);
    mem_free(machine->mem, loader, sizeof *loader);
    return status;
}
