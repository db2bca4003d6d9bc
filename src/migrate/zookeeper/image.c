/*
 * Parses ZooKeeper's snapshot and log files, and replays the log (image.h).
 *
 * ZooKeeper's snapshots are fuzzy: each node is from some time after the zxid in the file's name.
 * Its transactions give a node's new state, not a difference. So replaying all of them from that
 * zxid gives the exact state, if those that do not apply are skipped.
 */
#include "migrate/zookeeper/image.h"

#include <zlib.h>

/* Special values of a node's owner, in place of a session ID. */
#define OWNER_CONTAINER (UINT64_C(1) << 63)
#define OWNER_TTL (UINT64_C(0xff) << 56)
#define ACL_OPEN UINT64_MAX
#define DIGEST_VERSION 2
#define DIGEST_SIZE (sizeof(int32_t) + sizeof(uint64_t))

struct node {
    struct znode_stat stat; /* its cversion counts only creates */
    struct bytes data;
    bool null;
    struct reader acl;
};

struct session_state {
    uint64_t timeout_ms;
    uint64_t closed; /* zxid; 0: still open */
};

struct header {
    uint64_t session;
    uint64_t zxid;
    uint64_t time;
};

static const char damaged[] = "is damaged or truncated";

void image_init(struct image *image, struct mem *mem, uint64_t zxid)
{
    *image = (struct image){.rows = keyspace_new(mem), .zxid = zxid};
    arena_init(&image->arena, mem);
    map_init(&image->acls, mem);
    buffer_init(&image->epochs, mem, SIZE_MAX / 2);
}

void image_release(struct image *image)
{
    buffer_release(&image->epochs);
    map_release(&image->acls);
    arena_release(&image->arena);
    keyspace_free(image->rows);
}

static bool get(const struct image *image, struct bytes key, void *ret_value)
{
    struct bytes value;
    bool found = keyspace_get(image->rows, key, &value);
    if (found)
        memcpy(ret_value, value.data, value.size);
    return found;
}

static bool get_node(const struct image *image, struct bytes path, struct node *ret_node)
{
    struct znode_key key;
    return get(image, znode_key_node(&key, path), ret_node);
}

static void put_node(struct image *image, struct bytes path, const struct node *node)
{
    struct znode_key key;
    keyspace_put(image->rows, znode_key_node(&key, path), bytes_of(node, sizeof *node));
}

static void put_session(struct image *image, uint64_t id, struct session_state state)
{
    struct znode_key key;
    keyspace_put(image->rows, znode_key_numbered(&key, ZNODE_ROW_SESSION, id, BYTES_EMPTY),
                 bytes_of(&state, sizeof state));
}

uint64_t image_checksum(struct bytes bytes)
{
    uint64_t a = 1;
    uint64_t b = 0;
    for (size_t i = 0; i < bytes.size; i++) {
        a = (a + bytes.data[i]) % 65521;
        b += a;
    }
    return b % 65521 << 16 | a;
}

static bool read_file_header(struct reader *r, const char *magic)
{
    bool known = bytes_is(read_bytes(r, strlen(magic)), magic) && jute_read_int(r) == 2;
    (void)jute_read_long(r);
    return known;
}

/* Returns a reader at the start of the ACL. */
static struct reader skip_acl(struct reader *r)
{
    struct reader start = *r;
    for (uint32_t left = jute_read_count(r, 1); left > 0; left--) {
        (void)jute_read_int(r);
        (void)jute_read_bytes(r, NULL);
        (void)jute_read_bytes(r, NULL);
    }
    return start;
}

/* ZooKeeper changes these nodes without transactions. */
static bool is_internal(struct bytes path)
{
    return bytes_begin(path, bytes_text("/zookeeper/"));
}

/* --- Gaps -------------------------------------------------------------------------------------*/

