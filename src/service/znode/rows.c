/* Builds the keys of the ZooKeeper tree's rows, and encodes and decodes nodes. rows.h has the
 * layout. */
#include "service/znode/rows.h"

/* The flags in the first byte of an encoded node. Most nodes need none of the optional fields. */
enum {
    HAS_NULL = 1,
    HAS_CHANGED = 2, /* version, mzxid, mtime */
    HAS_ACL = 4,     /* its number, aversion */
    HAS_FAMILY = 8,
    MODE_SHIFT = 4,
};

struct bytes znode_key_add(struct znode_key *key, struct bytes more)
{
    size_t capacity = sizeof key->data - key->size;
    size_t size = more.size < capacity ? more.size : capacity;
    if (size > 0)
        memmove(key->data + key->size, more.data, size);
    key->size += size;
    return bytes_of(key->data, key->size);
}

struct bytes znode_key(struct znode_key *key, enum znode_row row, struct bytes rest)
{
    key->data[0] = (uint8_t)row;
    key->size = 1;
    return znode_key_add(key, rest);
}

struct bytes znode_key_numbered(struct znode_key *key, enum znode_row row, uint64_t number,
                                struct bytes rest)
{
    key->data[0] = (uint8_t)row;
    store_be64(key->data + 1, number);
    key->size = ZNODE_KEY_NUMBERED;
    return znode_key_add(key, rest);
}

/* In keys the root is "", so that parent + "/" + name also works for the root's children. */
static struct bytes as_stored(struct bytes path)
{
    return path.size == 1 && path.data[0] == '/' ? BYTES_EMPTY : path;
}

static struct bytes key_deeper(struct znode_key *key, struct bytes path, uint32_t depth)
{
    key->size = ZNODE_KEY_NODE;
    struct bytes whole = znode_key_add(key, as_stored(path));
    for (size_t i = ZNODE_KEY_NODE; i < whole.size; i++)
        depth += whole.data[i] == '/';
    key->data[0] = ZNODE_ROW_NODE;
    key->data[1] = (uint8_t)(depth >> 8);
    key->data[2] = (uint8_t)depth;
    return whole;
}

struct bytes znode_key_node(struct znode_key *key, struct bytes path)
{
    return key_deeper(key, path, 0);
}

struct bytes znode_key_below(struct znode_key *key, struct bytes path, uint32_t levels)
{
    (void)key_deeper(key, path, levels);
    return znode_key_add(key, bytes_text("/"));
}

struct bytes znode_key_path(struct bytes key)
{
    return key.size > ZNODE_KEY_NODE ? bytes_from(key, ZNODE_KEY_NODE) : bytes_text("/");
}

struct bytes znode_key_family(struct znode_key *key, struct bytes path)
{
    return znode_key(key, ZNODE_ROW_FAMILY, as_stored(path));
}

struct reader znode_row(const struct machine *machine, struct bytes key)
{
    struct bytes value;
    bool found = keyspace_get(machine_keyspace(machine, KEYSPACE_ZNODES), key, &value);
    struct reader r = reader_of(value);
    r.failed = !found;
    return r;
}

struct znode_names znode_rows(const struct machine *machine, struct znode_key *prefix, size_t skip)
{
    const struct keyspace *keys = machine_keyspace(machine, KEYSPACE_ZNODES);
    struct znode_names names = {.skip = skip};
    struct bytes key = bytes_of(prefix->data, prefix->size);
    if (!keyspace_seek(keys, key, &names.row) || !bytes_begin(names.row.key, key))
        return names;
    uint64_t before = keyspace_rank(keys, key);
    while (++prefix->data[key.size - 1] == 0) /* the first byte is a letter */
        key.size--;
    names.count = names.rows = (uint32_t)(keyspace_rank(keys, key) - before);
    return names;
}

struct bytes znode_encode_node(struct arena *arena, const struct znode *node)
{
    const struct znode_stat *stat = &node->stat;
    bool changed = stat->version != 0 || stat->mzxid != stat->czxid || stat->mtime != stat->ctime;
    bool acl = node->acl != ZNODE_ACL_OPEN || stat->aversion != 0;
    size_t capacity = (size_t)8 * VARINT_SIZE_MAX + node->data.size;
    struct writer w = writer_of(arena_alloc(arena, capacity), capacity);
    write_u8(&w, (uint8_t)(node->null * HAS_NULL | changed * HAS_CHANGED | acl * HAS_ACL |
                           node->parent * HAS_FAMILY | (int)node->mode << MODE_SHIFT));
    write_varint(&w, stat->czxid);
    write_varint(&w, stat->ctime);
    if (changed) {
        write_varint(&w, (uint32_t)stat->version);
        write_varint(&w, stat->mzxid);
        write_varint(&w, stat->mtime);
    }
    if (acl) {
        write_varint(&w, node->acl);
        write_varint(&w, (uint32_t)stat->aversion);
    }
    if (node->mode != ZNODE_PERSISTENT)
        write_varint(&w, node->mode == ZNODE_EPHEMERAL ? stat->owner : node->ttl_ms);
    write_bytes(&w, node->data);
    return writer_bytes(&w);
}

void znode_decode_node(struct bytes value, struct znode *ret_node)
{
    struct reader r = reader_of(value);
    struct znode_stat *stat = &ret_node->stat;
    uint8_t flags = read_u8(&r);
    *ret_node = (struct znode){.null = flags & HAS_NULL,
                               .parent = flags & HAS_FAMILY,
                               .mode = (enum znode_mode)(flags >> MODE_SHIFT)};
    stat->czxid = stat->mzxid = stat->pzxid = read_varint(&r);
    stat->ctime = stat->mtime = read_varint(&r);
    if (flags & HAS_CHANGED) {
        stat->version = (int32_t)read_varint(&r);
        stat->mzxid = read_varint(&r);
        stat->mtime = read_varint(&r);
    }
    if (flags & HAS_ACL) {
        ret_node->acl = read_varint(&r);
        stat->aversion = (int32_t)read_varint(&r);
    }
    if (ret_node->mode == ZNODE_EPHEMERAL)
        stat->owner = read_varint(&r);
    else if (ret_node->mode != ZNODE_PERSISTENT)
        ret_node->ttl_ms = read_varint(&r);
    ret_node->data = read_rest(&r);
    stat->data_size = (uint32_t)ret_node->data.size;
}
