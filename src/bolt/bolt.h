/* Reads and writes bbolt files (go.etcd.io/bbolt, version 2), the format of etcd's database and
 * backups. A file consists of 4 KiB pages. A bucket is a B+ tree of pages that maps keys to values,
 * and the root bucket lists the other buckets. README.md describes the layout.
 *
 * The writer never seeks, so it can stream to a client. The caller must therefore count the pairs
 * of a large bucket before writing it. The reader works on untrusted bytes in memory, usually a
 * mapped file, and stops at the first inconsistency. */
#ifndef SYNOD_BOLT_BOLT_H
#define SYNOD_BOLT_BOLT_H

#include "base/base.h"

#define BOLT_PAGE ((size_t)4096)
/* The pages before the buckets: two meta pages, the freelist and the root bucket. */
#define BOLT_HEADER_PAGES 4u

/* --- Writing ------------------------------------------------------------------------------------
 */

/* The fill level of the page that pairs are being added to. */
struct bolt_page {
    uint32_t count;
    uint64_t size; /* of keys and values */
};

/* Predicts the pages of a bucket whose branch keys all have one size (bolt_tree.key_max). */
struct bolt_size {
    struct bolt_page last;
    uint64_t leaves;
    uint64_t pages; /* of the leaves, including overflow pages */
};

/* Counts the next pair. */
void bolt_count(struct bolt_size *size, size_t key_size, size_t value_size);
/* The bucket's total number of pages, and the index of its root among them. */
uint64_t bolt_pages(const struct bolt_size *size, size_t key_max);
uint64_t bolt_root(const struct bolt_size *size, size_t key_max);

/* A bucket that is being written. Each page is appended to `out` when it is full. */
struct bolt_tree {
    struct buffer *out;
    uint64_t next;  /* number of the next page */
    size_t key_max; /* bytes of a key that branch pages store; 0: all */
    struct bolt_page page;
    struct buffer elements; /* of the page that is being filled */
    struct buffer content;
    struct buffer children; /* for the level above: each page's number and first key */
    uint64_t children_count;
};

/* `page`: the number of the first page. `out` and `mem` outlive the tree. */
void bolt_tree_begin(struct bolt_tree *tree, struct mem *mem, struct buffer *out, uint64_t page,
                     size_t key_max);
/* Keys must be added in increasing order, and differ within their first `key_max` bytes. Returns
 * where to write the value, valid until the next call; NULL if a buffer's limit is reached. */
uint8_t *bolt_tree_add(struct bolt_tree *tree, struct bytes key, size_t value_size);
void bolt_tree_put(struct bolt_tree *tree, struct bytes key, struct bytes value);
/* Writes the remaining pages, and gives the root's page number. Returns false if a buffer's limit
 * was reached; the output is then unusable. */
bool bolt_tree_end(struct bolt_tree *tree, uint64_t *ret_root);
/* Frees the tree, whether or not it was ended. */
void bolt_tree_release(struct bolt_tree *tree);

struct bolt_bucket {
    const char *name;
    uint64_t root;
};

/* Writes the first pages of a file of `pages` pages. The buckets must be sorted by name, and fit on
 * one page. */
void bolt_header(struct buffer *out, struct mem *mem, const struct bolt_bucket *buckets,
                 uint32_t buckets_count, uint64_t pages);

/* --- Reading ------------------------------------------------------------------------------------
 */

struct bolt_file {
    struct bytes bytes;
    size_t page_size;
    uint64_t root;
    uint64_t pages; /* in use; more pages and a checksum may follow */
};

#define BOLT_DEPTH_MAX 16u

struct bolt_cursor {
    const struct bolt_file *file;
    uint64_t pages_left; /* limits the walk, so that a cycle of pages ends */
    uint64_t bytes_left; /* limits keys and values, so that they cannot overlap endlessly */
    uint32_t depth;
    struct {
        struct bytes page;
        uint32_t at;
        uint32_t count;
        bool leaf;
    } levels[BOLT_DEPTH_MAX];
    bool failed; /* the walk ended early, because the file is damaged */
};

/* Borrows the bytes. Returns INVALID if they are not a bbolt file, CORRUPT if both meta pages are
 * damaged, and UNSUPPORTED for another version. */
enum status bolt_open(struct bytes bytes, struct bolt_file *ret_file) MUST_CHECK;
/* A cursor over the buckets. */
struct bolt_cursor bolt_buckets(const struct bolt_file *file);
/* The next bucket by name, and a cursor over its pairs. False at the end, or if `failed` is set. */
bool bolt_next_bucket(struct bolt_cursor *buckets, struct bytes *ret_name,
                      struct bolt_cursor *ret_pairs);
/* Finds a bucket by name. False if there is none, or on damage, which sets `ret_pairs->failed`. */
bool bolt_bucket(const struct bolt_file *file, const char *name, struct bolt_cursor *ret_pairs);
/* The next pair, borrowed from the file; false at the end, or if `failed`. */
bool bolt_next(struct bolt_cursor *cursor, struct bytes *ret_key, struct bytes *ret_value);

#endif
