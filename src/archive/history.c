/* Reads and extends the chains of an archive's histories.
 *
 * Invariant: a history's state in memory is that of one chunk in the bucket. It changes only when
 * the next chunk was created, or a later one was read. */
#include "archive/format.h"
#include "archive/internal.h"
#include "world/real.h"

#include <openssl/rand.h>
#include <string.h>

#define FALLBACK_MAX 64U
#define LOAD_ATTEMPTS 3U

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

static void free_histories(struct archive_history *histories, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        struct archive_history *history = &histories[i];
        set_catalog(history, &(struct archive_catalog){0});
        mem_free(mem_system(), history->breaks, history->breaks_count * sizeof *history->breaks);
    }
    mem_free(mem_system(), histories, count * sizeof *histories);
}

void histories_release(struct archive *archive)
{
    free_histories(archive->histories, archive->histories_count);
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

const struct archive_history *archive_history_numbered(struct archive *archive, uint64_t number)
{
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        if (archive_history(archive, i)->number == number)
            return archive_history(archive, i);
    }
    return NULL;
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
    uint64_t last = min_u64(reader->history->chunks, reader->next + BUCKET_AHEAD_MAX - 1);
    bool reads_ahead = reader->next_slot != 0 && !reader->paced;
    for (uint64_t ahead = reader->next; reads_ahead && ahead <= last; ahead++)
        bucket_expect(archive->bucket,
                      object_name(CHUNK_NAME, reader->history->number, ahead).text);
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

/* Takes the state of a later chunk. A failure sets `*ret_failed` to the chunk that it cannot read.
 */
static bool advance(struct archive *archive, struct archive_history *history, uint64_t number,
                    uint64_t *ret_failed, struct text *error)
{
    struct stored_chunk stored;
    struct archive_history next = *history;
    uint8_t hash[ARCHIVE_HASH_SIZE];
    *ret_failed = next.chunks = number;
    if (!read_chunk(archive, history, next.chunks, &stored, next.hash, error))
        return false;
    object_salt(archive, next.salt);
    next.end = stored.chunk.end;
    *ret_failed = next.catalog_chunk = stored.catalog_chunk;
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
static bool load_end(struct archive *archive, struct archive_history *history, uint64_t least,
                     struct chunk_list *ret_list, struct text *error)
{
    struct object_name name = object_name(HISTORY_NAME, history->number);
    if (!object_read(archive, name.text, NULL, &archive->content, error))
        return false;
    struct codec c = {.in = reader_of(buffer_bytes(&archive->content))};
    code_history(&c, history);
    object_salt(archive, history->salt);
    history->created_ms = history->end.written_ms;
    history->catalog.first_chunk = 1;
    if (!reader_done(&c.in))
        return object_damaged(archive, name.text, "is malformed", error);
    if (!coverage_list_chunks(archive, history->number, ret_list, error))
        return false;
    uint64_t failed = max_u64(ret_list->newest, least);
    if (failed == 0 || advance(archive, history, failed, &failed, error))
        return true;
    /* Damage at the end, or in the catalog, leaves the earlier times restorable. */
    for (unsigned i = 0; i < FALLBACK_MAX && failed > 1 && !archive->may_retry; i++) {
        char why[ARCHIVE_ERROR_SIZE];
        struct text also = text_of(why, sizeof why);
        if (advance(archive, history, min_u64(failed - 1, max_u64(ret_list->newest, 1)), &failed,
                    &also))
            break;
    }
    return false;
}

/* Fails only if the bucket does. `next` is the history after it, or NULL. */
static bool load_history(struct archive *archive, struct archive_history *history,
                         const struct archive_history *next, struct text *error)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text damage = text_of(why, sizeof why);
    struct chunk_list list = {0};
    if (!load_end(archive, history, next != NULL ? next->previous_chunks : 0, &list, &damage)) {
        if (archive->may_retry)
            return text_fail(error, "%s", why);
        (void)bytes_to_string(bytes_text(why), history->damage, sizeof history->damage);
    }
    return coverage_find_holes(archive, history, &list, error) &&
           (next == NULL || coverage_drop_future(archive, history, next->created_ms, error));
}

static bool load_histories(struct archive *archive, struct text *error)
{
    struct newest newest = {HISTORY_FOLDER, 0};
    uint64_t first = 1;
    histories_release(archive);
    if (!bucket_list(archive->bucket, HISTORY_FOLDER, NULL, note_newest, &newest, error))
        return bucket_failed(archive);
    for (uint64_t number = newest.number;
         number >= first && archive->histories_count < ARCHIVE_HISTORIES_MAX; number--) {
        size_t size = archive->histories_count * sizeof *archive->histories;
        archive->histories =
            mem_resize(mem_system(), archive->histories, size, size + sizeof *archive->histories);
        struct archive_history *history = &archive->histories[archive->histories_count++];
        *history = (struct archive_history){.number = number};
        if (!load_history(archive, history, size > 0 ? history - 1 : NULL, error))
            return false;
        first = max_u64(first, history->catalog.first_history);
    }
    return archive_is_present(archive, error);
}

/* What looks missing may have been dropped by a catalog that was written meanwhile. */
static bool retention_may_explain(struct archive *archive)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    struct stored_chunk stored;
    uint8_t hash[ARCHIVE_HASH_SIZE];
    const struct archive_history *history = archive->histories;
    uint64_t newest;
    bool whole = true;
    for (uint32_t i = 0; i < archive->histories_count; i++)
        whole &= history[i].damage[0] == '\0' && history[i].hole[0] == '\0';
    return !whole && history_find_newest(archive, history, &newest, &ignored) &&
           newest > history->chunks &&
           read_chunk(archive, history, newest, &stored, hash, &ignored) &&
           stored.catalog_chunk != history->catalog_chunk;
}

