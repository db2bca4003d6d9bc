/* The tree's commands as bytes (doc/formats/command.md). */
#include "service/znode/edit.h"

/* What an operation has behind its verb, label and path. */
enum {
    DATA = 1,
    ACL = 2,
    VERSION = 4,
    MODE = 8,
    ERROR = 16,
    STAT = 32,
};

static const uint8_t fields_of[] = {
    [ZNODE_CREATE] = DATA | ACL | MODE,
    [ZNODE_DELETE] = VERSION,
    [ZNODE_SET_DATA] = DATA | VERSION,
    [ZNODE_SET_ACL] = ACL | VERSION,
    [ZNODE_CHECK] = VERSION,
    [ZNODE_FAIL] = ERROR,
    [ZNODE_COPY] = DATA | ACL | MODE | STAT,
    [ZNODE_PRUNE] = 0,
};

static void encode_id(struct buffer *buffer, const struct znode_id *id)
{
    buffer_sized(buffer, id->scheme);
    buffer_sized(buffer, id->id);
}

static void decode_id(struct reader *r, struct znode_id *id)
{
    id->scheme = read_sized(r);
    id->id = read_sized(r);
}

void znode_encode_acl(struct buffer *buffer, const struct znode_acl *entry)
{
    buffer_varint(buffer, entry->rights);
    encode_id(buffer, &entry->who);
}

bool znode_acl_next(struct reader *list, struct znode_acl *ret_entry)
{
    uint64_t rights = read_varint(list);
    list->failed |= rights > UINT32_MAX;
    ret_entry->rights = (uint32_t)rights;
    decode_id(list, &ret_entry->who);
    return !list->failed;
}

static void encode_seat(struct buffer *buffer, const struct znode_session *session)
{
    buffer_u64(buffer, session->id);
    buffer_varint(buffer, session->seat);
}

static void decode_seat(struct reader *r, struct znode_session *session)
{
    *session = (struct znode_session){.id = read_u64(r)};
    session->seat = read_varint(r);
}

void znode_encode_session(struct buffer *buffer, const struct znode_session *session)
{
    encode_seat(buffer, session);
    buffer_u32(buffer, session->timeout_ms);
    buffer_append(buffer, bytes_of(session->password, ZNODE_PASSWORD_SIZE));
}

void znode_decode_session(struct reader *r, struct znode_session *ret_session)
{
    decode_seat(r, ret_session);
    ret_session->timeout_ms = read_u32(r);
    struct bytes password = read_bytes(r, ZNODE_PASSWORD_SIZE);
    if (!r->failed)
        memcpy(ret_session->password, password.data, ZNODE_PASSWORD_SIZE);
}

void znode_encode_server(struct buffer *buffer, const struct znode_server *server)
{
    buffer_u64(buffer, server->member);
    buffer_varint(buffer, server->number);
    buffer_sized(buffer, server->address);
    buffer_sized(buffer, server->client_address);
}

void znode_decode_server(struct reader *r, struct znode_server *ret_server)
{
    ret_server->member = read_u64(r);
    ret_server->number = read_varint(r);
    ret_server->address = read_sized(r);
    ret_server->client_address = read_sized(r);
}

/* --- Operations ------------------------------------------------------------------------------ */

static void encode_stat(struct buffer *buffer, const struct znode_stat *s)
{
    const uint64_t wide[] = {s->czxid, s->mzxid, s->pzxid, s->ctime, s->mtime, s->owner};
    const int32_t versions[] = {s->version, s->cversion, s->aversion};
    for (size_t i = 0; i < sizeof wide / sizeof *wide; i++)
        buffer_varint(buffer, wide[i]);
    for (size_t i = 0; i < sizeof versions / sizeof *versions; i++)
        buffer_varint(buffer, (uint32_t)versions[i]);
    buffer_varint(buffer, s->children);
}

static const struct znode_stat *decode_stat(struct decoder *d)
{
    struct znode_stat *s = arena_zero(d->arena, sizeof *s);
    uint64_t *wide[] = {&s->czxid, &s->mzxid, &s->pzxid, &s->ctime, &s->mtime, &s->owner};
    for (size_t i = 0; i < sizeof wide / sizeof *wide; i++)
        *wide[i] = read_varint(&d->r);
    s->version = (int32_t)decode_u32(d);
    s->cversion = (int32_t)decode_u32(d);
    s->aversion = (int32_t)decode_u32(d);
    s->children = decode_u32(d);
    return s;
}

/* Sizes and versions are one more, so that null data and "any version" are a zero. */
static void encode_op(struct buffer *buffer, const struct znode_op *op)
{
    uint8_t fields = fields_of[op->verb];
    buffer_u8(buffer, (uint8_t)op->verb);
    buffer_u8(buffer, op->label);
    buffer_sized(buffer, op->path);
    if (fields & DATA) {
        buffer_varint(buffer, op->null ? 0 : op->data.size + 1);
        buffer_append(buffer, op->null ? BYTES_EMPTY : op->data);
    }
    if (fields & ACL) {
        buffer_varint(buffer, op->acl_count);
        for (uint32_t i = 0; i < op->acl_count; i++)
            znode_encode_acl(buffer, &op->acl[i]);
    }
    if (fields & VERSION)
        buffer_varint(buffer, (uint32_t)op->version + 1);
    if (fields & MODE) {
        buffer_varint(buffer, op->mode);
        buffer_varint(buffer, op->ttl_ms);
    }
    if (fields & ERROR)
        buffer_u8(buffer, (uint8_t)-op->error);
    if (fields & STAT)
        encode_stat(buffer, op->stat);
}

