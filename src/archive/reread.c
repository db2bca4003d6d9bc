/* Reads again, one object at a time, what a history's newest state needs: the marker, the header,
 * the pieces of the newest base, and the chunks from there on. */
#include "archive/internal.h"

struct archive_pass archive_pass_begin(const struct archive_history *history,
                                       const struct archive_base *base)
{
    return (struct archive_pass){.stage = PASS_MARKER,
                                 .base = *base,
                                 .reader = {.next = base->chunk, .paced = true},
                                 .last_chunk = history->chunks};
}

/* A marker is written again only beside the history's newest chunk. Anywhere else it may be that of
 * another archive, or its volume may be away. */
static bool check_marker(struct archive *archive, const struct archive_history *history,
                         struct archive_pass *pass, struct text *error)
{
    enum marker_state state = marker_check(archive, error);
    if (state == MARKER_UNREADABLE)
        return false;
    if (state != MARKER_INTACT) {
        if (!history_is_in_place(archive, history, error) || !marker_restore(archive, state, error))
            return bucket_failed(archive);
        pass->repaired = true;
    }
    pass->stage = PASS_HEADER;
    return true;
}

static bool check_header(struct archive *archive, const struct archive_history *history,
                         struct archive_pass *pass, struct text *error)
{
    struct object_name name = object_name(HISTORY_NAME, history->number);
    if (!object_read(archive, name.text, NULL, &archive->content, error))
        return false;
    pass->stage = PASS_PIECES;
    return true;
}

static bool check_piece(struct archive *archive, const struct archive_history *history,
                        struct archive_pass *pass, struct text *error)
{
    struct bytes piece;
    if (!archive_read_piece(archive, history, &pass->base, pass->piece, &piece, error))
        return false;
    if (++pass->piece * ARCHIVE_PIECE_SIZE >= pass->base.size)
        pass->stage = PASS_CHUNKS;
    return true;
}

static bool check_chunk(struct archive *archive, const struct archive_history *history,
                        struct archive_pass *pass, struct text *error)
{
    struct archive_chunk chunk;
    uint64_t last = min_u64(pass->last_chunk, history->chunks);
    pass->reader.history = history;
    if (pass->reader.next <= last && !archive_read_chunk(archive, &pass->reader, &chunk, error))
        return false;
    if (pass->reader.next > last)
        pass->stage = PASS_DONE;
    return true;
}

/* If another writer has continued the history, its retention may have removed the object. */
static void confirm_damage(struct archive *archive, const struct archive_history *history)
{
    char why[ARCHIVE_ERROR_SIZE];
    struct text ignored = text_of(why, sizeof why);
    uint64_t newest;
    archive->may_retry =
        !history_find_newest(archive, history, &newest, &ignored) || newest > history->chunks;
}

bool archive_pass_step(struct archive *archive, const struct archive_history *history,
                       struct archive_pass *pass, uint64_t *ret_size, struct text *error)
{
    bool good;
    ensure(pass->stage != PASS_DONE);
    buffer_clear(&archive->stored);
    pass->repaired = false;
    if (pass->stage == PASS_MARKER)
        good = check_marker(archive, history, pass, error);
    else if (pass->stage == PASS_HEADER)
        good = check_header(archive, history, pass, error);
    else if (pass->stage == PASS_PIECES)
        good = check_piece(archive, history, pass, error);
    else
        good = check_chunk(archive, history, pass, error);
    *ret_size = archive->stored.size;
    if (!good && !archive->may_retry)
        confirm_damage(archive, history);
    return good;
}
