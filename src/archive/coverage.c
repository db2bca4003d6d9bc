/* Works out which times a history can restore: its chunks say what was covered, and the lists of
 * its objects show what is left of that.
 *
 * A list can omit an object that is being created, so only a read proves that one is missing. */
#include "archive/internal.h"
#include "world/real.h"

#include <string.h>

/* --- Holes ------------------------------------------------------------------------------------ */

struct oldest {
    struct object_name folder;
    uint64_t number;
};

static bool note_oldest(void *owner, const char *name)
{
    struct oldest *oldest = owner;
    oldest->number = object_number(name, oldest->folder.text);
    return oldest->number == 0;
}

static bool note_chunk(void *owner, const char *name)
{
    struct chunk_list *list = owner;
    uint64_t number = object_number(name, list->folder.text);
    if (number > list->newest + 1) {
        if (list->gaps_count < GAPS_MAX)
            list->gaps[list->gaps_count++].first = list->newest + 1;
        list->gaps[list->gaps_count - 1].last = number - 1;
    }
    list->newest = max_u64(list->newest, number);
    return true;
}

/* It begins near the oldest base, because a bucket with versioning is slow to skip expired chunks.
 */
bool coverage_list_chunks(struct archive *archive, uint64_t history, struct chunk_list *ret_list,
                          struct text *error)
{
    struct oldest base = {.folder = object_name(BASES_FOLDER, history)};
    ret_list->folder = object_name(CHUNK_FOLDER, history);
    bool good = bucket_list(archive->bucket, base.folder.text, NULL, note_oldest, &base, error);
    for (uint64_t after = base.number > 2 ? base.number - 2 : 0; good; after = 0) {
        good =
            bucket_list(archive->bucket, ret_list->folder.text,
                        object_name(CHUNK_NAME, history, after).text, note_chunk, ret_list, error);
        if (ret_list->newest > 0 || after == 0)
            break;
    }
    return good || bucket_failed(archive);
}

struct piece_list {
    const struct archive_history *history;
    uint64_t counts[ARCHIVE_BASES_MAX]; /* of each base's pieces, up to the first that is missing */
};

static struct object_name next_piece(const struct piece_list *list, uint32_t index)
{
    const struct archive_base *base = &list->history->catalog.bases[index];
    return object_name(PIECE_NAME, list->history->number, base->chunk, base->id,
                       list->counts[index]);
}

static bool note_piece(void *owner, const char *name)
{
    struct piece_list *list = owner;
    const struct archive_catalog *catalog = &list->history->catalog;
    uint64_t chunk = object_number(name, object_name(BASES_FOLDER, list->history->number).text);
    for (uint32_t i = 0; i < catalog->bases_count; i++)
        list->counts[i] +=
            catalog->bases[i].chunk == chunk && strcmp(name, next_piece(list, i).text) == 0;
    return true;
}

static bool note_if_missing(struct archive *archive, struct archive_history *history,
                            struct object_name name)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    bool missing =
        bucket_peek(archive->bucket, name.text, &archive->stored, &ignored) == BUCKET_MISSING;
    if (missing)
        (void)bytes_to_string(bytes_text(name.text), history->hole, sizeof history->hole);
    return missing;
}

/* The first missing chunk that a replay of the base needs; 0: none. */
static uint64_t first_missing(struct archive *archive, struct archive_history *history,
                              const struct chunk_list *list, const struct archive_base *base)
{
    for (uint32_t i = 0; i < list->gaps_count; i++) {
        uint64_t number = max_u64(list->gaps[i].first, base->chunk);
        if (number <= min_u64(list->gaps[i].last, history->chunks) &&
            note_if_missing(archive, history, object_name(CHUNK_NAME, history->number, number)))
            return number;
    }
    return 0;
}

/* A chunk that cannot be read gives zeros. It fails only if the bucket is down. */
static bool position_at(struct archive *archive, const struct archive_history *history,
                        uint64_t number, struct archive_position *ret_position, struct text *error)
{
    struct archive_reader reader = {.history = history, .next = number};
    struct archive_chunk chunk = {0};
    size_t said = error->size;
    if (!archive_read_chunk(archive, &reader, &chunk, error) && archive_is_down(archive))
        return false;
    text_cut(error, said);
    *ret_position = chunk.end;
    return true;
}

/* Of two breaks of one base, the earlier counts. */
static void add_break(struct archive_history *history, const struct archive_base *base,
                      uint64_t covered_ms)
{
    for (uint32_t i = 0; i < history->breaks_count; i++) {
        struct archive_break *known = &history->breaks[i];
        if (known->base_id == base->id) {
            known->covered_ms = min_u64(known->covered_ms, covered_ms);
            return;
        }
    }
    size_t size = history->breaks_count * sizeof *history->breaks;
    history->breaks =
        mem_resize(mem_system(), history->breaks, size, size + sizeof *history->breaks);
    history->breaks[history->breaks_count++] = (struct archive_break){base->id, covered_ms};
}

