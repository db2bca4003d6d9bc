/* Finds a prefix that the cluster gave to another shard after an exported state.
 *
 * A cluster keeps the record of a move forever. So each history needs only the beginning of its
 * newest base, which has those records, and a search for COMMIT in the entries after it. */
#include "cli/archive/walk.h"
#include "service/shard/command.h"
#include "world/real.h"

struct search {
    struct archive *archive;
    const struct archive_history *history;
    struct text *error;
    const struct machine *exported;
    struct arena arena;
    bool found;
};

/* Fails unless the exported state has given up the prefix too. */
static bool check_move(struct search *search, struct bytes prefix)
{
    struct shard known;
    if (shard_move_covering(search->exported, prefix, &known) && known.phase != SHARD_FROZEN)
        return true;
    search->found = true;
    return text_fail(
        search->error,
        "the prefix \"%.*s\" was moved to another shard later, so a cluster restored "
        "from this backup would be its second owner; add --force, and run `synod shard "
        "repair` before clients return",
        (int)prefix.size, (const char *)prefix.data);
}

/* The rows of all keyspaces are interleaved, and precede the store. */
static bool check_base(struct search *search, const struct archive_base *base)
{
    struct replay replay;
    struct bytes piece;
    struct shard move;
    replay_begin(&replay, true, NULL);
    machine_load_only(replay.loader, KEYSPACE_SHARD);
    bool good = true;
    for (uint64_t i = 0; good && machine_load_needs_rows(replay.loader); i++) {
        progress_show("Looking for later shard moves", i * ARCHIVE_PIECE_SIZE, base->size);
        good =
            (i * ARCHIVE_PIECE_SIZE < base->size ||
             text_fail(search->error, "the newest base is truncated")) &&
            archive_read_piece(search->archive, search->history, base, i, &piece, search->error) &&
            replay_load(&replay, piece, search->error);
    }
    for (uint32_t i = 0; good && shard_move_at(replay.machine, i, &move); i++)
        good = move.phase == SHARD_FROZEN || check_move(search, move.prefix);
    replay_end(&replay);
    return good;
}

/* A COMMIT that came too late and was refused counts too. */
static bool check_entry(struct search *search, struct bytes entry)
{
    struct batch_header batch;
    bool good = true;
    if (batch_header_load(entry, &batch) != STATUS_OK)
        return true;
    struct reader r = reader_of(bytes_from(entry, BATCH_HEADER_SIZE));
    for (uint32_t i = 0; i < batch.count && good; i++) {
        struct command command;
        if (command_decode(read_bytes(&r, read_u32(&r)), &search->arena, &command) == STATUS_OK &&
            command.kind == COMMAND_SHARD_COMMIT)
            good = check_move(search, SHARD_COMMAND(&command)->shard.prefix);
        arena_reset(&search->arena);
    }
    return good;
}

/* Searches what follows `slot`. */
static bool check_history(struct search *search, uint64_t slot)
{
    const struct archive_history *history = search->history;
    const struct archive_catalog *catalog = &history->catalog;
    uint64_t first = catalog->first_chunk;
    if (history->damage[0] != '\0')
        return text_fail(search->error, "%s", history->damage);
    if (catalog->bases_count > 0) {
        const struct archive_base *base = &catalog->bases[catalog->bases_count - 1];
        if (base->slot > slot && !check_base(search, base))
            return false;
        slot = max_u64(slot, base->slot);
        first = base->chunk;
    }
    struct archive_reader reader = {.history = history, .next = first};
    while (slot + 1 < history->end.next_slot && reader.next <= history->chunks) {
        struct archive_chunk chunk;
        progress_show("Looking for later shard moves", reader.next - first,
                      history->chunks - first);
        if (!archive_read_chunk(search->archive, &reader, &chunk, search->error))
            return false;
        for (uint32_t i = 0; i < chunk.entries_count; i++) {
            if (chunk.first_slot + i > slot && !check_entry(search, chunk.entries[i].entry))
                return false;
        }
    }
    return true;
}

bool no_later_move(struct archive *archive, uint64_t number, const struct machine *exported,
                   struct text *error)
{
    struct search search = {.archive = archive, .error = error, .exported = exported};
    bool good = true;
    arena_init(&search.arena, mem_system());
    for (uint32_t i = 0; i < archive_histories_count(archive) && good; i++) {
        const struct archive_history *history = archive_history(archive, i);
        search.history = history;
        if (history->number >= number)
            good = check_history(&search, history->number == number ? machine_slot(exported) : 0);
    }
    if (!good && !search.found)
        text_add(error, "; the requested state is intact, but later shard moves cannot be ruled "
                        "out: add --force to export it anyway");
    arena_release(&search.arena);
    progress_clear();
    return good;
}
