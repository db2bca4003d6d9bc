/* Watches belong to a connection and are not replicated. They are rows of a private keyspace, a
 * tree whose performance does not depend on the paths that clients choose:
 *
 *     'p', size of the path, path, connection: the kinds of watches
 *     'c', connection, path
 *
 * An event is sent while its change is applied. It therefore precedes the writer's answer, and
 * every answer that could show the change. */
#include "service/znode/local/connection.h"

#define BY_PATH 'p'
#define BY_CONNECTION 'c'
#define PATH_AT 3u
#define NUMBER_SIZE 8u
#define KEY_SIZE_MAX (PATH_AT + ZNODE_PATH_MAX + NUMBER_SIZE)
#define WATCH_COST 96u /* in addition to twice the path */
#define CONNECTION_BYTES_MAX ((size_t)128 * 1024 * 1024)
#define MEMBER_BYTES_MAX ((size_t)512 * 1024 * 1024)
#define ONE_SHOT (ZNODE_WATCH_DATA | ZNODE_WATCH_CHILDREN)

static struct bytes by_path(uint8_t buffer[KEY_SIZE_MAX], struct bytes path, uint64_t number)
{
    struct writer w = writer_of(buffer, KEY_SIZE_MAX);
    write_u8(&w, BY_PATH);
    write_u16(&w, (uint16_t)path.size);
    write_bytes(&w, path);
    write_u64(&w, __builtin_bswap64(number));
    return writer_bytes(&w);
}

static struct bytes by_connection(uint8_t buffer[KEY_SIZE_MAX], uint64_t number, struct bytes path)
{
    struct writer w = writer_of(buffer, KEY_SIZE_MAX);
    write_u8(&w, BY_CONNECTION);
    write_u64(&w, __builtin_bswap64(number));
    write_bytes(&w, path);
    return writer_bytes(&w);
}

/* The first connection with a number greater than `after` that watches the path, or NULL. */
static struct znode_connection *next_watcher(const struct znodes *z, struct bytes path,
                                             uint64_t after, unsigned *ret_kinds)
{
    uint8_t buffer[KEY_SIZE_MAX];
    struct row row;
    struct bytes from = by_path(buffer, path, after + 1);
    struct bytes prefix = bytes_of(from.data, PATH_AT + path.size);
    if (!keyspace_seek(z->watches, from, &row) || !bytes_begin(row.key, prefix))
        return NULL;
    *ret_kinds = row.value.data[0];
    return map_get(&z->numbered, load_be64(row.key.data + prefix.size));
}

/* Updates the totals and the 'c' row for a watch that is added or removed. Its 'p' row must not
 * exist. `path` may point into the 'c' row. */
static void account_watch(struct znode_connection *c, struct bytes path, bool added)
{
    struct znodes *z = c->znodes;
    uint8_t buffer[KEY_SIZE_MAX];
    uint64_t step = added ? 1 : UINT64_MAX; /* adding UINT64_MAX subtracts 1 */
    unsigned kinds;
    z->totals.watches += step;
    z->totals.paths += next_watcher(z, path, 0, &kinds) == NULL ? step : 0;
    z->totals.connections -= c->watch_bytes > 0;
    c->watch_bytes += step * (WATCH_COST + 2 * path.size);
    z->totals.connections += c->watch_bytes > 0;
    if (added)
        keyspace_put(z->watches, by_connection(buffer, c->number, path), BYTES_EMPTY);
    else
        (void)keyspace_delete(z->watches, by_connection(buffer, c->number, path));
}

static bool report_bytes(struct znode_connection *c, struct bytes path, bool added)
{
    int32_t bytes = (int32_t)(WATCH_COST + 2 * path.size);
    return c->client == NULL || c->client->callbacks->on_watch_bytes == NULL ||
           c->client->callbacks->on_watch_bytes(c->client, added ? bytes : -bytes);
}

uint8_t znode_watch(struct znode_connection *c, struct bytes path, unsigned add, unsigned remove)
{
    struct znodes *z = c->znodes;
    uint8_t buffer[KEY_SIZE_MAX];
    struct bytes value;
    if (path.size > ZNODE_PATH_MAX) /* no node can have this path */
        return 0;
    struct bytes key = by_path(buffer, path, c->number);
    uint8_t had = keyspace_get(z->watches, key, &value) ? value.data[0] : 0;
    uint8_t has = (uint8_t)((had | add) & ~remove & ZNODE_WATCH_ANY);
    if (has == had)
        return had;
    if (had == 0 &&
        (c->watch_bytes > CONNECTION_BYTES_MAX || keyspace_size(z->watches) > MEMBER_BYTES_MAX ||
         !report_bytes(c, path, true))) {
        znode_close(c, ZNODE_CLOSED_WATCHES);
        return had;
    }
    z->recursive += (has & ZNODE_WATCH_RECURSIVE) != 0;
    z->recursive -= (had & ZNODE_WATCH_RECURSIVE) != 0;
    if (has == 0) {
        (void)report_bytes(c, path, false);
        (void)keyspace_delete(z->watches, key);
    }
    if (has == 0 || had == 0)
        account_watch(c, path, had == 0);
    if (has != 0)
        keyspace_put(z->watches, key, bytes_of(&has, 1));
    return had;
}