bool coverage_find_holes(struct archive *archive, struct archive_history *history,
                         const struct chunk_list *list, struct text *error)
{
    struct piece_list pieces = {.history = history};
    if (history->catalog.bases_count > 0 &&
        !bucket_list(archive->bucket, object_name(BASES_FOLDER, history->number).text, NULL,
                     note_piece, &pieces, error))
        return bucket_failed(archive);
    for (uint32_t i = 0; i < list->gaps_count; i++) {
        uint64_t first = max_u64(list->gaps[i].first, history->catalog.first_chunk);
        history->missing += max_u64(list->gaps[i].last + 1, first) - first;
    }
    for (uint32_t i = 0; i < history->catalog.bases_count; i++) {
        const struct archive_base *base = &history->catalog.bases[i];
        struct archive_position reached = {0};
        if (pieces.counts[i] * ARCHIVE_PIECE_SIZE < base->size &&
            note_if_missing(archive, history, next_piece(&pieces, i))) {
            history->missing++;
        } else {
            uint64_t missing = first_missing(archive, history, list, base);
            if (missing == 0)
                continue;
            if (missing > base->chunk &&
                !position_at(archive, history, missing - 1, &reached, error))
                return false;
        }
        add_break(history, base, reached.covered_ms);
    }
    return true;
}

/* A chunk is needed by the earlier bases too. A later base was stored after the damage. */
void archive_note_damage(struct archive *archive, struct archive_history *history,
                         const struct archive_pass *failed)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    const struct archive_base *bases = history->catalog.bases;
    uint32_t index = 0;
    while (index < history->catalog.bases_count && bases[index].id != failed->base.id)
        index++;
    if (failed->stage == PASS_DONE || index == history->catalog.bases_count)
        return;
    if (failed->stage == PASS_PIECES) {
        add_break(history, &bases[index], 0);
        return;
    }
    uint64_t chunk = failed->reader.next;
    struct archive_position reached = {0};
    if (chunk > bases[0].chunk)
        (void)position_at(archive, history, chunk - 1, &reached, &ignored);
    for (uint32_t i = 0; i <= index; i++)
        add_break(history, &bases[i], chunk > bases[i].chunk ? reached.covered_ms : 0);
}

const struct archive_break *coverage_break(const struct archive_history *history,
                                           const struct archive_base *base)
{
    for (uint32_t i = 0; i < history->breaks_count; i++) {
        if (history->breaks[i].base_id == base->id)
            return &history->breaks[i];
    }
    return NULL;
}

bool archive_base_is_whole(const struct archive_history *history, const struct archive_base *base)
{
    return coverage_break(history, base) == NULL;
}

/* --- Times ------------------------------------------------------------------------------------ */

bool archive_find_coverage(struct archive *archive, const struct archive_history *history,
                           uint64_t first, uint64_t time_ms, struct archive_position *ret_before,
                           struct archive_position *ret_found, struct text *error)
{
    *ret_before = (struct archive_position){0};
    *ret_found = history->end;
    for (uint64_t last = history->chunks; first < last;) {
        uint64_t middle = first + (last - first) / 2;
        struct archive_position at;
        if (!position_at(archive, history, middle, &at, error))
            return false;
        if (at.next_slot != 0 && at.covered_ms < time_ms) {
            first = middle + 1;
            *ret_before = at;
            continue;
        }
        last = middle; /* if it is damaged, the time may precede that */
        if (at.next_slot != 0)
            *ret_found = at;
    }
    return true;
}

/* Coverage that jumps past the beginning of the next history came from a clock that was ahead. If
 * it passes that time steadily, the next history's clock may be the wrong one. */
bool coverage_drop_future(struct archive *archive, struct archive_history *history,
                          uint64_t next_ms, struct text *error)
{
    struct archive_position before;
    struct archive_position after;
    if (history->end.covered_ms <= next_ms + ARCHIVE_SKEW_MS)
        return true;
    if (!archive_find_coverage(archive, history, history->catalog.first_chunk,
                               next_ms + ARCHIVE_SKEW_MS, &before, &after, error))
        return false;
    if (after.covered_ms > before.covered_ms + 2 * ARCHIVE_SKEW_MS)
        history->true_until_ms = before.covered_ms;
    return true;
}

bool archive_next_span(const struct archive_history *history, struct archive_span *span)
{
    bool found = false;
    for (; span->next_base < history->catalog.bases_count; span->next_base++) {
        const struct archive_base *base = &history->catalog.bases[span->next_base];
        const struct archive_break *broken = coverage_break(history, base);
        uint64_t to_ms = broken != NULL ? broken->covered_ms : history->end.covered_ms;
        if (history->true_until_ms != 0)
            to_ms = min_u64(to_ms, history->true_until_ms);
        if (base->time_ms > to_ms)
            continue;
        if (found && base->time_ms > span->to_ms)
            break;
        span->from_ms = found ? span->from_ms : base->time_ms;
        span->to_ms = found ? max_u64(span->to_ms, to_ms) : to_ms;
        found = true;
    }
    return found;
}

bool archive_covers(const struct archive_history *history, uint64_t *ret_from_ms,
                    uint64_t *ret_to_ms)
{
    struct archive_span span = {0};
    bool any = false;
    while (archive_next_span(history, &span))
        any = true;
    *ret_from_ms = span.from_ms;
    *ret_to_ms = span.to_ms;
    return any;
}
