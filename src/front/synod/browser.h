/* What the handlers of synod.v1.Browser share. */
#ifndef SYNOD_FRONT_SYNOD_BROWSER_H
#define SYNOD_FRONT_SYNOD_BROWSER_H

#include "front/synod/internal.h"
#include "service/znode/read.h"

#define PAGE_ROWS_MAX 100U
#define PAGE_VISITS_MAX 2000U /* records per page, including those that are skipped */
#define PREVIEW_BYTES 128U

struct page {
    struct call *call;
    const struct machine *machine;
    struct arena *arena;
    struct authority authority;
    struct bytes prefix;
    struct bytes from;
    uint32_t limit;
    uint32_t visits;
};

/* False: this member must not serve reads, and the call has failed. */
static inline bool page_begin(struct call *call, const Synod__V1__PageRequest *request,
                              struct page *ret_page)
{
    struct front *front = call->front;
    uint32_t limit = request->limit;
    *ret_page =
        (struct page){.call = call,
                      .machine = front_machine(front),
                      .arena = &front->arena,
                      .authority = {front_users(front), front_store(front), .arena = &front->arena},
                      .prefix = message_bytes(request->prefix),
                      .from = message_bytes(request->from),
                      .limit = limit == 0 || limit > PAGE_ROWS_MAX ? PAGE_ROWS_MAX : limit};
    return call_passes(call, call_standing(call));
}

/* Counts a visit. True: the record at hand begins the next page instead. */
static inline bool page_full(struct page *page, size_t rows)
{
    return rows == page->limit || page->visits++ >= PAGE_VISITS_MAX;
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

/* Znodes are judged by ACLs as for an anonymous ZooKeeper client. A logged-in root is "super". */
struct znode_ids browser_znode_ids(struct call *call);
struct failure failure_of_znode(enum znode_error error);

#endif
