/* Lists etcd's and Consul's keys one level at a time. A page takes a few searches per row, however
 * many keys its folders contain or the user may not read. */
#include "front/synod/browser.h"
#include "service/consul/census.h"

#define PREVIEWED_BELOW 1024U /* larger values may be compressed */

struct key_source {
    /* Describes the first key at or after `from`. False: there is none. */
    bool (*seek)(const struct page *page, struct bytes from, Synod__V1__Child *ret_child);
    uint64_t (*count)(const struct page *page, const struct key_range *folder);
    bool fenced; /* its keys move with a shard */
};

static bool etcd_seek(const struct page *page, struct bytes from, Synod__V1__Child *ret_child)
{
    const struct store *store = page->authority.store;
    struct range_query query = {.range = {from, bytes_of("", 1)}, .limit = 1, .sizes_only = true};
    struct range_result found;
    struct kv kv;
    if (store_range(store, &query, page->arena, &found) != REFUSAL_NONE || found.kvs_count == 0)
        return false;
    ret_child->key = message_data(found.kvs[0].key);
    ret_child->revision = found.kvs[0].mod_revision;
    ret_child->held = found.kvs[0].lease != 0;
    ret_child->value_size = found.kvs[0].value.size;
    if (ret_child->value_size < PREVIEWED_BELOW &&
        store_get(store, found.kvs[0].key, page->arena, &kv))
        child_set_value(ret_child, kv.value);
    return true;
}

static uint64_t etcd_count(const struct page *page, const struct key_range *folder)
{
    return store_count(page->authority.store, folder);
}

static bool consul_seek(const struct page *page, struct bytes from, Synod__V1__Child *ret_child)
{
    struct consul_entry entry;
    if (!consul_entry_from(page->machine, from, &entry))
        return false;
    ret_child->key = message_data(entry.key);
    ret_child->revision = (int64_t)entry.modify_index;
    ret_child->held = entry.session.size > 0;
    child_set_value(ret_child, entry.value);
    return true;
}

static uint64_t consul_count(const struct page *page, const struct key_range *folder)
{
    return consul_entries_count(page->machine, folder->key);
}

static bool served(const struct page *page, const struct key_source *source,
                   const struct key_range *range)
{
    return !source->fenced || call_fence_range(page->call, range) == REFUSAL_NONE;
}

/* Replaces a key that lies below the page's level by its folder. Returns the position after it. */
static struct bytes roll_up(const struct page *page, const struct key_source *source,
                            Synod__V1__Child *child)
{
    struct bytes key = message_bytes(child->key);
    const uint8_t *slash = memchr(key.data + page->prefix.size, '/', key.size - page->prefix.size);
    if (slash == NULL)
        return page_join(page, key, bytes_of("", 1));
    struct key_range folder = page_below(page, bytes_of(key.data, (size_t)(slash + 1 - key.data)));
    synod__v1__child__init(child);
    child->key = message_data(folder.key);
    child->folder = true;
    if (page_may_read(page, &folder) && served(page, source, &folder))
        child->count = source->count(page, &folder);
    return folder.end;
}

static void list_level(struct call *call, const void *message, const struct key_source *source)
{
    Synod__V1__Child *rows[PAGE_ROWS_MAX];
    Synod__V1__ChildrenResponse reply = SYNOD__V1__CHILDREN_RESPONSE__INIT;
    struct page page;
    struct key_range allowed;
    if (!page_begin(call, message, &page))
        return;
    struct bytes at = bytes_compare(page.from, page.prefix) > 0 ? page.from : page.prefix;
    if (at.size == 0)
        at = bytes_of("", 1);
    while (authorize_first_readable(&page.authority, &call->who, at, &allowed)) {
        Synod__V1__Child *child = message_new(page.arena, &synod__v1__child__descriptor);
        if (!source->seek(&page, allowed.key, child) ||
            !bytes_begin(message_bytes(child->key), page.prefix))
            break;
        struct key_range found = {.key = message_bytes(child->key)};
        if (page_full(&page, reply.n_children)) {
            reply.next = message_data(allowed.key); /* the key itself may be a secret */
            break;
        }
        if (!key_range_contains(&allowed, found.key)) {
            /* Continue from the end of the permission, which reveals nothing in `next`. */
            at = key_range_single(&allowed) ? page_join(&page, allowed.key, bytes_of("", 1))
                                            : allowed.end;
            continue;
        }
        at = roll_up(&page, source, child);
        if (child->folder || served(&page, source, &found))
            rows[reply.n_children++] = child;
    }
    reply.children = rows;
    call_reply(call, &reply.base);
}

static void call_keys(struct call *call, const void *message)
{
    list_level(call, message, &(struct key_source){etcd_seek, etcd_count, .fenced = true});
}

static void call_consul_keys(struct call *call, const void *message)
{
    list_level(call, message, &(struct key_source){consul_seek, consul_count, .fenced = false});
}

static void call_overview(struct call *call, const void *message)
{
    (void)message;
    Synod__V1__OverviewResponse reply = SYNOD__V1__OVERVIEW_RESPONSE__INIT;
    reply.zookeeper = znode_zxid(front_machine(call->front)) != 0;
    reply.consul = consul_indexes(front_machine(call->front))->latest != 0;
    call_reply(call, &reply.base);
}

const struct method browser_key_methods[] = {
    {"Overview", "/synod/v1/browser/overview", ACCESS_USER, .request = call_overview},
    {"Keys", "/synod/v1/browser/keys", ACCESS_USER, .request = call_keys},
    {"ConsulKeys", "/synod/v1/browser/consul-keys", ACCESS_USER, .request = call_consul_keys},
    {0},
};
