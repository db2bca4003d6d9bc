/* Paging for the listings of the dashboard's data browser (synod.v1.Browser and ConsulBrowser).
 *
 * A listing runs on the core thread, so a page is bounded twice: by its rows, and by the records
 * that it visits, including those that are filtered out or that the user may not read. A page that
 * reaches either bound sets `more`. Browser then returns a cursor, and ConsulBrowser the flag. */
#ifndef SYNOD_FRONT_SYNOD_BROWSER_H
#define SYNOD_FRONT_SYNOD_BROWSER_H

#include "front/synod/internal.h"
#include "service/znode/read.h"

#define PAGE_ROWS_MAX 100U
#define PAGE_VISITS_MAX 2000U /* in Browser */
#define PREVIEW_BYTES 128U

struct page {
    struct call *call;
    const struct machine *machine;
    struct arena *arena;
    struct authority authority;
    struct bytes prefix;
    struct bytes from; /* the cursor */
    uint32_t limit;    /* of rows */
    int64_t visits_left;
    bool more; /* the page ended before the listing did */
};

static inline struct page page_of(struct call *call, ProtobufCBinaryData prefix, uint32_t limit,
                                  uint32_t visits_max)
{
    struct front *front = call->front;
    return (struct page){
        .call = call,
        .machine = front_machine(front),
        .arena = &front->arena,
        .authority = {front_users(front), front_store(front), .arena = &front->arena},
        .prefix = message_bytes(prefix),
        .limit = limit == 0 || limit > PAGE_ROWS_MAX ? PAGE_ROWS_MAX : limit,
        .visits_left = visits_max};
}

/* Returns false, after failing the call, if this member must not serve reads. */
static inline bool page_begin(struct call *call, const Synod__V1__PageRequest *request,
                              struct page *ret_page)
{
    *ret_page = page_of(call, request->prefix, request->limit, PAGE_VISITS_MAX);
    ret_page->from = message_bytes(request->from);
    return call_passes(call, call_check_corrupt(call));
}

/* Counts a visit to a record. Returns false if that record belongs to the next page. */
static inline bool page_visit(struct page *page)
{
    page->more |= --page->visits_left < 0;
    return page->visits_left >= 0;
}

/* Returns whether a page that has `rows` rows can take another. */
static inline bool page_fits(struct page *page, size_t rows)
{
    page->more |= rows == page->limit;
    return rows < page->limit;
}

static inline bool page_may_read(const struct page *page, const struct key_range *range)
{
    return authorize_range(&page->authority, &page->call->who, range, PERMISSION_READ) ==
           REFUSAL_NONE;
}

static inline struct bytes page_join(const struct page *page, struct bytes a, struct bytes b)
{
    uint8_t *whole = arena_alloc(page->arena, a.size + b.size + 1);
    (void)bytes_copy(whole, a);
    (void)bytes_copy(whole + a.size, b);
    return bytes_of(whole, a.size + b.size);
}

/* The range of all keys with this prefix, which is not empty. */
static inline struct key_range page_below(const struct page *page, struct bytes prefix)
{
    uint8_t *end = arena_alloc(page->arena, prefix.size + 1);
    return (struct key_range){prefix, bytes_of(end, prefix_end(prefix.data, prefix.size, end))};
}

static inline void child_set_value(Synod__V1__Child *child, struct bytes value)
{
    child->value_size = value.size;
    child->value = message_data(bytes_take(&value, PREVIEW_BYTES));
}

/* Returns the next key of etcd or of Consul that has the page's prefix and that the user may read,
 * and moves the cursor past it. Returns NULL at the end of the page, which has `rows` rows. */
Synod__V1__Child *page_next_key(struct page *page, bool consul, size_t rows);

/* The identities for znode ACLs: those of an anonymous ZooKeeper client. A logged-in root is
 * "super". */
struct znode_ids browser_znode_ids(struct call *call);
struct failure failure_of_znode(enum znode_error error);

#endif