bool image_replayed(const struct image *image, uint64_t zxid)
{
    uint64_t last = image->zxid;
    for (size_t at = 0; at < image->epochs.size; at += sizeof last) {
        if (load_u64(image->epochs.data + at) >> 32 == zxid >> 32)
            last = load_u64(image->epochs.data + at);
    }
    return last >> 32 == zxid >> 32 && zxid <= last && (uint32_t)zxid != 0;
}

/* A transaction advances a counter of a node by one. The snapshot may hold a later node of the same
 * path, whose counters say nothing. */
static void check_version(struct image *image, const struct header *h, const struct node *node,
                          int32_t before, int32_t after)
{
    if (image->epochs.size > 0 && node->stat.czxid < h->zxid && after > (int64_t)before + 1)
        image->skipped_version = true;
}

/* What ZooKeeper 3.6 and later append to each transaction: the sum of a CRC-32 of every node. */
static uint64_t tree_digest(const struct image *image)
{
    uint64_t sum = 0;
    struct row row;
    for (bool more = keyspace_seek(image->rows, BYTES_EMPTY, &row);
         more && row.key.data[0] == ZNODE_ROW_NODE; more = keyspace_next(&row)) {
        struct bytes path = znode_key_path(row.key);
        struct node node;
        uint8_t array[6 * sizeof(uint64_t) + 3 * sizeof(int32_t)];
        struct buffer stat = buffer_over(array, sizeof array);
        if (is_internal(path))
            continue;
        memcpy(&node, row.value.data, sizeof node);
        jute_long(&stat, node.stat.czxid);
        jute_long(&stat, node.stat.mzxid);
        jute_long(&stat, node.stat.pzxid);
        jute_long(&stat, node.stat.ctime);
        jute_long(&stat, node.stat.mtime);
        jute_int(&stat, node.stat.version);
        jute_int(&stat, node.stat.cversion);
        jute_int(&stat, node.stat.aversion);
        jute_long(&stat, node.stat.owner);
        uLong crc = path.size > 1 ? crc32_z(0, path.data, path.size) : 0;
        if (node.data.size > 0)
            crc = crc32_z(crc, node.data.data, node.data.size);
        sum += crc32_z(crc, array, sizeof array);
    }
    return sum;
}

/* `body` is what follows the header of a transaction. A closed session without its list of paths
 * gives no usable digest: its nodes are deleted only at the end. */
static void note_digest(struct image *image, int32_t type, struct reader body)
{
    size_t size = reader_left(&body);
    image->has_digest = size >= DIGEST_SIZE + (type == JUTE_CLOSE_SESSION);
    if (!image->has_digest)
        return;
    (void)read_bytes(&body, size - DIGEST_SIZE);
    image->has_digest = jute_read_int(&body) == DIGEST_VERSION;
    image->digest = jute_read_long(&body);
}

/* --- The snapshot ---------------------------------------------------------------------------- */

static void add_acl(struct image *image, uint64_t number, struct reader list)
{
    map_put(&image->acls, number,
            memcpy(arena_alloc(&image->arena, sizeof list), &list, sizeof list));
}

const char *image_snapshot(struct image *image, struct bytes file)
{
    static const char open[] = "\0\0\0\1\0\0\0\37\0\0\0\5world\0\0\0\6anyone";
    struct reader r = reader_of(file);
    if (!read_file_header(&r, "ZKSN"))
        return "is not a ZooKeeper snapshot";
    for (uint32_t left = jute_read_count(&r, 1); left > 0; left--) {
        uint64_t id = jute_read_long(&r);
        put_session(image, id, (struct session_state){(uint32_t)jute_read_int(&r), 0});
    }
    add_acl(image, ACL_OPEN, reader_of(bytes_of(open, sizeof open)));
    for (uint32_t left = jute_read_count(&r, 1); left > 0 && !r.failed; left--) {
        uint64_t number = jute_read_long(&r);
        add_acl(image, number, skip_acl(&r));
    }
    for (struct bytes path; !r.failed && !bytes_is(path = jute_read_bytes(&r, NULL), "/");) {
        struct node node = {0};
        node.data = jute_read_bytes(&r, &node.null);
        /* An ACL that is newer than the snapshot's ACL table is also in the log. */
        const struct reader *acl = map_get(&image->acls, jute_read_long(&r));
        node.acl = acl != NULL ? *acl : reader_of(BYTES_EMPTY);
        jute_read_stat(&r, true, &node.stat);
        put_node(image, path, &node);
        if (!is_internal(path))
            image->newest_in_snapshot =
                max_u64(image->newest_in_snapshot, max_u64(node.stat.mzxid, node.stat.pzxid));
    }
    uint64_t sum = image_checksum(bytes_of(file.data, file.size - reader_left(&r)));
    return jute_read_long(&r) == sum && !r.failed ? NULL : damaged;
}

