/* Finds the history, the base and the last slot for a target, and replays them.
 *
 * Invariant: the result is the state that was asked for, or an error. The only exception is a
 * revision in the middle of a slot, for which the result is the slot before. */
#include "cli/archive/replay.h"

#include "cli/archive/walk.h"
#include "cli/keys/keys.h"

#define SKEW_MAX_MS 60000U
#define LISTED_MAX 8U /* histories in an error */

const struct option replay_flags[] = {
    {"as-of", OPTION_STRING, .group = "Point in time", .hint = "TIME",
     .help = "the state at this time: 2026-12-24T18:00:00.5Z (or +01:00; local time without a "
             "zone), @SECONDS since 1970, an age such as 10m, or latest for the last archived "
             "write"},
    {"revision", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "the state right after this revision"},
    {"slot", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "the state after this slot of the log"},
    {"history", OPTION_NUMBER, .hint = "N", .maximum = INT64_MAX,
     .help = "use this history of the archive, as `synod archive list` numbers them"},
    {.name = NULL},
};

enum target_kind {
    TARGET_TIME,
    TARGET_LATEST,
    TARGET_REVISION,
    TARGET_SLOT,
};

struct replay_target {
    enum target_kind kind;
    uint64_t value;
    uint64_t history; /* 0: any */
};

static enum exit_code target_parse(const struct options *options, struct replay_target *ret_target)
{
    bool by_time = options_given(options, "as-of");
    bool by_revision = options_given(options, "revision");
    bool by_slot = options_given(options, "slot");
    int64_t value = options_number(options, by_revision ? "revision" : "slot");
    enum exit_code code = EXIT_CODE_OK;
    if (by_time + by_revision + by_slot != 1)
        return usage_error(options, "specify one of --as-of TIME, --as-of latest, --revision N and "
                                    "--slot N");
    if (!by_time)
        ret_target->kind = by_revision ? TARGET_REVISION : TARGET_SLOT;
    else if (strcmp(options_string(options, "as-of"), "latest") == 0)
        ret_target->kind = TARGET_LATEST;
    else
        code = as_of_parse(options, &value);
    ret_target->value = value > 0 ? (uint64_t)value : 0;
    ret_target->history = (uint64_t)options_number(options, "history");
    return code;
}

/* --- The history and the base ----------------------------------------------------------------- */

/* The lowest target that a base serves. */
static uint64_t base_from(const struct archive_base *base, enum target_kind kind)
{
    if (kind == TARGET_REVISION)
        return (uint64_t)base->revision;
    return kind == TARGET_SLOT ? base->slot : base->time_ms;
}

static bool history_range(const struct archive_history *history, enum target_kind kind,
                          uint64_t *ret_from, uint64_t *ret_to)
{
    if (kind == TARGET_TIME || kind == TARGET_LATEST)
        return archive_covers(history, ret_from, ret_to);
    if (history->catalog.bases_count == 0)
        return false;
    *ret_from = base_from(&history->catalog.bases[0], kind);
    *ret_to = kind == TARGET_SLOT ? history->end.next_slot - 1 : (uint64_t)history->end.revision;
    *ret_to = max_u64(*ret_to, *ret_from);
    return true;
}

static void add_value(struct text *text, const char *before, enum target_kind kind, uint64_t value)
{
    text_add(text, before);
    if (kind == TARGET_REVISION || kind == TARGET_SLOT)
        text_print(text, "%s %" PRIu64, kind == TARGET_SLOT ? "slot" : "revision", value);
    else
        text_add(text, format_utc(value).text);
}

/* Lists the newest histories, or only those that cover the target. */
static void add_ranges(struct text *text, struct archive *archive,
                       const struct replay_target *target, bool only_covering)
{
    uint32_t listed = 0;
    for (uint32_t i = archive_histories_count(archive); i-- > 0 && listed < LISTED_MAX;) {
        const struct archive_history *history = archive_history(archive, i);
        uint64_t from;
        uint64_t to;
        if (!history_range(history, target->kind, &from, &to) ||
            (only_covering && (target->value < from || target->value > to)))
            continue;
        text_print(text, "%s history %" PRIu64 " (cluster %" PRIx64 ") covers",
                   listed++ > 0 ? "," : ";", history->number, history->cluster);
        add_value(text, " ", target->kind, from);
        add_value(text, " to ", target->kind, to);
    }
    if (listed == 0)
        text_add(text, "; nothing can be restored yet: check that `synod archive run` is running");
}

/* Does the target lie in a history after the one with this index? */
static bool is_after(struct archive *archive, uint32_t index, const struct replay_target *target)
{
    uint64_t from;
    uint64_t to;
    while (++index < archive_histories_count(archive)) {
        if (archive_covers(archive_history(archive, index), &from, &to) &&
            (target->kind == TARGET_LATEST ||
             (target->kind == TARGET_TIME && target->value >= from)))
            return true;
    }
    return false;
}

