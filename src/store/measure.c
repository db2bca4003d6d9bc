/* Feeds the store's keys and a keyspace's rows to a space walk (space.h), in key order. */
#include "store/import_leases.h"
#include "store/space.h"
#include "store/store_internal.h"

/* The version at which the last slice stopped within the key; NULL if a compaction has freed it,
 * and so the older ones too. */
static const struct version *resumed_version(const struct store *store,
                                             const struct space_walk *walk, const struct key *key)
{
    struct history_position position = history_seek(&store->history, walk->mod, walk->sub);
    const struct version *v = history_next(&store->history, &position);
    return v != NULL && v->mod == walk->mod && v->sub == walk->sub && v->key == key ? v : NULL;
}

/* What the key takes without its earlier versions. */
static struct space_usage newest_usage(const struct key *key)
{
    uint64_t size = key_cost(key) + version_cost(key->newest);
    if (version_tombstone(key->newest))
        return (struct space_usage){.history = size};
    return (struct space_usage){.keys = 1,
                                .live = size + DELETION_COST,
                                .uncompressed = key->size + version_value_size(key->newest)};
}

/* Returns false if the slice ended among the key's versions. */
static bool measure_key(const struct store *store, struct space_walk *walk, const struct key *key)
{
    bool resumes = walk->mod != 0;
    struct space_usage usage = resumes ? (struct space_usage){0} : newest_usage(key);
    const struct version *v = resumes ? resumed_version(store, walk, key) : key->newest->prev;
    for (walk->budget--; v != NULL && walk->budget > 0; v = v->prev, walk->budget--)
        usage.history += version_cost(v);
    space_add(walk, key_bytes(key), usage);
    walk->mod = v != NULL ? v->mod : 0;
    walk->sub = v != NULL ? v->sub : 0;
    return v == NULL;
}

bool store_measure(const struct store *store, struct space_walk *walk)
{
    struct tree_cursor at =
        tree_seek(&store->keys, walk->key.size > 0 ? buffer_bytes(&walk->key) : walk->prefix);
    for (; at.node != NULL && bytes_begin(key_bytes(tree_key(&at)), walk->prefix); tree_next(&at)) {
        const struct key *key = tree_key(&at);
        if (walk->mod != 0 && !bytes_equal(key_bytes(key), buffer_bytes(&walk->key)))
            walk->mod = 0; /* a compaction has removed that key */
        if (!space_walk_continues(walk) || !measure_key(store, walk, key)) {
            space_walk_remember(&walk->key, key_bytes(key));
            return false;
        }
    }
    space_add_labelled(
        walk, "leases",
        (struct space_usage){.keys = store_client_leases(store), .live = store->leases_mem.used});
    return true;
}

uint64_t keyspace_row_space(const struct keyspace *rows, const struct row *row)
{
    uint64_t overhead = (keyspace_size(rows) - keyspace_content(rows)) / keyspace_rows(rows);
    return row->key.size + row->value.size + overhead;
}

bool keyspace_measure(const struct keyspace *rows, struct space_walk *walk, struct bytes under,
                      struct buffer *position,
                      void (*visit)(struct space_walk *walk, const struct row *row, uint64_t size))
{
    struct row row;
    struct bytes from = buffer_bytes(position);
    bool found = keyspace_seek(rows, bytes_begin(from, under) ? from : under, &row);
    for (; found && bytes_begin(row.key, under); found = keyspace_next(&row)) {
        if (!space_walk_continues(walk)) {
            space_walk_remember(position, row.key);
            return false;
        }
        walk->budget--;
        visit(walk, &row, keyspace_row_space(rows, &row));
    }
    buffer_clear(position);
    return true;
}