/* --- The log --------------------------------------------------------------------------------- */

static void replay_create(struct image *image, const struct header *h, int32_t type,
                          struct reader *r)
{
    struct bytes path = jute_read_bytes(r, NULL);
    struct node node = {.stat = {.czxid = h->zxid,
                                 .mzxid = h->zxid,
                                 .pzxid = h->zxid,
                                 .ctime = h->time,
                                 .mtime = h->time}};
    struct node parent;
    node.data = jute_read_bytes(r, &node.null);
    node.acl = skip_acl(r);
    if (type == JUTE_CREATE_CONTAINER)
        node.stat.owner = OWNER_CONTAINER;
    else if (type != JUTE_CREATE_TTL && read_u8(r) != 0)
        node.stat.owner = h->session;
    int32_t creates = jute_read_int(r);
    if (type == JUTE_CREATE_TTL)
        node.stat.owner = OWNER_TTL | jute_read_long(r);
    if (!get_node(image, znode_parent(path), &parent))
        return;
    check_version(image, h, &parent, parent.stat.cversion, creates);
    parent.stat.cversion = creates;
    parent.stat.pzxid = h->zxid > parent.stat.pzxid ? h->zxid : parent.stat.pzxid;
    put_node(image, znode_parent(path), &parent);
    put_node(image, path, &node);
}

/* The path may be borrowed from its row. */
static void replay_delete(struct image *image, struct bytes path, uint64_t zxid)
{
    struct znode_key key;
    struct node parent;
    struct bytes own = znode_key_node(&key, path);
    if (get_node(image, znode_parent(path), &parent) && parent.stat.pzxid < zxid) {
        parent.stat.pzxid = zxid;
        put_node(image, znode_parent(path), &parent);
    }
    (void)keyspace_delete(image->rows, own);
}

static void replay_set(struct image *image, const struct header *h, int32_t type, struct reader *r)
{
    struct bytes path = jute_read_bytes(r, NULL);
    struct node node;
    if (!get_node(image, path, &node))
        return;
    const struct znode_stat before = node.stat;
    if (type == JUTE_SET_ACL) {
        node.acl = skip_acl(r);
        node.stat.aversion = jute_read_int(r);
    } else {
        node.data = jute_read_bytes(r, &node.null);
        node.stat.version = jute_read_int(r);
        node.stat.mzxid = h->zxid;
        node.stat.mtime = h->time;
    }
    if (!is_internal(path)) {
        check_version(image, h, &node, before.version, node.stat.version);
        check_version(image, h, &node, before.aversion, node.stat.aversion);
    }
    put_node(image, path, &node);
}

/* Since 3.6 the paths of its ephemeral nodes may follow. Otherwise image_visit finds them. */
static void replay_close(struct image *image, const struct header *h, struct reader rest)
{
    put_session(image, h->session, (struct session_state){0, h->zxid});
    for (uint32_t left = jute_read_count(&rest, 1); left > 0; left--) {
        struct bytes path = jute_read_bytes(&rest, NULL);
        if (znode_path_valid(path))
            replay_delete(image, path, h->zxid);
    }
}

