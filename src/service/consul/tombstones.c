/* Tombstones let the index of a prefix rise when a key under it is deleted. They are bounded: the
 * oldest are forgotten, and the floor rises to their index. Every prefix's index is at least the
 * floor, so a client that may have missed a deletion gets an answer at once.
 *
 * Many are forgotten at a time, because a floor that moved with every deletion would keep clients
 * of unrelated prefixes from ever blocking. */
#include "service/consul/mutation.h"

#define TOMBSTONE_BYTES_MAX ((uint64_t)4 * 1024 * 1024)
#define TOMBSTONE_BYTES_KEPT (TOMBSTONE_BYTES_MAX - TOMBSTONE_BYTES_MAX / 16)

/* The size of a tombstone's two rows. */
static uint64_t tombstone_size(struct bytes key)
{
    return 2 * (KEYSPACE_ROW_OVERHEAD + ROW_NUMBERED + key.size);
}

static struct bytes age_key(struct row_key *row, uint64_t index, struct bytes key)
{
    (void)key_begin(row, ROW_TOMBSTONE_AGE);
    (void)key_number(row, index);
    return key_raw(row, key);
}

void tombstone_add(struct mutation *m, struct bytes key)
{
    struct row_key tombstone;
    struct row_key age;
    struct bytes row = key_of(&tombstone, ROW_TOMBSTONE, key);
    uint64_t earlier = row_number(m->machine, row);
    if (earlier != 0)
        mutation_delete(m, age_key(&age, earlier, key));
    else
        consul_cache(m->machine)->tombstone_bytes += tombstone_size(key);
    mutation_put_number(m, row, m->index);
    mutation_put(m, age_key(&age, m->index, key), BYTES_EMPTY);
}

void tombstones_trim(struct mutation *m)
{
    uint64_t *bytes = &consul_cache(m->machine)->tombstone_bytes;
    if (*bytes <= TOMBSTONE_BYTES_MAX)
        return;
    struct row_key row;
    struct row_key oldest;
    while (*bytes > TOMBSTONE_BYTES_KEPT &&
           rows_first_key(m->machine, key_begin(&row, ROW_TOMBSTONE_AGE), &oldest)) {
        struct bytes age = bytes_of(oldest.data, oldest.size);
        struct bytes key = bytes_from(age, ROW_NUMBERED);
        m->indexes->floor = max_u64(m->indexes->floor, load_be64(age.data + 1));
        *bytes -= min_u64(*bytes, tombstone_size(key));
        mutation_delete(m, key_of(&row, ROW_TOMBSTONE, key));
        mutation_delete(m, age);
    }
}
