/* The operations that change the ZooKeeper tree. Each makes ZooKeeper's checks in ZooKeeper's
 * order, because the first that fails determines the client's error. It changes no node until all
 * have passed. */
#include "service/znode/edit.h"

#define SEQUENCE_SIZE_MAX 11u /* -2147483648 */

/* One operation being applied. */
struct step {
    struct edit *edit;
    const struct machine *machine;
    const struct znode_command *command;
    const struct znode_op *op;
    struct znode_outcome *outcome;
    bool *over_quota;
};

static enum znode_error find(const struct step *s, struct bytes path, uint32_t right,
                             struct znode *ret_node)
{
    if (!znode_get(s->machine, path, ret_node))
        return ZNODE_NO_NODE;
    bool may = znode_allows(s->machine, ret_node->acl, s->command->ids, right, &s->edit->effort);
    return may ? ZNODE_OK : ZNODE_NO_AUTH;
}

static bool version_fits(const struct step *s, int32_t version)
{
    return s->op->version == ZNODE_ANY_VERSION || s->op->version == version;
}

static int32_t next_version(int32_t version)
{
    return (int32_t)((uint32_t)version + 1);
}

static bool quota_admits(const struct step *s, struct bytes path, int64_t count, size_t size_old)
{
    const struct znode_usage more = {count, (int64_t)s->op->data.size - (int64_t)size_old};
    return !s->command->hard_quotas || znode_quota_admits(s->edit, path, more, s->over_quota);
}

/* The only validation of a path before its parent is looked up. */
static bool names_a_parent(struct bytes path)
{
    return znode_parent(path).size > 0 && memchr(path.data, 0, path.size) == NULL;
}

/* Appends the sequence number, formatted like "%010d". */
static struct bytes with_sequence(struct arena *arena, struct bytes path, uint32_t creates)
{
    bool negative = (int32_t)creates < 0;
    uint32_t digits = negative ? 0 - creates : creates;
    size_t size = path.size + SEQUENCE_SIZE_MAX - !(negative && digits > 999999999);
    uint8_t *whole = memcpy(arena_alloc(arena, size), path.data, path.size);
    for (size_t i = size; i > path.size; digits /= 10)
        whole[--i] = (uint8_t)('0' + digits % 10);
    if (negative)
        whole[path.size] = '-';
    return bytes_of(whole, size);
}

/* Builds the node that a CREATE or a COPY describes, except for its Stat. */
static enum znode_error describe_node(const struct step *s, struct znode *ret_node)
{
    static const enum znode_mode plain[] = {ZNODE_PERSISTENT, ZNODE_EPHEMERAL, ZNODE_PERSISTENT,
                                            ZNODE_EPHEMERAL,  ZNODE_CONTAINER, ZNODE_TTL,
                                            ZNODE_TTL};
    const struct znode_op *op = s->op;
    if (op->mode > ZNODE_TTL_SEQUENTIAL || !names_a_parent(op->path))
        return ZNODE_BAD_ARGUMENTS;
    *ret_node = (struct znode){.data = op->data, .null = op->null, .mode = plain[op->mode]};
    if (op->mode >= ZNODE_CONTAINER) {
        bool usual = op->mode == ZNODE_CONTAINER && op->ttl_ms == 0;
        ret_node->ttl_ms = usual ? ZNODE_CONTAINER_MS : op->ttl_ms;
        if (ret_node->ttl_ms == 0 || ret_node->ttl_ms > ZNODE_TTL_MS_MAX)
            return ZNODE_BAD_ARGUMENTS;
    }
    return znode_acl_number(s->edit, op, s->command->ids, &ret_node->acl) ? ZNODE_OK
                                                                          : ZNODE_INVALID_ACL;
}