/* The end of a damaged history is unknown, so it may cover any target until the next one begins. */
static bool check_damage(struct archive *archive, const struct replay_target *target,
                         struct text *error)
{
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        const struct archive_history *history = archive_history(archive, i);
        if (history->damage[0] != '\0' &&
            ((target->history == 0 && !is_after(archive, i, target)) ||
             (target->history == history->number && target->kind == TARGET_LATEST)))
            return text_fail(error,
                             "%s; to use what is intact, choose a history and a time from `synod "
                             "archive list`, and pass them as --history and --as-of",
                             history->damage);
    }
    return true;
}

/* The cluster may have failed before the first coverage of its newest history. */
static void warn_of_uncovered_history(struct archive *archive)
{
    uint32_t count = archive_histories_count(archive);
    const struct archive_history *newest = count > 0 ? archive_history(archive, count - 1) : NULL;
    uint64_t from;
    uint64_t to;
    if (newest != NULL && !archive_covers(newest, &from, &to) &&
        history_range(newest, TARGET_SLOT, &from, &to))
        fprintf(stderr,
                "warning: skipping the newest history, which covers no time yet; to use it, pass "
                "--history %" PRIu64 " --slot %" PRIu64 " instead of --as-of\n",
                newest->number, to);
}

/* Gives TARGET_LATEST its value. */
static const struct archive_history *
choose_history(struct archive *archive, struct replay_target *target, struct text *error)
{
    const struct archive_history *chosen = NULL;
    uint32_t count = 0;
    uint64_t newest_ms = 0;
    if (!check_damage(archive, target, error))
        return NULL;
    for (uint32_t i = 0; i < archive_histories_count(archive); i++) {
        const struct archive_history *history = archive_history(archive, i);
        uint64_t from;
        uint64_t to;
        if ((target->history != 0 && history->number != target->history) ||
            !history_range(history, target->kind, &from, &to))
            continue;
        newest_ms = max_u64(newest_ms, to);
        if (target->kind == TARGET_LATEST && to >= target->value) {
            target->value = to;
            count = 0;
        }
        if (from <= target->value && target->value <= to) {
            chosen = history;
            count++;
        }
    }
    if (count == 1 || (count > 1 && target->kind == TARGET_LATEST))
        return chosen;
    if (count > 1)
        add_value(error, "choose a history with --history, because several cover ", target->kind,
                  target->value);
    else if (target->kind == TARGET_LATEST)
        text_add(error, "no time is covered");
    else
        add_value(error, "", target->kind, target->value);
    if (count == 0 && target->kind != TARGET_LATEST)
        text_add(error, " is not covered");
    if (target->history != 0)
        text_print(error, " by history %" PRIu64, target->history);
    add_ranges(error, archive, target, count > 1);
    if (count == 0 && target->kind == TARGET_TIME && target->value > newest_ms)
        text_add(error, "; the archive trails by up to a minute, so wait, or use --as-of latest");
    return NULL;
}

/* A base that has the target revision may be later than that revision's slot, so an earlier base is
 * better. */
static const struct archive_base *choose_base(const struct archive_history *history,
                                              const struct replay_target *target)
{
    const struct archive_base *base = history->catalog.bases + history->catalog.bases_count - 1;
    uint64_t highest = target->value - (target->kind == TARGET_REVISION && target->value > 0);
    while (base > history->catalog.bases && base_from(base, target->kind) > highest)
        base--;
    return base;
}

/* --- The last slot ---------------------------------------------------------------------------- */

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
    *walk = (struct walk){.archive = walk->archive, .history = walk->history, .error = walk->error};
    if (!walk_load(walk, base) || !walk_to(walk, slot - 1))
        return false;
    progress_clear();
    fprintf(stderr,
            "warning: revision %" PRIu64 " was committed together with later ones, in slot %" PRIu64
            "; using revision %" PRIu64 ", which precedes that slot\n",
            revision, slot, revision_of(walk));
    return true;
}

/* The slot of the first coverage at or after the time. No later slot was acknowledged by then. */
static bool find_covered_slot(struct walk *walk, uint64_t first, uint64_t time_ms,
                              uint64_t *ret_slot)
{
    *ret_slot = walk->history->end.covered_slot;
    for (uint64_t last = walk->history->chunks; first < last;) {
        struct archive_reader reader = {.history = walk->history,
                                        .next = first + (last - first) / 2};
        struct archive_chunk chunk;
        if (!archive_read_chunk(walk->archive, &reader, &chunk, walk->error)) {
            walk->failed = archive_may_retry(walk->archive);
            if (walk->failed)
                return false;
            /* The time may precede the damage. If it does not, the replay reports it. */
            text_cut(walk->error, 0);
            last = reader.next;
        } else if (chunk.end.covered_ms < time_ms) {
            first = chunk.number + 1;
        } else {
            last = chunk.number;
            *ret_slot = chunk.end.covered_slot;
        }
    }
    return true;
}

/* Stops before the first batch with a later timestamp. A batch was created before its chunk was
 * written, and normally after the previous chunk's coverage. A timestamp far outside those bounds
 * says nothing, so its batch belongs to the target only if a later batch does. */
