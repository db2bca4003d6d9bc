/* Decodes ZooKeeper's request packets into the replica's requests. Only the syntax is checked here.
 * A bad path, mode or ACL is detected when the request is applied, and takes a zxid, as in
 * ZooKeeper. Trailing bytes are ignored. */
#include "front/zookeeper/internal.h"

#define REWATCHES_MAX 512u /* in one slice of setWatches */
#define MODE_INVALID UINT32_MAX

/* While authentication is enabled, an anonymous client's write is refused before it can use space
 * in the log. */
static bool refuse_anonymous(const struct zk_packet *packet, struct bytes path)
{
    struct call *call = packet->client->call;
    bool taken = zk_refuse(packet, ZNODE_NO_AUTH);
    if (taken && call->front->config.audit == AUDIT_ALL)
        audit_raw(call, "write", path, GRPC_UNAUTHENTICATED);
    return taken;
}

/* ZooKeeper's clients give up on a server that is silent for two thirds of the session timeout. The
 * protocol has no error that is safe to retry, so the connection is closed. The session survives,
 * and no later write of the connection overtakes this one. */
static bool close_if_late(const struct zk_packet *packet)
{
    struct zk_client *client = packet->client;
    bool late = call_is_late(client->call, (uint64_t)client->znode.session.timeout_ms * 2 / 3);
    if (late)
        call_finish(client->call);
    return late;
}

static bool ask(const struct zk_packet *packet, struct znode_request request)
{
    if (packet->body.failed)
        return zk_refuse(packet, ZNODE_MARSHALLING_ERROR);
    if (request.kind == ZNODE_REQUEST_WRITE && packet->client->znode.who == NULL &&
        machine_users(zk_machine(packet->client->front))->enabled)
        return refuse_anonymous(packet, request.count > 0 ? request.ops->path : BYTES_EMPTY);
    if (request.kind == ZNODE_REQUEST_WRITE && close_if_late(packet))
        return true;
    if (!zk_pace(packet, &request))
        return false;
    zk_ask(packet, &request);
    return true;
}

/* --- Writes ---------------------------------------------------------------------------------- */

static void read_create(struct reader *r, struct arena *arena, struct znode_op *op)
{
    op->verb = ZNODE_CREATE;
    op->data = jute_read_bytes(r, &op->null);
    jute_read_acl(r, arena, op);
    op->mode = (uint32_t)jute_read_int(r);
    int64_t ttl = op->label == JUTE_CREATE_TTL ? (int64_t)jute_read_long(r) : -1;
    if (ttl >= 0 && op->mode < ZNODE_TTL)
        op->mode = MODE_INVALID;
    op->ttl_ms = ttl < 0 ? 0 : (uint64_t)ttl;
}

static struct znode_op read_op(struct reader *r, struct arena *arena, int32_t opcode)
{
    struct znode_op op = {.label = (uint8_t)opcode, .path = jute_read_bytes(r, NULL)};
    switch (opcode) {
    case JUTE_CREATE:
    case JUTE_CREATE2:
    case JUTE_CREATE_CONTAINER:
    case JUTE_CREATE_TTL:
        read_create(r, arena, &op);
        return op;
    case JUTE_SET_DATA:
        op.verb = ZNODE_SET_DATA;
        op.data = jute_read_bytes(r, &op.null);
        break;
    case JUTE_SET_ACL:
        op.verb = ZNODE_SET_ACL;
        jute_read_acl(r, arena, &op);
        break;
    case JUTE_DELETE:
        op.verb = ZNODE_DELETE;
        break;
    case JUTE_CHECK:
        op.verb = ZNODE_CHECK;
        break;
    default:
        r->failed = true;
    }
    op.version = jute_read_int(r);
    return op;
}

static bool take_write(struct zk_packet *packet)
{
    struct znode_op op = read_op(&packet->body, &packet->client->front->arena, packet->opcode);
    zk_store_sasl_acl(packet->client->front, &op);
    return ask(packet, (struct znode_request){.kind = ZNODE_REQUEST_WRITE, .ops = &op, .count = 1});
}

/* --- Reads ----------------------------------------------------------------------------------- */

/* One of `count` kinds of watches, which the protocol numbers from `first`. */
static uint8_t read_kind(struct reader *r, const uint8_t *kinds, size_t count, uint32_t first)
{
    uint32_t index = (uint32_t)jute_read_int(r) - first;
    r->failed |= index >= count;
    return r->failed ? 0 : kinds[index];
}

