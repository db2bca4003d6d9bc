/* Commit timestamps are stored in runs, one per keyspace row. A run's key is the timestamp and the
 * revision that precede it. Its value has three varints for each batch that created revisions:
 * their number, the time since the previous batch, and the uncertainty. That takes about 6 bytes
 * per batch. */
#include "machine/state.h"

#define KEY_SIZE 16u
#define RUN_BYTES 96u
#define DROP_MAX 64u /* the most compacted runs that are deleted when a new one begins */

struct run {
    struct timestamp at; /* of the batch that was read last, with its last revision */
    struct reader rest;
};

static struct bytes key_of(uint8_t storage[KEY_SIZE], uint64_t ms, uint64_t revision)
{
    store_be64(storage, ms);
    store_be64(storage + 8, revision);
    return bytes_of(storage, KEY_SIZE);
}

static struct run run_of(const struct row *row)
{
    struct run run = {.rest = reader_of(row->value)};
    if (row->key.size == KEY_SIZE) {
        run.at.ms = load_be64(row->key.data);
        run.at.revision = (int64_t)load_be64(row->key.data + 8);
    }
    return run;
}

static bool run_next(struct run *run)
{
    if (reader_left(&run->rest) == 0)
        return false;
    run->at.revision = (int64_t)((uint64_t)run->at.revision + read_varint(&run->rest));
    run->at.ms += read_varint(&run->rest);
    run->at.uncertainty_ms = read_varint(&run->rest);
    return !run->rest.failed;
}

static bool run_before(const struct machine *machine, uint64_t ms, uint64_t revision,
                       struct row *ret_row)
{
    uint8_t storage[KEY_SIZE];
    return keyspace_seek_before(machine->keyspaces[KEYSPACE_TIMESTAMPS],
                                key_of(storage, ms, revision), ret_row);
}

bool timestamp_as_of(const struct machine *machine, uint64_t ms, int64_t *ret_revision)
{
    struct row row;
    if (!run_before(machine, ms, UINT64_MAX, &row))
        return false;
    struct run run = run_of(&row);
    do
        *ret_revision = run.at.revision;
    while (run_next(&run) && run.at.ms <= ms);
    return true;
}

/* Timestamps and revisions increase together, so a binary search on the time finds the last run
 * that begins before the revision. */
bool timestamp_of(const struct machine *machine, int64_t revision, struct timestamp *ret_timestamp)
{
    struct row row;
    uint64_t ms = 0;
    for (uint64_t step = UINT64_C(1) << (WALL_BITS - 1); step > 0; step /= 2) {
        if (!run_before(machine, ms + step, 0, &row) || run_of(&row).at.revision < revision)
            ms += step;
    }
    if (revision < 1 || !run_before(machine, ms, (uint64_t)revision, &row))
        return false;
    for (struct run run = run_of(&row); run_next(&run);) {
        if (run.at.revision >= revision) {
            *ret_timestamp = (struct timestamp){revision, run.at.ms, run.at.uncertainty_ms};
            return true;
        }
    }
    return false;
}

uint64_t timestamps_closed(const struct machine *machine)
{
    return machine->timestamp_ms;
}

static void drop_compacted(struct keyspace *runs, int64_t compacted)
{
    struct row first;
    for (uint32_t i = 0; i < DROP_MAX && keyspace_seek(runs, BYTES_EMPTY, &first); i++) {
        struct row second = first;
        if (!keyspace_next(&second) || run_of(&second).at.revision >= compacted)
            return;
        keyspace_delete(runs, first.key);
    }
}

static void append(struct machine *machine, const struct row *last,
                   const struct timestamp *timestamp)
{
    struct keyspace *runs = machine->keyspaces[KEYSPACE_TIMESTAMPS];
    uint8_t key[KEY_SIZE];
    uint8_t value[RUN_BYTES + 3 * VARINT_SIZE_MAX];
    struct writer w = writer_of(value, sizeof value);
    struct run run = run_of(last);
    bool full = last->value.size >= RUN_BYTES;
    while (run_next(&run))
        continue;
    if (full)
        drop_compacted(runs, store_compacted(machine->store));
    else
        write_bytes(&w, last->value);
    write_varint(&w, (uint64_t)timestamp->revision - (uint64_t)run.at.revision);
    write_varint(&w, timestamp->ms - run.at.ms);
    write_varint(&w, timestamp->uncertainty_ms);
    keyspace_put(runs, full ? key_of(key, run.at.ms, (uint64_t)run.at.revision) : last->key,
                 writer_bytes(&w));
}

void timestamps_open(struct machine *machine, const struct batch_header *header)
{
    struct keyspace *runs = machine->keyspaces[KEYSPACE_TIMESTAMPS];
    if (header->wall_ms > machine->timestamp_ms)
        machine->timestamp_ms = header->wall_ms;
    if (keyspace_rows(runs) > 0)
        return;
    /* Timestamps before the first run are unknown, unless the store was never written. */
    uint64_t revision = (uint64_t)store_revision(machine->store);
    uint8_t key[KEY_SIZE];
    keyspace_put(runs, key_of(key, revision == 1 ? 0 : machine->timestamp_ms, revision),
                 BYTES_EMPTY);
}

void timestamps_forget(struct machine *machine)
{
    struct keyspace *runs = machine->keyspaces[KEYSPACE_TIMESTAMPS];
    uint8_t key[KEY_SIZE];
    for (struct row row; keyspace_seek(runs, BYTES_EMPTY, &row);)
        keyspace_delete(runs, row.key);
    keyspace_put(runs, key_of(key, machine->timestamp_ms, (uint64_t)store_revision(machine->store)),
                 BYTES_EMPTY);
}

void timestamps_note(struct machine *machine, const struct batch_header *header, int64_t before)
{
    struct timestamp timestamp = {store_revision(machine->store), machine->timestamp_ms, 0};
    struct row last;
    if (header->uncertainty_ms != 0)
        timestamp.uncertainty_ms = header->uncertainty_ms + (timestamp.ms - header->wall_ms);
    if (timestamp.revision != before && run_before(machine, UINT64_MAX, 0, &last))
        append(machine, &last, &timestamp);
}
