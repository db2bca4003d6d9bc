/* Read-only queries on the ZooKeeper tree: nodes, children, ephemerals and totals. Also validates
 * paths. */
#include "service/znode/read.h"

#include "service/znode/edit.h"

uint64_t znode_zxid(const struct machine *machine)
{
    return znode_cache(machine)->zxid;
}

bool znode_get(const struct machine *machine, struct bytes path, struct znode *ret_node)
{
    struct znode_key key;
    struct bytes value = znode_pack_get(machine, path);
    if (value.size == 0)
        return false;
    znode_decode_node(value, ret_node);
    if (ret_node->parent) {
        struct reader family = znode_row(machine, znode_key_family(&key, path));
        ret_node->creates = read_u32(&family);
        ret_node->stat.children = read_u32(&family);
        ret_node->stat.pzxid = read_u64(&family);
        ret_node->stat.cversion = (int32_t)(2 * ret_node->creates - ret_node->stat.children);
    }
    return true;
}

/* The packs of the descendants that are `below` levels under the path. */
static struct znode_names generation(const struct machine *machine, struct bytes path,
                                     uint32_t below)
{
    struct znode_key key;
    (void)znode_key_below(&key, path, below);
    return znode_rows(machine, &key, 0);
}

/* The next node at that depth. Its parent is in `packs->pack.stem`. */
static bool generation_next(struct znode_names *packs, struct bytes *ret_name,
                            struct bytes *ret_node)
{
    while (!znode_pack_next(&packs->pack, ret_name, ret_node)) {
        if (packs->rows == 0)
            return false;
        packs->rows--;
        packs->pack = znode_pack_of(packs->row.key, packs->row.value);
        (void)keyspace_next(&packs->row);
    }
    return true;
}

static uint32_t children_of(struct reader family)
{
    (void)read_u32(&family);
    return read_u32(&family);
}

struct znode_names znode_children(const struct machine *machine, struct bytes path)
{
    struct znode_key key;
    struct znode_names names = generation(machine, path, 1);
    names.count = children_of(znode_row(machine, znode_key_family(&key, path)));
    return names;
}

struct znode_names znode_children_from(const struct machine *machine, struct bytes path,
                                       struct bytes from)
{
    const struct keyspace *keys = machine->keyspaces[KEYSPACE_ZNODES];
    struct znode_names names = znode_children(machine, path);
    struct znode_key key;
    struct row pack;
    size_t stem = znode_key_below(&key, path, 1).size;
    if (names.rows > 0 && keyspace_seek_floor(keys, znode_key_add(&key, from), &pack) &&
        bytes_begin(pack.key, bytes_of(key.data, stem))) {
        names.rows -=
            (uint32_t)(keyspace_rank(keys, pack.key) - keyspace_rank(keys, names.row.key));
        names.row = pack;
    }
    struct znode_names ahead = names;
    for (struct bytes name; znode_names_next(&ahead, &name) && bytes_compare(name, from) < 0;)
        names = ahead;
    return names;
}

struct znode_names znode_ephemerals(const struct machine *machine, uint64_t session,
                                    struct bytes prefix)
{
    struct znode_key key;
    (void)znode_key_numbered(&key, ZNODE_ROW_EPHEMERAL, session, prefix);
    return znode_rows(machine, &key, ZNODE_KEY_NUMBERED);
}

bool znode_names_next(struct znode_names *names, struct bytes *ret_name)
{
    if (names->count == 0)
        return false;
    names->count--;
    if (names->skip == 0)
        return generation_next(names, ret_name, &(struct bytes){0});
    *ret_name = bytes_from(names->row.key, names->skip);
    (void)keyspace_next(&names->row);
    return true;
}

static uint64_t bytes_below(const struct machine *machine, struct bytes path)
{
    uint64_t bytes = 0;
    for (uint32_t below = 1; below < ZNODE_PATH_MAX; below++) {
        struct znode_names packs = generation(machine, path, below);
        if (packs.rows == 0)
            break;
        for (struct bytes name, value; generation_next(&packs, &name, &value);) {
            struct znode node;
            znode_decode_node(value, &node);
            bytes += node.data.size;
        }
    }
    return bytes;
}

