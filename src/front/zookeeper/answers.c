/* Encodes replies to ZooKeeper clients. A reply has a header with the request's xid, the tree's
 * zxid and an error code. A body follows only if there is no error. */
#include "front/zookeeper/internal.h"

struct buffer *zk_begin(struct zk_front *front)
{
    buffer_clear(&front->out);
    (void)buffer_extend(&front->out, ZK_LENGTH_SIZE);
    return &front->out;
}

struct buffer *zk_begin_answer(struct zk_front *front, int32_t xid, uint64_t zxid,
                               enum znode_error error)
{
    struct buffer *out = zk_begin(front);
    jute_int(out, xid);
    jute_long(out, zxid);
    jute_int(out, error);
    return out;
}

bool zk_refuse(const struct zk_packet *packet, enum znode_error error)
{
    struct zk_front *front = packet->client->front;
    if (!zk_alone(packet->client))
        return false;
    (void)zk_begin_answer(front, packet->xid, znode_zxid(zk_machine(front)), error);
    zk_send(packet->client);
    return true;
}

/* --- Bodies ---------------------------------------------------------------------------------- */

void zk_write_node(struct buffer *out, const struct znode *node)
{
    if (node->null)
        jute_int(out, -1);
    else
        jute_bytes(out, node->data);
    jute_stat(out, &node->stat);
}

static void write_names(struct buffer *out, struct znode_names names)
{
    jute_int(out, (int32_t)names.count);
    for (struct bytes name; !out->failed && znode_names_next(&names, &name);)
        jute_bytes(out, name);
}

static void write_acl(struct buffer *out, struct reader list, bool masked)
{
    struct znode_acl entry;
    int32_t count = 0;
    for (struct reader counted = list; znode_acl_next(&counted, &entry);)
        count++;
    jute_int(out, count);
    while (znode_acl_next(&list, &entry)) {
        entry.who = zk_shown_id(entry.who);
        bool hidden = masked && bytes_is(entry.who.scheme, "digest");
        struct bytes shown = hidden ? zk_user_of(entry.who.id) : entry.who.id;
        struct bytes mask = bytes_text(hidden ? ":x" : "");
        jute_int(out, (int32_t)entry.rights);
        jute_bytes(out, entry.who.scheme);
        jute_int(out, (int32_t)(shown.size + mask.size));
        buffer_append(out, shown);
        buffer_append(out, mask);
    }
}

static void write_found(struct zk_front *front, int opcode, const struct znode_found *found)
{
    struct buffer *out = &front->out;
    const struct znode node = zk_shown_node(front, found->read.path, found->node);
    if (opcode == JUTE_GET_DATA)
        zk_write_node(out, &node);
    else if (found->read.verb == ZNODE_GET_CHILDREN || opcode == JUTE_GET_EPHEMERALS)
        write_names(out, found->names);
    else if (opcode == JUTE_GET_ACL)
        write_acl(out, znode_acl_list(zk_machine(front), node.acl), found->masked);
    else if (opcode == JUTE_GET_ALL_CHILDREN_NUMBER)
        jute_int(out, (int32_t)found->number);
    else if (opcode == JUTE_SYNC)
        jute_bytes(out, found->read.path);
    else if (opcode == JUTE_ADD_WATCH)
        jute_int(out, ZNODE_OK);
    if (opcode == JUTE_EXISTS || opcode == JUTE_GET_CHILDREN2 || opcode == JUTE_GET_ACL)
        jute_stat(out, &node.stat);
}

/* The opcode whose result format this outcome uses. */
static int result_type(const struct znode_outcome *outcome)
{
    bool special = outcome->label == JUTE_CREATE_CONTAINER || outcome->label == JUTE_CREATE_TTL;
    return special ? JUTE_CREATE2 : outcome->label;
}

static void write_outcome(struct buffer *out, const struct znode_outcome *outcome)
{
    int type = result_type(outcome);
    if (type == JUTE_CREATE || type == JUTE_CREATE2)
        jute_bytes(out, outcome->path);
    if (type == JUTE_CREATE2 || type == JUTE_SET_DATA || type == JUTE_SET_ACL)
        jute_stat(out, &outcome->stat);
}

/* --- multi and multiRead ---------------------------------------------------------------------- */

static void write_part(struct buffer *out, int type, bool done, int32_t error)
{
    jute_int(out, type);
    buffer_u8(out, done);
    jute_int(out, error);
    if (type == JUTE_ERROR && !done)
        jute_int(out, error);
}

static void write_multi_part(struct buffer *out, const struct znode_result *result, uint32_t index)
{
    if (result->error == ZNODE_OK) {
        write_part(out, result_type(&result->outcomes[index]), false, ZNODE_OK);
        write_outcome(out, &result->outcomes[index]);
    } else if (index == result->failed) {
        write_part(out, JUTE_ERROR, false, result->error);
    } else {
        write_part(out, JUTE_ERROR, false,
                   index < result->failed ? ZNODE_OK : ZNODE_RUNTIME_INCONSISTENCY);
    }
}

static void write_multi_read_part(struct zk_front *front, const struct znode_found *found)
{
    int type = found->read.verb == ZNODE_GET_DATA ? JUTE_GET_DATA : JUTE_GET_CHILDREN;
    write_part(&front->out, found->error == ZNODE_OK ? type : JUTE_ERROR, false, found->error);
    if (found->error == ZNODE_OK)
        write_found(front, type, found);
}

void zk_write_answer(struct zk_front *front, const struct znode_answer *answer)
{
    const union zk_tag tag = {.bits = answer->tag};
    bool several = tag.opcode == JUTE_MULTI || tag.opcode == JUTE_MULTI_READ;
    bool reads = answer->kind == ZNODE_REQUEST_READ;
    enum znode_error error = answer->error;
    if (error == ZNODE_OK && !several && answer->count > 0)
        error = reads ? answer->found->error : answer->written->error;
    struct buffer *out = zk_begin_answer(front, tag.xid, answer->zxid, error);
    if (error != ZNODE_OK)
        return;
    for (uint32_t i = 0; several && i < answer->count; i++) {
        if (reads)
            write_multi_read_part(front, &answer->found[i]);
        else
            write_multi_part(out, answer->written, i);
    }
    if (several)
        write_part(out, JUTE_ERROR, true, -1);
    else if (answer->count > 0 && reads)
        write_found(front, tag.opcode, answer->found);
    else if (answer->count > 0)
        write_outcome(out, answer->written->outcomes);
    if (out->failed) /* only the reply to a read can be this large */
        (void)zk_begin_answer(front, tag.xid, answer->zxid, ZNODE_MARSHALLING_ERROR);
}
