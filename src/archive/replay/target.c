/* Replays a history up to a target.
 *
 * Invariant: the result is the state that was asked for, or an error. The only exception is a
 * revision in the middle of a slot, for which the result is the slot before. */
#include "archive/replay/walk.h"

#include "machine/service.h"

/* --- A revision ------------------------------------------------------------------------------- */

static uint64_t slot_of(const struct walk *walk)
{
    return machine_slot(walk->replay.machine);
}

static uint64_t revision_of(const struct walk *walk)
{
    return (uint64_t)store_revision(machine_store(walk->replay.machine));
}

/* Only applying a slot shows how many revisions it makes. If they are too many, this starts again,
 * and stops before that slot. */
static bool replay_to_revision(struct walk *walk, uint64_t revision)
{
    const struct archive_entry *entry;
    while (revision_of(walk) < revision && (entry = walk_next(walk, slot_of(walk))) != NULL)
        (void)walk_apply(walk, entry);
    if (walk->failed || revision_of(walk) == revision)
        return !walk->failed;
    if (revision_of(walk) < revision)
        return text_fail(walk->error,
                         "revision %" PRIu64 " is not covered; history %" PRIu64
                         " ends at revision %" PRIu64,
                         revision, walk->history->number, revision_of(walk));
    uint64_t slot = slot_of(walk);
    if (slot == walk->base->slot)
        return text_fail(walk->error, "the base at slot %" PRIu64 " is after revision %" PRIu64,
                         slot, revision);
    const struct archive_base *base = walk->base;
    walk_end(walk);
    *walk = (struct walk){walk->archive, walk->observer, walk->history, .error = walk->error};
    if (!walk_load(walk, base) || !walk_to(walk, slot - 1))
        return false;
    replay_warn(walk->observer,
                "revision %" PRIu64 " was committed together with later ones, in slot %" PRIu64
                "; using revision %" PRIu64 ", which precedes that slot",
                revision, slot, revision_of(walk));
    return true;
}

/* --- A time ----------------------------------------------------------------------------------- */

/* The time, and the last coverage before it and the first at or after it. No slot after the second
 * was acknowledged by the time. */
struct cut {
    uint64_t time_ms;
    struct archive_position before;
    struct archive_position after;
};

/* The first batch that may be before or after the target time, with the state before it. */
struct doubt {
    uint64_t slot; /* 0: there is none */
    uint64_t wall_ms;
    uint64_t revision;
};

static void note_doubt(struct doubt *doubt, const struct walk *walk, uint64_t wall_ms)
{
    if (doubt->slot == 0)
        *doubt = (struct doubt){slot_of(walk) + 1, wall_ms, revision_of(walk)};
}

/* A repeated batch has no effect, and may be old. */
static bool is_new_batch(const struct walk *walk, const struct archive_entry *entry,
                         struct batch_header *ret_batch)
{
    return batch_header_load(entry->entry, ret_batch) == STATUS_OK &&
           ret_batch->sequence >
               machine_session(walk->replay.machine, ret_batch->origin, ret_batch->incarnation);
}

/* A batch was created before its chunk was written or its slot was covered, and normally after the
 * previous chunk's coverage. A timestamp far outside those bounds says nothing. */
static bool is_skewed(const struct walk *walk, const struct cut *cut, uint64_t wall_ms)
{
    const struct archive_position *const covering[] = {&walk->chunk.end, &cut->before, &cut->after};
    uint64_t latest_ms = walk->chunk.end.written_ms;
    for (size_t i = 0; i < COUNT_OF(covering); i++) {
        if (slot_of(walk) < covering[i]->covered_slot)
            latest_ms = min_u64(latest_ms, covering[i]->covered_ms);
    }
    return wall_ms > latest_ms + ARCHIVE_SKEW_MS || wall_ms + ARCHIVE_SKEW_MS < walk->covered_ms;
}

/* Stops before the first batch with a later timestamp. A skewed batch belongs to the target only if
 * its chunk or a later batch does. */
static void replay_by_timestamps(struct walk *walk, const struct cut *cut, struct doubt *doubt)
{
    const struct archive_entry *entry;
    uint64_t time_ms = cut->time_ms;
    while (slot_of(walk) < cut->after.covered_slot &&
           (entry = walk_next(walk, slot_of(walk))) != NULL) {
        struct batch_header batch;
        bool counts = is_new_batch(walk, entry, &batch);
        bool skewed = counts && is_skewed(walk, cut, batch.wall_ms);
        if (walk->chunk.end.written_ms < time_ms || (counts && !skewed && batch.wall_ms <= time_ms))
            *doubt = (struct doubt){0};
        else if (skewed)
            note_doubt(doubt, walk, batch.wall_ms);
        else if (counts)
            break;
        (void)walk_apply(walk, entry);
    }
}