static enum znode_error apply_create(const struct step *s)
{
    struct bytes path = s->op->path;
    struct znode node;
    struct znode parent;
    struct znode other;
    enum znode_error error = describe_node(s, &node);
    if (error == ZNODE_OK)
        error = find(s, znode_parent(path), ZNODE_MAY_CREATE, &parent);
    if (error != ZNODE_OK)
        return error;
    if (znode_sequential(s->op->mode))
        path = with_sequence(&s->edit->machine->scratch, path, parent.creates);
    if (!znode_path_valid(path))
        return ZNODE_BAD_ARGUMENTS;
    if (znode_get(s->machine, path, &other))
        return ZNODE_NODE_EXISTS;
    if (parent.mode == ZNODE_EPHEMERAL)
        return ZNODE_NO_CHILDREN_FOR_EPHEMERALS;
    if (!quota_admits(s, path, 1, 0))
        return ZNODE_QUOTA_EXCEEDED;
    node.stat.czxid = node.stat.mzxid = node.stat.pzxid = s->edit->zxid;
    node.stat.ctime = node.stat.mtime = s->machine->wall_ms;
    node.stat.owner = node.mode == ZNODE_EPHEMERAL ? s->command->session.id : 0;
    node.stat.data_size = (uint32_t)node.data.size;
    edit_add(s->edit, path, &node, &parent);
    s->outcome->path = path;
    s->outcome->stat = node.stat;
    return ZNODE_OK;
}

static enum znode_error apply_delete(const struct step *s)
{
    struct bytes path = s->op->path;
    bool prune = s->op->verb == ZNODE_PRUNE;
    struct znode node;
    if (!names_a_parent(path) || znode_permanent(path))
        return ZNODE_BAD_ARGUMENTS;
    enum znode_error error =
        prune ? ZNODE_OK : find(s, znode_parent(path), ZNODE_MAY_DELETE, &node);
    if (error != ZNODE_OK)
        return error;
    if (!znode_get(s->machine, path, &node))
        return prune ? ZNODE_OK : ZNODE_NO_NODE;
    if (!prune && !version_fits(s, node.stat.version))
        return ZNODE_BAD_VERSION;
    if (node.stat.children > 0)
        return ZNODE_NOT_EMPTY;
    edit_remove(s->edit, path);
    return ZNODE_OK;
}

static enum znode_error apply_set_data(const struct step *s)
{
    struct znode old;
    enum znode_error error = find(s, s->op->path, ZNODE_MAY_WRITE, &old);
    if (error != ZNODE_OK)
        return error;
    if (!quota_admits(s, s->op->path, 0, old.data.size))
        return ZNODE_QUOTA_EXCEEDED;
    if (!version_fits(s, old.stat.version))
        return ZNODE_BAD_VERSION;
    struct znode node = old;
    node.data = s->op->data;
    node.null = s->op->null;
    node.stat.data_size = (uint32_t)node.data.size;
    node.stat.version = next_version(old.stat.version);
    node.stat.mzxid = s->edit->zxid;
    node.stat.mtime = s->machine->wall_ms;
    edit_replace(s->edit, s->op->path, &old, &node);
    s->outcome->stat = node.stat;
    return ZNODE_OK;
}

static enum znode_error apply_set_acl(const struct step *s)
{
    struct znode old;
    uint64_t acl;
    if (!znode_acl_number(s->edit, s->op, s->command->ids, &acl))
        return ZNODE_INVALID_ACL;
    enum znode_error error = find(s, s->op->path, ZNODE_MAY_ADMIN, &old);
    if (error != ZNODE_OK)
        return error;
    if (!version_fits(s, old.stat.aversion))
        return ZNODE_BAD_VERSION;
    struct znode node = old;
    node.acl = acl;
    node.stat.aversion = next_version(old.stat.aversion);
    edit_replace(s->edit, s->op->path, &old, &node);
    s->outcome->stat = node.stat;
    return ZNODE_OK;
}

static enum znode_error apply_check(const struct step *s)
{
    struct znode node;
    enum znode_error error = find(s, s->op->path, ZNODE_MAY_READ, &node);
    return error == ZNODE_OK && !version_fits(s, node.stat.version) ? ZNODE_BAD_VERSION : error;
}

