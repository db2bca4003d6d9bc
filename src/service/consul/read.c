/* Read-only access to Consul's records, and the index (X-Consul-Index) of each kind of read. */
#include "service/consul/rows.h"

const struct consul_indexes *consul_indexes(const struct machine *machine)
{
    return &consul_cache(machine)->indexes;
}

struct consul_totals consul_totals(const struct machine *machine)
{
    return (struct consul_totals){.keys = rows_of_type(machine, ROW_ENTRY),
                                  .locks = rows_of_type(machine, ROW_HELD),
                                  .tombstones = rows_of_type(machine, ROW_TOMBSTONE),
                                  .sessions = rows_of_type(machine, ROW_SESSION),
                                  .nodes = rows_of_type(machine, ROW_NODE),
                                  .services = rows_of_type(machine, ROW_SERVICE),
                                  .instances = rows_of_type(machine, ROW_INSTANCE),
                                  .checks = rows_of_type(machine, ROW_CHECK),
                                  .tokens = rows_of_type(machine, ROW_TOKEN)};
}

/* A decoder of the row's value. If there is no such row, it fails and yields a zeroed record. */
static struct codec value_at(const struct machine *machine, struct bytes key)
{
    struct bytes value;
    (void)keyspace_get(consul_rows(machine), key, &value);
    return (struct codec){.in = reader_of(value)};
}

/* The same for the cursor's next record. Rows of secondary indexes lead to their record. */
static struct codec value_next(struct consul_cursor *cursor)
{
    for (struct row row; rows_advance(cursor, &row);) {
        struct row_key key;
        struct bytes target = row.value;
        uint8_t type = row.key.data[0];
        if (type == ROW_SESSION_CHECK)
            target =
                key_of(&key, ROW_SESSION, bytes_from(row.key, row.key.size - CONSUL_UUID_SIZE));
        else if (type != ROW_INSTANCE_CHECK && type != ROW_BY_SERVICE)
            return (struct codec){.in = reader_of(row.value)};
        struct codec c = value_at(cursor->machine, target);
        if (reader_left(&c.in) > 0)
            return c;
    }
    return (struct codec){.in = reader_of(BYTES_EMPTY)};
}