static struct znode_read read_read(struct reader *r, enum znode_read_verb verb)
{
    static const uint8_t modes[] = {ZNODE_WATCH_PERSISTENT, ZNODE_WATCH_RECURSIVE};
    static const uint8_t types[] = {ZNODE_WATCH_CHILDREN, ZNODE_WATCH_DATA, ZNODE_WATCH_ANY,
                                    ZNODE_WATCH_PERSISTENT, ZNODE_WATCH_RECURSIVE};
    struct znode_read read = {.verb = verb, .path = jute_read_bytes(r, NULL)};
    if (verb <= ZNODE_GET_CHILDREN)
        read.watch = read_u8(r);
    else if (verb == ZNODE_ADD_WATCH)
        read.watch = read_kind(r, modes, sizeof modes, 0);
    else if (verb == ZNODE_CHECK_WATCHES || verb == ZNODE_REMOVE_WATCHES)
        read.watch = read_kind(r, types, sizeof types, 1);
    return read;
}

static bool take_read(struct zk_packet *packet, enum znode_read_verb verb)
{
    struct znode_read read = read_read(&packet->body, verb);
    return ask(packet,
               (struct znode_request){.kind = ZNODE_REQUEST_READ, .reads = &read, .count = 1});
}

/* Some libraries put all their watches into one packet. It need not be atomic, so it is processed
 * in slices, and only the last slice is answered. */
static bool take_set_watches(struct zk_packet *packet)
{
    static const struct znode_read lists[] = {
        {.verb = ZNODE_REWATCH_DATA},
        {.verb = ZNODE_REWATCH_EXISTS},
        {.verb = ZNODE_REWATCH_CHILDREN},
        {.verb = ZNODE_ADD_WATCH, .watch = ZNODE_WATCH_PERSISTENT},
        {.verb = ZNODE_ADD_WATCH, .watch = ZNODE_WATCH_RECURSIVE}};
    uint32_t lists_count = packet->opcode == JUTE_SET_WATCHES ? 3 : 5;
    struct zk_progress at = packet->client->progress;
    struct reader *r = &packet->body;
    struct znode_read reads[REWATCHES_MAX];
    struct znode_request request = {
        .kind = ZNODE_REQUEST_READ, .reads = reads, .since = jute_read_long(r)};
    (void)read_bytes(r, at.offset);
    size_t before = reader_left(r);
    while (request.count < REWATCHES_MAX && (at.left > 0 || at.step < lists_count)) {
        if (at.left == 0) {
            at.left = jute_read_count(r, ZK_LENGTH_SIZE);
            at.step++;
        } else {
            at.left--;
            reads[request.count] = lists[at.step - 1];
            reads[request.count++].path = jute_read_bytes(r, NULL);
        }
    }
    packet->size = before - reader_left(r);
    if (r->failed || request.count < REWATCHES_MAX)
        return ask(packet, request);
    at.offset += packet->size;
    packet->client->progress = at;
    packet->opcode = JUTE_ERROR;
    zk_ask(packet, &request);
    return false;
}

/* --- multi and multiRead ---------------------------------------------------------------------- */

/* The header of the next part of a multi. False: there is none. */
static bool read_part(struct reader *r, int32_t *ret_opcode)
{
    *ret_opcode = jute_read_int(r);
    bool done = read_u8(r) != 0;
    (void)jute_read_int(r);
    return !done && !r->failed;
}

/* In a multi, ZooKeeper looks at the mode of a create, not at its opcode. */
static struct znode_op read_multi_op(struct reader *r, struct arena *arena, int32_t opcode)
{
    struct znode_op op = read_op(r, arena, opcode);
    r->failed |= opcode == JUTE_SET_ACL ||
                 op.mode > (opcode == JUTE_CREATE_TTL ? ZNODE_TTL_SEQUENTIAL : ZNODE_CONTAINER);
    if (op.mode == ZNODE_CONTAINER)
        op.label = JUTE_CREATE_CONTAINER;
    return op;
}

/* A malformed multi takes a zxid, and fails like a single operation. */
static bool fail_multi(struct zk_packet *packet)
{
    const struct znode_op op = {.verb = ZNODE_FAIL, .error = ZNODE_MARSHALLING_ERROR};
    packet->opcode = JUTE_CHECK;
    packet->body.failed = false;
    return ask(packet, (struct znode_request){.kind = ZNODE_REQUEST_WRITE, .ops = &op, .count = 1});
}

