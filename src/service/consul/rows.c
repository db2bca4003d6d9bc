/* Keys of rows, access to ranges of rows, and the validation of loaded rows. */
#include "service/consul/rows.h"

struct bytes key_begin(struct row_key *key, enum row_type type)
{
    key->data[0] = (uint8_t)type;
    key->size = 1;
    return bytes_of(key->data, 1);
}

struct bytes key_raw(struct row_key *key, struct bytes bytes)
{
    bytes.size = (size_t)min_u64(bytes.size, sizeof key->data - key->size);
    key->size += bytes_copy(key->data + key->size, bytes).size;
    return bytes_of(key->data, key->size);
}

struct bytes key_number(struct row_key *key, uint64_t number)
{
    uint8_t bytes[8];
    store_be64(bytes, number);
    return key_raw(key, bytes_of(bytes, sizeof bytes));
}

/* No stored name has a zero byte, so a name with one must match nothing. */
struct bytes key_id(struct row_key *key, struct bytes id)
{
    if (id.size > 0 && memchr(id.data, 0, id.size) != NULL) {
        memset(key->data + key->size, 0, sizeof key->data - key->size);
        key->size = sizeof key->data;
    }
    (void)key_raw(key, id);
    return key_raw(key, bytes_of("", 1));
}

struct bytes key_name(struct row_key *key, struct bytes name)
{
    size_t start = key->size;
    struct bytes whole = key_id(key, name);
    for (uint8_t *at = key->data + start; at < key->data + key->size; at++)
        *at = *at >= 'A' && *at <= 'Z' ? (uint8_t)(*at + 'a' - 'A') : *at;
    return whole;
}

struct bytes key_of(struct row_key *key, enum row_type type, struct bytes bytes)
{
    (void)key_begin(key, type);
    return key_raw(key, bytes);
}

struct bytes key_of_name(struct row_key *key, enum row_type type, struct bytes name)
{
    (void)key_begin(key, type);
    return key_name(key, name);
}

struct bytes key_of_id(struct row_key *key, enum row_type type, struct bytes name, struct bytes id)
{
    (void)key_of_name(key, type, name);
    return key_id(key, id);
}

void code_consul_cache(struct codec *c, struct consul_cache *cache)
{
    struct consul_indexes *i = &cache->indexes;
    uint64_t *const fields[] = {
        &i->latest, &i->keys,       &i->sessions, &i->nodes, &i->services,
        &i->checks, &i->extinction, &i->floor,    &i->bump,  &cache->tombstone_bytes};
    for (size_t k = 0; k < COUNT_OF(fields); k++)
        code_u64(c, fields[k]);
}

bool row_exists(const struct machine *machine, struct bytes key)
{
    struct bytes value;
    return keyspace_get(consul_rows(machine), key, &value);
}

uint64_t row_number(const struct machine *machine, struct bytes key)
{
    struct bytes value;
    return keyspace_get(consul_rows(machine), key, &value) ? load_u64(value.data) : 0;
}

uint64_t rows_of_type(const struct machine *machine, enum row_type type)
{
    const uint8_t bounds[] = {(uint8_t)type, (uint8_t)(type + 1)};
    return keyspace_rank(consul_rows(machine), bytes_of(bounds + 1, 1)) -
           keyspace_rank(consul_rows(machine), bytes_of(bounds, 1));
}

struct consul_cursor rows_with_prefix(const struct machine *machine, struct bytes prefix)
{
    struct consul_cursor cursor = {.machine = machine};
    cursor.more = keyspace_seek(consul_rows(machine), prefix, &cursor.row) &&
                  bytes_begin(cursor.row.key, prefix);
    if (cursor.more) /* borrowed from the row, so that the caller's copy may go */
        cursor.prefix = bytes_of(cursor.row.key.data, prefix.size);
    return cursor;
}

bool rows_advance(struct consul_cursor *cursor, struct row *ret_row)
{
    if (!cursor->more)
        return false;
    *ret_row = cursor->row;
    cursor->more = keyspace_next(&cursor->row) && bytes_begin(cursor->row.key, cursor->prefix);
    return true;
}

