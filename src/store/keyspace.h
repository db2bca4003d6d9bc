/* A keyspace without history: rows in the order of their keys, for services whose data passes
 * through. In the store a queue would keep every message until the next compaction; here a row that
 * is replaced or deleted is freed at once. It stands on the store's tree, and is as deterministic
 * as the store.
 *
 * A row is one allocation: 12 bytes, its key and its value. The tree adds 17 to 35 bytes.
 *
 * Invariant: a saver gives each row that the keyspace had when the saver began, as it was then,
 * exactly once; and holds no old row but those that it has still to give. */
#ifndef SYNOD_STORE_KEYSPACE_H
#define SYNOD_STORE_KEYSPACE_H

#include "store/tree.h"

/* Key and value together are smaller. */
#define KEYSPACE_ROW_MAX ((size_t)32 * 1024 * 1024)
/* The usual bytes of a row beside its key and value, for estimates that members must agree on. */
#define KEYSPACE_ROW_OVERHEAD 36u

struct keyspace;

/* Key and value are borrowed until that row is put again or deleted. `at`, which keyspace_next and
 * keyspace_prev need, is valid until the next put or deletion of any row. */
struct row {
    struct bytes key;
    struct bytes value;
    struct tree_cursor at;
};

struct keyspace *keyspace_new(struct mem *mem);
/* Savers may outlive it: they can only be ended then. */
void keyspace_free(struct keyspace *keyspace);
/* As store_discard. */
bool keyspace_discard(struct keyspace *keyspace, uint64_t *budget);

/* False: there is no such row, and the value is empty. It is borrowed as a row's is. */
bool keyspace_get(const struct keyspace *keyspace, struct bytes key, struct bytes *ret_value);
/* The first row that is not before `key`; the last one that is before it. False: there is none. */
bool keyspace_seek(const struct keyspace *keyspace, struct bytes key, struct row *ret_row);
bool keyspace_seek_before(const struct keyspace *keyspace, struct bytes key, struct row *ret_row);
/* The last row that is not behind `key`. */
bool keyspace_seek_floor(const struct keyspace *keyspace, struct bytes key, struct row *ret_row);
/* Moves to the neighbour. False: there is none. */
bool keyspace_next(struct row *row);
bool keyspace_prev(struct row *row);
/* How many rows are before `key`, in logarithmic time: two of these count a range. */
uint64_t keyspace_rank(const struct keyspace *keyspace, struct bytes key);
/* The row with that rank. False: there is none. */
bool keyspace_at(const struct keyspace *keyspace, uint64_t rank, struct row *ret_row);
uint64_t keyspace_rows(const struct keyspace *keyspace);
/* Bytes of memory, with what savers hold: what the quota counts. */
uint64_t keyspace_size(const struct keyspace *keyspace);
/* Of the rows that it has now, however they came there; 0 if it has none. */
uint64_t keyspace_digest(const struct keyspace *keyspace);

/* Copies both, which may be borrowed from any row. The key is not empty. A value of the size of the
 * old one is written in its place, which is fastest. */
void keyspace_put(struct keyspace *keyspace, struct bytes key, struct bytes value);
/* False: there was no such row. The key may be borrowed from it. */
bool keyspace_delete(struct keyspace *keyspace, struct bytes key);

/* A walk over the rows as they are now, in no fixed order, while the keyspace goes on changing. */
struct keyspace_saver;
struct keyspace_saver *keyspace_save(struct keyspace *keyspace);
/* The next row, borrowed until the next call or change; it has no `at`. Its key is empty if this
 * step found none: each is short. False: that was all. */
bool keyspace_save_next(struct keyspace_saver *saver, struct row *ret_row);
/* After the last row: whether the rows that were given match the digest at the start. */
bool keyspace_save_intact(const struct keyspace_saver *saver);
void keyspace_save_end(struct keyspace_saver *saver);
/* Bytes of all keys and values. */
uint64_t keyspace_content(const struct keyspace *keyspace);

#endif
