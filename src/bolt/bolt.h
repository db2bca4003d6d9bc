/* Bolt: the file in which etcd keeps its data, and which its backups are. A file is pages of 4 KiB;
 * a bucket is a B+ tree of them, from keys to values, and the root bucket names all others. The
 * format is that of bbolt (go.etcd.io/bbolt), version 2; src/bolt/README.md describes it.
 *
 * Written from front to back, in one go, for whoever cannot seek: a stream to a client. So who
 * writes a large bucket counts its pairs first. Read from memory (a mapped file), whatever the
 * bytes are: what is not as it must be ends the reading. */
#ifndef SYNOD_BOLT_BOLT_H
#define SYNOD_BOLT_BOLT_H

#include "base/base.h"

#define BOLT_PAGE ((size_t)4096)
/* The pages before those of the buckets: two of them say where the rest is. */
#define BOLT_HEAD_PAGES 4u

/* --- Writing ------------------------------------------------------------------------------------
 */

/* The pages that pairs are put on: how full the one at the end is. */
struct bolt_page {
    uint32_t count;
    uint64_t size; /* of keys and values */
};

/* What a bucket takes whose keys have the same size in the tree (bolt_tree.key_max). */
struct bolt_size {
    struct bolt_page last;
    uint64_t leaves;
    uint64_t pages; /* of the leaves: long values run over into more */
};

/* Counts the next pair. */
void bolt_count(struct bolt_size *size, size_t key_size, size_t value_size);
/* All pages of the bucket; and which of them is its root, from 0. */
uint64_t bolt_pages(const struct bolt_size *size, size_t key_max);
uint64_t bolt_root(const struct bolt_size *size, size_t key_max);

/* A bucket that is being written, its pages in `out` as they are full. */
struct bolt_tree {
    struct buffer *out;
    uint64_t next;  /* number of the next page */
    size_t key_max; /* so much of a key tells which page it is on; 0: all of it */
    struct bolt_page page;
    struct buffer elements; /* of the page that is being filled */
    struct buffer content;
    struct buffer children; /* of the level above: a page and its first key each */
    uint64_t children_count;
};

/* `page`: the number of the first page. `out` and `mem` outlive the tree. */
void bolt_tree_begin(struct bolt_tree *tree, struct mem *mem, struct buffer *out, uint64_t page,
                     size_t key_max);
/* Keys come in growing order, and differ within their first `key_max` bytes. Returns where the
 * value's bytes belong, until the next call; NULL if memory is at its limit. */
uint8_t *bolt_tree_add(struct bolt_tree *tree, struct bytes key, size_t value_size);
void bolt_tree_put(struct bolt_tree *tree, struct bytes key, struct bytes value);
/* Writes what is left, and returns the page of the root. False if memory was short: then the pages
 * are not to be used. */
bool bolt_tree_end(struct bolt_tree *tree, uint64_t *ret_root);
/* Frees it, ended or not. */
void bolt_tree_release(struct bolt_tree *tree);

struct bolt_bucket {
    const char *name;
    uint64_t root;
};

/* The first pages of a file of `pages` pages; buckets in the order of their names, so many that
 * they fit on a page. */
void bolt_head(struct buffer *out, struct mem *mem, const struct bolt_bucket *buckets,
               uint32_t buckets_count, uint64_t pages);

/* --- Reading ------------------------------------------------------------------------------------
 */

struct bolt_file {
    struct bytes bytes;
    size_t page_size;
    uint64_t root;
    uint64_t pages; /* that are in use; behind them there may be more, and a checksum */
};

#define BOLT_DEPTH_MAX 16u

struct bolt_cursor {
    const struct bolt_file *file;
    uint64_t pages_left; /* that may still be looked at: no file has more; */
    uint64_t bytes_left; /* and so many bytes of keys and values, or several share some */
    uint32_t depth;
    struct {
        struct bytes page;
        uint32_t at;
        uint32_t count;
        bool leaf;
    } levels[BOLT_DEPTH_MAX];
    bool failed; /* the file is damaged: it ended before its end */
};

/* Borrows the bytes. INVALID: not such a file; CORRUPT: it was, and both of its heads are damaged;
 * UNSUPPORTED: another version. */
enum status bolt_open(struct bytes bytes, struct bolt_file *ret_file) MUST_CHECK;
/* A walk over the buckets. */
struct bolt_cursor bolt_buckets(const struct bolt_file *file);
/* The next one, in the order of names, and a walk over its pairs; false at the end, or if `failed`.
 */
bool bolt_next_bucket(struct bolt_cursor *buckets, struct bytes *ret_name,
                      struct bolt_cursor *ret_pairs);
/* The same for the one of that name; false if there is none, or if the pairs `failed`. */
bool bolt_bucket(const struct bolt_file *file, const char *name, struct bolt_cursor *ret_pairs);
/* The next pair, borrowed from the file; false at the end, or if `failed`. */
bool bolt_next(struct bolt_cursor *cursor, struct bytes *ret_key, struct bytes *ret_value);

#endif
