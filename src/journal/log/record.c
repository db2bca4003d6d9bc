/* Encodes and verifies the headers of log segments and records (doc/formats/journal.md).
 *
 * Invariant: each header has exactly one encoding, and decoding accepts nothing else. */
#include "journal/format.h"

#define SEGMENT_NONCE_AT 48
#define SEGMENT_CHECK_AT (SEGMENT_HEADER_SIZE - 4)

static void code_segment(struct codec *c, struct segment_header *header)
{
    uint32_t unused = 0;
    code_magic(c, "SYNODLOG");
    code_u32(c, &header->version);
    code_u32(c, &unused);
    code_u64(c, &header->cluster);
    code_u64(c, &header->member);
    code_u64(c, &header->number);
    code_u64(c, &header->size);
    code_u64(c, &header->nonce);
    code_u32(c, &unused);
}

/* A header ends with its own checksum, so the checksum of all of it is a constant. */
static uint32_t seed_of(const struct segment_header *header, const uint8_t *at)
{
    if (header->version <= SEGMENT_VERSION_PLAIN)
        return crc32c(0, bytes_of(at, SEGMENT_HEADER_SIZE));
    return crc32c(0, bytes_of(at + SEGMENT_NONCE_AT, sizeof header->nonce));
}

void segment_header_encode(struct segment_header *header, uint8_t *at)
{
    struct buffer out = buffer_over(at, SEGMENT_HEADER_SIZE);
    code_segment(&(struct codec){.out = &out}, header);
    buffer_u32(&out, crc32c(0, bytes_of(at, SEGMENT_CHECK_AT)));
    header->seed = seed_of(header, at);
}

/* The magic, the version and the check keep their offsets in every later version, so that an old
 * program can distinguish a newer segment from a damaged one. */
enum status segment_header_decode(struct bytes bytes, struct segment_header *ret_header)
{
    struct codec c = {.in = reader_of(bytes)};
    code_segment(&c, ret_header);
    uint32_t check = read_u32(&c.in);
    if (c.in.failed || check != crc32c(0, bytes_of(bytes.data, SEGMENT_CHECK_AT)))
        return STATUS_CORRUPT;
    ret_header->seed = seed_of(ret_header, bytes.data);
    if (ret_header->version == 0 || ret_header->version > SEGMENT_VERSION)
        return ret_header->version > SEGMENT_VERSION ? STATUS_UNSUPPORTED : STATUS_CORRUPT;
    bool sane = ret_header->size >= 2 * SEGMENT_RECORDS_AT &&
                ret_header->size <= SEGMENT_SIZE_MAX && ret_header->size % SECTOR_SIZE == 0;
    return sane ? STATUS_OK : STATUS_CORRUPT;
}

static uint32_t record_check(const uint8_t *at, uint32_t seed)
{
    return crc32c(seed, bytes_of(at + 4, RECORD_HEADER_SIZE - 4));
}

void record_header_encode(struct record_header *header, uint32_t seed, uint8_t *at)
{
    store_u32(at + 4, header->body_check);
    store_u32(at + 8, header->previous);
    store_u32(at + 12, header->length);
    store_u32(at + 16, header->head_size);
    store_u32(at + 20, header->era);
    store_u64(at + 24, header->lsn);
    store_u64(at + 32, header->slot);
    store_u32(at + 40, header->batch);
    at[44] = header->type;
    at[45] = header->flags;
    at[46] = 0;
    at[47] = 0;
    header->check = record_check(at, seed);
    store_u32(at, header->check);
}

bool record_header_decode(const uint8_t *at, uint32_t seed, struct record_header *ret_header)
{
    /* Most invalid candidates are zeros, so reject those before computing the checksum. */
    uint32_t length = load_u32(at + 12);
    if (length < RECORD_HEADER_SIZE || load_u32(at) != record_check(at, seed))
        return false;
    *ret_header = (struct record_header){
        .check = load_u32(at),
        .body_check = load_u32(at + 4),
        .previous = load_u32(at + 8),
        .length = length,
        .head_size = load_u32(at + 16),
        .era = load_u32(at + 20),
        .lsn = load_u64(at + 24),
        .slot = load_u64(at + 32),
        .batch = load_u32(at + 40),
        .type = at[44],
        .flags = at[45],
    };
    return ret_header->head_size <= length - RECORD_HEADER_SIZE &&
           ret_header->lsn > ret_header->batch && (ret_header->flags & ~RECORD_FLAGS_ALL) == 0 &&
           at[46] == 0 && at[47] == 0;
}

uint64_t record_align(uint64_t offset, uint64_t alignment)
{
    return (offset + alignment - 1) / alignment * alignment;
}

uint64_t record_end(const struct record_header *header, uint64_t offset)
{
    uint64_t alignment = header->flags & RECORD_LAST ? SECTOR_SIZE : RECORD_ALIGNMENT;
    return record_align(offset + header->length, alignment);
}

struct checkpoint checkpoint_decode(const struct record_header *header, const uint8_t *head)
{
    if (header->type != RECORD_CHECKPOINT || header->length < CHECKPOINT_LENGTH)
        return (struct checkpoint){0};
    return (struct checkpoint){.slot = load_u64(head), .lsn = load_u64(head + 8)};
}
