/* Reads znodes for the dashboard. Both the user's roles and the nodes' ACLs apply. */
#include "front/synod/browser.h"

struct znode_ids browser_znode_ids(struct call *call)
{
    static const struct znode_id super = {.scheme = {(const uint8_t *)"super", 5}};
    const struct authority authority = {.users = front_users(call->front)};
    bool root = authority.users->enabled && authorize_root(&authority, &call->who) == REFUSAL_NONE;
    return (struct znode_ids){&super, root || call->front->config.editing.skip_acls};
}

static bool acl_allows_reading(struct call *call, const struct znode *node)
{
    return znode_allows(front_machine(call->front), node->acl, browser_znode_ids(call),
                        ZNODE_MAY_READ, &(struct znode_effort){0});
}

/* False: the node is missing or its ACL hides it, and the call has failed. */
static bool find_readable(struct call *call, struct bytes path, struct znode *ret_node)
{
    const struct machine *machine = front_machine(call->front);
    if (znode_zxid(machine) == 0 || !znode_get(machine, path, ret_node))
        call_fail(call, failure_of_znode(ZNODE_NO_NODE));
    else if (!acl_allows_reading(call, ret_node))
        call_fail(call, failure_of_znode(ZNODE_NO_AUTH));
    else
        return true;
    return false;
}

/* Is there a permission for some path that begins with the prefix? */
static bool leads_to_readable(const struct page *page, struct bytes prefix)
{
    struct key_range allowed;
    return authorize_first_readable(&page->authority, &page->call->who, prefix, &allowed) &&
           bytes_begin(allowed.key, prefix);
}

/* NULL: the user may read neither it nor anything below it. */
static Synod__V1__Child *describe_child(const struct page *page, struct bytes path)
{
    struct znode node;
    bool permitted = page_may_read(page, &(struct key_range){.key = path});
    if ((!permitted && !leads_to_readable(page, page_join(page, path, bytes_text("/")))) ||
        !znode_get(page->machine, path, &node))
        return NULL;
    Synod__V1__Child *child = message_new(page->arena, &synod__v1__child__descriptor);
    child->key = message_data(path);
    child->hidden = !permitted || !acl_allows_reading(page->call, &node);
    if (child->hidden)
        return child;
    child->count = node.stat.children;
    child->revision = node.stat.version;
    child->held = node.stat.owner != 0;
    child_set_value(child, node.data);
    return child;
}

/* Finds where to continue after a hidden child. The position comes from a permission, so as a
 * cursor it reveals no hidden name. False: no permission covers a later child or leads through one.
 *
 * Names and paths sort differently: "a" is before "a-b", but "a/x" is after it. So a later
 * permission may lead through any beginning of the first one's name. */
static bool skip_hidden(const struct page *page, struct bytes stem, struct bytes name,
                        struct bytes *ret_position)
{
    struct key_range allowed;
    struct bytes from = page_join(page, page_join(page, stem, name), bytes_of("", 1));
    while (authorize_first_readable(&page->authority, &page->call->who, from, &allowed) &&
           bytes_begin(allowed.key, stem)) {
        struct bytes rest = bytes_from(allowed.key, stem.size);
        struct bytes next = bytes_cut(&rest, '/');
        for (size_t size = 1; size <= next.size; size++) {
            *ret_position = bytes_of(next.data, size);
            if (bytes_compare(*ret_position, name) > 0)
                return true;
        }
        from = page_join(page, page_join(page, stem, next), bytes_text("0")); /* after "next/..." */
    }
    return false;
}

static void call_znodes(struct call *call, const void *message)
{
    Synod__V1__Child *rows[PAGE_ROWS_MAX];
    Synod__V1__ChildrenResponse reply = SYNOD__V1__CHILDREN_RESPONSE__INIT;
    struct page page;
    struct znode node;
    if (!page_begin(call, message, &page) ||
        !call_require(call, bytes_begin(page.prefix, bytes_text("/")),
                      "synod: the path of a znode begins with /"))
        return;
    struct bytes parent = znode_parent(page.prefix);
    struct bytes stem = bytes_of(page.prefix.data, parent.size + (parent.size > 1));
    struct bytes filter = bytes_from(page.prefix, stem.size);
    bool permitted =
        page_may_read(&page, &(struct key_range){.key = parent}) || leads_to_readable(&page, stem);
    if (!call_passes(call, permitted ? REFUSAL_NONE : REFUSAL_DENIED) ||
        !find_readable(call, parent, &node))
        return;
    struct bytes at = bytes_compare(page.from, filter) > 0 ? page.from : filter;
    struct znode_names names = znode_children_from(page.machine, parent, at);
    for (struct bytes name; znode_names_next(&names, &name) && bytes_begin(name, filter);) {
        if (!page_fits(&page, reply.n_children) || !page_visit(&page)) {
            reply.next = message_data(at);
            break;
        }
        Synod__V1__Child *child = describe_child(&page, page_join(&page, stem, name));
        at = page_join(&page, name, bytes_of("", 1));
        if (child != NULL)
            rows[reply.n_children++] = child;
        else if (skip_hidden(&page, stem, name, &at))
            names = znode_children_from(page.machine, parent, at);
        else
            break;
    }
    reply.children = rows;
    call_reply(call, &reply.base);
}

static void describe_acl(struct call *call, const struct znode *node, Synod__V1__Znode *reply)
{
    struct reader list = znode_acl_list(front_machine(call->front), node->acl);
    for (struct znode_acl entry; reply->n_acl < ZNODE_ACL_MAX && znode_acl_next(&list, &entry);) {
        Synod__V1__ZnodeAclEntry *row = reply->acl[reply->n_acl++] =
            message_new(&call->front->arena, &synod__v1__znode_acl_entry__descriptor);
        bool digest = bytes_is(entry.who.scheme, "digest");
        row->rights = entry.rights;
        row->scheme = message_data(entry.who.scheme);
        row->id = message_data(digest ? bytes_cut(&entry.who.id, ':') : entry.who.id);
    }
}

static void call_get(struct call *call, const void *message)
{
    const Synod__V1__GetZnodeRequest *request = message;
    struct bytes path = message_bytes(request->path);
    Synod__V1__ZnodeAclEntry *acl[ZNODE_ACL_MAX];
    Synod__V1__Znode reply = SYNOD__V1__ZNODE__INIT;
    struct znode node;
    if (!call_passes(call, access_range(call, &(struct key_range){.key = path})) ||
        !find_readable(call, path, &node))
        return;
    reply.data = message_data(node.data);
    reply.version = node.stat.version;
    reply.ctime = node.stat.ctime;
    reply.mtime = node.stat.mtime;
    reply.czxid = node.stat.czxid;
    reply.mzxid = node.stat.mzxid;
    reply.ephemeral_owner = node.stat.owner;
    reply.children = node.stat.children;
    reply.acl = acl;
    describe_acl(call, &node, &reply);
    call_reply(call, &reply.base);
}

const struct method browser_znode_methods[] = {
    {"Znodes", "/synod/v1/browser/znodes", ACCESS_USER, .request = call_znodes},
    {"GetZnode", "/synod/v1/browser/get-znode", ACCESS_USER, .fresh = true, .request = call_get},
    {0},
};
