/* Fuzzes compressed values in log entries and snapshots. Checksums would stop arbitrary bytes, so
 * each step of the input encodes a valid put or snapshot, and then edits it. Every value that the
 * store accepts must stay readable: the store panics otherwise. */
#include "compress/compress.h"
#include "libc_mem.h"
#include "machine/service.h"
#include "quorum/support_era.h"

#define STEPS_MAX 32

enum step {
    STEP_PUT,
    STEP_COMPRESSED_PUT,
    STEP_COMPRESS,
    STEP_USE_LZ4,
    STEP_SNAPSHOT,
    STEP_COMPACT,
    STEPS
};

static struct mem mem = {.resize = libc_resize};
static struct compressor compressor;

/* Each edit is an offset and the bits to flip there. */
static void edit(struct buffer *buffer, size_t first, struct reader *input)
{
    for (unsigned count = read_u8(input) % 4; count > 0; count--) {
        size_t at = first + read_u16(input) % (buffer->size - first);
        buffer->data[at] ^= read_u8(input);
    }
}

static void put(struct machine *machine, struct compressor *algorithm, struct reader *input,
                struct arena *arena)
{
    uint8_t key = 'a' + read_u8(input) % 2;
    struct bytes word = read_sized(input);
    struct bytes value = {.size = word.size * (read_u8(input) % 16)};
    uint8_t *repeated = arena_alloc(arena, value.size + 1);
    for (size_t i = 0; i < value.size; i++)
        repeated[i] = word.data[i % word.size];
    value.data = repeated;
    const struct command command = {.kind = COMMAND_PUT,
                                    .put = {.key = bytes_of(&key, 1), .value = value}};
    const struct batch_header header = {
        .origin = 1, .incarnation = 1, .sequence = machine_session(machine, 1, 1) + 1, .count = 1};
    struct buffer entry;
    buffer_init(&entry, &mem, INT32_MAX);
    batch_header_store(buffer_extend(&entry, BATCH_HEADER_SIZE), &header);
    command_encode_with(&entry, &command,
                        &(struct command_values){.algorithm = algorithm, .arena = arena});
    edit(&entry, BATCH_HEADER_SIZE, input);
    machine_apply(machine, machine_slot(machine) + 1, buffer_bytes(&entry));
    buffer_release(&entry);
}

static void read_history(struct store *store, struct arena *arena)
{
    struct range_query query = {.range = {bytes_of("", 1), bytes_of("", 1)}};
    struct range_result found;
    for (; query.revision <= STEPS_MAX; query.revision++) {
        (void)store_range(store, &query, arena, &found);
        arena_reset(arena);
    }
}

static struct machine *open_machine(void)
{
    struct era era = era_of(3);
    era.cluster_version = CLUSTER_VERSION_LATEST;
    struct machine *machine = machine_new(&mem, &era);
    store_use_compressor(machine_store(machine),
                         &(struct store_compressor){.algorithm = &compressor});
    return machine;
}

/* Loads the store's snapshot as one from another member. If it was edited and still loads, its own
 * snapshot must load too. */
static void copy(struct store *store, struct reader *edits, struct arena *arena)
{
    struct buffer snapshot;
    buffer_init(&snapshot, &mem, INT32_MAX);
    struct store_saver *saver = store_save(store);
    while (store_save_next(saver, &snapshot))
        continue;
    store_save_end(saver);
    if (edits != NULL)
        edit(&snapshot, 0, edits);
    struct machine *machine = open_machine();
    struct store *loaded = machine_store(machine);
    store_distrust_snapshot(loaded);
    struct store_loader *loader = store_load(loaded);
    enum status piece = store_load_piece(loader, buffer_bytes(&snapshot));
    bool accepted = store_load_end(loader) == STATUS_OK;
    ensure(accepted ? piece == STATUS_OK : edits != NULL);
    if (accepted && edits != NULL) {
        while (store_work(loaded, 100) || store_compress(loaded, 1024))
            continue;
        read_history(loaded, arena);
        copy(loaded, NULL, arena);
    }
    machine_free(machine);
    buffer_release(&snapshot);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader input = reader_of(bytes_of(data, size));
    struct arena arena;
    compressor = *compressor_system();
    compressor.size_min = 32;
    arena_init(&arena, &mem);
    struct machine *machine = open_machine();
    struct store *store = machine_store(machine);
    store_enable_compression(store);
    for (int i = 0; i < STEPS_MAX && !input.failed; i++) {
        enum step step = read_u8(&input) % STEPS;
        if (step == STEP_COMPRESS)
            (void)store_compress(store, 1 + 64 * (uint64_t)read_u8(&input));
        else if (step == STEP_USE_LZ4)
            store_prefer_fast_compression(store);
        else if (step == STEP_SNAPSHOT)
            copy(store, &input, &arena);
        else if (step == STEP_COMPACT)
            (void)store_compact(store, read_u8(&input) % STEPS_MAX);
        else
            put(machine, step == STEP_PUT ? NULL : &compressor, &input, &arena);
        (void)store_work(store, 2);
    }
    read_history(store, &arena);
    copy(store, NULL, &arena);
    machine_free(machine);
    arena_release(&arena);
    ensure(mem.used == 0);
    return 0;
}
