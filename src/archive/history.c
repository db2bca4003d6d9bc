/* Reads and extends the chains of an archive's histories.
 *
 * Invariant: a history's state in memory is that of one chunk in the bucket. It changes only when
 * the next chunk was created, or a later one was read. */
#include "archive/format.h"
#include "archive/internal.h"
#include "world/real.h"

#include <openssl/rand.h>
#include <string.h>

/* A writer that has paused for this long checks that retention has not freed its next number. */
#define PAUSE_MS 120000U
#define FALLBACK_MAX 64U

static void set_catalog(struct archive_history *history, const struct archive_catalog *catalog)
{
    struct archive_catalog old = history->catalog; /* `catalog` may borrow its bases */
    size_t size = catalog->bases_count * sizeof *catalog->bases;
    struct archive_base *bases = size > 0 ? mem_alloc(mem_system(), size) : NULL;
    (void)bytes_copy(bases, bytes_of(catalog->bases, size));
    history->catalog = *catalog;
    history->catalog.bases = bases;
    mem_free(mem_system(), old.bases, old.bases_count * sizeof *old.bases);
}

void histories_release(struct archive *archive)
{
    for (uint32_t i = 0; i < archive->histories_count; i++)
        set_catalog(&archive->histories[i], &(struct archive_catalog){0});
    mem_free(mem_system(), archive->histories,
             archive->histories_count * sizeof *archive->histories);
    archive->histories = NULL;
    archive->histories_count = 0;
}

uint32_t archive_histories_count(const struct archive *archive)
{
    return archive->histories_count;
}

struct archive_history *archive_history(struct archive *archive, uint32_t index)
{
    ensure(index < archive->histories_count);
    return &archive
                ->histories[archive->histories_count - 1 - index]; /* they are loaded backwards */
}

bool archive_covers(const struct archive_history *history, uint64_t *ret_from_ms,
                    uint64_t *ret_to_ms)
{
    *ret_from_ms =
        history->catalog.bases_count > 0 ? history->catalog.bases[0].time_ms : UINT64_MAX;
    *ret_to_ms = history->end.covered_ms;
    return *ret_from_ms <= *ret_to_ms;
}

/* --- Reading ---------------------------------------------------------------------------------- */

static bool read_chunk(struct archive *archive, const struct archive_history *history,
                       uint64_t number, struct stored_chunk *ret_stored,
                       uint8_t ret_hash[ARCHIVE_HASH_SIZE], struct text *error)
{
    struct object_name name = object_name(CHUNK_NAME, history->number, number);
    *ret_stored = (struct stored_chunk){0};
    if (!object_read(archive, name.text, history->id, &archive->content, error))
        return false;
    arena_reset(&archive->arena);
    struct codec c = {.in = reader_of(buffer_bytes(&archive->content)), .arena = &archive->arena};
    code_chunk(&c, ret_stored);
    archive_hash(buffer_bytes(&archive->content), ret_hash);
    return (reader_done(&c.in) && ret_stored->chunk.number == number) ||
           object_damaged(archive, name.text, "is malformed", error);
}

bool archive_read_chunk(struct archive *archive, struct archive_reader *reader,
                        struct archive_chunk *ret_chunk, struct text *error)
{
    struct stored_chunk stored;
    uint8_t hash[ARCHIVE_HASH_SIZE];
    if (!read_chunk(archive, reader->history, reader->next, &stored, hash, error))
        return false;
    if (reader->next_slot != 0 && (stored.chunk.first_slot != reader->next_slot ||
                                   memcmp(stored.previous, reader->hash, sizeof hash) != 0))
        return object_damaged(archive,
                              object_name(CHUNK_NAME, reader->history->number, reader->next).text,
                              "does not continue the one before it", error);
    memcpy(reader->hash, hash, sizeof hash);
    reader->next_slot = stored.chunk.end.next_slot;
    reader->next++;
    *ret_chunk = stored.chunk;
    return true;
}

bool archive_read_piece(struct archive *archive, const struct archive_history *history,
                        const struct archive_base *base, uint64_t index, struct bytes *ret_piece,
                        struct text *error)
{
    struct object_name name =
        object_name(PIECE_NAME, history->number, base->chunk, base->id, index);
    if (!object_read(archive, name.text, history->id, &archive->piece, error))
        return false;
    *ret_piece = buffer_bytes(&archive->piece);
    return ret_piece->size ==
               min_u64(base->size - index * ARCHIVE_PIECE_SIZE, ARCHIVE_PIECE_SIZE) ||
           object_damaged(archive, name.text, "has the wrong size", error);
}