bool archive_load(struct archive *archive, struct text *error)
{
    struct archive_history *old = archive->histories;
    uint32_t old_count = archive->histories_count;
    archive->histories = NULL;
    archive->histories_count = 0;
    for (unsigned attempt = 1; load_histories(archive, error); attempt++) {
        if (attempt == LOAD_ATTEMPTS || !retention_may_explain(archive)) {
            free_histories(old, old_count);
            return true;
        }
    }
    histories_release(archive);
    archive->histories = old;
    archive->histories_count = old_count;
    return false;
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
    if (!archive_is_present(archive, error))
        return ARCHIVE_FAILED;
    bool random = RAND_bytes(history.id, sizeof history.id) == 1;
    ensure(random && start->next_slot > 0);
    buffer_clear(&archive->content);
    code_history(&(struct codec){.out = &archive->content}, &history);
    struct object_name name = object_name(HISTORY_NAME, history.number);
    uint8_t hash[ARCHIVE_HASH_SIZE];
    enum archive_result result =
        object_write(archive, name.text, NULL, buffer_bytes(&archive->content), error);
    archive_hash(buffer_bytes(&archive->stored), hash);
    if (result == ARCHIVE_OK)
        result = object_confirm(archive, name.text, hash, error);
    if (result == ARCHIVE_FAILED || !archive_load(archive, error))
        return ARCHIVE_FAILED;
    return archive->histories_count > 0 &&
                   memcmp(archive->histories[0].id, history.id, sizeof history.id) == 0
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
    if (end->covered_ms > at.covered_ms) {
        at.covered_ms = end->covered_ms;
        at.covered_slot = max_u64(at.covered_slot, end->covered_slot);
    }
    at.revision = at.revision > end->revision ? at.revision : end->revision;
    at.verified_ms = max_u64(at.verified_ms, end->verified_ms);
    return at;
}

bool history_is_in_place(struct archive *archive, const struct archive_history *history,
                         struct text *error)
{
    struct object_name newest = history->chunks > 0
                                    ? object_name(CHUNK_NAME, history->number, history->chunks)
                                    : object_name(HISTORY_NAME, history->number);
    return object_check(archive, newest.text, history->salt, error);
}

/* The first check keeps the object out of a wrong place, and the second shows that it is read back
 * from the right one. */
enum archive_result history_write_confirmed(struct archive *archive,
                                            const struct archive_history *history, const char *name,
                                            struct bytes content, struct text *error)
{
    uint8_t hash[ARCHIVE_HASH_SIZE];
    if (!history_is_in_place(archive, history, error))
        return ARCHIVE_FAILED;
    enum archive_result result = object_write(archive, name, history->id, content, error);
    if (result != ARCHIVE_OK)
        return result;
    archive_hash(buffer_bytes(&archive->stored), hash);
    return history_is_in_place(archive, history, error) ? object_confirm(archive, name, hash, error)
                                                        : ARCHIVE_FAILED;
}

/* False also if the bucket fails, which sets may_retry. */
static bool has_later_chunks(struct archive *archive, const struct archive_history *history)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    uint64_t newest;
    return history_find_newest(archive, history, &newest, &ignored) && newest > history->chunks;
}

static enum archive_result write_chunk(struct archive *archive,
                                       const struct archive_history *history,
                                       struct stored_chunk *stored, struct text *error)
{
    struct object_name name = object_name(CHUNK_NAME, history->number, stored->chunk.number);
    uint64_t newest = 0;
    /* Retention keeps the header, so that does not show whether the first number was freed. */
    if (history->chunks == 0 && !history_find_newest(archive, history, &newest, error))
        return ARCHIVE_FAILED;
    if (newest > 0)
        return ARCHIVE_LOST;
    buffer_clear(&archive->content);
    code_chunk(&(struct codec){.out = &archive->content}, stored);
    ensure(!archive->content.failed);
    size_t said = error->size;
    enum archive_result result = history_write_confirmed(archive, history, name.text,
                                                         buffer_bytes(&archive->content), error);
    if (result != ARCHIVE_FAILED || archive->may_retry || !has_later_chunks(archive, history))
        return result;
    text_cut(error, said);
    return ARCHIVE_LOST;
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
    if (result == ARCHIVE_LOST &&
        !(history_find_newest(archive, history, &newest, error) &&
          advance(archive, history, max_u64(newest, number), &newest, error)))
        return ARCHIVE_FAILED;
    if (result != ARCHIVE_OK)
        return result;
    archive_hash(buffer_bytes(&archive->content), history->hash);
    object_salt(archive, history->salt);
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
    enum archive_result result = history_write_confirmed(archive, history, name.text, piece, error);
    if (result != ARCHIVE_LOST)
        return result == ARCHIVE_OK;
    /* Only an earlier attempt can have written this name. */
    return object_read(archive, name.text, history->id, &archive->piece, error);
}
