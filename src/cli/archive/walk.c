#include "cli/archive/walk.h"

#include <stdlib.h>
#include <unistd.h>
#include <uv.h>

#define PROGRESS_NS (100 * MILLISECOND)
#define PROGRESS_SLOTS 256U

/* --- Progress --------------------------------------------------------------------------------- */

static uint64_t shown_ns; /* 0: no line is visible */

void progress_show(const char *what, uint64_t done, uint64_t total)
{
    static int terminal = -1;
    if (terminal < 0)
        terminal = isatty(STDERR_FILENO);
    if (!terminal || uv_hrtime() < shown_ns + PROGRESS_NS)
        return;
    shown_ns = uv_hrtime();
    fprintf(stderr, "\r%s: %" PRIu64 "%%\033[K", what, 100 * done / max_u64(total, 1));
}

void progress_clear(void)
{
    if (shown_ns != 0)
        fputs("\r\033[K", stderr);
    shown_ns = 0;
}

/* --- Histories -------------------------------------------------------------------------------- */

const struct archive_history *history_numbered(struct archive *archive, uint64_t number)
{
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        if (archive_history(archive, i)->number == number)
            return archive_history(archive, i);
    }
    return NULL;
}

static uint64_t oldest_base_id(const struct archive_history *history)
{
    return history->catalog.bases_count > 0 ? history->catalog.bases[0].id : 0;
}

bool history_expired(struct opened_archive *opened, const struct archive_history *history)
{
    char ignored[WALK_ERROR_SIZE];
    struct text error = text_of(ignored, sizeof ignored);
    uint64_t number = history->number;
    uint64_t first_chunk = history->catalog.first_chunk;
    uint64_t base = oldest_base_id(history);
    bool damaged = history->damage[0] != '\0';
    if (!archive_load(opened->archive, &error))
        return false;
    history = history_numbered(opened->archive, number);
    if (history != NULL && history->catalog.first_chunk == first_chunk &&
        oldest_base_id(history) == base && (history->damage[0] != '\0') == damaged)
        return false;
    progress_clear();
    fprintf(stderr, "synod %s: retention has removed objects of history %" PRIu64 " meanwhile\n",
            opened->command, number);
    return true;
}

/* --- The walk --------------------------------------------------------------------------------- */

/* Going on would give zeros in place of the value. */
static void on_damage(void *owner, int64_t revision)
{
    (void)owner;
    progress_clear();
    fputs("synod: a value", stderr);
    if (revision != 0)
        fprintf(stderr, " of revision %" PRId64, revision);
    fputs(" does not match its checksum; `synod archive verify` shows whether a base is damaged, "
          "and otherwise this machine's memory is faulty\n",
          stderr);
    exit(EXIT_CODE_FAILED);
}

/* Says where the error has occurred. */
static bool fail_in_base(struct walk *walk)
{
    walk->failed = true;
    return text_fail(walk->error,
                     " (history %" PRIu64 ", base at slot %" PRIu64 ", written by release %s)",
                     walk->history->number, walk->base->slot, walk->base->release);
}

void walk_from(struct walk *walk, uint64_t chunk)
{
    walk->reader = (struct archive_reader){.history = walk->history, .next = max_u64(chunk, 1)};
}

bool walk_load(struct walk *walk, const struct archive_base *base)
{
    if (walk->reader.history == NULL)
        walk_from(walk, base->chunk);
    walk->base = base;
    replay_end(&walk->replay);
    replay_begin(&walk->replay, walk->checks_values, on_damage);
    for (uint64_t i = 0; i * ARCHIVE_PIECE_SIZE < base->size; i++) {
        struct bytes piece;
        progress_show("Loading a base", i * ARCHIVE_PIECE_SIZE, base->size);
        walk->failed =
            !archive_read_piece(walk->archive, walk->history, base, i, &piece, walk->error);
        if (walk->failed)
            return false;
        if (!replay_load(&walk->replay, piece, walk->error))
            return fail_in_base(walk);
    }
    return replay_load_end(&walk->replay, walk->history->cluster, base->slot, walk->error) ||
           fail_in_base(walk);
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
        progress_show("Replaying the log", done,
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
    progress_clear();
}
