/* What the files of this module share. */
#ifndef SYNOD_ARCHIVE_INTERNAL_H
#define SYNOD_ARCHIVE_INTERNAL_H

#include "archive/archive.h"

#define ARCHIVE_VERSION 1U
/* Of an object's content: a full chunk and the largest entry fit. */
#define OBJECT_SIZE_MAX ((size_t)80 * 1024 * 1024)

struct archive {
    struct bucket *bucket;
    uint8_t key[ARCHIVE_KEY_SIZE]; /* zeros without encryption */
    bool encrypted;
    bool may_retry;
    bool missing; /* see archive_is_missing */
    struct archive_history *histories;
    uint32_t histories_count;
    struct buffer stored;  /* an object as it is in the bucket */
    struct buffer content; /* of a chunk or a history's header */
    struct buffer piece;
    struct buffer marker;
    struct arena arena; /* the lists of the chunk in `content` */
};

/* Numbers have a fixed width, so names sort like them. */
struct object_name {
    char text[80];
};

#define HISTORY_FOLDER "history/"
#define HISTORY_NAME HISTORY_FOLDER "%08" PRIu64
#define CHUNK_FOLDER "log/%08" PRIu64 "/"
#define CHUNK_NAME CHUNK_FOLDER "%012" PRIu64
#define BASES_FOLDER "base/%08" PRIu64 "/"
#define PIECE_FOLDER BASES_FOLDER "%012" PRIu64 "-%016" PRIx64 "/"
#define PIECE_NAME PIECE_FOLDER "%06" PRIu64

/* --- object.c --------------------------------------------------------------------------------- */

struct object_name object_name(const char *format, ...) PRINTF_LIKE(1);
/* The number that follows `folder` in a listed name; 0: there is none. */
uint64_t object_number(const char *name, const char *folder);
/* `id` is that of the object's history; NULL for the history's header, which contains it. */
enum archive_result object_write(struct archive *archive, const char *name, const uint8_t *id,
                                 struct bytes content, struct text *error);
/* The salt of the object that was last read or written. It tells that object from any other. */
void object_salt(const struct archive *archive, uint8_t ret_salt[ARCHIVE_SALT_SIZE]);
/* Fails unless the bucket has this very object. It reads only its beginning. */
bool object_check(struct archive *archive, const char *name, const uint8_t salt[ARCHIVE_SALT_SIZE],
                  struct text *error);
/* Reads a new object back. `hash` is that of archive->stored after object_write. */
enum archive_result object_confirm(struct archive *archive, const char *name,
                                   const uint8_t hash[ARCHIVE_HASH_SIZE], struct text *error);
/* Fails if the whole archive is gone, as from a mount point without its volume. */
bool archive_is_present(struct archive *archive, struct text *error);
bool object_read(struct archive *archive, const char *name, const uint8_t *id, struct buffer *into,
                 struct text *error);
/* These two return false. */
bool object_damaged(struct archive *archive, const char *name, const char *how, struct text *error);
bool bucket_failed(struct archive *archive);

enum marker_state {
    MARKER_INTACT,
    MARKER_MISSING,
    MARKER_DIFFERENT,
    MARKER_UNREADABLE, /* the bucket has failed */
};

/* Compares the marker with the one that archive_open has accepted. */
enum marker_state marker_check(struct archive *archive, struct text *error);
/* Writes that one again. */
bool marker_restore(struct archive *archive, enum marker_state state, struct text *error);

/* --- history.c -------------------------------------------------------------------------------- */

void histories_release(struct archive *archive);
/* Is this still the place where the history is? Its volume may have been unmounted, replaced or
 * reverted, and retention may have freed the numbers of a writer that has paused. */
bool history_is_in_place(struct archive *archive, const struct archive_history *history,
                         struct text *error);
/* Writes an object of the history, and reads it back from where the history is. */
enum archive_result history_write_confirmed(struct archive *archive,
                                            const struct archive_history *history, const char *name,
                                            struct bytes content, struct text *error);
/* The number of the history's newest chunk in the bucket, and at least history->chunks. */
bool history_find_newest(struct archive *archive, const struct archive_history *history,
                         uint64_t *ret_number, struct text *error);

/* --- coverage.c ------------------------------------------------------------------------------- */

#define GAPS_MAX 1024U /* further ones are merged into the last */

/* Which of a history's chunks a list has shown. */
struct chunk_list {
    struct object_name folder;
    uint64_t newest;
    uint32_t gaps_count;
    struct chunk_gap {
        uint64_t first;
        uint64_t last;
    } gaps[GAPS_MAX];
};

bool coverage_list_chunks(struct archive *archive, uint64_t history, struct chunk_list *ret_list,
                          struct text *error);
/* Sets the history's `hole` and `breaks`. It fails only if the bucket does. */
bool coverage_find_holes(struct archive *archive, struct archive_history *history,
                         const struct chunk_list *list, struct text *error);
/* Sets `true_until_ms`, given the time at which the next history began. */
bool coverage_drop_future(struct archive *archive, struct archive_history *history,
                          uint64_t next_ms, struct text *error);
/* NULL: the base is whole. */
const struct archive_break *coverage_break(const struct archive_history *history,
                                           const struct archive_base *base);

#endif
