/* Lets readers know the damage that the archiver has found. A note is an object beside a base's
 * pieces, whose name tells the damaged piece or chunk. It expires with that base.
 *
 * A note is only a hint: the object may have been restored from a copy, so a reader tries it. */
#include "archive/internal.h"

#include <string.h>

#define PIECE_NOTE "damaged-piece-"
#define CHUNK_NOTE "damaged-chunk-"
#define NOTES_MAX ARCHIVE_BASES_MAX /* of one history; further ones are ignored */

bool archive_write_note(struct archive *archive, const struct archive_history *history,
                        const struct archive_pass *failed, struct text *error)
{
    bool of_piece = failed->stage == PASS_PIECES;
    struct object_name name = object_name(
        PIECE_FOLDER "%s%012" PRIu64, history->number, failed->base.chunk, failed->base.id,
        of_piece ? PIECE_NOTE : CHUNK_NOTE, of_piece ? failed->piece : failed->reader.next);
    return history_write_confirmed(archive, history, name.text, bytes_text(name.text), error) !=
           ARCHIVE_FAILED;
}

struct note {
    const struct archive_base *base;
    bool of_piece;
    uint64_t number;
};

struct note_list {
    const struct archive_history *history;
    uint32_t count;
    struct note of[NOTES_MAX];
};

/* False for any other name, and for an object that the base does not need. */
static bool parse_note(const struct archive_history *history, const struct archive_base *base,
                       const char *name, struct note *ret_note)
{
    struct reader in = reader_of(bytes_text(name));
    if (!read_if(&in, object_name(PIECE_FOLDER, history->number, base->chunk, base->id).text))
        return false;
    bool of_piece = read_if(&in, PIECE_NOTE);
    if (!of_piece && !read_if(&in, CHUNK_NOTE))
        return false;
    uint64_t number = read_digits(&in, 10, INT64_MAX);
    *ret_note = (struct note){base, of_piece, number};
    if (in.failed || reader_left(&in) > 0)
        return false;
    if (of_piece)
        return number <= (base->size - 1) / ARCHIVE_PIECE_SIZE;
    return number >= base->chunk && number <= history->chunks;
}

static bool on_name(void *owner, const char *name)
{
    struct note_list *list = owner;
    const struct archive_catalog *catalog = &list->history->catalog;
    if (strstr(name, "/damaged-") == NULL)
        return true;
    for (uint32_t i = 0; i < catalog->bases_count && list->count < NOTES_MAX; i++)
        list->count += parse_note(list->history, &catalog->bases[i], name, &list->of[list->count]);
    return true;
}

static void apply_note(struct archive *archive, struct archive_history *history, struct note note)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    struct archive_pass pass = archive_pass_begin(history, note.base);
    struct object_name name;
    uint64_t size;
    bool good;
    if (note.of_piece) {
        pass.stage = PASS_PIECES;
        pass.piece = note.number;
        good = archive_pass_step(archive, history, &pass, &size, &ignored);
        name =
            object_name(PIECE_NAME, history->number, note.base->chunk, note.base->id, note.number);
    } else { /* a chunk must also continue the one before it */
        pass.stage = PASS_CHUNKS;
        pass.reader.next = max_u64(note.number - 1, note.base->chunk);
        pass.last_chunk = note.number;
        do
            good = archive_pass_step(archive, history, &pass, &size, &ignored);
        while (good && pass.stage != PASS_DONE);
        name = object_name(CHUNK_NAME, history->number, pass.reader.next);
    }
    if (good)
        return;
    archive_note_damage(archive, history, &pass);
    (void)bytes_to_string(bytes_text(name.text), history->unreadable, sizeof history->unreadable);
}

bool archive_apply_notes(struct archive *archive, struct text *error)
{
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        struct archive_history *history = archive_history(archive, i);
        struct note_list list = {.history = history};
        if (!bucket_list(archive->bucket, object_name(BASES_FOLDER, history->number).text, NULL,
                         on_name, &list, error))
            return bucket_failed(archive);
        for (uint32_t k = 0; k < list.count; k++)
            apply_note(archive, history, list.of[k]);
    }
    return true;
}
