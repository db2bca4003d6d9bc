/* Writes a bbolt file (etcd's database) as a stream. Pages are filled greedily: the leaves first,
 * then each level above them. bolt_count must predict the same layout, so both use page_fits.
 *
 * Invariant: pages are output in the order of their numbers, without a gap. */
#include "bolt/format.h"

static bool page_fits(const struct bolt_page *page, size_t size)
{
    uint64_t whole = PAGE_HEADER + (page->count + (uint64_t)1) * ELEMENT + page->size + size;
    return page->count == 0 || whole <= BOLT_PAGE;
}

/* Its size in pages, including overflow pages. */
static uint64_t page_pages(const struct bolt_page *page)
{
    uint64_t whole = PAGE_HEADER + (uint64_t)page->count * ELEMENT + page->size;
    return (whole + BOLT_PAGE - 1) / BOLT_PAGE;
}

void bolt_count(struct bolt_size *size, size_t key_size, size_t value_size)
{
    if (!page_fits(&size->last, key_size + value_size)) {
        size->leaves++;
        size->pages += page_pages(&size->last);
        size->last = (struct bolt_page){0};
    }
    size->last.count++;
    size->last.size += key_size + value_size;
}

uint64_t bolt_pages(const struct bolt_size *size, size_t key_max)
{
    uint64_t level = size->leaves + 1;
    uint64_t pages = size->pages + page_pages(&size->last);
    uint64_t fit = (BOLT_PAGE - PAGE_HEADER) / (ELEMENT + key_max);
    while (level > 1) {
        level = (level + fit - 1) / fit;
        pages += level;
    }
    return pages;
}

/* The root is written last. If it is the only leaf, it is first, and may have overflow pages. */
uint64_t bolt_root(const struct bolt_size *size, size_t key_max)
{
    return size->leaves == 0 ? 0 : bolt_pages(size, key_max) - 1;
}

/* --- One page --------------------------------------------------------------------------------- */

static void write_header(struct buffer *out, uint64_t page, uint32_t flags, uint32_t count,
                         uint32_t overflow)
{
    buffer_u64(out, page);
    buffer_u16(out, (uint16_t)flags);
    buffer_u16(out, (uint16_t)count);
    buffer_u32(out, overflow);
}

static void write_zeros(struct buffer *out, size_t size)
{
    uint8_t *zeros = buffer_extend(out, size);
    if (zeros != NULL && size > 0)
        memset(zeros, 0, size);
}

/* Converts key offsets from relative to the content to relative to their element. */
static void rebase_offsets(struct bolt_tree *tree, bool leaf)
{
    for (uint32_t i = 0; i < tree->page.count; i++) {
        uint8_t *offset = tree->elements.data + (size_t)i * ELEMENT + (leaf ? 4 : 0);
        store_u32(offset, load_u32(offset) + (tree->page.count - i) * ELEMENT);
    }
}

static void note_child(struct bolt_tree *tree, bool leaf)
{
    struct reader r = reader_of(buffer_bytes(&tree->elements));
    if (leaf)
        (void)read_u32(&r);
    (void)read_u32(&r);
    size_t size = tree->page.count == 0 ? 0 : read_u32(&r);
    if (tree->key_max != 0 && size > tree->key_max)
        size = tree->key_max;
    buffer_u64(&tree->children, tree->next);
    buffer_sized(&tree->children, bytes_of(tree->content.data, size));
    tree->children_count++;
}

static void page_end(struct bolt_tree *tree, bool leaf)
{
    uint64_t pages = page_pages(&tree->page);
    uint64_t used = PAGE_HEADER + (uint64_t)tree->page.count * ELEMENT + tree->page.size;
    if (!tree->elements.failed && !tree->content.failed) {
        note_child(tree, leaf);
        rebase_offsets(tree, leaf);
        write_header(tree->out, tree->next, leaf ? FLAG_LEAF : FLAG_BRANCH, tree->page.count,
                     (uint32_t)(pages - 1));
        buffer_append(tree->out, buffer_bytes(&tree->elements));
        buffer_append(tree->out, buffer_bytes(&tree->content));
        write_zeros(tree->out, (size_t)(pages * BOLT_PAGE - used));
        tree->next += pages;
        buffer_clear(&tree->elements);
        buffer_clear(&tree->content);
    }
    tree->page = (struct bolt_page){0};
}

/* --- A bucket --------------------------------------------------------------------------------- */

