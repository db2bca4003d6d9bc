/* Looks for shard moves after a replayed state.
 *
 * A cluster keeps the record of a move forever. So each history needs only the beginning of its
 * newest base, and a search for COMMIT or RECEIVE in the entries after it. */
#include "archive/replay/walk.h"
#include "machine/service.h"
#include "service/shard/command.h"
#include "world/real.h"

/* The rows of all keyspaces are interleaved, and precede the store. */
static bool load_rows(struct replay_source source, const struct archive_history *history,
                      const struct archive_base *base, struct replay *replay)
{
    bool good = true;
    replay_begin(replay, true, NULL);
    machine_load_only(replay->loader, KEYSPACE_SHARD);
    for (uint64_t i = 0; good && machine_load_needs_rows(replay->loader); i++) {
        struct bytes piece;
        source.observer->progress("Reading a later base", i * ARCHIVE_PIECE_SIZE, base->size);
        good = (i * ARCHIVE_PIECE_SIZE < base->size ||
                text_fail(source.error, "a later base is truncated")) &&
               archive_read_piece(source.archive, history, base, i, &piece, source.error) &&
               replay_load(replay, piece, source.error);
    }
    return good;
}

/* Loads the rows of the newest readable base after `slot`, and sets `*ret_base`. If that is not
 * after `slot`, nothing was loaded. If it is NULL, the history has no base. */
static bool load_newest_rows(struct replay_source source, const struct archive_history *history,
                             uint64_t slot, struct replay *replay,
                             const struct archive_base **ret_base)
{
    *ret_base = NULL;
    for (uint32_t i = history->catalog.bases_count; i-- > 0;) {
        text_cut(source.error, 0);
        replay_end(replay);
        *ret_base = &history->catalog.bases[i];
        if ((*ret_base)->slot <= slot || load_rows(source, history, *ret_base, replay))
            return true;
        if (archive_is_down(source.archive))
            break;
    }
    return *ret_base == NULL;
}

/* --- Shard moves ------------------------------------------------------------------------------ */

struct search {
    struct replay_source source;
    const struct archive_history *history;
    const struct machine *exported;
    bool for_arrival; /* it looks for a move to this cluster, instead of one from it */
    struct arena arena;
    bool found;
};

static bool refuse_arrival(struct search *search, const struct shard *own)
{
    search->found = true;
    text_add(search->source.error, "at that point, the archive's cluster had not yet received ");
    shard_origin(search->source.error, own);
    return false;
}

/* Fails unless the exported state has given up the prefix too. */
static bool check_move(struct search *search, struct bytes prefix)
{
    struct shard known;
    if (shard_move_covering(search->exported, prefix, &known) && known.phase != SHARD_FROZEN)
        return true;
    search->found = true;
    return text_fail(
        search->source.error,
        "the prefix \"%.*s\" was moved to another shard later, so a cluster restored "
        "from this backup would be its second owner; add --force, and run `synod shard "
        "repair` before clients return",
        (int)prefix.size, (const char *)prefix.data);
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
            command.kind == (search->for_arrival ? COMMAND_SHARD_RECEIVE : COMMAND_SHARD_COMMIT)) {
            const struct shard *shard = &SHARD_COMMAND(&command)->shard;
            good = search->for_arrival ? refuse_arrival(search, shard)
                                       : check_move(search, shard->prefix);
        }
        arena_reset(&search->arena);
    }
    return good;
}

static bool check_records(struct search *search, const struct machine *later)
{
    struct shard shard;
    bool good = true;
    if (search->for_arrival)
        return !shard_own(later, &shard) || refuse_arrival(search, &shard);
    for (uint32_t i = 0; good && shard_move_at(later, i, &shard); i++)
        good = shard.phase == SHARD_FROZEN || check_move(search, shard.prefix);
    return good;
}

/* Searches what follows `slot`. */
static bool check_history(struct search *search, uint64_t slot)
{
    const struct archive_history *history = search->history;
    if (history->damage[0] != '\0')
        return text_fail(search->source.error, "%s", history->damage);
    struct replay replay = {0};
    const struct archive_base *base;
    bool good = load_newest_rows(search->source, history, slot, &replay, &base) &&
                (replay.machine == NULL || check_records(search, replay.machine));
    replay_end(&replay);
    if (!good)
        return false;
    uint64_t first = base != NULL ? base->chunk : history->catalog.first_chunk;
    slot = max_u64(slot, base != NULL ? base->slot : 0);
    struct archive_reader reader = {.history = history, .next = first};
    while (slot + 1 < history->end.next_slot && reader.next <= history->chunks) {
        struct archive_chunk chunk;
        search->source.observer->progress("Looking for later shard moves", reader.next - first,
                                          history->chunks - first);
        if (!archive_read_chunk(search->source.archive, &reader, &chunk, search->source.error))
            return false;
        for (uint32_t i = 0; i < chunk.entries_count; i++) {
            if (chunk.first_slot + i > slot && !check_entry(search, chunk.entries[i].entry))
                return false;
        }
    }
    return true;
}

static bool check_histories(struct search *search, const struct replayed *replayed)
{
    bool good = true;
    arena_init(&search->arena, mem_system());
    for (uint32_t i = 0; i < archive_histories_count(search->source.archive) && good; i++) {
        search->history = archive_history(search->source.archive, i);
        uint64_t number = search->history->number;
        if (number >= replayed->history)
            good = check_history(search, number == replayed->history ? replayed->slot : 0);
    }
    arena_release(&search->arena);
    return good;
}

bool archive_no_later_move(struct replay_source source, const struct replayed *replayed)
{
    struct search search = {.source = source, .exported = replayed->machine};
    bool good = check_histories(&search, replayed);
    if (!good && !search.found)
        text_add(source.error, "; the requested state is intact, but later shard moves cannot be "
                               "ruled out: add --force to export it anyway");
    return good;
}

/* Only a cluster that has never had a key can become a target. */
bool archive_no_later_arrival(struct replay_source source, const struct replayed *replayed)
{
    struct search search = {.source = source, .for_arrival = true};
    struct shard own;
    if (shard_own(replayed->machine, &own))
        return own.phase == SHARD_ACTIVE || refuse_arrival(&search, &own);
    if (replayed->revision == 1 && !check_histories(&search, replayed) && !search.found)
        text_cut(source.error, 0);
    return !search.found;
}
