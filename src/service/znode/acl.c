/* ZooKeeper's access control lists (ACLs): validation, permission checks, and storage. Each
 * distinct ACL is stored once, under a number, with a reference count. */
#include "service/znode/edit.h"

#define EFFORT_OF_REQUEST 524288 /* the allowance of a request (struct znode_effort) */
#define EFFORT_OF_OPERATION 8192 /* added to it for each operation */
#define EFFORT_OF_COMPARISON 8u
#define EFFORT_OF_BYTE_ADDED 8u

static bool is_anyone(const struct znode_id *who)
{
    return bytes_is(who->scheme, "world") && bytes_is(who->id, "anyone");
}

static struct bytes open_list(void)
{
    return bytes_text("\37\5world\6anyone");
}

/* --- Permission checks ------------------------------------------------------------------------ */

struct reader znode_acl_list(const struct machine *machine, uint64_t acl)
{
    struct znode_key key;
    if (acl == ZNODE_ACL_OPEN)
        return reader_of(open_list());
    return znode_row(machine, znode_key_numbered(&key, ZNODE_ROW_ACL, acl, BYTES_EMPTY));
}

static bool matches(const struct znode_id *entry, const struct znode_id *proved)
{
    if (!bytes_equal(entry->scheme, proved->scheme))
        return false;
    return bytes_is(entry->scheme, "ip") ? znode_address_matches(entry->id, &proved->id)
                                         : bytes_equal(entry->id, proved->id);
}

bool znode_affords(struct znode_effort *effort)
{
    effort->spent -= EFFORT_OF_OPERATION;
    return effort->spent <= EFFORT_OF_REQUEST;
}

bool znode_allows(const struct machine *machine, uint64_t acl, struct znode_ids ids,
                  uint32_t rights, struct znode_effort *effort)
{
    if (acl == ZNODE_ACL_OPEN)
        return true;
    if (acl != effort->acl)
        *effort = (struct znode_effort){.spent = effort->spent, .acl = acl};
    if ((rights & ~effort->denied) == 0)
        return false;
    bool allowed = (rights & effort->granted) != 0;
    for (uint32_t i = 0; i < ids.count; i++)
        allowed |= bytes_is(ids.items[i].scheme, "super");
    struct reader list = znode_acl_list(machine, acl);
    for (struct znode_acl entry; !allowed && znode_acl_next(&list, &entry);) {
        effort->spent += (int64_t)(entry.who.id.size + EFFORT_OF_COMPARISON);
        if ((entry.rights & rights) == 0)
            continue;
        effort->spent += (int64_t)EFFORT_OF_COMPARISON * ids.count;
        allowed = is_anyone(&entry.who);
        for (uint32_t i = 0; i < ids.count && !allowed; i++)
            allowed = matches(&entry.who, &ids.items[i]);
        effort->granted |= allowed ? entry.rights : 0;
    }
    effort->denied |= allowed ? 0 : rights;
    return allowed;
}

/* --- Protected nodes -------------------------------------------------------------------------- */

static bool list_protects(struct reader list)
{
    uint32_t public_rights = 0;
    bool has_hash = false;
    for (struct znode_acl entry; znode_acl_next(&list, &entry);) {
        if (is_anyone(&entry.who))
            public_rights |= entry.rights;
        has_hash |= bytes_is(entry.who.scheme, "digest");
    }
    bool hides_hash = has_hash && (public_rights & ZNODE_MAY_ADMIN) == 0; /* as getACL does */
    return (public_rights & ZNODE_MAY_READ) == 0 || hides_hash;
}

bool znode_acl_protects(const struct machine *machine, uint64_t acl)
{
    return list_protects(znode_acl_list(machine, acl));
}

/* An ACL has a row only while a node uses it. */
bool znode_any_protected(const struct machine *machine)
{
    struct znode_key key;
    (void)znode_key(&key, ZNODE_ROW_ACL, BYTES_EMPTY);
    for (struct znode_names lists = znode_rows(machine, &key, 0); lists.rows-- > 0;) {
        if (list_protects(reader_of(lists.row.value)))
            return true;
        (void)keyspace_next(&lists.row);
    }
    return false;
}

bool znode_was_protected(const struct machine *machine)
{
    return znode_cache(machine)->protects;
}

struct bytes znode_listable_part(const struct machine *machine, struct bytes top, struct bytes path)
{
    struct znode_effort effort = {0};
    struct znode node;
    for (size_t slash = top.size > 1 ? top.size : 0; slash + 1 < path.size; slash++) {
        if (path.data[slash] != '/')
            continue;
        struct bytes ancestor = bytes_of(path.data, max_u64(slash, 1));
        /* A missing node may have been protected until it was deleted. */
        bool lists =
            znode_get(machine, ancestor, &node)
                ? znode_allows(machine, node.acl, (struct znode_ids){0}, ZNODE_MAY_READ, &effort)
                : !znode_was_protected(machine);
        if (!lists)
            return bytes_of(path.data, slash + 1);
    }
    return path;
}

/* --- Validation ------------------------------------------------------------------------------- */

/* A digest ID has exactly two parts. As in Java's String.split, trailing colons do not count. */
static bool is_digest(struct bytes id)
{
    size_t colons = 0;
    while (id.size > 0 && id.data[id.size - 1] == ':')
        id.size--;
    for (size_t i = 0; i < id.size; i++)
        colons += id.data[i] == ':';
    return colons == 1;
}