void bolt_tree_begin(struct bolt_tree *tree, struct mem *mem, struct buffer *out, uint64_t page,
                     size_t key_max)
{
    *tree = (struct bolt_tree){.out = out, .next = page, .key_max = key_max};
    buffer_init(&tree->elements, mem, BOLT_PAGE);
    buffer_init(&tree->content, mem, UINT32_MAX);
    buffer_init(&tree->children, mem, UINT32_MAX);
}

static uint8_t *pair_add(struct bolt_tree *tree, bool leaf, struct bytes key, size_t value_size)
{
    if (!page_fits(&tree->page, key.size + value_size))
        page_end(tree, leaf);
    if (leaf)
        buffer_u32(&tree->elements, 0);
    buffer_u32(&tree->elements, (uint32_t)tree->page.size);
    buffer_u32(&tree->elements, (uint32_t)key.size);
    if (leaf)
        buffer_u32(&tree->elements, (uint32_t)value_size);
    tree->page.count++;
    tree->page.size += key.size + value_size;
    buffer_append(&tree->content, key);
    return buffer_extend(&tree->content, value_size);
}

uint8_t *bolt_tree_add(struct bolt_tree *tree, struct bytes key, size_t value_size)
{
    ensure(key.size > 0);
    return pair_add(tree, true, key, value_size);
}

void bolt_tree_put(struct bolt_tree *tree, struct bytes key, struct bytes value)
{
    uint8_t *at = bolt_tree_add(tree, key, value.size);
    if (at != NULL && value.size > 0)
        memcpy(at, value.data, value.size);
}

/* Writes the level of branch pages above the pages that were written last. */
static void level_end(struct bolt_tree *tree)
{
    struct buffer below = tree->children;
    uint64_t count = tree->children_count;
    buffer_init(&tree->children, below.mem, below.limit);
    tree->children_count = 0;
    struct reader r = reader_of(buffer_bytes(&below));
    for (uint64_t i = 0; i < count; i++) {
        uint64_t page = read_u64(&r);
        (void)pair_add(tree, false, read_sized(&r), 0);
        buffer_u64(&tree->elements, page);
    }
    ensure(reader_done(&r));
    page_end(tree, false);
    buffer_release(&below);
}

bool bolt_tree_end(struct bolt_tree *tree, uint64_t *ret_root)
{
    page_end(tree, true);
    while (tree->children_count > 1 && !tree->children.failed)
        level_end(tree);
    *ret_root = tree->children.size >= 8 ? load_u64(tree->children.data) : 0;
    return !tree->children.failed && !tree->elements.failed && !tree->content.failed &&
           !tree->out->failed;
}

void bolt_tree_release(struct bolt_tree *tree)
{
    buffer_release(&tree->elements);
    buffer_release(&tree->content);
    buffer_release(&tree->children);
}

/* --- The first pages -------------------------------------------------------------------------- */

static void write_meta(struct buffer *out, uint64_t number, uint64_t pages)
{
    size_t at = out->size + PAGE_HEADER;
    write_header(out, number, FLAG_META, 0, 0);
    buffer_u32(out, BOLT_MAGIC);
    buffer_u32(out, BOLT_VERSION);
    buffer_u32(out, (uint32_t)BOLT_PAGE);
    buffer_u32(out, 0);
    buffer_u64(out, 3); /* the root bucket, */
    buffer_u64(out, 0); /* its sequence */
    buffer_u64(out, 2); /* free pages */
    buffer_u64(out, pages);
    buffer_u64(out, number); /* transaction ID: the higher of the two wins */
    if (!out->failed)
        buffer_u64(out, meta_sum(out->data + at));
    write_zeros(out, BOLT_PAGE - PAGE_HEADER - META_SIZE);
}

void bolt_header(struct buffer *out, struct mem *mem, const struct bolt_bucket *buckets,
                 uint32_t buckets_count, uint64_t pages)
{
    struct bolt_tree root;
    uint64_t page;
    write_meta(out, 0, pages);
    write_meta(out, 1, pages);
    write_header(out, 2, FLAG_FREELIST, 0, 0);
    write_zeros(out, BOLT_PAGE - PAGE_HEADER);
    bolt_tree_begin(&root, mem, out, 3, 0);
    for (uint32_t i = 0; i < buckets_count; i++) {
        uint8_t *value = bolt_tree_add(&root, bytes_text(buckets[i].name), 16);
        if (value == NULL)
            continue;
        store_u32(root.elements.data + (size_t)i * ELEMENT, ELEMENT_BUCKET);
        store_u64(value, buckets[i].root);
        store_u64(value + 8, 0);
    }
    bool whole = bolt_tree_end(&root, &page);
    ensure(!whole || (page == 3 && root.next == BOLT_HEADER_PAGES));
    bolt_tree_release(&root);
}
