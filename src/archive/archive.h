/* An archive of a cluster's committed log (README.md, doc/formats/archive.md).
 *
 * A *history* is an unbroken run of slots, stored as a chain of numbered *chunks*. A *base* is a
 * snapshot, stored in pieces. The chain also holds the history's *catalog*, which lists its bases.
 * So every change is the creation of the next chunk, and of two writers only one succeeds.
 *
 * All calls block. A function that fails has written the cause to `error`. Times are milliseconds
 * since 1970, on the archiver's clock. */
#ifndef SYNOD_ARCHIVE_ARCHIVE_H
#define SYNOD_ARCHIVE_ARCHIVE_H

#include "archive/bucket/bucket.h"

#define ARCHIVE_KEY_SIZE 32U
#define ARCHIVE_HASH_SIZE 32U
#define ARCHIVE_ID_SIZE 16U
#define ARCHIVE_HISTORIES_MAX 4096U /* older ones are dropped */
#define ARCHIVE_BASES_MAX 1024U     /* in one history */
#define ARCHIVE_PIECE_SIZE ((size_t)16 * 1024 * 1024)
/* A chunk should be written at this size or number of entries. One entry more always fits. */
#define ARCHIVE_CHUNK_SIZE ((size_t)8 * 1024 * 1024)
#define ARCHIVE_CHUNK_ENTRIES 65536U
#define ARCHIVE_SKEW_MS UINT64_C(60000) /* two clocks that differ by more do not agree */
#define ARCHIVE_ERROR_SIZE 4096U        /* enough for any error */
#define ARCHIVE_SALT_SIZE 32U

struct archive;

struct archive_base {
    uint64_t slot;
    uint64_t id;      /* random; it names the pieces, together with `chunk` */
    uint64_t size;    /* of the snapshot file; all pieces but the last have ARCHIVE_PIECE_SIZE */
    uint64_t chunk;   /* a chunk whose first_slot is at most slot + 1; a replay begins there */
    uint64_t time_ms; /* it serves this time and later ones: none of its batches is later */
    int64_t revision; /* it serves this revision and later ones */
    uint64_t verified_ms; /* when a replay has reached or loaded it; 0: never */
    char release[32];     /* of the member that wrote it */
};

struct archive_catalog {
    uint64_t first_history; /* retention has dropped those before it */
    uint64_t first_chunk;   /* likewise */
    uint32_t bases_count;
    struct archive_base *bases; /* in the order of their slots and chunks */
};

struct archive_entry {
    struct bytes entry;      /* empty: a no-op */
    uint32_t history_digest; /* struct slot_digests after this slot; 0: unknown */
    uint32_t state_digest;
};

/* What is known at the end of a chunk. Each chunk repeats it, so the newest one is enough. */
struct archive_position {
    uint64_t next_slot;      /* the slots before it are archived */
    uint32_t history_digest; /* of slot next_slot - 1; 0: unknown */
    uint32_t state_digest;
    uint64_t anchor_slot;              /* of the last entry that is not empty; 0: there is none */
    uint8_t anchor[ARCHIVE_HASH_SIZE]; /* archive_hash of that entry */
    uint64_t written_ms;
    /* A linearizable read that began at covered_ms has seen no slot after covered_slot, which is
     * archived. So the archive has every write that was acknowledged by then. 0: none yet. */
    uint64_t covered_ms;
    uint64_t covered_slot;
    int64_t
        revision; /* it is archived, and at least that of covered_slot; 0.6 wrote an upper bound */
    uint64_t verified_ms; /* the newest covered time up to which a replay has succeeded */
};

struct archive_chunk {
    uint64_t number; /* from 1 */
    uint64_t first_slot;
    struct archive_entry *entries; /* one for each slot up to end.next_slot - 1; perhaps none */
    uint32_t entries_count;
    struct archive_position end;
};

/* A replay from this base cannot reach the end of its history, because an object is missing,
 * or is known to be damaged. */
struct archive_break {
    uint64_t base_id;
    uint64_t covered_ms; /* the newest time that it still reaches; 0: none */
};

struct archive_history {
    uint64_t number; /* from 1 */
    uint64_t cluster;
    uint64_t generation;
    uint64_t created_ms;
    uint64_t chunks; /* the number of the newest chunk; 0: there is none */
    struct archive_position end;
    struct archive_catalog catalog;
    /* Usually empty. Otherwise its end cannot be read: the fields above describe what can, and
     * nothing may be appended. */
    char damage[512];
    /* The last object before its end that archive_load has found missing; empty: none. */
    char hole[80];
    uint64_t missing; /* chunks and bases, if there is a hole */
    /* An object that archive_apply_notes has found still damaged; empty: none. */
    char unreadable[80];