static bool is_valid(const struct znode_id *who)
{
    if (bytes_is(who->scheme, "digest"))
        return is_digest(who->id);
    if (bytes_is(who->scheme, "ip"))
        return znode_address_matches(who->id, NULL);
    if (bytes_is(who->scheme, "x509"))
        return who->id.size > 0 && memchr(who->id.data, '=', who->id.size) != NULL;
    return is_anyone(who);
}

static bool is_repeated(const struct znode_acl *first, const struct znode_acl *entry)
{
    for (; first < entry; first++) {
        if (first->rights == entry->rights && bytes_equal(first->who.id, entry->who.id) &&
            bytes_equal(first->who.scheme, entry->who.scheme))
            return true;
    }
    return false;
}

/* "auth" expands to every identity that the client has authenticated as, which excludes its
 * address. */
static bool add_entry(struct buffer *list, struct znode_acl entry, struct znode_ids ids)
{
    struct codec c = {.out = list};
    size_t before = list->size;
    if (is_valid(&entry.who))
        znode_code_acl(&c, &entry);
    for (uint32_t i = 0; i < ids.count && bytes_is(entry.who.scheme, "auth"); i++) {
        if (bytes_is(ids.items[i].scheme, "digest") || bytes_is(ids.items[i].scheme, "x509"))
            znode_code_acl(&c, &(struct znode_acl){entry.rights, ids.items[i]});
    }
    return list->size > before;
}

/* --- Storing --------------------------------------------------------------------------------- */

static void note_unused(struct edit *e, uint64_t number)
{
    e->unused = arena_more(&e->machine->scratch, e->unused, e->unused_count, sizeof number);
    e->unused[e->unused_count++] = number;
}

static uint64_t add_list(struct edit *e, struct bytes by_list)
{
    struct znode_key key;
    struct row last;
    uint64_t number = 1;
    if (keyspace_seek_before(e->machine->keyspaces[KEYSPACE_ZNODES],
                             znode_key(&key, ZNODE_ROW_ACL_NUMBER, BYTES_EMPTY), &last) &&
        last.key.size == ZNODE_KEY_NUMBERED)
        number += load_be64(last.key.data + 1);
    edit_put(e, znode_key_numbered(&key, ZNODE_ROW_ACL, number, BYTES_EMPTY),
             bytes_from(by_list, 1));
    edit_put_number(e, by_list, number);
    note_unused(e, number);
    return number;
}

bool znode_acl_number(struct edit *e, const struct znode_op *op, struct znode_ids ids,
                      uint64_t *ret_acl)
{
    struct buffer *key = edit_buffer(e);
    bool valid = op->acl_count > 0 && op->acl_count <= ZNODE_ACL_MAX;
    buffer_u8(key, ZNODE_ROW_ACL_NUMBER);
    for (uint32_t i = 0; i < op->acl_count && valid; i++) {
        size_t before = key->size;
        if (op->verb == ZNODE_COPY) /* an unknown scheme is kept, and matches no client */
            znode_code_acl(&(struct codec){.out = key}, (struct znode_acl *)&op->acl[i]);
        else
            valid = is_repeated(op->acl, &op->acl[i]) || add_entry(key, op->acl[i], ids);
        if (bytes_is(op->acl[i].who.scheme, "auth"))
            e->effort.spent += (int64_t)(EFFORT_OF_BYTE_ADDED * (key->size - before));
        valid &= !key->failed && key->size <= ZNODE_ACL_BYTES_MAX;
    }
    *ret_acl = ZNODE_ACL_OPEN;
    if (!valid || bytes_equal(bytes_from(buffer_bytes(key), 1), open_list()))
        return valid;
    znode_cache(e->machine)->protects |= list_protects(reader_of(bytes_from(buffer_bytes(key), 1)));
    struct reader known = znode_row(e->machine, buffer_bytes(key));
    *ret_acl = known.failed ? add_list(e, buffer_bytes(key)) : read_u64(&known);
    return true;
}

void znode_acl_use(struct edit *e, uint64_t acl, int more)
{
    if (acl == ZNODE_ACL_OPEN)
        return;
    struct znode_key buffer;
    struct bytes key = znode_key_numbered(&buffer, ZNODE_ROW_ACL_USES, acl, BYTES_EMPTY);
    struct reader row = znode_row(e->machine, key);
    uint64_t uses = read_u64(&row) + (uint64_t)(int64_t)more;
    if (uses > 0) {
        edit_put_number(e, key, uses);
    } else {
        edit_delete(e, key);
        note_unused(e, acl);
    }
}

void znode_acl_sweep(struct edit *e)
{
    struct znode_key key;
    while (e->unused_count > 0) {
        uint64_t number = e->unused[--e->unused_count];
        struct bytes uses = znode_key_numbered(&key, ZNODE_ROW_ACL_USES, number, BYTES_EMPTY);
        if (!znode_row(e->machine, uses).failed)
            continue;
        struct reader list = znode_acl_list(e->machine, number);
        struct buffer *by_list = edit_buffer(e);
        buffer_u8(by_list, ZNODE_ROW_ACL_NUMBER);
        buffer_append(by_list, read_rest(&list));
        edit_delete(e, buffer_bytes(by_list));
        edit_delete(e, znode_key_numbered(&key, ZNODE_ROW_ACL, number, BYTES_EMPTY));
    }
}