static bool take_multi(struct zk_packet *packet)
{
    struct zk_front *front = packet->client->front;
    struct reader *r = &packet->body;
    bool writes = packet->opcode == JUTE_MULTI;
    struct znode_request request = {.kind = writes ? ZNODE_REQUEST_WRITE : ZNODE_REQUEST_READ};
    struct buffer parts;
    buffer_init(&parts, front->mem, INT32_MAX);
    for (int32_t opcode; read_part(r, &opcode); request.count++) {
        if (writes) {
            struct znode_op op = read_multi_op(r, &front->arena, opcode);
            zk_store_sasl_acl(front, &op);
            buffer_append(&parts, bytes_of(&op, sizeof op));
        } else {
            struct znode_read read =
                read_read(r, opcode == JUTE_GET_DATA ? ZNODE_GET_DATA : ZNODE_GET_CHILDREN);
            r->failed |= opcode != JUTE_GET_DATA && opcode != JUTE_GET_CHILDREN;
            read.watch = 0; /* ZooKeeper sets none here */
            buffer_append(&parts, bytes_of(&read, sizeof read));
        }
    }
    if (writes)
        request.ops = (const void *)parts.data;
    else
        request.reads = (const void *)parts.data;
    bool taken = writes && r->failed ? fail_multi(packet) : ask(packet, request);
    buffer_release(&parts);
    return taken;
}

/* --- By opcode ------------------------------------------------------------------------------- */

/* Answers with an error and closes the connection. The session survives. */
static bool take_last(const struct zk_packet *packet, enum znode_error error)
{
    if (!zk_alone(packet->client))
        return false;
    (void)zk_begin_answer(packet->client->front, packet->xid, UINT64_MAX, error);
    zk_send(packet->client);
    call_finish(packet->client->call);
    return true;
}

static bool is_permitted(const struct zk_packet *packet)
{
    unsigned required = packet->client->front->config.sasl->required;
    return required == 0 || (required & packet->client->schemes) != 0 ||
           packet->opcode == JUTE_AUTH || packet->opcode == JUTE_SASL;
}

bool zk_take(struct zk_packet *packet)
{
    if (!is_permitted(packet)) {
        zk_refuse_unauthenticated(packet);
        return true;
    }
    switch (packet->opcode) {
    case JUTE_CREATE:
    case JUTE_CREATE2:
    case JUTE_CREATE_CONTAINER:
    case JUTE_CREATE_TTL:
    case JUTE_DELETE:
    case JUTE_SET_DATA:
    case JUTE_SET_ACL:
        return take_write(packet);
    case JUTE_MULTI:
        return take_multi(packet);
    /* These two can take long, and all reads that wait behind a write run in one step. So they do
     * not join a pipeline. */
    case JUTE_MULTI_READ:
        return zk_alone(packet->client) && take_multi(packet);
    case JUTE_GET_ALL_CHILDREN_NUMBER:
        return zk_alone(packet->client) && take_read(packet, ZNODE_GET_DESCENDANTS);
    case JUTE_EXISTS:
        return take_read(packet, ZNODE_EXISTS);
    case JUTE_GET_DATA:
        return take_read(packet, ZNODE_GET_DATA);
    case JUTE_GET_CHILDREN:
    case JUTE_GET_CHILDREN2:
        return take_read(packet, ZNODE_GET_CHILDREN);
    case JUTE_GET_ACL:
        return take_read(packet, ZNODE_GET_ACL);
    case JUTE_GET_EPHEMERALS:
        return take_read(packet, ZNODE_GET_EPHEMERALS);
    case JUTE_SYNC:
        return take_read(packet, ZNODE_SYNC);
    case JUTE_ADD_WATCH:
        return take_read(packet, ZNODE_ADD_WATCH);
    case JUTE_CHECK_WATCHES:
        return take_read(packet, ZNODE_CHECK_WATCHES);
    case JUTE_REMOVE_WATCHES:
        return take_read(packet, ZNODE_REMOVE_WATCHES);
    case JUTE_SET_WATCHES:
    case JUTE_SET_WATCHES2:
        return take_set_watches(packet);
    case JUTE_PING:
        return ask(packet, (struct znode_request){.kind = ZNODE_REQUEST_PING});
    case JUTE_CLOSE_SESSION:
        packet->client->state = ZK_WAITING; /* permanently */
        return ask(packet, (struct znode_request){.kind = ZNODE_REQUEST_CLOSE});
    case JUTE_AUTH:
        return zk_alone(packet->client) && zk_take_auth(packet);
    case JUTE_WHO_AM_I:
        return zk_alone(packet->client) && zk_take_who_am_i(packet);
    case JUTE_RECONFIG:
        return zk_alone(packet->client) && (close_if_late(packet) || zk_take_reconfig(packet));
    case JUTE_SASL:
        return zk_alone(packet->client) && zk_take_sasl(packet);
    default:
        return take_last(packet, ZNODE_UNIMPLEMENTED);
    }
}
