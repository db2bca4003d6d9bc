/* Counts and listings of the Consul state for the dashboard and the metrics. All are read-only. */
#include "service/consul/census.h"

#include "service/consul/rows.h"

#define STEP_RECORDS 500u

static bool any_can_fail(const struct machine *machine, struct bytes node, struct bytes checks)
{
    struct consul_check check;
    for (struct bytes id; consul_list_next(&checks, &id);) {
        if (consul_check(machine, node, id, &check) && check.definition.type != CONSUL_CHECK_MANUAL)
            return true;
    }
    return false;
}

bool consul_session_expires(const struct machine *machine, const struct consul_session *session)
{
    return session->ttl_ms > 0 || any_can_fail(machine, session->node, session->node_checks) ||
           any_can_fail(machine, session->node, session->service_checks);
}

uint64_t consul_session_locks(const struct machine *machine, struct bytes uuid,
                              struct bytes *ret_first)
{
    struct row_key key;
    uint8_t end[CONSUL_UUID_SIZE + 2];
    struct bytes prefix = key_of(&key, ROW_HELD, uuid);
    struct consul_cursor held = rows_with_prefix(machine, prefix);
    *ret_first = held.more ? bytes_from(held.row.key, prefix.size) : BYTES_EMPTY;
    if (!held.more)
        return 0;
    ensure(prefix.size < sizeof end);
    return keyspace_rank(consul_rows(machine),
                         bytes_of(end, prefix_end(prefix.data, prefix.size, end))) -
           keyspace_rank(consul_rows(machine), prefix);
}

static struct consul_cursor names_with_prefix(const struct machine *machine, enum row_type type,
                                              struct bytes prefix)
{
    struct row_key key;
    struct bytes name = key_of_name(&key, type, prefix);
    return rows_with_prefix(machine, bytes_of(name.data, name.size - 1)); /* no terminator */
}

struct consul_cursor consul_instances_with_prefix(const struct machine *machine,
                                                  struct bytes prefix)
{
    return names_with_prefix(machine, ROW_BY_SERVICE, prefix);
}

struct consul_cursor consul_nodes_with_prefix(const struct machine *machine, struct bytes prefix)
{
    return names_with_prefix(machine, ROW_NODE, prefix);
}

/* The rows of a type, without the first `skipped`. There must be more than that. */
static struct consul_cursor rows_after(const struct machine *machine, enum row_type type,
                                       uint64_t skipped)
{
    struct row_key key;
    struct bytes prefix = key_begin(&key, type);
    struct consul_cursor cursor = rows_with_prefix(machine, prefix);
    cursor.more = keyspace_at(consul_rows(machine),
                              keyspace_rank(consul_rows(machine), prefix) + skipped, &cursor.row);
    return cursor;
}

static void count_session(struct consul_counts *counts, struct consul_cursor cursor)
{
    struct consul_session session;
    struct bytes first;
    if (consul_sessions_next(&cursor, &session) &&
        !consul_session_expires(cursor.machine, &session))
        counts->locks_without_expiry += consul_session_locks(cursor.machine, session.id, &first);
}

static void count_instance(struct consul_counts *counts, struct consul_cursor cursor)
{
    struct consul_instance instance;
    if (consul_instances_next(&cursor, &instance))
        counts->instances[consul_instance_health(cursor.machine, &instance)]++;
}

void consul_census_step(struct consul_census *census, const struct machine *machine)
{
    uint64_t latest = consul_indexes(machine)->latest;
    if (census->position == 0 && census->index == latest)
        return;
    if (census->position == 0)
        *census = (struct consul_census){.counts = census->counts, .index = latest};
    uint64_t sessions = rows_of_type(machine, ROW_SESSION);
    uint64_t all = sessions + rows_of_type(machine, ROW_INSTANCE);
    uint64_t end = min_u64(all, census->position + STEP_RECORDS);
    for (uint64_t i = census->position; i < end; i++) {
        if (i < sessions)
            count_session(&census->partial, rows_after(machine, ROW_SESSION, i));
        else
            count_instance(&census->partial, rows_after(machine, ROW_INSTANCE, i - sessions));
    }
    census->position = end < all ? end : 0;
    if (census->position == 0)
        census->counts = census->partial;
}

bool consul_entry_from(const struct machine *machine, struct bytes from,
                       struct consul_entry *ret_entry)
{
    struct consul_cursor cursor = consul_entries_after(machine, BYTES_EMPTY, from);
    return consul_entry(machine, from, ret_entry) || consul_entries_next(&cursor, ret_entry);
}

uint64_t consul_entries_count(const struct machine *machine, struct bytes folder)
{
    struct row_key key;
    struct bytes bound = key_of(&key, ROW_ENTRY, folder);
    uint64_t before = keyspace_rank(consul_rows(machine), bound);
    key.data[key.size - 1]++;
    return keyspace_rank(consul_rows(machine), bound) - before;
}