/* Imports a node. Its cversion equals the source's once all its children are imported. */
static enum znode_error apply_copy(const struct step *s)
{
    struct bytes path = s->op->path;
    struct znode node;
    struct znode parent;
    struct znode old = {0};
    struct znode_session owner;
    enum znode_error error = describe_node(s, &node);
    if (error != ZNODE_OK)
        return error;
    if (bytes_is(path, ZNODE_CONFIG_PATH) ||
        (znode_permanent(path) && node.mode != ZNODE_PERSISTENT))
        return ZNODE_BAD_ARGUMENTS;
    if (!znode_get(s->machine, znode_parent(path), &parent))
        return ZNODE_NO_NODE;
    bool exists = znode_get(s->machine, path, &old);
    if (parent.mode == ZNODE_EPHEMERAL || (node.mode == ZNODE_EPHEMERAL && old.stat.children > 0))
        return ZNODE_NO_CHILDREN_FOR_EPHEMERALS;
    node.stat = *s->op->stat;
    if (node.mode == ZNODE_EPHEMERAL && !znode_session(s->machine, node.stat.owner, &owner))
        return ZNODE_SESSION_EXPIRED;
    node.creates = ((uint32_t)node.stat.cversion + node.stat.children) / 2;
    node.stat.children = old.stat.children;
    node.parent = old.parent || node.creates > 0 || node.stat.pzxid != node.stat.czxid;
    if (node.parent)
        edit_store_family(s->edit, path, &node);
    if (exists)
        edit_replace(s->edit, path, &old, &node);
    else
        edit_add(s->edit, path, &node, &parent);
    return ZNODE_OK;
}

static enum znode_error apply_fail(const struct step *s)
{
    return s->op->error;
}

static const struct {
    enum znode_error (*apply)(const struct step *s);
    bool path_first; /* the whole path is checked before anything else */
} verbs[] = {
    [ZNODE_CREATE] = {apply_create, false},    [ZNODE_DELETE] = {apply_delete, false},
    [ZNODE_SET_DATA] = {apply_set_data, true}, [ZNODE_SET_ACL] = {apply_set_acl, true},
    [ZNODE_CHECK] = {apply_check, true},       [ZNODE_FAIL] = {apply_fail, false},
    [ZNODE_COPY] = {apply_copy, true},         [ZNODE_PRUNE] = {apply_delete, false},
};

void znode_apply_ops(struct machine *machine, const struct znode_command *command, bool import)
{
    struct znode_result *result = ZNODE_RESULT(&machine->result);
    struct znode_outcome *outcomes =
        arena_zero(&machine->scratch, command->ops_count * sizeof *outcomes);
    struct znode_session known;
    struct edit e;
    *result = (struct znode_result){0};
    edit_begin(&e, machine, command->zxid);
    e.imports = import;
    e.undoable = import || command->ops_count > 1;
    for (uint32_t i = 0; i < command->sessions_count; i++) {
        if (znode_session(machine, command->sessions[i].id, &known))
            znode_session_touch(machine, known.id);
        else
            znode_session_store(&e, &command->sessions[i]);
    }
    for (uint32_t i = 0; i < command->ops_count && result->error == ZNODE_OK; i++) {
        const struct znode_op *op = &command->ops[i];
        const struct step s = {&e, machine, command, op, &outcomes[i], &result->over_quota};
        outcomes[i].label = op->label;
        bool bad = (verbs[op->verb].path_first && !znode_path_valid(op->path)) ||
                   (!import && !znode_affords(&e.effort));
        result->error = bad ? ZNODE_BAD_ARGUMENTS : verbs[op->verb].apply(&s);
        result->failed = result->error != ZNODE_OK ? i : 0;
    }
    if (result->error == ZNODE_OK)
        result->outcomes = outcomes;
    else
        edit_undo(&e);
    edit_end(&e);
}
