/* The content of a legacy backup is a snapshot of the state machine. Its first record describes the
 * old cluster and is skipped. The store's records follow, and the store validates them. */
#include "backup/legacy_backup.h"

#define MAGIC "synodsnp"
#define MAGIC_SIZE 8u
#define TRAILER_SIZE (8u + MAGIC_SIZE)
#define BLOCK_SIZE 512u

#define KIND_MACHINE 16u
#define KIND_STORE 1u
#define KIND_END 4u
#define MACHINE_FORMAT 1u
#define STORE_FORMAT 2u

static bool ends_with_magic(struct bytes file, size_t checksum_size)
{
    return file.size >= TRAILER_SIZE + checksum_size &&
           memcmp(file.data + file.size - checksum_size - MAGIC_SIZE, MAGIC, MAGIC_SIZE) == 0;
}

static bool read_kind(struct reader *record, uint8_t kind, uint16_t format)
{
    return read_u8(record) == kind && read_u16(record) == format;
}

static struct reader next_record(struct reader *content)
{
    return reader_of(read_bytes(content, read_u32(content)));
}

bool legacy_backup_recognise(struct bytes file)
{
    struct reader start = reader_of(file);
    read_u32(&start);
    return read_kind(&start, KIND_MACHINE, MACHINE_FORMAT) ||
           ends_with_magic(file, DATABASE_SUM_SIZE);
}

enum status legacy_backup_open(struct bytes file, struct database *database, struct text *error)
{
    size_t checksum_size = database->summed ? DATABASE_SUM_SIZE : 0;
    if (ends_with_magic(file, checksum_size)) {
        size_t padded = file.size - checksum_size - TRAILER_SIZE;
        uint64_t size = load_u64(file.data + padded);
        if (size > 0 && size <= padded && padded - size < BLOCK_SIZE) {
            database->legacy = bytes_of(file.data, (size_t)size);
            database->legacy_file_size = file.size - checksum_size;
            return STATUS_OK;
        }
    }
    text_add(
        error,
        "is a backup of the first release that is truncated or damaged at its end: use another "
        "copy");
    return STATUS_CORRUPT;
}

/* Leaves `content` at the first lease or version. */
static bool read_headers(struct reader *content, struct store_begin *ret_begin)
{
    struct reader machine = next_record(content);
    struct reader store = next_record(content);
    bool known = read_kind(&machine, KIND_MACHINE, MACHINE_FORMAT) &&
                 read_kind(&store, KIND_STORE, STORE_FORMAT);
    *ret_begin = (struct store_begin){.revision = (int64_t)read_u64(&store)};
    ret_begin->compacted = (int64_t)read_u64(&store);
    read_u64(&store); /* the floor: the store compacts again after loading */
    ret_begin->digest = read_u64(&store);
    ret_begin->leases = read_u64(&store);
    return known && reader_done(&store);
}

enum status legacy_backup_status(const struct database *database, struct text *error,
                                 struct database_status *ret_status)
{
    struct reader content = reader_of(database->legacy);
    struct store_begin begin;
    bool valid = read_headers(&content, &begin);
    *ret_status = (struct database_status){.hash = crc32c(0, database->legacy),
                                           .revision = begin.revision,
                                           .size = database->legacy_file_size};
    while (valid && !content.failed) {
        struct reader record = next_record(&content);
        if (read_u8(&record) == KIND_END)
            break;
        ret_status->pairs++;
    }
    if (valid && reader_done(&content))
        return STATUS_OK;
    text_add(error, "is a backup of the first release with damaged records: use another copy");
    return STATUS_CORRUPT;
}

bool legacy_backup_load(const struct database *database, const struct database_change *change,
                        struct store_loader *loader)
{
    struct reader content = reader_of(database->legacy);
    struct store_begin begin;
    if (!read_headers(&content, &begin) ||
        __builtin_add_overflow(begin.revision, change->bump, &begin.revision))
        return false;
    if (change->mark_compacted)
        begin.compacted = begin.revision;
    return store_load_begin(loader, &begin) &&
           store_load_piece(loader, read_rest(&content)) == STATUS_OK;
}
