/* ACL tokens, each of which is another credential of a user. Their rows are ordered by the hash of
 * the secret. Each token also has two derived rows, which order all tokens and those of one user by
 * ID. Their key is the service's number, a scope, the ID and the hash. */
#include "service/consul/tokens.h"

#include "service/consul/mutation.h"

#define TOKENS_MAX 100000u
#define SCOPE_SIZE 9u /* with the service's number */

/* An empty user means all users. Two users may share a scope. */
static struct bytes index_key(struct row_key *key, struct bytes user, struct bytes id)
{
    key->data[0] = SERVICE_CONSUL;
    key->size = 1;
    (void)key_number(key, (uint64_t)user.size << 32 | crc32c(0, user));
    return key_raw(key, id);
}

static void token_index(struct machine *machine, const struct consul_token *token, bool present)
{
    for (int by_user = 0; by_user < 2; by_user++) {
        struct row_key key;
        (void)index_key(&key, by_user ? token->user : BYTES_EMPTY, token->id);
        if (present)
            keyspace_put(machine->derived, key_raw(&key, token->hash), BYTES_EMPTY);
        else
            (void)keyspace_delete(machine->derived, key_raw(&key, token->hash));
    }
}

void tokens_load(struct machine *machine)
{
    struct consul_cursor cursor = consul_tokens(machine);
    for (struct consul_token token; consul_tokens_next(&cursor, &token);)
        token_index(machine, &token, true);
}

/* The first token with an ID of at least `id`, or above it. */
static bool token_from(const struct machine *machine, struct bytes user, struct bytes id,
                       bool above, struct consul_token *ret_token)
{
    struct row_key key;
    struct row row;
    struct bytes from = index_key(&key, user, id);
    for (bool more = keyspace_seek(machine->derived, from, &row);
         more && bytes_begin(row.key, bytes_of(from.data, SCOPE_SIZE));
         more = keyspace_next(&row)) {
        if (consul_token(machine, bytes_from(row.key, SCOPE_SIZE + CONSUL_UUID_SIZE), ret_token) &&
            bytes_compare(ret_token->id, id) > (above ? 0 : -1) &&
            (user.size == 0 || bytes_equal(ret_token->user, user)))
            return true;
    }
    return false;
}

bool consul_token_after(const struct machine *machine, struct bytes user, struct bytes id,
                        struct consul_token *ret_token)
{
    return token_from(machine, user, id, true, ret_token);
}

bool consul_token_with_id(const struct machine *machine, struct bytes id,
                          struct consul_token *ret_token)
{
    return token_from(machine, BYTES_EMPTY, id, false, ret_token) && bytes_equal(ret_token->id, id);
}

static void token_put(struct mutation *m, struct consul_token token)
{
    struct row_key key;
    struct codec c = mutation_encoder(m);
    code_consul_token(&c, &token);
    mutation_put_encoded(m, key_of(&key, ROW_TOKEN, token.hash));
    token_index(m->machine, &token, true);
    m->changed = true;
}

enum refusal token_apply_add(struct mutation *m, const struct command *command)
{
    struct consul_token token = *CONSUL_COMMAND(command)->token;
    struct consul_token other;
    if (users_find(&m->machine->users, token.user) == NULL)
        return REFUSAL_USER_NOT_FOUND;
    if (consul_token(m->machine, token.hash, &other) ||
        consul_token_with_id(m->machine, token.id, &other))
        return REFUSAL_CONSUL_EXISTS;
    if (rows_of_type(m->machine, ROW_TOKEN) >= TOKENS_MAX)
        return REFUSAL_NO_SPACE;
    token_put(m, token);
    return REFUSAL_NONE;
}

static void token_remove(struct mutation *m, const struct consul_token *token)
{
    struct row_key key;
    token_index(m->machine, token, false);
    mutation_delete(m, key_of(&key, ROW_TOKEN, token->hash));
}

enum refusal token_apply_delete(struct mutation *m, const struct command *command)
{
    struct consul_token token;
    if (!consul_token_with_id(m->machine, CONSUL_COMMAND(command)->id, &token))
        return REFUSAL_CONSUL_NO_TOKEN;
    token_remove(m, &token);
    return REFUSAL_NONE;
}

/* A later user of the same name must not inherit the tokens. */
void tokens_remove_user(struct machine *machine, struct bytes user)
{
    struct mutation m = mutation_begin(machine);
    struct consul_token token;
    while (user.size > 0 && consul_token_after(machine, user, BYTES_EMPTY, &token))
        token_remove(&m, &token);
    mutation_end(&m);
}

static void remove_all(struct mutation *m)
{
    struct consul_token token;
    while (consul_token_after(m->machine, BYTES_EMPTY, BYTES_EMPTY, &token))
        token_remove(m, &token);
}

void consul_remove_tokens(struct machine *machine)
{
    struct mutation m = mutation_begin(machine);
    remove_all(&m);
    mutation_end(&m);
}

void consul_remove_ownerless_tokens(struct machine *machine)
{
    struct mutation m = mutation_begin(machine);
    struct consul_token token;
    uint8_t id[CONSUL_UUID_SIZE];
    struct bytes last = BYTES_EMPTY;
    while (consul_token_after(machine, BYTES_EMPTY, last, &token)) {
        last = bytes_copy(id, token.id); /* a removal frees the token's own */
        if (users_find(&machine->users, token.user) == nullptr)
            token_remove(&m, &token);
    }
    mutation_end(&m);
}

void consul_replace_tokens(struct machine *machine, const struct machine *other)
{
    struct mutation m = mutation_begin(machine);
    struct consul_token token;
    remove_all(&m);
    for (struct consul_cursor cursor = consul_tokens(other); consul_tokens_next(&cursor, &token);)
        token_put(&m, token);
    mutation_end(&m);
    /* At an earlier version, a backup would omit the rows. */
    if (m.changed && machine->era.cluster_version < CONSUL_CLUSTER_VERSION)
        machine->era.cluster_version = CONSUL_CLUSTER_VERSION;
}