static void replay(struct image *image, const struct header *h, int32_t type, struct reader *r)
{
    if (type == JUTE_CREATE || type == JUTE_CREATE2 || type == JUTE_CREATE_CONTAINER ||
        type == JUTE_CREATE_TTL)
        replay_create(image, h, type, r);
    else if (type == JUTE_DELETE || type == JUTE_DELETE_CONTAINER)
        replay_delete(image, jute_read_bytes(r, NULL), h->zxid);
    else if (type == JUTE_SET_DATA || type == JUTE_SET_ACL)
        replay_set(image, h, type, r);
    else if (type == JUTE_CREATE_SESSION)
        put_session(image, h->session, (struct session_state){(uint32_t)jute_read_int(r), 0});
    else if (type == JUTE_CLOSE_SESSION)
        replay_close(image, h, *r);
    else
        r->failed |= type != JUTE_ERROR && type != JUTE_CHECK && type != JUTE_RECONFIG;
}

/* A failed multi is logged too, with an error among its parts. */
static void replay_multi(struct image *image, const struct header *h, struct reader *r)
{
    uint32_t count = jute_read_count(r, 1);
    struct reader ahead = *r;
    for (uint32_t i = 0; i < count; i++) {
        if (jute_read_int(&ahead) == JUTE_ERROR)
            return;
        (void)jute_read_bytes(&ahead, NULL);
    }
    for (uint32_t i = 0; i < count; i++) {
        int32_t type = jute_read_int(r);
        struct reader part = reader_of(jute_read_bytes(r, NULL));
        replay(image, h, type, &part);
        r->failed |= part.failed;
    }
}

static bool only_zeros(struct reader r)
{
    while (!r.failed && read_u8(&r) == 0)
        continue;
    return r.failed;
}

static const char *replay_record(struct image *image, struct bytes record)
{
    struct reader t = reader_of(record);
    struct header h = {.session = jute_read_long(&t)};
    (void)jute_read_int(&t); /* the client's xid */
    h.zxid = jute_read_long(&t);
    h.time = jute_read_long(&t);
    int32_t type = jute_read_int(&t);
    if (h.zxid == image->zxid)
        note_digest(image, type, t);
    if (h.zxid <= image->zxid)
        return NULL;
    bool new_epoch = h.zxid != image->zxid + 1;
    if (new_epoch && (uint32_t)h.zxid > 1)
        return "does not continue the snapshot or the log before it: a file is missing";
    /* The digest is evidence only if it matched before: the snapshot may be ahead of the log. */
    bool verify = new_epoch && image->has_digest && image->digest == tree_digest(image);
    if (new_epoch)
        buffer_u64(&image->epochs, image->zxid);
    image->zxid = h.zxid;
    note_digest(image, type, t);
    if (type == JUTE_MULTI)
        replay_multi(image, &h, &t);
    else
        replay(image, &h, type, &t);
    if (t.failed)
        return "has a transaction that this version of synod cannot read";
    if (image->skipped_version ||
        (verify && image->has_digest && image->digest != tree_digest(image)))
        return "depends on transactions of an earlier epoch that are missing";
    return NULL;
}

/* ZooKeeper fills a log with zeros in advance, and ends each record with 'B'. So a crash leaves at
 * most one record without its 'B', followed by zeros. Any other end is damage. */
const char *image_log(struct image *image, struct bytes file)
{
    struct reader r = reader_of(file);
    const char *problem = NULL;
    if (!only_zeros(r) && !read_file_header(&r, "ZKLG"))
        return "is not a ZooKeeper transaction log";
    while (problem == NULL && !only_zeros(r)) {
        uint64_t sum = jute_read_long(&r);
        struct bytes record = jute_read_bytes(&r, NULL);
        struct reader behind = r;
        if (read_u8(&r) != 'B')
            return !r.failed && only_zeros(behind) ? NULL : damaged;
        problem = image_checksum(record) == sum ? replay_record(image, record) : damaged;
    }
    return problem;
}

/* --- The result ------------------------------------------------------------------------------ */

