/* Encodes and decodes the commands of the ZooKeeper tree (doc/formats/command.md). */
#include "service/znode/command.h"
#include "service/znode/edit.h"

/* The fields that follow an operation's verb, label and path. */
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

static void code_identity(struct codec *c, struct znode_id *id)
{
    code_sized(c, &id->scheme);
    code_sized(c, &id->id);
}

void znode_code_acl(struct codec *c, struct znode_acl *entry)
{
    code_varint32(c, &entry->rights, UINT32_MAX);
    code_identity(c, &entry->who);
}

bool znode_acl_next(struct reader *list, struct znode_acl *ret_entry)
{
    struct codec c = {.in = *list};
    znode_code_acl(&c, ret_entry);
    *list = c.in;
    return !list->failed;
}

static void code_epoch(struct codec *c, struct znode_session *session)
{
    code_u64(c, &session->id);
    code_varint(c, &session->epoch);
}

void znode_code_session(struct codec *c, struct znode_session *session)
{
    code_epoch(c, session);
    code_u32(c, &session->timeout_ms);
    if (codec_reads(c))
        bytes_copy(session->password, read_bytes(&c->in, ZNODE_PASSWORD_SIZE));
    else
        buffer_append(c->out, bytes_of(session->password, ZNODE_PASSWORD_SIZE));
}

void znode_code_server(struct codec *c, struct znode_server *server)
{
    code_u64(c, &server->member);
    code_varint(c, &server->number);
    code_sized(c, &server->address);
    code_sized(c, &server->client_address);
}

static void code_stat(struct codec *c, struct znode_stat *s)
{
    uint64_t *wide[] = {&s->czxid, &s->mzxid, &s->pzxid, &s->ctime, &s->mtime, &s->owner};
    for (size_t i = 0; i < COUNT_OF(wide); i++)
        code_varint(c, wide[i]);
    code_varint32(c, (uint32_t *)&s->version, UINT32_MAX);
    code_varint32(c, (uint32_t *)&s->cversion, UINT32_MAX);
    code_varint32(c, (uint32_t *)&s->aversion, UINT32_MAX);
    code_varint32(c, &s->children, UINT32_MAX);
}

/* Sizes and versions are stored plus one, so that null data and "any version" are 0. */
static void code_op(struct codec *c, struct znode_op *op)
{
    uint32_t size = op->null ? 0 : (uint32_t)op->data.size + 1;
    uint32_t version = (uint32_t)op->version + 1;
    uint8_t error = (uint8_t)-op->error;
    code_byte(c, &op->verb, COUNT_OF(fields_of) - 1);
    code_u8(c, &op->label);
    code_sized(c, &op->path);
    uint8_t fields = fields_of[op->verb];
    if (fields & DATA) {
        code_varint32(c, &size, UINT32_MAX);
        if (codec_reads(c))
            op->data = read_bytes(&c->in, size == 0 ? 0 : size - 1);
        else if (size > 0)
            buffer_append(c->out, op->data);
    }
    if (fields & ACL) {
        struct znode_acl *acl = CODE_LIST(c, op->acl, 3);
        for (uint32_t i = 0; i < op->acl_count; i++)
            znode_code_acl(c, &acl[i]);
    }
    if (fields & VERSION)
        code_varint32(c, &version, UINT32_MAX);
    if (fields & MODE) {
        code_varint32(c, &op->mode, UINT32_MAX);
        code_varint(c, &op->ttl_ms);
    }
    if (fields & ERROR)
        code_u8(c, &error);
    if (codec_reads(c)) {
        op->null = size == 0;
        op->version = (int32_t)(version - 1);
        op->error = (enum znode_error)(0 - error);
        op->stat = fields & STAT ? arena_zero(c->arena, sizeof *op->stat) : NULL;
    }
    if (fields & STAT)
        code_stat(c, (struct znode_stat *)op->stat);
}

static void code_ops(struct codec *c, struct znode_command *z)
{
    struct znode_op *ops = CODE_LIST(c, z->ops, 3);
    for (uint32_t i = 0; i < z->ops_count; i++)
        code_op(c, &ops[i]);
}

void znode_code_command(struct codec *c, struct command *command)
{
    struct znode_command *z = ZNODE_COMMAND(command);
    if (command->kind == COMMAND_ZNODE_WRITE) {
        code_epoch(c, &z->session);
        code_bool(c, &z->hard_quotas);
        struct znode_id *ids = code_list(c, &z->ids.items, &z->ids.count, sizeof *ids, 2);
        for (uint32_t i = 0; i < z->ids.count; i++)
            code_identity(c, &ids[i]);
        code_ops(c, z);
    } else if (command->kind == COMMAND_ZNODE_CONNECT) {
        znode_code_session(c, &z->session);
        code_varint(c, &z->zxid);
    } else if (command->kind == COMMAND_ZNODE_IMPORT) {
        code_varint(c, &z->zxid);
        struct znode_session *sessions = CODE_LIST(c, z->sessions, ZNODE_PASSWORD_SIZE);
        for (uint32_t i = 0; i < z->sessions_count; i++)
            znode_code_session(c, &sessions[i]);
        code_ops(c, z);
    } else if (command->kind == COMMAND_ZNODE_ANNOUNCE) {
        znode_code_server(c, &z->server);
    } else if (command->kind != COMMAND_ZNODE_BUMP) {
        ensure(command->kind == COMMAND_ZNODE_TOUCH || command->kind == COMMAND_ZNODE_CLOSE);
        code_epoch(c, &z->session);
    }
}
