/* Lists etcd's leases and ZooKeeper's sessions for the dashboard, a page at a time (browser.h). The
 * cursor identifies the last record that the previous page visited. */
#include "front/synod/browser.h"
#include "store/import_leases.h"

#define CURSOR_SIZE 16U

static ProtobufCBinaryData cursor_of(const struct page *page, uint64_t id, uint64_t generation)
{
    struct writer w = writer_of(arena_alloc(page->arena, CURSOR_SIZE), CURSOR_SIZE);
    write_u64(&w, id);
    write_u64(&w, generation);
    return message_data(writer_bytes(&w));
}

/* As in etcd, a user must be allowed to read all keys of the lease. Each counts as a visit, so only
 * root sees a lease that has more keys than a page may visit. */
static bool lease_visible(struct page *page, int64_t id, uint64_t keys)
{
    const struct principal *who = &page->call->who;
    if (authorize_root(&page->authority, who) == REFUSAL_NONE)
        return true;
    if (keys > PAGE_VISITS_MAX)
        return false;
    page->visits_left -= (int64_t)keys;
    return authorize_lease(&page->authority, who, id, PERMISSION_READ) == REFUSAL_NONE;
}

static void call_leases(struct call *call, const void *message)
{
    Synod__V1__LeaseSummary *rows[PAGE_ROWS_MAX];
    Synod__V1__LeasesResponse reply = SYNOD__V1__LEASES_RESPONSE__INIT;
    struct page page;
    if (!page_begin(call, message, &page))
        return;
    const struct store *store = page.authority.store;
    struct reader from = reader_of(page.from);
    struct lease_info lease = {.id = (int64_t)read_u64(&from)};
    lease.generation = read_u64(&from);
    for (struct lease_info last = lease; store_lease_next(store, &lease); last = lease) {
        struct bytes first = BYTES_EMPTY;
        uint64_t keys = store_lease_keys_count(store, lease.id);
        if (!page_fits(&page, reply.n_leases) || !page_visit(&page)) {
            reply.next = cursor_of(&page, (uint64_t)last.id, last.generation);
            break;
        }
        (void)store_lease_first_key(store, lease.id, &first);
        if (lease_is_reserved(lease.id) || !bytes_begin(first, page.prefix) ||
            !lease_visible(&page, lease.id, keys))
            continue;
        Synod__V1__LeaseSummary *row = rows[reply.n_leases++] =
            message_new(page.arena, &synod__v1__lease_summary__descriptor);
        row->id = lease.id;
        row->granted_ttl = lease.ttl;
        row->keys = keys;
        row->first_key = message_data(first);
    }
    reply.leases = rows;
    call_reply(call, &reply.base);
}

static void call_znode_sessions(struct call *call, const void *message)
{
    Synod__V1__ZnodeSessionSummary *rows[PAGE_ROWS_MAX];
    Synod__V1__ZnodeSessionsResponse reply = SYNOD__V1__ZNODE_SESSIONS_RESPONSE__INIT;
    struct page page;
    if (!page_begin(call, message, &page))
        return;
    struct reader from = reader_of(page.from);
    struct znode_session session = {.id = read_u64(&from)};
    /* A filter within a protected node would confirm guesses of its children's names. */
    bool may_filter = protected_znodes_cut(call, page.prefix).size == page.prefix.size;
    bool lists = may_filter && znode_zxid(page.machine) != 0;
    for (uint64_t last = session.id; lists && znode_session_next(page.machine, &session);
         last = session.id) {
        struct bytes first = BYTES_EMPTY;
        struct znode_names ephemerals = znode_ephemerals(page.machine, session.id, page.prefix);
        if (!page_fits(&page, reply.n_sessions) || !page_visit(&page)) {
            reply.next = cursor_of(&page, last, 0);
            break;
        }
        if (ephemerals.count == 0 && page.prefix.size > 0)
            continue;
        Synod__V1__ZnodeSessionSummary *row = rows[reply.n_sessions++] =
            message_new(page.arena, &synod__v1__znode_session_summary__descriptor);
        row->id = session.id;
        row->timeout_ms = session.timeout_ms;
        row->ephemerals = ephemerals.count;
        (void)znode_names_next(&ephemerals, &first);
        row->first_ephemeral = message_data(protected_znodes_cut(call, first));
    }
    reply.sessions = rows;
    call_reply(call, &reply.base);
}

const struct method browser_lease_methods[] = {
    {"Leases", "/synod/v1/browser/leases", ACCESS_USER, .request = call_leases},
    {"ZnodeSessions", "/synod/v1/browser/znode-sessions", ACCESS_ROOT,
     .request = call_znode_sessions},
    {0},
};