/* Defines decode_KIND(codec, record), and consul_KINDs_next. */
#define DEFINE_READERS(kind)                                                                       \
    static bool decode_##kind(struct codec c, struct consul_##kind *record)                        \
    {                                                                                              \
        *record = (struct consul_##kind){0};                                                       \
        code_consul_##kind(&c, record);                                                            \
        return !c.in.failed;                                                                       \
    }                                                                                              \
    bool consul_##kind##s_next(struct consul_cursor *cursor, struct consul_##kind *ret_##kind)     \
    {                                                                                              \
        return decode_##kind(value_next(cursor), ret_##kind);                                      \
    }

DEFINE_READERS(session)
DEFINE_READERS(node)
DEFINE_READERS(instance)
DEFINE_READERS(check)
DEFINE_READERS(token)

/* All rows of the type if the name is empty. */
static struct consul_cursor rows_named(const struct machine *machine, enum row_type type,
                                       struct bytes name)
{
    struct row_key key;
    return rows_with_prefix(machine,
                            name.size > 0 ? key_of_name(&key, type, name) : key_begin(&key, type));
}

/* --- Keys ------------------------------------------------------------------------------------- */

static bool decode_entry(struct codec c, struct bytes key, struct consul_entry *entry)
{
    *entry = (struct consul_entry){.key = key};
    code_consul_entry(&c, entry);
    return !c.in.failed;
}

bool consul_entry(const struct machine *machine, struct bytes key, struct consul_entry *ret_entry)
{
    struct row_key row;
    return decode_entry(value_at(machine, key_of(&row, ROW_ENTRY, key)), key, ret_entry);
}

struct consul_cursor consul_entries(const struct machine *machine, struct bytes prefix)
{
    struct row_key key;
    return rows_with_prefix(machine, key_of(&key, ROW_ENTRY, prefix));
}

struct consul_cursor consul_entries_after(const struct machine *machine, struct bytes prefix,
                                          struct bytes after)
{
    struct row_key key;
    struct consul_cursor cursor = consul_entries(machine, prefix);
    if (!cursor.more || bytes_compare(after, prefix) < 0)
        return cursor;
    (void)key_of(&key, ROW_ENTRY, after);
    struct bytes successor = key_raw(&key, bytes_of("", 1));
    cursor.more = keyspace_seek(consul_rows(machine), successor, &cursor.row) &&
                  bytes_begin(cursor.row.key, cursor.prefix);
    return cursor;
}

bool consul_entries_next(struct consul_cursor *cursor, struct consul_entry *ret_entry)
{
    struct row row;
    return rows_advance(cursor, &row) && decode_entry((struct codec){.in = reader_of(row.value)},
                                                      bytes_from(row.key, 1), ret_entry);
}

uint64_t consul_key_index(const struct machine *machine, struct bytes key)
{
    struct consul_entry entry;
    return consul_entry(machine, key, &entry) ? entry.modify_index : consul_indexes(machine)->keys;
}

struct bytes consul_shared_prefix(const struct machine *machine, struct bytes name)
{
    size_t shared = 0;
    for (size_t most = min_u64(name.size, CONSUL_KEY_MAX); shared < most;) {
        size_t middle = most - (most - shared) / 2;
        if (consul_entries(machine, bytes_of(name.data, middle)).more)
            shared = middle;
        else
            most = middle - 1;
    }
    return bytes_of(name.data, shared);
}

uint64_t consul_delete_index(const struct machine *machine, struct bytes key)
{
    struct row_key row;
    return row_number(machine, key_of(&row, ROW_TOMBSTONE, key));
}

/* The values of both entries and tombstones begin with their index. */
static uint64_t highest_index(const struct machine *machine, enum row_type type,
                              struct bytes prefix)
{
    struct row_key key;
    struct consul_cursor cursor = rows_with_prefix(machine, key_of(&key, type, prefix));
    uint64_t highest = 0;
    for (struct row row; rows_advance(&cursor, &row);)
        highest = max_u64(highest, load_u64(row.value.data));
    return highest;
}

/* Deletions count through their tombstones. Those up to `floor` may have been discarded, so the
 * result is at least that: the index must not go back. */
uint64_t consul_prefix_index(const struct machine *machine, struct bytes prefix)
{
    const struct consul_indexes *indexes = consul_indexes(machine);
    if (prefix.size == 0)
        return indexes->keys;
    uint64_t highest = max_u64(highest_index(machine, ROW_ENTRY, prefix),
                               highest_index(machine, ROW_TOMBSTONE, prefix));
    return highest == 0 ? indexes->keys : max_u64(highest, indexes->floor);
}

/* --- Sessions and tokens ---------------------------------------------------------------------- */

bool consul_session(const struct machine *machine, struct bytes uuid,
                    struct consul_session *ret_session)
{
    struct row_key key;
    return decode_session(value_at(machine, key_of(&key, ROW_SESSION, uuid)), ret_session);
}

/* Each session has a ROW_SESSION_CHECK with an empty check ID, which indexes it by its node. */
struct consul_cursor consul_sessions(const struct machine *machine, struct bytes node)
{
    struct row_key key;
    return rows_with_prefix(machine, node.size > 0
                                         ? key_of_id(&key, ROW_SESSION_CHECK, node, BYTES_EMPTY)
                                         : key_begin(&key, ROW_SESSION));
}

bool consul_token(const struct machine *machine, struct bytes hash, struct consul_token *ret_token)
{
    struct row_key key;
    return decode_token(value_at(machine, key_of(&key, ROW_TOKEN, hash)), ret_token);
}

struct consul_cursor consul_tokens(const struct machine *machine)
{
    return rows_named(machine, ROW_TOKEN, BYTES_EMPTY);
}

/* --- The catalog ------------------------------------------------------------------------------ */

bool consul_node(const struct machine *machine, struct bytes name, struct consul_node *ret_node)
{
    struct row_key key;
    return decode_node(value_at(machine, key_of_name(&key, ROW_NODE, name)), ret_node);
}

struct consul_cursor consul_nodes(const struct machine *machine)
{
    return rows_named(machine, ROW_NODE, BYTES_EMPTY);
}

/* `bump` is the index of the last RAISE_INDEX command. Changes before it may have been lost, so
 * every record must appear changed since then. */
uint64_t consul_node_index(const struct machine *machine, struct bytes name)
{
    struct consul_node node;
    const struct consul_indexes *indexes = consul_indexes(machine);
    return consul_node(machine, name, &node) ? max_u64(node.contents_index, indexes->bump)
                                             : indexes->nodes;
}

bool consul_instance(const struct machine *machine, struct bytes node, struct bytes id,
                     struct consul_instance *ret_instance)
{
    struct row_key key;
    return decode_instance(value_at(machine, key_of_id(&key, ROW_INSTANCE, node, id)),
                           ret_instance);
}

struct consul_cursor consul_instances(const struct machine *machine, struct bytes name)
{
    return rows_named(machine, ROW_BY_SERVICE, name);
}

struct consul_cursor consul_instances_on(const struct machine *machine, struct bytes name,
                                         struct bytes node)
{
    struct row_key key;
    (void)key_of_name(&key, ROW_BY_SERVICE, name);
    return rows_with_prefix(machine, key_name(&key, node));
}

struct consul_cursor consul_node_instances(const struct machine *machine, struct bytes node)
{
    struct row_key key;
    return rows_with_prefix(machine, key_of_name(&key, ROW_INSTANCE, node));
}

/* A service without instances has no row. It gets `extinction`, the index at which any service last
 * lost its final instance. */
uint64_t consul_service_index(const struct machine *machine, struct bytes name)
{
    struct row_key key;
    uint64_t index = row_number(machine, key_of_name(&key, ROW_SERVICE, name));
    const struct consul_indexes *indexes = consul_indexes(machine);
    return index != 0 ? max_u64(index, indexes->bump) : indexes->extinction;
}

bool consul_check(const struct machine *machine, struct bytes node, struct bytes id,
                  struct consul_check *ret_check)
{
    struct row_key key;
    return decode_check(value_at(machine, key_of_id(&key, ROW_CHECK, node, id)), ret_check);
}

struct consul_cursor consul_checks(const struct machine *machine, struct bytes node)
{
    return rows_named(machine, ROW_CHECK, node);
}

struct consul_cursor consul_instance_checks(const struct machine *machine, struct bytes node,
                                            struct bytes service_id)
{
    struct row_key key;
    return rows_with_prefix(machine, key_of_id(&key, ROW_INSTANCE_CHECK, node, service_id));
}

static enum consul_health worst_of(struct consul_cursor checks, enum consul_health worst)
{
    for (struct consul_check check; consul_checks_next(&checks, &check);)
        worst = check.status > worst ? check.status : worst;
    return worst;
}

enum consul_health consul_instance_health(const struct machine *machine,
                                          const struct consul_instance *instance)
{
    enum consul_health of_node =
        worst_of(consul_instance_checks(machine, instance->node, BYTES_EMPTY), CONSUL_PASSING);
    return worst_of(consul_instance_checks(machine, instance->node, instance->id), of_node);
}
