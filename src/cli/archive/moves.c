/* Finds a prefix that the cluster gave to another shard after an exported state.
 *
 * A cluster keeps the record of a move forever. So each history needs only the beginning of its
 * newest base, which has those records, and a search for COMMIT in the entries after it. */
#include "cli/archive/walk.h"
#include "service/shard/command.h"
#include "world/real.h"

struct search {
    struct walk walk;
    const struct machine *exported;
    struct arena arena;
};

/* Fails unless the exported state has given up the prefix too. */
static bool check_move(struct search *search, struct bytes prefix)
{
    struct shard known;
    if (shard_move_covering(search->exported, prefix, &known) && known.phase != SHARD_FROZEN)
        return true;
    return text_fail(
        search->walk.error,
        "the prefix \"%.*s\" was moved to another shard later, so a cluster restored "
        "from this backup would be its second owner; add --force, and run `synod shard "
        "repair` before clients return",
        (int)prefix.size, (const char *)prefix.data);
}

/* A snapshot begins with a slice of each keyspace in turn, so the first piece has all records. */
static bool check_base(struct search *search, const struct archive_base *base)
{
    struct walk *walk = &search->walk;
    struct replay replay;
    struct bytes piece;
    struct shard move;
    replay_begin(&replay, true, NULL);
    walk->failed =
        !archive_read_piece(walk->archive, walk->history, base, 0, &piece, walk->error) ||
        !replay_load(&replay, piece, walk->error);
    bool good = !walk->failed;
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
    struct walk *walk = &search->walk;
    const struct archive_catalog *catalog = &walk->history->catalog;
    walk->failed = walk->history->damage[0] != '\0';
    if (walk->failed)
        return text_fail(walk->error, "%s", walk->history->damage);
    if (catalog->bases_count == 0)
        return true; /* nothing of it can be restored, and its first slot is unknown */
    const struct archive_base *base = &catalog->bases[catalog->bases_count - 1];
    if (base->slot > slot && !check_base(search, base))
        return false;
    slot = max_u64(slot, base->slot);
    if (slot + 1 >= walk->history->end.next_slot)
        return true;
    walk_from(walk, base->chunk);
    for (const struct archive_entry *entry; (entry = walk_next(walk, slot)) != NULL; slot++) {
        progress_show("Looking for later shard moves", slot - base->slot,
                      walk->history->end.next_slot - base->slot);
        if (!check_entry(search, entry->entry))
            return false;
    }
    return !walk->failed;
}

bool no_later_move(struct archive *archive, uint64_t number, const struct machine *exported,
                   struct text *error)
{
    struct search search = {.exported = exported};
    bool good = true;
    arena_init(&search.arena, mem_system());
    for (uint32_t i = 0; i < archive_histories_count(archive) && good; i++) {
        const struct archive_history *history = archive_history(archive, i);
        search.walk = (struct walk){.archive = archive, .history = history, .error = error};
        if (history->number >= number)
            good = check_history(&search, history->number == number ? machine_slot(exported) : 0);
    }
    if (search.walk.failed)
        text_add(error, "; the requested state is intact, but later shard moves cannot be ruled "
                        "out: add --force to export it anyway");
    arena_release(&search.arena);
    progress_clear();
    return good;
}
