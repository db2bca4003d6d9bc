/* Reads a bbolt file (etcd's database) from memory. The file is untrusted, so every offset, size
 * and page number is checked before use.
 *
 * Invariant: a cursor visits no more pages than the file has, so it always terminates. */
#include "bolt/format.h"

struct page {
    struct bytes bytes; /* including its overflow pages */
    uint32_t flags;
    uint32_t count;
};

/* Reads one of the two meta pages. The valid one with the higher transaction ID wins. */
static enum status read_meta(struct bytes bytes, size_t at, struct bolt_file *file, uint64_t *txid)
{
    if (bytes.size < at + PAGE_HEADER + META_SIZE)
        return STATUS_INVALID;
    const uint8_t *meta = bytes.data + at + PAGE_HEADER;
    if (load_u32(meta) != BOLT_MAGIC)
        return STATUS_INVALID;
    if (load_u32(meta + 4) != BOLT_VERSION)
        return STATUS_UNSUPPORTED;
    size_t page_size = load_u32(meta + 8);
    if (load_u64(meta + META_SUMMED) != meta_sum(meta) || page_size < 1024 ||
        page_size > (1u << 20) || (page_size & (page_size - 1)) != 0)
        return STATUS_CORRUPT;
    if (file->page_size == 0 || load_u64(meta + 48) >= *txid) {
        file->page_size = page_size;
        file->root = load_u64(meta + 16);
        file->pages = load_u64(meta + 40);
        *txid = load_u64(meta + 48);
    }
    return STATUS_OK;
}

enum status bolt_open(struct bytes bytes, struct bolt_file *ret_file)
{
    uint64_t txid = 0;
    *ret_file = (struct bolt_file){.bytes = bytes};
    enum status first = read_meta(bytes, 0, ret_file, &txid);
    /* The second meta page is one page in. If the first is damaged, try every page size. */
    for (size_t at = 1024; at <= (1u << 20); at *= 2) {
        if (first == STATUS_OK && at != ret_file->page_size)
            continue;
        struct bolt_file other = *ret_file;
        if (read_meta(bytes, at, &other, &txid) == STATUS_OK && other.page_size == at) {
            *ret_file = other;
            return STATUS_OK;
        }
    }
    return first;
}

static bool page_read(const struct bolt_file *file, uint64_t number, struct page *ret_page)
{
    uint64_t pages = file->bytes.size / file->page_size;
    if (number >= pages)
        return false;
    const uint8_t *at = file->bytes.data + number * file->page_size;
    uint64_t overflow = load_u32(at + 12);
    if (load_u64(at) != number || overflow >= pages - number)
        return false;
    ret_page->bytes = bytes_of(at, (size_t)((overflow + 1) * file->page_size));
    ret_page->flags = (uint32_t)at[8] | (uint32_t)at[9] << 8;
    ret_page->count = (uint32_t)at[10] | (uint32_t)at[11] << 8;
    return true;
}

/* Descends to this page. Fails unless its elements lie within it. */
static bool cursor_push(struct bolt_cursor *cursor, const struct page *page)
{
    bool leaf = page->flags == FLAG_LEAF;
    if (cursor->depth == BOLT_DEPTH_MAX || cursor->pages_left == 0 ||
        (!leaf && page->flags != FLAG_BRANCH) ||
        page->bytes.size < PAGE_HEADER + (size_t)page->count * ELEMENT)
        return false;
    cursor->pages_left--;
    cursor->levels[cursor->depth].page = page->bytes;
    cursor->levels[cursor->depth].at = 0;
    cursor->levels[cursor->depth].count = page->count;
    cursor->levels[cursor->depth].leaf = leaf;
    cursor->depth++;
    return true;
}

static bool cursor_enter(struct bolt_cursor *cursor, uint64_t number)
{
    struct page page;
    return page_read(cursor->file, number, &page) && cursor_push(cursor, &page);
}

static struct bolt_cursor cursor_of(const struct bolt_file *file)
{
    return (struct bolt_cursor){.file = file,
                                .pages_left = file->bytes.size / file->page_size + 1,
                                .bytes_left = file->bytes.size};
}