/* The coverage may have come from a clock that was ahead, if the batches after it are much older.
 * What follows it is not needed otherwise, so damage there is no error. */
static void check_coverage(struct walk *walk, uint64_t time_ms, uint64_t covered_ms,
                           struct doubt *doubt)
{
    const struct archive_entry *entry;
    uint64_t last_slot = 0;
    for (uint64_t at = slot_of(walk); (entry = walk_next(walk, at)) != NULL; at++) {
        struct batch_header batch;
        if (!is_new_batch(walk, entry, &batch))
            continue;
        if (batch.wall_ms > time_ms || batch.wall_ms + ARCHIVE_SKEW_MS >= covered_ms)
            break;
        note_doubt(doubt, walk, batch.wall_ms);
        last_slot = at + 1;
    }
    if (last_slot != 0) { /* to learn the last candidate */
        walk_from(walk, walk->base->chunk);
        (void)walk_to(walk, last_slot);
    }
    text_cut(walk->error, 0);
    walk->failed = walk->blames_base = false;
}

static bool replay_to_time(struct walk *walk, const struct archive_base *base, uint64_t time_ms)
{
    struct cut cut = {.time_ms = time_ms};
    struct doubt doubt = {0};
    walk->failed = !archive_find_coverage(walk->archive, walk->history, max_u64(base->chunk, 1),
                                          time_ms, &cut.before, &cut.after, walk->error);
    if (walk->failed || !walk_load(walk, base))
        return false;
    /* A time that the archiver has recorded needs no timestamps, so no member's clock matters. */
    if (cut.after.covered_ms == time_ms)
        return walk_to(walk, cut.after.covered_slot);
    replay_by_timestamps(walk, &cut, &doubt);
    if (!walk->failed && slot_of(walk) >= cut.after.covered_slot)
        check_coverage(walk, time_ms, cut.after.covered_ms, &doubt);
    if (walk->failed || doubt.slot == 0)
        return !walk->failed;
    return text_fail(
        walk->error,
        "a member's clock differed from the archiver's by more than a minute, so the "
        "state at %s is unknown: slot %" PRIu64 " has the timestamp %s; use --revision "
        "with a revision from %" PRIu64 " to %" PRIu64 ", or --slot with a slot from %" PRIu64
        " to %" PRIu64 ", together with --history %" PRIu64,
        format_utc(time_ms).text, doubt.slot, format_utc(doubt.wall_ms).text, doubt.revision,
        revision_of(walk), doubt.slot - 1, slot_of(walk), walk->history->number);
}

/* --- Any target ------------------------------------------------------------------------------- */

static bool replay_from(struct walk *walk, const struct archive_base *base,
                        const struct replay_target *target)
{
    if (target->kind == TARGET_TIME)
        return replay_to_time(walk, base, target->value);
    if (!walk_load(walk, base))
        return false;
    if (target->kind == TARGET_REVISION)
        return replay_to_revision(walk, target->value);
    /* Entries after the last coverage are committed too, and may be all that is left of them. */
    return walk_to(walk,
                   target->kind == TARGET_SLOT ? target->value : walk->history->end.next_slot - 1);
}

/* Falls back to earlier bases. */
static bool replay_history(struct replay_source source, struct walk *walk,
                           const struct replay_target *target)
{
    const struct archive_history *history = walk->history;
    const struct archive_base *base = choose_base(history, history->catalog.bases_count, target);
    while (!replay_from(walk, base, target)) {
        if (!walk->blames_base || base == history->catalog.bases)
            return false;
        base = choose_base(history, (uint32_t)(base - history->catalog.bases), target);
        replay_warn(source.observer, "%s; trying the earlier base at slot %" PRIu64,
                    source.error->data, base->slot);
        text_cut(source.error, 0);
        walk_end(walk);
        *walk = walk_of(source, history);
    }
    return true;
}

bool archive_replay(struct replay_source source, struct replay_target target,
                    struct replayed *ret_replayed)
{
    for (unsigned attempt = 0; attempt < WALK_ATTEMPTS; attempt++) {
        text_cut(source.error, 0);
        struct walk walk = walk_of(source, choose_history(source, &target));
        if (walk.history != NULL && replay_history(source, &walk, &target)) {
            bool by_time = target.kind == TARGET_TIME || target.kind == TARGET_LATEST;
            struct machine *machine = walk.replay.machine;
            *ret_replayed =
                (struct replayed){.machine = machine,
                                  .history = walk.history->number,
                                  .cluster = walk.history->cluster,
                                  .slot = slot_of(&walk),
                                  .revision = (int64_t)revision_of(&walk),
                                  .time_ms = by_time ? target.value : timestamps_closed(machine)};
            walk.replay.machine = NULL;
            walk_end(&walk);
            return true;
        }
        walk_end(&walk);
        if (!walk.failed || !history_expired(source, walk.history))
            break;
    }
    return false;
}
