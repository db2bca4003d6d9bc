/* Encodes and verifies the header, blocks and footer of a snapshot file (doc/formats/snapshot.md).
 *
 * Invariant: a block's content is returned only if its checksum is valid. */
#include "journal/format.h"

/* Zeros follow, and then the check. */
static void code_header(struct codec *c, uint32_t *version, struct snapshot_header *header)
{
    code_magic(c, "SYNODSNP");
    code_u32(c, version);
    code_u32(c, &header->era);
    code_u64(c, &header->cluster);
    code_u64(c, &header->slot);
    code_u8(c, &header->mark.size);
    for (size_t i = 0; i < min_u64(header->mark.size, SNAPSHOT_MARK_MAX); i++)
        code_u8(c, &header->mark.data[i]);
}

void snapshot_header_encode(const struct snapshot_header *header, uint8_t *at,
                            struct snapshot_sums *sums)
{
    struct snapshot_header copy = *header;
    struct buffer out = buffer_over(memset(at, 0, SNAPSHOT_HEADER_SIZE), SNAPSHOT_HEADER_SIZE);
    code_header(&(struct codec){.out = &out}, &(uint32_t){SNAPSHOT_VERSION}, &copy);
    uint32_t check = crc32c(0, bytes_of(at, SNAPSHOT_HEADER_SIZE - 4));
    store_u32(at + SNAPSHOT_HEADER_SIZE - 4, check);
    *sums = (struct snapshot_sums){.chain = check};
}

static void sums_add(struct snapshot_sums *sums, struct bytes content)
{
    sums->chain = crc32c(sums->chain, content);
    sums->blocks++;
    sums->bytes += content.size;
}

void snapshot_block_encode(struct bytes content, uint8_t *at, struct snapshot_sums *sums)
{
    sums_add(sums, content);
    store_u32(at, (uint32_t)content.size);
    store_u32(at + 4, sums->chain);
}

void snapshot_footer_encode(uint8_t *at, const struct snapshot_sums *sums)
{
    struct buffer out = buffer_over(at, SNAPSHOT_FOOTER_SIZE);
    buffer_u32(&out, 0); /* where a block would have its size */
    buffer_text(&out, "SYNODEND");
    buffer_u64(&out, sums->blocks);
    buffer_u64(&out, sums->bytes);
    buffer_u32(&out, crc32c(sums->chain, bytes_of(at, SNAPSHOT_FOOTER_SIZE - 4)));
}

static enum status take_header(struct snapshot_check *check, const uint8_t *at)
{
    uint32_t version;
    struct codec c = {.in = reader_of(bytes_of(at, SNAPSHOT_HEADER_SIZE))};
    code_header(&c, &version, &check->header);
    uint32_t sum = crc32c(0, bytes_of(at, SNAPSHOT_HEADER_SIZE - 4));
    if (c.in.failed || load_u32(at + SNAPSHOT_HEADER_SIZE - 4) != sum || version == 0)
        return STATUS_CORRUPT;
    if (version > SNAPSHOT_VERSION)
        return STATUS_UNSUPPORTED;
    if (check->header.mark.size > SNAPSHOT_MARK_MAX)
        return STATUS_CORRUPT;
    check->sums = (struct snapshot_sums){.chain = sum};
    check->expected = SNAPSHOT_PART_BLOCK;
    return STATUS_OK;
}

static enum status take_footer(struct snapshot_check *check, const uint8_t *at)
{
    uint8_t expected[SNAPSHOT_FOOTER_SIZE];
    snapshot_footer_encode(expected, &check->sums);
    if (memcmp(at, expected, sizeof expected) != 0)
        return STATUS_CORRUPT;
    check->expected = SNAPSHOT_PART_END;
    return STATUS_OK;
}

static enum status take_block(struct snapshot_check *check, struct bytes bytes, size_t *ret_used,
                              struct bytes *ret_content)
{
    uint32_t size = load_u32(bytes.data);
    if (size > SNAPSHOT_BLOCK_MAX)
        return STATUS_CORRUPT;
    if (bytes.size - SNAPSHOT_BLOCK_HEADER_SIZE < size)
        return STATUS_OK;
    struct bytes content = bytes_of(bytes.data + SNAPSHOT_BLOCK_HEADER_SIZE, size);
    sums_add(&check->sums, content);
    if (check->sums.chain != load_u32(bytes.data + 4))
        return STATUS_CORRUPT;
    *ret_used = SNAPSHOT_BLOCK_HEADER_SIZE + size;
    *ret_content = content;
    return STATUS_OK;
}

enum status snapshot_check_take(struct snapshot_check *check, struct bytes bytes, size_t *ret_used,
                                struct bytes *ret_content)
{
    *ret_used = 0;
    *ret_content = BYTES_EMPTY;
    switch (check->expected) {
    case SNAPSHOT_PART_HEADER:
        if (bytes.size < SNAPSHOT_HEADER_SIZE)
            return STATUS_OK;
        *ret_used = SNAPSHOT_HEADER_SIZE;
        return take_header(check, bytes.data);
    case SNAPSHOT_PART_BLOCK:
        if (bytes.size < SNAPSHOT_BLOCK_HEADER_SIZE)
            return STATUS_OK;
        if (load_u32(bytes.data) != 0)
            return take_block(check, bytes, ret_used, ret_content);
        if (bytes.size < SNAPSHOT_FOOTER_SIZE)
            return STATUS_OK;
        *ret_used = SNAPSHOT_FOOTER_SIZE;
        return take_footer(check, bytes.data);
    case SNAPSHOT_PART_END:
        break;
    }
    return bytes.size > 0 ? STATUS_CORRUPT : STATUS_OK;
}
