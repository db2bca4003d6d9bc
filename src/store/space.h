/* Measures what fills the store and the keyspaces, by prefix, in slices and in bounded memory.
 *
 * A walk has a table of rows. A name is added to the row of its first `depth` segments after the
 * walk's prefix. Its last segment counts only if it has no other, so that a large key shows up
 * under its own directory. When the table is full, the smaller half is *folded*: each of those rows
 * is added to the row of a shorter prefix. So a million `key-000123` end up in one row `key-`.
 *
 * A walk keeps its position as a key, never as an address, so the state may change or be replaced
 * between slices. It sees each key as it is when it gets there.
 *
 * Invariant: every byte that was added is in exactly one row. */
#ifndef SYNOD_STORE_SPACE_H
#define SYNOD_STORE_SPACE_H

#include "store/store.h"

#define SPACE_NAME_MAX 256U    /* a longer name is cut, which gives a prefix of it */
#define SPACE_TABLE_ROWS 2048U /* the table is folded at this size */
#define SPACE_ROWS_MAX 1000U   /* the most prefixes in a result */
#define SPACE_SEEK_UNITS 8     /* of the budget, for a search in a tree */

/* Sizes are in the bytes that the quota counts, except for `uncompressed`. */
struct space_usage {
    uint64_t keys;
    uint64_t live;
    uint64_t history;
    uint64_t uncompressed;
};

struct space_model {
    const char *name;
    char separator; /* ends a segment, as '/' does in every model */
};

struct space_row {
    uint64_t id; /* a hash of the model and the label or name */
    const struct space_model *model;
    const char *label; /* NULL: the row is a prefix */
    struct space_usage usage;
    uint64_t folded; /* how many rows were added to it */
    size_t size;
    uint8_t name[SPACE_NAME_MAX]; /* what follows the walk's prefix */
};

struct space_walk {
    struct mem *mem;
    struct bytes prefix; /* borrowed */
    uint32_t depth;
    const struct space_model *model; /* the one that is being walked */
    /* The work left in this slice. A unit is about one cache miss: a version, a row or a node. */
    int64_t budget;

    struct buffer key;   /* where the model's walk resumes */
    struct buffer inner; /* the same among the rows of a stream */
    int64_t mod;         /* the same among the versions of `key`; 0: at the newest */
    uint32_t sub;

    struct map by_id;
    struct space_row **rows;
    uint32_t count;
    uint32_t capacity;
    uint64_t total; /* the live and history bytes of all rows */
};

/* Walks a slice of one data model. Returns true at its end. */
typedef bool space_walk_fn(const struct keyspace *rows, struct space_walk *walk);

void space_walk_init(struct space_walk *walk, struct mem *mem, struct bytes prefix, uint32_t depth);
void space_walk_release(struct space_walk *walk);
/* Begins the walk of the next model. */
void space_walk_enter(struct space_walk *walk, const struct space_model *model);
/* Whether the slice may go on. It folds the table if that is full. */
bool space_walk_continues(struct space_walk *walk);
/* Copies a position to `key` or `inner`. */
void space_walk_remember(struct buffer *position, struct bytes key);
/* Counts a key, path or stream, unless it is outside the prefix. */
void space_add(struct space_walk *walk, struct bytes name, struct space_usage usage);
/* Counts what has no name, unless the walk has a prefix. The label must be a constant. */
void space_add_labelled(struct space_walk *walk, const char *label, struct space_usage usage);
/* Folds until at most `limit` rows are prefixes, and sorts the rows, largest first. Returns false
 * if that needs another slice. */
bool space_walk_finish(struct space_walk *walk, uint32_t limit);
/* Whether the row only has what was folded all the way up to the walk's prefix. */
bool space_row_is_rest(const struct space_row *row);

/* Walks a slice of the store's keys and their versions, and counts the leases at the end. */
bool store_measure(const struct store *store, struct space_walk *walk);
/* What a row takes, with an equal share of the keyspace's index. */
uint64_t keyspace_row_space(const struct keyspace *rows, const struct row *row);
/* Visits a slice of the rows whose keys begin with `under`, from `position` on. */
bool keyspace_measure(const struct keyspace *rows, struct space_walk *walk, struct bytes under,
                      struct buffer *position,
                      void (*visit)(struct space_walk *walk, const struct row *row, uint64_t size));

#endif