struct newest {
    const char *folder;
    uint64_t number;
};

static bool note_newest(void *owner, const char *name)
{
    struct newest *newest = owner;
    newest->number = max_u64(newest->number, object_number(name, newest->folder));
    return true;
}

bool history_find_newest(struct archive *archive, const struct archive_history *history,
                         uint64_t *ret_number, struct text *error)
{
    struct object_name folder = object_name(CHUNK_FOLDER, history->number);
    struct object_name after = object_name(CHUNK_NAME, history->number, history->chunks);
    struct newest newest = {folder.text, history->chunks};
    bool listed =
        bucket_list(archive->bucket, folder.text, after.text, note_newest, &newest, error);
    *ret_number = newest.number;
    return listed || bucket_failed(archive);
}

/* Takes the state of a later chunk. */
static bool advance(struct archive *archive, struct archive_history *history, uint64_t number,
                    struct text *error)
{
    struct stored_chunk stored;
    struct archive_history next = *history;
    uint8_t hash[ARCHIVE_HASH_SIZE];
    next.chunks = number;
    if (!read_chunk(archive, history, next.chunks, &stored, next.hash, error))
        return false;
    next.end = stored.chunk.end;
    next.catalog_chunk = stored.catalog_chunk;
    if (next.catalog_chunk != history->catalog_chunk) {
        if (next.catalog_chunk != next.chunks &&
            !read_chunk(archive, history, next.catalog_chunk, &stored, hash, error))
            return false;
        set_catalog(&next, &stored.catalog);
    }
    *history = next;
    return true;
}

/* `least` is the number of chunks that it had when the next history began. */
static bool load_history(struct archive *archive, struct archive_history *history, uint64_t least,
                         struct text *error)
{
    struct object_name name = object_name(HISTORY_NAME, history->number);
    if (!object_read(archive, name.text, NULL, &archive->content, error))
        return false;
    struct codec c = {.in = reader_of(buffer_bytes(&archive->content))};
    code_history(&c, history);
    history->created_ms = history->end.written_ms;
    history->catalog.first_chunk = 1;
    uint64_t newest;
    if (!reader_done(&c.in))
        return object_damaged(archive, name.text, "is malformed", error);
    if (!history_find_newest(archive, history, &newest, error))
        return false;
    newest = max_u64(newest, least);
    if (newest == 0 || advance(archive, history, newest, error))
        return true;
    /* Damage at the end leaves the earlier times restorable. */
    for (uint64_t back = 1; back < min_u64(newest, FALLBACK_MAX) && !archive->may_retry; back++) {
        char why[sizeof history->damage];
        struct text also = text_of(why, sizeof why);
        if (advance(archive, history, newest - back, &also))
            break;
    }
    return false;
}

bool archive_load(struct archive *archive, struct text *error)
{
    struct newest newest = {HISTORY_FOLDER, 0};
    uint64_t first = 1;
    uint64_t least = 0;
    histories_release(archive);
    if (!bucket_list(archive->bucket, HISTORY_FOLDER, NULL, note_newest, &newest, error))
        return bucket_failed(archive);
    for (uint64_t number = newest.number;
         number >= first && archive->histories_count < ARCHIVE_HISTORIES_MAX; number--) {
        size_t size = archive->histories_count * sizeof *archive->histories;
        archive->histories =
            mem_resize(mem_system(), archive->histories, size, size + sizeof *archive->histories);
        struct archive_history *history = &archive->histories[archive->histories_count++];
        char why[sizeof history->damage];
        struct text damage = text_of(why, sizeof why);
        *history = (struct archive_history){.number = number};
        if (!load_history(archive, history, least, &damage)) {
            if (archive->may_retry) {
                histories_release(archive);
                return text_fail(error, "%s", why);
            }
            memcpy(history->damage, why, sizeof why);
        }
        first = max_u64(first, history->catalog.first_history);
        least = history->previous_chunks;
    }
    return true;
}

/* --- Writing ---------------------------------------------------------------------------------- */