    /* Private. */
    uint8_t id[ARCHIVE_ID_SIZE];
    uint8_t hash[ARCHIVE_HASH_SIZE]; /* of the newest chunk */
    uint8_t salt[ARCHIVE_SALT_SIZE]; /* of the newest chunk, or else of the header */
    struct archive_break *breaks;
    uint32_t breaks_count;
    uint64_t true_until_ms;   /* later covered times are from a wrong clock; 0: none is */
    uint64_t catalog_chunk;   /* the last chunk that has changed the catalog */
    uint64_t previous_chunks; /* of the previous history, when this one began */
};

enum archive_result {
    ARCHIVE_OK,
    ARCHIVE_LOST, /* another writer, or an earlier attempt of this one, has taken the number */
    ARCHIVE_FAILED,
};

/* --- Opening ---------------------------------------------------------------------------------- */

/* `key` has ARCHIVE_KEY_SIZE bytes, or is NULL for an archive without encryption. With `writes`, it
 * creates the archive if there is none, and tests that the bucket refuses to overwrite an object.
 * Borrows the bucket. NULL on failure. */
struct archive *archive_open(struct bucket *bucket, const uint8_t *key, bool writes,
                             struct text *error);
/* Is it certain that archive_open would create an archive? */
bool archive_is_absent(struct bucket *bucket);
/* Accepts NULL. */
void archive_close(struct archive *archive);
/* Was the last failure one of the bucket, which may pass, instead of a wrong key or damage? After
 * a failed archive_open, ask with NULL. */
bool archive_may_retry(const struct archive *archive);
/* Was it an outage of the bucket, instead of a refusal that may concern only one object? It takes
 * NULL in the same way. */
bool archive_is_down(const struct archive *archive);
/* Has the whole archive disappeared, according to the last failure? */
bool archive_is_missing(const struct archive *archive);
void archive_hash(struct bytes bytes, uint8_t ret_hash[ARCHIVE_HASH_SIZE]);

/* --- Reading ---------------------------------------------------------------------------------- */

/* Reads the state of all retained histories again, and lists their objects to find holes. Unless it
 * fails, that ends the life of the earlier ones. */
bool archive_load(struct archive *archive, struct text *error);
/* The oldest first. */
uint32_t archive_histories_count(const struct archive *archive);
struct archive_history *archive_history(struct archive *archive, uint32_t index);
/* NULL: the archive does not retain it. */
const struct archive_history *archive_history_numbered(struct archive *archive, uint64_t number);

/* An unbroken range of times that a history can restore. It has several only if it has a hole. */
struct archive_span {
    uint64_t from_ms;
    uint64_t to_ms;
    uint32_t next_base; /* private */
};

/* Advances to the history's next span. Start with a zeroed one. */
bool archive_next_span(const struct archive_history *history, struct archive_span *span);
/* The history's last span. False: it has no base or no coverage yet. */
bool archive_covers(const struct archive_history *history, uint64_t *ret_from_ms,
                    uint64_t *ret_to_ms);
/* Are its pieces and all later chunks there, as far as is known? */
bool archive_base_is_whole(const struct archive_history *history, const struct archive_base *base);
/* Finds the first position, from chunk `first` on, that covers the time. Without one, or if it is
 * unreadable, the result is a later one or the history's end. `ret_before` gets the last position
 * found that does not cover it, or zeros. */
bool archive_find_coverage(struct archive *archive, const struct archive_history *history,
                           uint64_t first, uint64_t time_ms, struct archive_position *ret_before,
                           struct archive_position *ret_found, struct text *error);

/* Reads consecutive chunks, and checks that each continues the one before. */
struct archive_reader {
    const struct archive_history
        *history; /* the caller sets this and `next`, and zeroes the rest */
    uint64_t next;
    bool paced; /* the caller may set this to turn read-ahead off */
    uint64_t next_slot;
    uint8_t hash[ARCHIVE_HASH_SIZE];
};

/* `next` must not exceed history->chunks. The chunk is borrowed until the next chunk is read, or
 * anything is loaded or written. */
bool archive_read_chunk(struct archive *archive, struct archive_reader *reader,
                        struct archive_chunk *ret_chunk, struct text *error);