uint64_t znode_descendants(const struct machine *machine, struct bytes path, uint64_t *ret_bytes)
{
    struct znode_key key;
    uint64_t count = children_of(znode_row(machine, znode_key_family(&key, path)));
    if (ret_bytes != NULL)
        *ret_bytes = bytes_below(machine, path);
    if (count > 0 && path.size <= 1)
        return znode_totals(machine).nodes - 1;
    (void)znode_key_add(&key, bytes_text("/"));
    for (struct znode_names families = znode_rows(machine, &key, 0); families.rows-- > 0;) {
        count += children_of(reader_of(families.row.value));
        (void)keyspace_next(&families.row);
    }
    return count;
}

uint32_t znode_leaves(const struct machine *machine, struct bytes path, struct arena *arena,
                      struct bytes *ret_paths, uint32_t max)
{
    struct znode node;
    uint32_t count = 0;
    uint32_t below = 0;
    while (below < ZNODE_PATH_MAX && generation(machine, path, below + 1).rows > 0)
        below++;
    for (; below > 0 && count < max; below--) {
        struct znode_names packs = generation(machine, path, below);
        for (struct bytes name, value; count < max && generation_next(&packs, &name, &value);) {
            struct znode_key key;
            (void)znode_key(&key, ZNODE_ROW_NODE, bytes_from(packs.pack.stem, 1));
            ret_paths[count++] = arena_copy(arena, znode_key_path(znode_key_add(&key, name)));
        }
    }
    if (count < max && znode_get(machine, path, &node))
        ret_paths[count++] = path;
    return count;
}

static uint64_t count_rows(const struct machine *machine, enum znode_row row)
{
    struct znode_key key;
    (void)znode_key(&key, row, BYTES_EMPTY);
    return znode_rows(machine, &key, 0).count;
}

struct znode_totals znode_totals(const struct machine *machine)
{
    const struct keyspace *keys = machine->keyspaces[KEYSPACE_ZNODES];
    struct znode_key key;
    struct reader nodes = znode_row(machine, znode_key(&key, ZNODE_ROW_NODES, BYTES_EMPTY));
    return (struct znode_totals){.nodes = read_u64(&nodes),
                                 .ephemerals = count_rows(machine, ZNODE_ROW_EPHEMERAL),
                                 .sessions = count_rows(machine, ZNODE_ROW_SESSION),
                                 .bytes = keyspace_content(keys),
                                 .digest = keyspace_digest(keys)};
}

/* --- Paths ----------------------------------------------------------------------------------- */

/* ZooKeeper validates paths as UTF-16, so characters above U+FFFF are rejected, as is invalid
 * UTF-8. */
static bool read_wide_character(struct reader *r, uint8_t first)
{
    bool three = first >= 0xe0;
    uint32_t code = first & 0x1fU;
    for (int i = 0; i < 1 + three; i++) {
        uint8_t next = read_u8(r);
        if ((next & 0xc0) != 0x80)
            return false;
        code = code << 6 | (next & 0x3fU);
    }
    return first >= 0xc0 && code >= (three ? 0x800U : 0xa0U) && code < 0xfff0 &&
           (code < 0xd800 || code > 0xf8ff);
}

bool znode_path_valid(struct bytes path)
{
    struct reader r = reader_of(path);
    uint32_t dots = 0; /* in this name, or 3 once it is more than "", "." or ".." */
    if (path.size > ZNODE_PATH_MAX || read_u8(&r) != '/')
        return false;
    while (r.at < r.end) {
        uint8_t c = *r.at++;
        if (c < ' ' || (c == '/' && dots < 3) || (c >= 0x7f && !read_wide_character(&r, c)))
            return false;
        dots = c == '/' ? 0 : c == '.' ? dots + 1 : 3;
    }
    return dots >= 3 || path.size == 1;
}

bool znode_permanent(struct bytes path)
{
    return bytes_is(path, "/") || bytes_is(path, "/zookeeper") ||
           bytes_is(path, ZNODE_QUOTA_PATH) || bytes_is(path, ZNODE_CONFIG_PATH);
}

struct bytes znode_parent(struct bytes path)
{
    while (path.size > 0 && path.data[path.size - 1] != '/')
        path.size--;
    path.size -= path.size > 1;
    return path;
}