static enum znode_mode mode_of(uint64_t owner)
{
    if (owner == 0 || owner == OWNER_CONTAINER)
        return owner == 0 ? ZNODE_PERSISTENT : ZNODE_CONTAINER;
    return (owner & ~ZNODE_TTL_MS_MAX) == OWNER_TTL ? ZNODE_TTL : ZNODE_EPHEMERAL;
}

static void drop_ownerless(struct image *image)
{
    struct znode_key key;
    struct row row;
    bool more = keyspace_seek(image->rows, BYTES_EMPTY, &row);
    while (more && row.key.data[0] == ZNODE_ROW_NODE) {
        struct session_state session = {0, 0};
        struct node node;
        memcpy(&node, row.value.data, sizeof node);
        struct bytes owner =
            znode_key_numbered(&key, ZNODE_ROW_SESSION, node.stat.owner, BYTES_EMPTY);
        if (mode_of(node.stat.owner) != ZNODE_EPHEMERAL ||
            (get(image, owner, &session) && session.closed == 0)) {
            more = keyspace_next(&row);
            continue;
        }
        struct bytes gone = znode_key_node(&key, znode_key_path(row.key));
        replay_delete(image, znode_key_path(gone), session.closed);
        more = keyspace_seek(image->rows, gone, &row);
    }
}

/* ZooKeeper keeps no passwords: it draws them from java.util.Random, seeded with the id. */
static void derive_password(struct znode_session *session)
{
    const uint64_t multiplier = UINT64_C(0x5deece66d);
    uint64_t state = session->id ^ UINT64_C(0xb3415c00) ^ multiplier;
    for (size_t i = 0; i < ZNODE_PASSWORD_SIZE; i += sizeof(uint32_t)) {
        state = state * multiplier + 11;
        store_u32(session->password + i, (uint32_t)(state >> 16));
    }
}

static struct znode_op op_of(struct image *image, const struct row *row, struct node *node)
{
    memcpy(node, row->value.data, sizeof *node);
    node->stat.cversion = (int32_t)(2 * (uint32_t)node->stat.cversion); /* as without children */
    struct znode_op op = {.verb = ZNODE_COPY,
                          .path = znode_key_path(row->key),
                          .data = node->data,
                          .null = node->null,
                          .mode = mode_of(node->stat.owner),
                          .ttl_ms = node->stat.owner & ZNODE_TTL_MS_MAX,
                          .stat = &node->stat};
    arena_reset(&image->arena);
    jute_read_acl(&node->acl, &image->arena, &op);
    return op;
}

bool image_stat(const struct image *image, struct bytes path, struct znode_stat *ret_stat)
{
    struct node node;
    if (!get_node(image, path, &node))
        return false;
    *ret_stat = node.stat;
    ret_stat->cversion = (int32_t)(2 * (uint32_t)node.stat.cversion); /* as without children */
    return true;
}

struct bytes image_data(const struct image *image, struct bytes path)
{
    struct node node;
    return get_node(image, path, &node) ? node.data : BYTES_EMPTY;
}

void image_visit(struct image *image, void *owner,
                 void (*on_node)(void *owner, const struct znode_op *op),
                 void (*on_session)(void *owner, const struct znode_session *session))
{
    struct row row;
    drop_ownerless(image);
    for (int ephemeral = 0; ephemeral <= 1; ephemeral++) {
        for (bool more = keyspace_seek(image->rows, BYTES_EMPTY, &row); more;
             more = keyspace_next(&row)) {
            struct session_state state;
            struct node node;
            if (row.key.data[0] == ZNODE_ROW_NODE) {
                struct znode_op op = op_of(image, &row, &node);
                if ((op.mode == ZNODE_EPHEMERAL) == ephemeral)
                    on_node(owner, &op);
            } else if (!ephemeral && get(image, row.key, &state) && state.closed == 0) {
                struct znode_session session = {.id = load_be64(row.key.data + 1),
                                                .timeout_ms = (uint32_t)state.timeout_ms};
                derive_password(&session);
                on_session(owner, &session);
            }
        }
    }
}