/* The part of the base's snapshot file that begins at index * ARCHIVE_PIECE_SIZE. It is borrowed
 * until the next piece is read. */
bool archive_read_piece(struct archive *archive, const struct archive_history *history,
                        const struct archive_base *base, uint64_t index, struct bytes *ret_piece,
                        struct text *error);

/* --- Rereading (reread.c) --------------------------------------------------------------------- */

/* One reading of all objects that the newest state needs. It stays valid across archive_load. */
struct archive_pass {
    enum {
        PASS_DONE,
        PASS_MARKER,
        PASS_HEADER,
        PASS_PIECES,
        PASS_CHUNKS,
    } stage;
    bool repaired; /* the last step has written the marker again */
    struct archive_base base;
    uint64_t piece; /* the next one */
    struct archive_reader reader;
    uint64_t last_chunk;
};

/* The pass reads what a replay from this base needs. */
struct archive_pass archive_pass_begin(const struct archive_history *history,
                                       const struct archive_base *base);
/* Reads the next object, and gives its stored size. After a failure the pass stays at that object.
 */
bool archive_pass_step(struct archive *archive, const struct archive_history *history,
                       struct archive_pass *pass, uint64_t *ret_size, struct text *error);
/* Until the next archive_load, leaves out the times that need the piece or chunk at which the pass
 * has failed. Accepts a zeroed pass. */
void archive_note_damage(struct archive *archive, struct archive_history *history,
                         const struct archive_pass *failed);

/* --- Notes of damage (notes.c) ---------------------------------------------------------------- */

/* Stores a note that names the piece or chunk at which the pass has failed. It may be repeated. */
bool archive_write_note(struct archive *archive, const struct archive_history *history,
                        const struct archive_pass *failed, struct text *error);
/* Reads the objects that notes name, and calls archive_note_damage for those that are still
 * unreadable. It fails only if the bucket cannot be listed. */
bool archive_apply_notes(struct archive *archive, struct text *error);

/* --- Writing ---------------------------------------------------------------------------------- */

/* A write succeeds only if the object was read back from where the history's newest chunk is. If
 * that chunk has disappeared, the failure may not be retried before the next archive_load. */

/* Begins the history after the newest loaded one, at `start`: its next_slot, digests, revision and
 * written_ms. Unless it fails, it calls archive_load, and the history is then the last one. */
enum archive_result archive_begin(struct archive *archive, uint64_t cluster, uint64_t generation,
                                  const struct archive_position *start, struct text *error);
/* Writes the next chunk, whose entries begin at history->end.next_slot, and updates `history`. Of
 * `end`, it takes the last five fields, none of which it lets decrease. `catalog` is copied; NULL:
 * it stays. After ARCHIVE_LOST, `history` has advanced to the newest chunk in the bucket, and the
 * caller must check that its cluster continues that. After ARCHIVE_FAILED, nothing has changed. */
enum archive_result archive_append(struct archive *archive, struct archive_history *history,
                                   const struct archive_entry *entries, uint32_t entries_count,
                                   const struct archive_position *end,
                                   const struct archive_catalog *catalog, struct text *error);
/* Uses the base's chunk and id. The base counts once a catalog lists it, which it may only if no
 * listed base has a higher slot or chunk. It may be repeated. */
bool archive_write_piece(struct archive *archive, const struct archive_history *history,
                         const struct archive_base *base, uint64_t index, struct bytes piece,
                         struct text *error);

/* --- Retention (retention.c) ------------------------------------------------------------------ */

struct archive_retention {
    uint64_t now_ms;
    uint64_t retain_ms;
    uint64_t bases_min;
};

/* Takes out of a copy of the history's catalog what is not needed to restore the last `retain_ms`:
 * what precedes the newest verified base before that period, and earlier histories that end before
 * it. The period includes at least the newest `bases_min` bases, so a wrong clock cannot
 * empty the archive. It may advance `catalog->bases`, and never writes to that array. Returns
 * whether the catalog has changed; it takes effect through archive_append. */
bool archive_expire(struct archive *archive, const struct archive_history *history,
                    struct archive_retention retention, struct archive_catalog *catalog);
/* Removes up to `most` objects that the history's catalog has dropped, or that abandoned uploads
 * have left. `*ret_more`: there may be others. */
bool archive_collect(struct archive *archive, const struct archive_history *history, uint32_t most,
                     bool *ret_more, struct text *error);

#endif
