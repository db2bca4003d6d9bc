/* The rules are etcd's, but for two: a request counts for the user who made it as long as he is the
 * same user with the same password, and not only until anybody changes any role; and who is none of
 * the users has no rights, not even those that all of them have. */
#include "machine/state.h"

/* --- Who ---------------------------------------------------------------------------------------*/

/* Why the principal is no user. Else `ret_user` is the one whose permissions decide: NULL if he may
 * do everything. */
static enum refusal identify(const struct authority *authority, const struct principal *who,
                             const struct user **ret_user)
{
    const struct users *users = authority->users;
    *ret_user = NULL;
    if (!users->enabled)
        return REFUSAL_NONE;
    if (who == NULL || who->revision == 0)
        return REFUSAL_USER_EMPTY;
    const struct user *user = users_find(users, who->name);
    if (user == NULL)
        return who->revision < users->revision ? REFUSAL_USER_CHANGED : REFUSAL_DENIED;
    if (who->revision < user->since)
        return REFUSAL_USER_CHANGED;
    *ret_user = user_has_role(user, bytes_text(ROOT)) ? NULL : user;
    return REFUSAL_NONE;
}

enum refusal authorize_user(const struct authority *authority, const struct principal *who)
{
    const struct user *user;
    return identify(authority, who, &user);
}

enum refusal authorize_root(const struct authority *authority, const struct principal *who)
{
    const struct user *user;
    enum refusal refusal = identify(authority, who, &user);
    return user == NULL ? refusal : REFUSAL_DENIED;
}

/* --- Ranges ------------------------------------------------------------------------------------*/

/* The end of a range as a place between keys: behind its last key; nothing is behind `open`. */
struct edge {
    bool open;
    struct bytes at;
    bool after; /* behind the key `at` itself, not in front of it */
};

static struct edge range_end(const struct key_range *range)
{
    bool open = key_range_endless(range);
    if (range->end.size == 0)
        return (struct edge){.at = range->key, .after = true};
    return (struct edge){.open = open, .at = range->end};
}

static int edge_compare(const struct edge *a, const struct edge *b)
{
    if (a->open || b->open)
        return a->open - b->open;
    int order = bytes_compare(a->at, b->at);
    /* What is directly behind a key: the same key with a zero. */
    if (a->after == b->after || order == 0)
        return order != 0 ? order : a->after - b->after;
    const struct edge *behind = a->after ? a : b;
    struct bytes other = a->after ? b->at : a->at;
    bool next = other.size == behind->at.size + 1 && other.data[other.size - 1] == 0 &&
                bytes_equal(bytes_of(other.data, behind->at.size), behind->at);
    return next ? 0 : order;
}

/* The furthest that the user's permissions reach who contain the edge, or end where it is. */
static struct edge reach(const struct authority *authority, const struct user *user,
                         enum permission_kind kind, const struct edge *from)
{
    struct edge furthest = *from;
    for (uint32_t i = 0; i < user->roles_count; i++) {
        const struct user_role *role = users_role(authority->users, user->roles[i]);
        for (uint32_t j = 0; role != NULL && j < role->permissions_count; j++) {
            const struct permission *permission = &role->permissions[j];
            struct edge begin = {.at = permission->range.key};
            struct edge end = range_end(&permission->range);
            bool of_kind =
                permission->kind == (uint32_t)kind || permission->kind == PERMISSION_BOTH;
            if (of_kind && edge_compare(&begin, from) <= 0 && edge_compare(&end, &furthest) > 0)
                furthest = end;
        }
    }
    return furthest;
}

/* Goes along the range from permission to permission: several that touch are as good as one. */
static bool covered(const struct authority *authority, const struct user *user,
                    enum permission_kind kind, const struct key_range *range)
{
    struct edge end = range_end(range);
    struct edge at = {.at = range->key};
    do {
        struct edge next = reach(authority, user, kind, &at);
        if (edge_compare(&next, &at) <= 0)
            return false;
        at = next;
    } while (edge_compare(&at, &end) < 0);
    return true;
}

enum refusal authorize_range(const struct authority *authority, const struct principal *who,
                             const struct key_range *range, enum permission_kind kind)
{
    const struct user *user;
    enum refusal refusal = identify(authority, who, &user);
    if (user == NULL)
        return refusal;
    bool reading = kind == PERMISSION_WRITE || covered(authority, user, PERMISSION_READ, range);
    bool writing = kind == PERMISSION_READ || covered(authority, user, PERMISSION_WRITE, range);
    return reading && writing ? REFUSAL_NONE : REFUSAL_DENIED;
}

