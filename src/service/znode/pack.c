/* Packs small sibling znodes into one row, because a row for each would cost its whole path and
 * about 40 bytes more. A pack has the key of its first node. Its value lists the nodes by name,
 * each as: the length of the prefix that its name shares with the first name, the rest of its name,
 * and the encoded node.
 *
 * Invariant: a pack is not empty, its names come before those of the next pack, and a pack of more
 * than PACK_MAX bytes has a single node. The boundaries between packs depend only on the
 * commands. */
#include "service/znode/edit.h"

#define PACK_MAX 960u /* every change copies and hashes a whole pack */
#define CACHE_LINE 64u

/* Where the name begins in a node's key. */
static size_t name_offset(struct bytes key)
{
    while (key.size > ZNODE_KEY_NODE && key.data[key.size - 1] != '/')
        key.size--;
    return key.size;
}

struct znode_pack znode_pack_of(struct bytes key, struct bytes value)
{
    size_t offset = name_offset(key);
    return (struct znode_pack){.stem = bytes_of(key.data, offset),
                               .first = bytes_from(key, offset),
                               .left = reader_of(value)};
}

bool znode_pack_next(struct znode_pack *pack, struct bytes *ret_name, struct bytes *ret_node)
{
    uint64_t shared = read_varint(&pack->left);
    struct bytes rest = read_sized(&pack->left);
    *ret_node = read_sized(&pack->left);
    if (pack->left.failed || shared > pack->first.size)
        return false;
    *ret_name = shared == 0 ? rest : bytes_of(pack->first.data, shared);
    if (shared > 0 && rest.size > 0 && shared + rest.size <= sizeof pack->name) {
        memcpy(pack->name, pack->first.data, shared);
        memcpy(pack->name + shared, rest.data, rest.size);
        *ret_name = bytes_of(pack->name, shared + rest.size);
    }
    return true;
}

static void pack_add(struct buffer *pack, struct bytes first, struct bytes name, struct bytes node)
{
    size_t shared = 0;
    while (shared < first.size && shared < name.size && first.data[shared] == name.data[shared])
        shared++;
    if (shared < name.size && name.size > ZNODE_NAME_SHORT)
        shared = 0;
    buffer_varint(pack, shared);
    buffer_sized(pack, bytes_from(name, shared));
    buffer_sized(pack, node);
}

/* The position in a pack where a node is, or would be. */
struct position {
    struct bytes key; /* of the pack */
    struct bytes before;
    struct bytes node; /* empty: it does not exist */
    struct bytes after;
};

static struct position find(const struct machine *machine, struct bytes key)
{
    const struct keyspace *keys = machine->keyspaces[KEYSPACE_ZNODES];
    const struct znode_pack wanted = znode_pack_of(key, BYTES_EMPTY);
    struct row row;
    if (!keyspace_seek_floor(keys, key, &row) || !bytes_begin(row.key, wanted.stem))
        return (struct position){.key = key};
    /* Each node's offset depends on the previous node, so without prefetching each would be a cache
     * miss. */
    for (size_t at = 0; at < row.value.size && at < PACK_MAX; at += CACHE_LINE)
        __builtin_prefetch(row.value.data + at);
    struct znode_pack pack = znode_pack_of(row.key, row.value);
    struct position pos = {.key = row.key, .before = bytes_of(row.value.data, 0)};
    size_t passed = 0;
    for (struct bytes name, node; pos.node.size == 0 && znode_pack_next(&pack, &name, &node);) {
        int order = bytes_compare(name, wanted.first);
        if (order > 0)
            break;
        passed = row.value.size - reader_left(&pack.left);
        if (order == 0)
            pos.node = node;
        else
            pos.before.size = passed;
    }
    pos.after = bytes_from(row.value, passed);
    return pos;
}

struct bytes znode_pack_get(const struct machine *machine, struct bytes path)
{
    struct znode_key key;
    return find(machine, znode_key_node(&key, path)).node;
}

/* Writes these nodes as packs, and begins a new pack when one has `enough` bytes. */
static void repack(struct edit *e, struct znode_pack nodes, size_t enough)
{
    struct bytes name;
    struct bytes node;
    for (bool more = znode_pack_next(&nodes, &name, &node); more;) {
        struct buffer *pack = edit_buffer(e);
        struct znode_key buffer;
        buffer.size = 0;
        (void)znode_key_add(&buffer, nodes.stem);
        struct bytes key = znode_key_add(&buffer, name);
        size_t size = 0;
        for (; more && size < enough; more = znode_pack_next(&nodes, &name, &node)) {
            pack_add(pack, bytes_from(key, nodes.stem.size), name, node);
            if (size > 0 && pack->size > PACK_MAX)
                break;
            size = pack->size;
        }
        edit_put(e, key, bytes_of(pack->data, size));
    }
}

void znode_pack_put(struct edit *e, struct bytes path, struct bytes node)
{
    struct arena *arena = &e->machine->scratch;
    struct znode_key buffer;
    struct bytes key = znode_key_node(&buffer, path);
    struct position pos = find(e->machine, key);
    size_t offset = name_offset(key);
    /* Appending to a full pack starts a new one. Names that arrive in order thus leave full packs,
     * and a large node is not copied. */
    if (pos.node.size + pos.after.size == 0 && pos.before.size + node.size > PACK_MAX)
        pos = (struct position){.key = key};
    int more = (node.size > 0) - (pos.node.size > 0);
    struct buffer *pack = edit_buffer(e);
    buffer_append(pack, pos.before);
    if (node.size > 0)
        pack_add(pack, bytes_from(pos.key, offset), bytes_from(key, offset), node);
    buffer_append(pack, pos.after);

    bool overfull = pack->size > PACK_MAX && pos.before.size + pos.after.size > 0;
    bool first_gone = pos.before.size + node.size == 0;
    if (overfull || first_gone) {
        key = arena_copy(arena, pos.key);
        edit_delete(e, key);
        repack(e, znode_pack_of(key, arena_copy(arena, buffer_bytes(pack))),
               overfull && pos.after.size > 0 ? PACK_MAX / 2 : PACK_MAX);
    } else {
        edit_put(e, pos.key, buffer_bytes(pack));
    }
    if (more != 0) {
        key = znode_key(&buffer, ZNODE_ROW_NODES, BYTES_EMPTY);
        struct reader count = znode_row(e->machine, key);
        edit_put_number(e, key, read_u64(&count) + (uint64_t)more);
    }
}