enum archive_result archive_begin(struct archive *archive, uint64_t cluster, uint64_t generation,
                                  const struct archive_position *start, struct text *error)
{
    struct archive_history history = {.number = 1,
                                      .cluster = cluster,
                                      .generation = generation,
                                      .end = *start,
                                      .catalog.first_history = 1};
    if (archive->histories_count > 0) {
        history.number = archive->histories[0].number + 1;
        history.previous_chunks = archive->histories[0].chunks;
        history.catalog.first_history = archive_history(archive, 0)->number;
    }
    bool random = RAND_bytes(history.id, sizeof history.id) == 1;
    ensure(random && start->next_slot > 0);
    buffer_clear(&archive->content);
    code_history(&(struct codec){.out = &archive->content}, &history);
    enum archive_result result =
        object_write(archive, object_name(HISTORY_NAME, history.number).text, NULL,
                     buffer_bytes(&archive->content), error);
    if (result == ARCHIVE_FAILED || !archive_load(archive, error))
        return ARCHIVE_FAILED;
    return archive->histories_count > 0 && archive->histories[0].number == history.number
               ? result
               : ARCHIVE_LOST;
}

static struct archive_position position_after(struct archive_position at,
                                              const struct archive_entry *entries, uint32_t count,
                                              const struct archive_position *end)
{
    uint32_t anchor = count;
    while (anchor > 0 && entries[anchor - 1].entry.size == 0)
        anchor--;
    if (anchor > 0) {
        at.anchor_slot = at.next_slot + anchor - 1;
        archive_hash(entries[anchor - 1].entry, at.anchor);
    }
    if (count > 0) {
        at.history_digest = entries[count - 1].history_digest;
        at.state_digest = entries[count - 1].state_digest;
    }
    at.next_slot += count;
    at.written_ms = max_u64(at.written_ms, end->written_ms);
    at.covered_ms = max_u64(at.covered_ms, end->covered_ms);
    at.covered_slot = max_u64(at.covered_slot, end->covered_slot);
    at.revision = at.revision > end->revision ? at.revision : end->revision;
    at.verified_ms = max_u64(at.verified_ms, end->verified_ms);
    return at;
}

static enum archive_result write_chunk(struct archive *archive,
                                       const struct archive_history *history,
                                       struct stored_chunk *stored, struct text *error)
{
    uint64_t newest = history->chunks;
    if (stored->chunk.end.written_ms > history->end.written_ms + PAUSE_MS &&
        !history_find_newest(archive, history, &newest, error))
        return ARCHIVE_FAILED;
    if (newest != history->chunks)
        return ARCHIVE_LOST;
    buffer_clear(&archive->content);
    code_chunk(&(struct codec){.out = &archive->content}, stored);
    ensure(!archive->content.failed);
    return object_write(archive,
                        object_name(CHUNK_NAME, history->number, stored->chunk.number).text,
                        history->id, buffer_bytes(&archive->content), error);
}

enum archive_result archive_append(struct archive *archive, struct archive_history *history,
                                   const struct archive_entry *entries, uint32_t entries_count,
                                   const struct archive_position *end,
                                   const struct archive_catalog *catalog, struct text *error)
{
    uint64_t number = history->chunks + 1;
    struct stored_chunk stored = {
        .chunk = {.number = number,
                  .entries = (struct archive_entry *)(uintptr_t)entries,
                  .entries_count = entries_count,
                  .end = position_after(history->end, entries, entries_count, end)},
        .catalog_chunk = catalog != NULL ? number : history->catalog_chunk,
        .catalog = catalog != NULL ? *catalog : history->catalog};
    memcpy(stored.previous, history->hash, sizeof stored.previous);
    ensure(history->damage[0] == '\0' &&
           stored.chunk.end.covered_slot < stored.chunk.end.next_slot);
    ensure(catalog == NULL || catalog_is_valid(catalog, number, &stored.chunk.end));
    enum archive_result result = write_chunk(archive, history, &stored, error);
    uint64_t newest;
    if (result == ARCHIVE_LOST && !(history_find_newest(archive, history, &newest, error) &&
                                    advance(archive, history, max_u64(newest, number), error)))
        return ARCHIVE_FAILED;
    if (result != ARCHIVE_OK)
        return result;
    archive_hash(buffer_bytes(&archive->content), history->hash);
    history->chunks = number;
    history->end = stored.chunk.end;
    history->catalog_chunk = stored.catalog_chunk;
    if (catalog != NULL)
        set_catalog(history, &stored.catalog);
    return ARCHIVE_OK;
}

bool archive_write_piece(struct archive *archive, const struct archive_history *history,
                         const struct archive_base *base, uint64_t index, struct bytes piece,
                         struct text *error)
{
    ensure(base->chunk > 0 && piece.size <= ARCHIVE_PIECE_SIZE);
    struct object_name name =
        object_name(PIECE_NAME, history->number, base->chunk, base->id, index);
    return object_write(archive, name.text, history->id, piece, error) != ARCHIVE_FAILED;
}
