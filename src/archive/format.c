/* Encodes and decodes the content of an archive's objects. */
#include "archive/format.h"

static void code_array(struct codec *c, uint8_t *array, size_t size)
{
    for (size_t i = 0; i < size; i++)
        code_u8(c, &array[i]);
}

static void code_position(struct codec *c, struct archive_position *position)
{
    code_varint(c, &position->next_slot);
    code_u32(c, &position->history_digest);
    code_u32(c, &position->state_digest);
    code_varint(c, &position->anchor_slot);
    code_array(c, position->anchor, sizeof position->anchor);
    code_varint(c, &position->written_ms);
    code_varint(c, &position->covered_ms);
    code_varint(c, &position->covered_slot);
    code_signed(c, &position->revision);
    code_varint(c, &position->verified_ms);
    code_check(c, position->covered_slot < position->next_slot &&
                      position->anchor_slot < position->next_slot);
}

void code_history(struct codec *c, struct archive_history *history)
{
    code_array(c, history->id, sizeof history->id);
    code_u64(c, &history->cluster);
    code_u64(c, &history->generation);
    code_varint(c, &history->catalog.first_history);
    code_varint(c, &history->previous_chunks);
    code_position(c, &history->end);
}

static void code_catalog(struct codec *c, struct archive_catalog *catalog)
{
    code_varint(c, &catalog->first_history);
    code_varint(c, &catalog->first_chunk);
    struct archive_base *bases =
        code_list(c, &catalog->bases, &catalog->bases_count, sizeof *bases, 15);
    for (uint32_t i = 0; i < catalog->bases_count; i++) {
        code_varint(c, &bases[i].slot);
        code_u64(c, &bases[i].id);
        code_varint(c, &bases[i].size);
        code_varint(c, &bases[i].chunk);
        code_varint(c, &bases[i].time_ms);
        code_signed(c, &bases[i].revision);
        code_varint(c, &bases[i].verified_ms);
        code_string(c, bases[i].release, sizeof bases[i].release);
    }
}

bool catalog_is_valid(const struct archive_catalog *catalog, uint64_t chunk,
                      const struct archive_position *end)
{
    struct archive_base before = {.chunk = catalog->first_chunk};
    for (uint32_t i = 0; i < catalog->bases_count; i++) {
        if (catalog->bases[i].slot < before.slot || catalog->bases[i].chunk < before.chunk)
            return false;
        before = catalog->bases[i];
    }
    return catalog->bases_count <= ARCHIVE_BASES_MAX && catalog->first_chunk > 0 &&
           before.chunk <= chunk && before.slot < end->next_slot;
}

void code_chunk(struct codec *c, struct stored_chunk *stored)
{
    struct archive_chunk *chunk = &stored->chunk;
    code_varint(c, &chunk->number);
    code_array(c, stored->previous, sizeof stored->previous);
    code_position(c, &chunk->end);
    code_varint(c, &stored->catalog_chunk);
    code_check(c, stored->catalog_chunk <= chunk->number);
    if (stored->catalog_chunk == chunk->number) {
        code_catalog(c, &stored->catalog);
        code_check(c, catalog_is_valid(&stored->catalog, chunk->number, &chunk->end));
    }
    struct archive_entry *entries =
        code_list(c, &chunk->entries, &chunk->entries_count, sizeof *entries, 9);
    for (uint32_t i = 0; i < chunk->entries_count; i++) {
        code_u32(c, &entries[i].history_digest);
        code_u32(c, &entries[i].state_digest);
        code_sized(c, &entries[i].entry);
    }
    code_check(c, chunk->entries_count < chunk->end.next_slot);
    if (codec_reads(c))
        chunk->first_slot = chunk->end.next_slot - chunk->entries_count;
}