enum refusal authorize_lease(const struct authority *authority, const struct principal *who,
                             int64_t id, enum permission_kind kind)
{
    if (authorize_root(authority, who) == REFUSAL_NONE)
        return REFUSAL_NONE;
    uint32_t count;
    const struct bytes *keys = store_lease_keys(authority->store, id, authority->arena, &count);
    enum refusal refusal = authorize_user(authority, who);
    for (uint32_t i = 0; i < count && refusal == REFUSAL_NONE; i++) {
        struct key_range range = {.key = keys[i]};
        refusal = authorize_range(authority, who, &range, kind);
    }
    return refusal;
}

/* --- Commands ----------------------------------------------------------------------------------*/

/* Whoever may hang a key on a lease may also end it, with all keys that hang there: so he must be
 * allowed to write those. */
static enum refusal authorize_hanging(const struct authority *authority,
                                      const struct principal *who, int64_t id)
{
    const struct lease_writer writer = {id, authority->users->revision,
                                        users_find(authority->users, who->name)};
    if (authority->judged != NULL) {
        if (map_get(authority->judged, (uint64_t)id) != NULL)
            return REFUSAL_NONE; /* or the transaction would have been refused there */
        map_put(authority->judged, (uint64_t)id, authority->judged);
    }
    if (authority->writers == NULL)
        return authorize_lease(authority, who, id, PERMISSION_WRITE);
    struct lease_writer *last = &authority->writers[(uint64_t)id % LEASE_WRITERS];
    if (last->lease == id && last->revision == writer.revision && last->user == writer.user)
        return REFUSAL_NONE;
    enum refusal refusal = authorize_lease(authority, who, id, PERMISSION_WRITE);
    if (refusal == REFUSAL_NONE)
        *last = writer;
    return refusal;
}

static enum refusal authorize_put(const struct authority *authority, const struct principal *who,
                                  const struct put *put)
{
    struct key_range range = {.key = put->key};
    enum refusal refusal = authorize_range(authority, who, &range, PERMISSION_WRITE);
    if (refusal == REFUSAL_NONE && put->lease != 0)
        refusal = authorize_hanging(authority, who, put->lease);
    if (refusal == REFUSAL_NONE && put->want_previous)
        refusal = authorize_range(authority, who, &range, PERMISSION_READ);
    return refusal;
}

static enum refusal authorize_nested(const struct authority *authority, const struct principal *who,
                                     const struct command *command)
{
    const struct txn *txn = &command->txn;
    if (command->kind == COMMAND_PUT)
        return authorize_put(authority, who, &command->put);
    if (command->kind == COMMAND_DELETE)
        return authorize_range(authority, who, &command->delete.range,
                               command->delete.want_previous ? PERMISSION_BOTH : PERMISSION_WRITE);
    if (command->kind == COMMAND_RANGE)
        return authorize_range(authority, who, &command->range.range, PERMISSION_READ);
    if (command->kind != COMMAND_TXN)
        return REFUSAL_DENIED;
    enum refusal refusal = authorize_user(authority, who); /* even for an empty one */
    for (uint32_t i = 0; i < txn->compares_count && refusal == REFUSAL_NONE; i++)
        refusal = authorize_range(authority, who, &txn->compares[i].range, PERMISSION_READ);
    /* Both branches, whichever will be taken: the choice would tell what the values are. */
    for (uint32_t i = 0; i < txn_size(txn) && refusal == REFUSAL_NONE; i++)
        refusal = authorize_nested(authority, who, txn_at(txn, i));
    return refusal;
}

/* The keys of a lease are gone through once, however many puts of a transaction name it. */
enum refusal authorize_operation(const struct authority *authority, const struct command *command)
{
    struct map judged;
    struct authority once = *authority;
    map_init(&judged, authority->users->mem);
    once.judged = command->kind == COMMAND_TXN ? &judged : NULL;
    enum refusal refusal = authorize_nested(&once, command->who, command);
    map_release(&judged);
    return refusal;
}

enum refusal authorize_administration(const struct authority *authority,
                                      const struct command *command)
{
    const struct principal *who = command->who;
    return who == NULL ? REFUSAL_NONE : authorize_root(authority, who);
}

enum refusal authorize_command(const struct authority *authority, const struct command *command)
{
    if (!authority->users->enabled)
        return REFUSAL_NONE;
    const struct command_type *type = command_type(command->kind);
    if (type == NULL || type->authorize == NULL)
        return authorize_administration(authority, command);
    return type->authorize(authority, command);
}
