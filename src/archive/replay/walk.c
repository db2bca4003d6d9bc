#include "archive/replay/walk.h"

#define PROGRESS_SLOTS 256U

void replay_warn(const struct replay_observer *observer, const char *format, ...)
{
    char line[2 * ARCHIVE_ERROR_SIZE];
    struct text text = text_of(line, sizeof line);
    va_list values;
    va_start(values, format);
    text_vprint(&text, format, values);
    va_end(values);
    observer->warn(line);
}

/* --- Histories -------------------------------------------------------------------------------- */

static uint64_t oldest_base_id(const struct archive_history *history)
{
    return history->catalog.bases_count > 0 ? history->catalog.bases[0].id : 0;
}

bool history_expired(struct replay_source source, const struct archive_history *history)
{
    char ignored[ARCHIVE_ERROR_SIZE];
    struct text error = text_of(ignored, sizeof ignored);
    uint64_t number = history->number;
    uint64_t first_chunk = history->catalog.first_chunk;
    uint64_t base = oldest_base_id(history);
    bool damaged = history->damage[0] != '\0';
    if (!archive_load(source.archive, &error))
        return false;
    history = archive_history_numbered(source.archive, number);
    if (history != NULL && history->catalog.first_chunk == first_chunk &&
        oldest_base_id(history) == base && (history->damage[0] != '\0') == damaged)
        return false;
    replay_warn(source.observer, "retention has removed objects of history %" PRIu64 " meanwhile",
                number);
    return true;
}

/* --- The walk --------------------------------------------------------------------------------- */

struct walk walk_of(struct replay_source source, const struct archive_history *history)
{
    return (struct walk){source.archive, source.observer, history, .error = source.error};
}

/* Says where the error has occurred. */
static bool fail_in_base(struct walk *walk)
{
    walk->failed = true;
    walk->blames_base |= machine_slot(walk->replay.machine) <= walk->base->slot;
    return text_fail(walk->error,
                     " (history %" PRIu64 ", base at slot %" PRIu64 ", written by release %s)",
                     walk->history->number, walk->base->slot, walk->base->release);
}

void walk_from(struct walk *walk, uint64_t chunk)
{
    walk->reader = (struct archive_reader){.history = walk->history, .next = max_u64(chunk, 1)};
    walk->chunk = (struct archive_chunk){0};
    walk->index = 0;
    walk->failed = false;
}

bool walk_load(struct walk *walk, const struct archive_base *base)
{
    if (walk->reader.history == NULL)
        walk_from(walk, base->chunk);
    walk->base = base;
    replay_end(&walk->replay);
    walk->blames_base = true;
    replay_begin(&walk->replay, walk->checks_values, walk->observer->on_damage);
    for (uint64_t i = 0; i * ARCHIVE_PIECE_SIZE < base->size; i++) {
        struct bytes piece;
        walk->observer->progress("Loading a base", i * ARCHIVE_PIECE_SIZE, base->size);
        walk->failed =
            !archive_read_piece(walk->archive, walk->history, base, i, &piece, walk->error);
        if (walk->failed) {
            walk->blames_base = !archive_is_down(walk->archive);
            return false;
        }
        if (!replay_load(&walk->replay, piece, walk->error))
            return fail_in_base(walk);
    }
    if (!replay_load_end(&walk->replay, walk->history->cluster, base->slot, walk->error))
        return fail_in_base(walk);
    walk->blames_base = false;
    return true;
}

bool walk_compare(struct walk *walk, struct slot_digests digests)
{
    struct slot_digests own = replay_digests(walk->replay.machine);
    if ((digests.history == 0 || digests.history == own.history) &&
        (digests.state == 0 || digests.state == own.state))
        return true;
    text_print(walk->error,
               "the state at slot %" PRIu64 " has a different digest than in the cluster; use the "
               "release that the cluster ran, or export an earlier slot",
               machine_slot(walk->replay.machine));
    return fail_in_base(walk);
}

/* Compares only if the state is that of this slot. */
static bool compare_at(struct walk *walk, uint64_t slot, uint32_t history, uint32_t state)
{
    return walk->replay.machine == NULL || machine_slot(walk->replay.machine) != slot ||
           walk_compare(walk, (struct slot_digests){history, state});
}

static bool read_chunk(struct walk *walk)
{
    const struct archive_position *end = &walk->chunk.end;
    if (walk->reader.next > walk->history->chunks)
        return false;
    walk->covered_ms = end->covered_ms;
    walk->index = 0;
    walk->failed = !archive_read_chunk(walk->archive, &walk->reader, &walk->chunk, walk->error);
    if (walk->failed && walk->covered_ms != 0 && !archive_may_retry(walk->archive))
        text_print(walk->error, ", or use a time up to %s or after the next base",
                   format_utc(walk->covered_ms).text);
    return !walk->failed &&
           compare_at(walk, end->next_slot - 1, end->history_digest, end->state_digest);
}

const struct archive_entry *walk_next(struct walk *walk, uint64_t slot)
{
    while (!walk->failed) {
        if (walk->index == walk->chunk.entries_count) {
            if (!read_chunk(walk))
                break;
            continue;
        }
        uint64_t at = walk->chunk.first_slot + walk->index;
        const struct archive_entry *entry = &walk->chunk.entries[walk->index++];
        if (at <= slot) {
            (void)compare_at(walk, at, entry->history_digest, entry->state_digest);
        } else if (at == slot + 1) {
            return entry;
        } else {
            walk->failed = true;
            text_print(walk->error, "history %" PRIu64 " lacks slot %" PRIu64,
                       walk->history->number, slot + 1);
        }
    }
    return NULL;
}

bool walk_apply(struct walk *walk, const struct archive_entry *entry)
{
    const struct archive_history *history = walk->history;
    const struct archive_base *next = walk->base + 1;
    uint64_t done = machine_slot(walk->replay.machine) - walk->base->slot;
    if (done % PROGRESS_SLOTS == 0) {
        bool last = next == history->catalog.bases + history->catalog.bases_count;
        walk->observer->progress("Replaying the log", done,
                                 (last ? history->end.next_slot : next->slot) - walk->base->slot);
    }
    if (!replay_apply(&walk->replay, entry->entry, walk->error))
        return fail_in_base(walk);
    return walk_compare(walk, (struct slot_digests){entry->history_digest, entry->state_digest});
}

bool walk_to(struct walk *walk, uint64_t slot)
{
    const struct archive_entry *entry;
    for (uint64_t at = machine_slot(walk->replay.machine);
         at < slot && (entry = walk_next(walk, at)) != NULL; at++)
        (void)walk_apply(walk, entry);
    return !walk->failed;
}

void walk_end(struct walk *walk)
{
    replay_end(&walk->replay);
}