static void decode_op(struct decoder *d, struct znode_op *op)
{
    uint8_t verb = read_u8(&d->r);
    d->r.failed |= verb >= sizeof fields_of;
    uint8_t fields = d->r.failed ? 0 : fields_of[verb];
    *op = (struct znode_op){.verb = (enum znode_verb)verb, .label = read_u8(&d->r)};
    op->path = read_sized(&d->r);
    if (fields & DATA) {
        uint32_t size = decode_u32(d);
        op->null = size == 0;
        op->data = read_bytes(&d->r, op->null ? 0 : size - 1);
    }
    if (fields & ACL) {
        op->acl_count = decode_count(d, 3);
        struct znode_acl *acl = arena_alloc(d->arena, op->acl_count * sizeof *acl);
        for (uint32_t i = 0; i < op->acl_count; i++)
            (void)znode_acl_next(&d->r, &acl[i]);
        op->acl = acl;
    }
    if (fields & VERSION)
        op->version = (int32_t)(decode_u32(d) - 1);
    if (fields & MODE) {
        op->mode = decode_u32(d);
        op->ttl_ms = read_varint(&d->r);
    }
    if (fields & ERROR)
        op->error = (enum znode_error)(0 - read_u8(&d->r));
    if (fields & STAT)
        op->stat = decode_stat(d);
}

static void encode_ops(struct buffer *buffer, const struct znode_command *z)
{
    buffer_varint(buffer, z->ops_count);
    for (uint32_t i = 0; i < z->ops_count; i++)
        encode_op(buffer, &z->ops[i]);
}

static void decode_ops(struct decoder *d, struct znode_command *z)
{
    z->ops_count = decode_count(d, 3);
    struct znode_op *ops = arena_alloc(d->arena, z->ops_count * sizeof *ops);
    for (uint32_t i = 0; i < z->ops_count; i++)
        decode_op(d, &ops[i]);
    z->ops = ops;
}

/* --- Commands -------------------------------------------------------------------------------- */

void znode_encode(struct buffer *buffer, const struct command *command)
{
    const struct znode_command *z = &command->znode;
    if (command->kind == COMMAND_ZNODE_WRITE) {
        encode_seat(buffer, &z->session);
        buffer_u8(buffer, z->hard_quotas);
        buffer_varint(buffer, z->ids.count);
        for (uint32_t i = 0; i < z->ids.count; i++)
            encode_id(buffer, &z->ids.items[i]);
        encode_ops(buffer, z);
    } else if (command->kind == COMMAND_ZNODE_SEAT) {
        znode_encode_session(buffer, &z->session);
        buffer_varint(buffer, z->zxid);
    } else if (command->kind == COMMAND_ZNODE_GRAFT) {
        buffer_varint(buffer, z->zxid);
        buffer_varint(buffer, z->sessions_count);
        for (uint32_t i = 0; i < z->sessions_count; i++)
            znode_encode_session(buffer, &z->sessions[i]);
        encode_ops(buffer, z);
    } else if (command->kind == COMMAND_ZNODE_ANNOUNCE) {
        znode_encode_server(buffer, &z->server);
    } else if (command->kind != COMMAND_ZNODE_LEAP) {
        encode_seat(buffer, &z->session);
    }
}

void znode_decode(struct decoder *d, struct command *command)
{
    struct znode_command *z = &command->znode;
    *z = (struct znode_command){0};
    if (command->kind == COMMAND_ZNODE_WRITE) {
        decode_seat(&d->r, &z->session);
        z->hard_quotas = decode_flags(d, 1) != 0;
        z->ids.count = decode_count(d, 2);
        struct znode_id *ids = arena_alloc(d->arena, z->ids.count * sizeof *ids);
        for (uint32_t i = 0; i < z->ids.count; i++)
            decode_id(&d->r, &ids[i]);
        z->ids.items = ids;
        decode_ops(d, z);
    } else if (command->kind == COMMAND_ZNODE_SEAT) {
        znode_decode_session(&d->r, &z->session);
        z->zxid = read_varint(&d->r);
    } else if (command->kind == COMMAND_ZNODE_GRAFT) {
        z->zxid = read_varint(&d->r);
        z->sessions_count = decode_count(d, ZNODE_PASSWORD_SIZE);
        struct znode_session *all = arena_alloc(d->arena, z->sessions_count * sizeof *all);
        for (uint32_t i = 0; i < z->sessions_count; i++)
            znode_decode_session(&d->r, &all[i]);
        z->sessions = all;
        decode_ops(d, z);
    } else if (command->kind == COMMAND_ZNODE_ANNOUNCE) {
        znode_decode_server(&d->r, &z->server);
    } else if (command->kind != COMMAND_ZNODE_LEAP) {
        decode_seat(&d->r, &z->session);
    }
}
