/* Access control for Consul's API. Consul resources are checked against the cluster's key
 * permissions (read.h has the mapping), and an ACL token is another credential of a user. */
#include "service/consul/mutation.h"

#define TOKENS_MAX 100000u

enum refusal consul_authorize(const struct authority *authority, const struct principal *who,
                              enum consul_resource resource, struct bytes name,
                              enum permission_kind kind)
{
    static const char *const prefixes[] = {[CONSUL_RESOURCE_SERVICE] = "_consul/service/",
                                           [CONSUL_RESOURCE_NODE] = "_consul/node/",
                                           [CONSUL_RESOURCE_SESSION] = "_consul/session/"};
    struct row_key key;
    if (!authority->users->enabled)
        return REFUSAL_NONE;
    if (resource != CONSUL_RESOURCE_KEY) {
        key.size = 0;
        (void)key_raw(&key, bytes_text(prefixes[resource]));
        name = key_name(&key, name);
        name.size--; /* without the terminator */
    }
    return authorize_range(authority, who, &(struct key_range){.key = name}, kind);
}

enum refusal consul_authorize_session(const struct authority *authority,
                                      const struct principal *who,
                                      const struct consul_session *session,
                                      enum permission_kind kind)
{
    if (session->owner.size > 0 && who != NULL && bytes_equal(session->owner, who->name))
        return authorize_user(authority, who);
    return consul_authorize(authority, who, CONSUL_RESOURCE_SESSION, session->node, kind);
}

enum refusal consul_authorize_check(const struct machine *machine,
                                    const struct authority *authority, const struct principal *who,
                                    const struct consul_check *check, enum permission_kind kind)
{
    struct consul_instance instance;
    if (!authority->users->enabled)
        return REFUSAL_NONE;
    if (consul_instance(machine, check->node, check->service_id, &instance))
        return consul_authorize(authority, who, CONSUL_RESOURCE_SERVICE, instance.name, kind);
    return consul_authorize(authority, who, CONSUL_RESOURCE_NODE, check->node, kind);
}

enum refusal consul_authorize_op(const struct authority *authority, const struct principal *who,
                                 const struct consul_op *op)
{
    struct key_range range = {.key = op->key};
    if (op->verb == CONSUL_DELETE_TREE || op->verb == CONSUL_GET_TREE) {
        uint8_t *end = arena_alloc(authority->arena, op->key.size + 1);
        range.end = bytes_of(end, prefix_end(op->key.data, op->key.size, end));
        range.key = op->key.size > 0 ? op->key : bytes_of("", 1);
    }
    return authorize_range(authority, who, &range,
                           op->verb >= CONSUL_GET ? PERMISSION_READ : PERMISSION_WRITE);
}

static bool writes_anything(const struct users *users, const struct user *user)
{
    for (uint32_t i = 0; i < user->roles_count; i++) {
        const struct user_role *role = users_role(users, user->roles[i]);
        for (uint32_t k = 0; role != NULL && k < role->permissions_count; k++) {
            if (role->permissions[k].kind == PERMISSION_WRITE ||
                role->permissions[k].kind == PERMISSION_BOTH)
                return true;
        }
    }
    return user_has_role(user, bytes_text(ROOT));
}

/* Sessions use the quota, so a user who only reads gets none. */
static enum refusal authorize_creation(const struct authority *authority,
                                       const struct command *command)
{
    const struct consul_command *c = CONSUL_COMMAND(command);
    if (!c->agent)
        return consul_authorize(authority, command->who, CONSUL_RESOURCE_SESSION, c->node->name,
                                PERMISSION_WRITE);
    return writes_anything(authority->users, users_find(authority->users, command->who->name))
               ? REFUSAL_NONE
               : REFUSAL_DENIED;
}

/* The other permissions depend on stored records, so `apply` checks them. */
enum refusal consul_authorize_command(const struct authority *authority,
                                      const struct command *command)
{
    const struct consul_command *c = CONSUL_COMMAND(command);
    enum refusal refusal = authorize_user(authority, command->who);
    for (uint32_t i = 0; i < c->ops_count && refusal == REFUSAL_NONE; i++)
        refusal = consul_authorize_op(authority, command->who, &c->ops[i]);
    if (refusal == REFUSAL_NONE && command->kind == COMMAND_CONSUL_SESSION_CREATE)
        refusal = authorize_creation(authority, command);
    return refusal;
}

/* --- Tokens ----------------------------------------------------------------------------------- */

bool consul_token_with_id(const struct machine *machine, struct bytes id,
                          struct consul_token *ret_token)
{
    struct consul_cursor cursor = consul_tokens(machine);
    while (consul_tokens_next(&cursor, ret_token)) {
        if (bytes_equal(ret_token->id, id))
            return true;
    }
    return false;
}

enum refusal token_apply_add(struct mutation *m, const struct command *command)
{
    struct consul_token token = *CONSUL_COMMAND(command)->token;
    struct consul_token other;
    struct row_key key;
    if (users_find(&m->machine->users, token.user) == NULL)
        return REFUSAL_USER_NOT_FOUND;
    if (consul_token(m->machine, token.hash, &other) ||
        consul_token_with_id(m->machine, token.id, &other))
        return REFUSAL_CONSUL_EXISTS;
    if (rows_of_type(m->machine, ROW_TOKEN) >= TOKENS_MAX)
        return REFUSAL_NO_SPACE;
    struct codec c = mutation_encoder(m);
    code_consul_token(&c, &token);
    mutation_put_encoded(m, key_of(&key, ROW_TOKEN, token.hash));
    m->changed = true;
    return REFUSAL_NONE;
}

enum refusal token_apply_delete(struct mutation *m, const struct command *command)
{
    struct consul_token token;
    struct row_key key;
    if (!consul_token_with_id(m->machine, CONSUL_COMMAND(command)->id, &token))
        return REFUSAL_CONSUL_NO_TOKEN;
    mutation_delete(m, key_of(&key, ROW_TOKEN, token.hash));
    return REFUSAL_NONE;
}

/* A later user of the same name must not inherit the tokens. */
void tokens_remove_user(struct machine *machine, struct bytes user)
{
    struct mutation m = mutation_begin(machine);
    struct consul_cursor cursor = consul_tokens(machine);
    struct bytes *hashes = NULL;
    size_t count = 0;
    for (struct consul_token token; consul_tokens_next(&cursor, &token);) {
        if (!bytes_equal(token.user, user))
            continue;
        hashes = arena_more(&machine->scratch, hashes, count, sizeof *hashes);
        hashes[count++] = mutation_keep(&m, token.hash);
    }
    for (size_t i = 0; i < count; i++) {
        struct row_key key;
        mutation_delete(&m, key_of(&key, ROW_TOKEN, hashes[i]));
    }
    mutation_end(&m);
}