static bool replay_to_time(struct walk *walk, uint64_t time_ms, uint64_t last_slot)
{
    const struct archive_entry *entry;
    uint64_t skewed_slot = 0;
    uint64_t skewed_ms = 0;
    while (slot_of(walk) < last_slot && (entry = walk_next(walk, slot_of(walk))) != NULL) {
        struct batch_header batch;
        uint64_t written_ms = walk->chunk.end.written_ms;
        /* A repeated batch has no effect, and may be old. */
        bool counts =
            batch_header_load(entry->entry, &batch) == STATUS_OK &&
            batch.sequence > machine_session(walk->replay.machine, batch.origin, batch.incarnation);
        bool skewed = counts && (batch.wall_ms > written_ms + SKEW_MAX_MS ||
                                 batch.wall_ms + SKEW_MAX_MS < walk->covered_ms);
        if (written_ms < time_ms || (counts && !skewed && batch.wall_ms <= time_ms)) {
            skewed_slot = 0;
        } else if (counts && !skewed) {
            break;
        } else if (skewed && skewed_slot == 0) {
            skewed_slot = slot_of(walk) + 1;
            skewed_ms = batch.wall_ms;
        }
        (void)walk_apply(walk, entry);
    }
    if (walk->failed || skewed_slot == 0)
        return !walk->failed;
    return text_fail(walk->error,
                     "a member's clock differed from the archiver's by more than a minute, so the "
                     "slot of %s is unknown: slot %" PRIu64
                     " has the timestamp %s; use --revision, "
                     "or --slot with a slot from %" PRIu64 " to %" PRIu64,
                     format_utc(time_ms).text, skewed_slot, format_utc(skewed_ms).text,
                     skewed_slot - 1, slot_of(walk));
}

/* The coverage ends the replay at `slot`. It came from a clock that was ahead if the next batch is
 * much older than the target. What follows the slot is not needed, so damage there is no error. */
static bool check_coverage(struct walk *walk, uint64_t time_ms, uint64_t slot)
{
    const struct archive_entry *entry;
    struct batch_header batch = {.wall_ms = time_ms};
    if (slot_of(walk) < slot)
        return true;
    for (uint64_t at = slot; (entry = walk_next(walk, at)) != NULL; at++) {
        if (batch_header_load(entry->entry, &batch) == STATUS_OK &&
            batch.sequence > machine_session(walk->replay.machine, batch.origin, batch.incarnation))
            break;
    }
    text_cut(walk->error, 0);
    walk->failed = false;
    return entry == NULL || batch.wall_ms + SKEW_MAX_MS >= time_ms ||
           text_fail(walk->error,
                     "a member's clock differed from the archiver's by more than a minute, so the "
                     "slot of %s is unknown: a write after slot %" PRIu64
                     " has the timestamp %s; use --revision or --slot",
                     format_utc(time_ms).text, slot, format_utc(batch.wall_ms).text);
}

static bool replay_history(struct walk *walk, const struct replay_target *target)
{
    const struct archive_position *end = &walk->history->end;
    const struct archive_base *base = choose_base(walk->history, target);
    uint64_t slot = target->value;
    if (target->kind == TARGET_REVISION)
        return walk_load(walk, base) && replay_to_revision(walk, target->value);
    /* Entries after the last coverage are committed too, and may be all that is left of them. */
    if (target->kind == TARGET_LATEST)
        return walk_load(walk, base) && walk_to(walk, end->next_slot - 1);
    /* The end of the coverage needs no timestamps, so a wrong clock cannot prevent a restore. */
    if (target->kind == TARGET_SLOT || target->value == end->covered_ms)
        return walk_load(walk, base) &&
               walk_to(walk, target->kind == TARGET_SLOT ? slot : end->covered_slot);
    return find_covered_slot(walk, max_u64(base->chunk, 1), target->value, &slot) &&
           walk_load(walk, base) && replay_to_time(walk, target->value, slot) &&
           check_coverage(walk, target->value, slot);
}

enum exit_code replay_to_target(struct opened_archive *opened, const struct options *options,
                                struct replayed *ret_replayed)
{
    char why[WALK_ERROR_SIZE];
    struct replay_target target = {.kind = TARGET_TIME};
    enum exit_code code = target_parse(options, &target);
    if (code != EXIT_CODE_OK)
        return code;
    if (target.kind == TARGET_LATEST && target.history == 0)
        warn_of_uncovered_history(opened->archive);
    for (unsigned attempt = 0; attempt < WALK_ATTEMPTS; attempt++) {
        struct text error = text_of(why, sizeof why);
        struct walk walk = {.archive = opened->archive, .error = &error};
        walk.history = choose_history(opened->archive, &target, &error);
        if (walk.history != NULL && replay_history(&walk, &target)) {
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
            return EXIT_CODE_OK;
        }
        walk_end(&walk);
        if (!walk.failed || !history_expired(opened, walk.history))
            break;
    }
    return cli_archive_fail(opened, why);
}
