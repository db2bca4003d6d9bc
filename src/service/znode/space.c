/* Measures the ZooKeeper tree by path. */
#include "service/znode/space.h"

#include "service/znode/rows.h"

/* The nodes of a pack share its row in proportion to what they take of its value. */
static void visit_pack(struct space_walk *walk, const struct row *row, uint64_t size)
{
    struct znode_pack pack = znode_pack_of(row->key, row->value);
    struct bytes name;
    struct bytes encoded;
    uint64_t shared = 0;
    while (znode_pack_next(&pack, &name, &encoded)) {
        struct znode_key key;
        struct znode node;
        uint64_t upto = size - size * reader_left(&pack.left) / row->value.size;
        (void)znode_key(&key, ZNODE_ROW_NODE, bytes_from(pack.stem, 1));
        struct bytes path = znode_key_path(znode_key_add(&key, name));
        znode_decode_node(encoded, &node);
        space_add(walk, path,
                  (struct space_usage){.keys = 1,
                                       .live = upto - shared,
                                       .uncompressed = path.size + node.data.size});
        shared = upto;
    }
}

static void visit(struct space_walk *walk, const struct row *row, uint64_t size)
{
    struct space_usage usage = {.live = size};
    switch (row->key.data[0]) {
    case ZNODE_ROW_NODE:
        visit_pack(walk, row, size);
        break;
    case ZNODE_ROW_FAMILY:
        space_add(walk, row->key.size > 1 ? bytes_from(row->key, 1) : bytes_text("/"), usage);
        break;
    case ZNODE_ROW_SESSION:
    case ZNODE_ROW_EPHEMERAL:
        usage.keys = row->key.data[0] == ZNODE_ROW_SESSION;
        space_add_labelled(walk, "sessions", usage);
        break;
    case ZNODE_ROW_ACL:
    case ZNODE_ROW_ACL_NUMBER:
    case ZNODE_ROW_ACL_USES:
        usage.keys = row->key.data[0] == ZNODE_ROW_ACL;
        space_add_labelled(walk, "ACLs", usage);
        break;
    default:
        space_add_labelled(walk, "timers and counters", usage);
    }
}

bool znodes_measure(const struct keyspace *rows, struct space_walk *walk)
{
    return keyspace_measure(rows, walk, BYTES_EMPTY, &walk->key, visit);
}
