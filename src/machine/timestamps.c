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

/* --- Signs of wrong clocks ---------------------------------------------------------------------
 *
 * A batch is "raised" if its own clock was clearly behind its timestamp. Either that clock was
 * behind, or an earlier one was ahead. */

#define DELAY_MS 10000u   /* a failover can delay a batch this long, which raises it too */
#define SKEW_MS 60000u    /* allowed between the clocks of the client and the member */
#define SCAN_STEPS 500000 /* a step decodes one batch */
#define SEEK_STEPS 64     /* the cost of a search */
#define GAP_SHARE 4u      /* a clock may have gone ahead in several jumps */

struct scan {
    const struct machine *machine;
    uint64_t ms;      /* the requested time */
    int64_t revision; /* what it maps to */
    uint64_t slack_ms;
    int64_t steps; /* that are left */
    /* The last result of find_gap: two consecutive timestamps. 0: there is no earlier one. */
    uint64_t gap_from_ms;
    uint64_t gap_to_ms;
};

/* Like run_next, but continues in the following rows. */
static bool batch_next(struct row *row, struct run *run)
{
    while (!run_next(run)) {
        if (!keyspace_next(row))
            return false;
        *run = run_of(row);
    }
    return true;
}

static bool is_raised(const struct scan *scan, const struct timestamp *batch)
{
    return batch->uncertainty_ms > scan->slack_ms;
}

static void find_gap(struct scan *scan, uint64_t ms)
{
    struct row row;
    if (scan->gap_from_ms <= ms && ms < scan->gap_to_ms)
        return;
    scan->steps -= SEEK_STEPS;
    scan->gap_from_ms = 0;
    if (!run_before(scan->machine, ms, UINT64_MAX, &row)) {
        ensure(keyspace_seek(scan->machine->keyspaces[KEYSPACE_TIMESTAMPS], BYTES_EMPTY, &row));
        scan->gap_to_ms = run_of(&row).at.ms;
        return;
    }
    struct run run = run_of(&row);
    do
        scan->gap_from_ms = run.at.ms;
    while (batch_next(&row, &run) && run.at.ms <= ms);
    scan->gap_to_ms = run.at.ms > ms ? run.at.ms : UINT64_MAX;
}

/* A clock that jumps ahead leaves a gap in the timestamps, and the true time lies in that gap. */
static bool follows_jump(struct scan *scan, uint64_t clock_ms, uint64_t raised_by_ms)
{
    find_gap(scan, clock_ms);
    return scan->gap_to_ms - scan->gap_from_ms >= raised_by_ms / GAP_SHARE;
}

/* Could this raised batch have had the right clock? `frozen_ms` is how far the clocks of the
 * batches have advanced while the timestamp stood still. */
static bool is_credible(struct scan *scan, const struct timestamp *batch, uint64_t clock_ms,
                        uint64_t frozen_ms)
{
    bool jump = follows_jump(scan, clock_ms, batch->uncertainty_ms);
    if (scan->gap_from_ms == 0) /* it precedes all timestamps, as in 1970 */
        return scan->ms < scan->gap_to_ms;
    return jump || frozen_ms > scan->slack_ms;
}

/* Raised batches just before the time may have been written after it. */
static int64_t find_earliest(struct scan *scan, struct row row)
{
    for (int64_t steps = SCAN_STEPS;;) {
        struct run run = run_of(&row);
        int64_t start = run.at.revision;
        int64_t sure = 0;
        for (; run_next(&run) && run.at.revision <= scan->revision; steps--) {
            if (!is_raised(scan, &run.at) || run.at.ms + run.at.uncertainty_ms <= scan->ms)
                sure = run.at.revision;
        }
        if (sure != 0 || steps <= 0)
            return sure != 0 ? sure : 1;
        if (!keyspace_prev(&row))
            return start;
    }
}

/* Batches after the time may have been written before it, if a later clock, or the member's present
 * one, is clearly behind the first of them. */
static int64_t find_latest(struct scan *scan, struct row row, uint64_t now_ms)
{
    struct timestamp last = {0};
    int64_t current = store_revision(scan->machine->store);
    if (scan->revision == current || !timestamp_of(scan->machine, current, &last))
        return scan->revision;
    find_gap(scan, scan->ms);
    uint64_t next_ms = scan->gap_to_ms;
    /* Timestamps in the future without a gap: a clock may have been ahead for any time. */
    bool all_suspect =
        last.ms > now_ms + scan->slack_ms && !follows_jump(scan, now_ms, last.ms - now_ms);
    bool open = all_suspect || next_ms > now_ms + scan->slack_ms; /* nothing bounds it yet */
    bool bounded = false;
    int64_t latest = scan->revision;
    uint64_t frozen_from_ms = UINT64_MAX;
    struct run run = run_of(&row);
    for (struct timestamp before = run.at; batch_next(&row, &run); before = run.at) {
        const struct timestamp *batch = &run.at;
        if (--scan->steps <= 0)
            return !bounded && (open || latest != scan->revision) ? current : latest;
        if (batch->ms != before.ms || !is_raised(scan, batch))
            frozen_from_ms = UINT64_MAX;
        if (batch->revision <= scan->revision || !is_raised(scan, batch))
            continue;
        uint64_t clock_ms = batch->ms - min_u64(batch->ms, batch->uncertainty_ms);
        frozen_from_ms = min_u64(frozen_from_ms, clock_ms);
        bool continues = latest == before.revision && latest != scan->revision && !bounded;
        if (!open && !continues &&
            (clock_ms + scan->slack_ms >= next_ms ||
             !is_credible(scan, batch, clock_ms, clock_ms - frozen_from_ms)))
            continue;
        if (clock_ms <= scan->ms)
            latest = batch->revision;
        else if (!bounded)
            latest = before.revision;
        bounded = clock_ms > scan->ms;
    }
    return open && !bounded ? current : latest;
}

struct revision_span timestamp_candidates(const struct machine *machine, uint64_t ms,
                                          const struct clock_readings *clocks)
{
    struct scan scan = {machine, ms, .slack_ms = 2 * clocks->uncertainty_ms + DELAY_MS,
                        .steps = SCAN_STEPS};
    struct row row;
    ensure(timestamp_as_of(machine, ms, &scan.revision));
    ensure(run_before(machine, ms, UINT64_MAX, &row));
    struct revision_span found = {find_earliest(&scan, row),
                                  find_latest(&scan, row, clocks->member_ms)};
    uint64_t client_ms = clocks->client_ms;
    if (max_u64(client_ms, clocks->member_ms) - min_u64(client_ms, clocks->member_ms) <= SKEW_MS)
        return found;
    int64_t shifted = 1;
    (void)timestamp_as_of(machine, max_u64(ms + clocks->member_ms, client_ms) - client_ms,
                          &shifted);
    found.earliest = shifted < found.earliest ? shifted : found.earliest;
    found.latest = shifted > found.latest ? shifted : found.latest;
    return found;
}

/* --- Recording ---------------------------------------------------------------------------------*/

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