bool rows_first_key(const struct machine *machine, struct bytes prefix, struct row_key *ret_key)
{
    struct consul_cursor cursor = rows_with_prefix(machine, prefix);
    ret_key->size = 0;
    (void)key_raw(ret_key, cursor.more ? cursor.row.key : BYTES_EMPTY);
    return cursor.more;
}

/* --- Loading ---------------------------------------------------------------------------------- */

/* Returns the key that a valid record belongs under, or an empty one. */
static struct bytes record_key(struct codec *c, enum row_type type, struct row_key *key)
{
    union {
        struct consul_token token;
        struct consul_check check;
        struct consul_node node;
        struct consul_session session;
        struct consul_instance instance;
    } r;
    memset(&r, 0, sizeof r);
    switch (type) {
    case ROW_TOKEN:
        code_consul_token(c, &r.token);
        return consul_token_valid(&r.token) ? key_of(key, type, r.token.hash) : BYTES_EMPTY;
    case ROW_CHECK:
        code_consul_check(c, &r.check);
        return consul_check_valid(&r.check) ? key_of_id(key, type, r.check.node, r.check.id)
                                            : BYTES_EMPTY;
    case ROW_NODE:
        code_consul_node(c, &r.node);
        return consul_node_valid(&r.node) ? key_of_name(key, type, r.node.name) : BYTES_EMPTY;
    case ROW_SESSION:
        code_consul_session(c, &r.session);
        return consul_session_valid(&r.session) ? key_of(key, type, r.session.id) : BYTES_EMPTY;
    case ROW_INSTANCE:
        code_consul_instance(c, &r.instance);
        return consul_instance_valid(&r.instance)
                   ? key_of_id(key, type, r.instance.node, r.instance.id)
                   : BYTES_EMPTY;
    default:
        return BYTES_EMPTY;
    }
}

static bool refers_to(const struct row *row, enum row_type type)
{
    return row->value.size > 0 && row->value.data[0] == type;
}

/* References between rows are not checked, because all code skips a row whose target is missing. */
static bool row_valid(struct machine *machine, const struct row *row)
{
    struct codec c = {.in = reader_of(row->value)};
    struct consul_entry entry = {0};
    struct row_key key;
    size_t size = row->key.size;
    enum row_type type = row->key.data[0];
    switch (type) {
    case ROW_INDEXES:
        code_consul_cache(&c, consul_cache(machine));
        return size == 1 && reader_done(&c.in);
    case ROW_ENTRY:
        code_consul_entry(&c, &entry);
        return size > 1 && size <= 1 + CONSUL_KEY_MAX && reader_done(&c.in) &&
               entry.value.size <= CONSUL_VALUE_MAX && entry.modify_index != 0;
    case ROW_DUE:
    case ROW_SERVICE:
    case ROW_TOMBSTONE:
        return size > 1 && row->value.size == sizeof(uint64_t);
    case ROW_SESSION_CHECK:
    case ROW_HELD:
        return size > 1 + CONSUL_UUID_SIZE;
    case ROW_TIMER:
    case ROW_TOMBSTONE_AGE:
        return size > ROW_NUMBERED;
    case ROW_MEMBER:
        return size == ROW_NUMBERED && consul_name_valid(row->value, CONSUL_NAME_MAX);
    case ROW_INSTANCE_CHECK:
        return refers_to(row, ROW_CHECK);
    case ROW_BY_SERVICE:
        return refers_to(row, ROW_INSTANCE);
    default:
        return bytes_equal(record_key(&c, type, &key), row->key) && reader_done(&c.in);
    }
}

bool rows_load(struct machine *machine)
{
    struct row row;
    bool any = keyspace_at(consul_rows(machine), 0, &row);
    for (bool more = any; more; more = keyspace_next(&row)) {
        if (row.key.size > ROW_KEY_MAX || !row_valid(machine, &row))
            return false;
    }
    uint64_t latest = consul_cache(machine)->indexes.latest;
    return !any || (latest > 0 && latest <= INT64_MAX);
}