/* The `size` bytes at offset `from` of an element. False if they exceed the page. */
static bool span(struct bytes page, size_t element, uint64_t from, uint64_t size,
                 struct bytes *ret_bytes)
{
    uint64_t begin = element + from;
    if (begin > page.size || size > page.size - begin)
        return false;
    *ret_bytes = bytes_of(page.data + begin, (size_t)size);
    return true;
}

static bool element_read(struct bolt_cursor *cursor, uint32_t *ret_flags, struct bytes *ret_key,
                         struct bytes *ret_value)
{
    struct bytes page = cursor->levels[cursor->depth - 1].page;
    size_t at = PAGE_HEADER + (size_t)cursor->levels[cursor->depth - 1].at * ELEMENT;
    uint64_t offset = load_u32(page.data + at + 4);
    uint64_t key_size = load_u32(page.data + at + 8);
    uint64_t value_size = load_u32(page.data + at + 12);
    *ret_flags = load_u32(page.data + at);
    if (key_size + value_size > cursor->bytes_left)
        return false;
    cursor->bytes_left -= key_size + value_size;
    return span(page, at, offset, key_size, ret_key) &&
           span(page, at, offset + key_size, value_size, ret_value);
}

static bool next(struct bolt_cursor *cursor, uint32_t *ret_flags, struct bytes *ret_key,
                 struct bytes *ret_value)
{
    while (cursor->depth > 0 && !cursor->failed) {
        uint32_t top = cursor->depth - 1;
        if (cursor->levels[top].at == cursor->levels[top].count) {
            cursor->depth--;
        } else if (cursor->levels[top].leaf) {
            cursor->failed = !element_read(cursor, ret_flags, ret_key, ret_value);
            cursor->levels[top].at++;
            return !cursor->failed;
        } else {
            size_t at = PAGE_HEADER + (size_t)cursor->levels[top].at++ * ELEMENT;
            cursor->failed =
                !cursor_enter(cursor, load_u64(cursor->levels[top].page.data + at + 8));
        }
    }
    return false;
}

/* A small bucket may be inline: its page is stored in its value. */
static bool enter_bucket(struct bolt_cursor *cursor, struct bytes value)
{
    if (value.size < 16)
        return false;
    uint64_t root = load_u64(value.data);
    if (root != 0)
        return cursor_enter(cursor, root);
    struct bytes inside = bytes_of(value.data + 16, value.size - 16);
    if (inside.size < PAGE_HEADER)
        return false;
    struct page page = {.bytes = inside,
                        .flags = (uint32_t)inside.data[8] | (uint32_t)inside.data[9] << 8,
                        .count = (uint32_t)inside.data[10] | (uint32_t)inside.data[11] << 8};
    return cursor_push(cursor, &page);
}

struct bolt_cursor bolt_buckets(const struct bolt_file *file)
{
    struct bolt_cursor buckets = cursor_of(file);
    buckets.failed = !cursor_enter(&buckets, file->root);
    return buckets;
}

bool bolt_next_bucket(struct bolt_cursor *buckets, struct bytes *ret_name,
                      struct bolt_cursor *ret_pairs)
{
    struct bytes value;
    uint32_t flags;
    while (next(buckets, &flags, ret_name, &value)) {
        if ((flags & ELEMENT_BUCKET) == 0)
            continue;
        *ret_pairs = cursor_of(buckets->file);
        buckets->failed = !enter_bucket(ret_pairs, value);
        return !buckets->failed;
    }
    return false;
}

bool bolt_bucket(const struct bolt_file *file, const char *name, struct bolt_cursor *ret_pairs)
{
    struct bolt_cursor buckets = bolt_buckets(file);
    struct bytes found;
    while (bolt_next_bucket(&buckets, &found, ret_pairs)) {
        if (bytes_equal(found, bytes_text(name)))
            return true;
    }
    *ret_pairs = (struct bolt_cursor){.file = file, .failed = buckets.failed};
    return false;
}

bool bolt_next(struct bolt_cursor *cursor, struct bytes *ret_key, struct bytes *ret_value)
{
    uint32_t flags;
    while (next(cursor, &flags, ret_key, ret_value)) {
        if ((flags & ELEMENT_BUCKET) == 0)
            return true;
    }
    return false;
}