bool znode_unwatch_one(struct znode_connection *c)
{
    uint8_t buffer[KEY_SIZE_MAX];
    struct bytes prefix = by_connection(buffer, c->number, BYTES_EMPTY);
    struct row row;
    return c->watch_bytes > 0 && keyspace_seek(c->znodes->watches, prefix, &row) &&
           znode_watch(c, bytes_from(row.key, prefix.size), 0, ZNODE_WATCH_ANY) != 0;
}

/* A connection gets at most one event per change. A one-shot watch is consumed even if its owner
 * may not read the node. */
static void fire(const struct znodes *z, const struct znode_change *change, struct bytes watched,
                 unsigned firing)
{
    const struct machine *machine = replica_machine(z->replica);
    unsigned kinds;
    for (struct znode_connection *c = next_watcher(z, watched, 0, &kinds); c != NULL;
         c = next_watcher(z, watched, c->number, &kinds)) {
        if ((kinds & firing) == 0 || c->client == NULL || c->last_change == z->changes)
            continue;
        c->last_change = z->changes;
        if (kinds & firing & ONE_SHOT)
            (void)znode_watch(c, watched, 0, firing & ONE_SHOT);
        if (c->effort_zxid != znode_zxid(machine))
            c->effort = (struct znode_effort){0};
        c->effort_zxid = znode_zxid(machine);
        /* ACL checks have a work budget per connection and transaction. Beyond it, the event can be
         * neither sent unchecked nor dropped silently, so the connection is closed. */
        if (!znode_affords(&c->effort))
            znode_close(c, ZNODE_CLOSED_WATCHES);
        else if (znode_allows(machine, change->acl, c->client->ids, ZNODE_MAY_READ, &c->effort) &&
                 znode_user_may_read(c, change->path))
            c->client->callbacks->on_event(c->client, change->event, change->path,
                                           znode_zxid(machine));
    }
}

void znodes_on_change(struct znodes *z, const struct znode_change *change)
{
    static const unsigned firing[] = {
        [ZNODE_CREATED] = ZNODE_WATCH_DATA | ZNODE_WATCH_PERSISTENT | ZNODE_WATCH_RECURSIVE,
        [ZNODE_DELETED] = ZNODE_WATCH_ANY,
        [ZNODE_DATA_CHANGED] = ZNODE_WATCH_DATA | ZNODE_WATCH_PERSISTENT | ZNODE_WATCH_RECURSIVE,
        [ZNODE_CHILDREN_CHANGED] = ZNODE_WATCH_CHILDREN | ZNODE_WATCH_PERSISTENT,
    };
    struct bytes path = change->path;
    if (z->totals.watches == 0 || path.size > ZNODE_PATH_MAX)
        return;
    z->changes++;
    fire(z, change, path, firing[change->event]);
    while (z->recursive > 0 && change->event != ZNODE_CHILDREN_CHANGED && path.size > 1) {
        path = znode_parent(path);
        fire(z, change, path, ZNODE_WATCH_RECURSIVE);
    }
}

struct znode_watch_totals znode_watch_totals(const struct replica *r)
{
    const struct znodes *z = local_state(r, SERVICE_ZNODE);
    return z->totals;
}

void znode_watches_visit(const struct replica *r, bool paths_first,
                         bool (*visit)(void *context, uint64_t session, struct bytes path),
                         void *context)
{
    const uint8_t first = paths_first ? BY_PATH : BY_CONNECTION;
    struct row row;
    const struct znodes *z = local_state(r, SERVICE_ZNODE);
    bool more = keyspace_seek(z->watches, bytes_of(&first, 1), &row);
    for (; more && row.key.data[0] == first; more = keyspace_next(&row)) {
        struct bytes path = bytes_from(row.key, paths_first ? PATH_AT : 1 + NUMBER_SIZE);
        path.size -= paths_first ? NUMBER_SIZE : 0;
        uint64_t number = load_be64(row.key.data + (paths_first ? PATH_AT + path.size : 1));
        const struct znode_connection *c = map_get(&z->numbered, number);
        if (c->client != NULL && !visit(context, c->client->session.id, path))
            return;
    }
}
