/* Verifies a history: replays it from its first base, and compares the state with each later one.
 */
#include "archive/replay/walk.h"

#include "machine/service.h"

/* The replay continues from each base that it reaches, so only one state is in memory. */
static bool replay_bases(struct walk *walk, const struct archive_base *bases, uint32_t count)
{
    if (!walk_load(walk, &bases[0]))
        return false;
    for (uint32_t i = 1; i < count; i++) {
        if (!walk_to(walk, bases[i].slot))
            return false;
        struct slot_digests replayed = replay_digests(walk->replay.machine);
        bool reached = machine_slot(walk->replay.machine) == bases[i].slot;
        if (!walk_load(walk, &bases[i]) || (reached && !walk_compare(walk, replayed)))
            return false;
    }
    return walk_to(walk, UINT64_MAX);
}

static bool verify_history(struct walk *walk, const uint64_t *from_slot, struct arena *arena,
                           struct verified *ret_verified)
{
    const struct archive_catalog *catalog = &walk->history->catalog;
    uint32_t first = 0;
    *ret_verified = (struct verified){.number = walk->history->number};
    if (walk->history->damage[0] != '\0') {
        walk->failed = true;
        return text_fail(walk->error, "%s", walk->history->damage);
    }
    if (from_slot != NULL) {
        uint64_t slot = *from_slot;
        first = catalog->bases_count;
        /* An idle cluster's bases share a slot. The newest counts, because it may replace a damaged
         * one. */
        for (uint32_t i = 0; i < catalog->bases_count; i++) {
            if (catalog->bases[i].slot == slot)
                first = i;
        }
        if (first == catalog->bases_count)
            return text_fail(walk->error,
                             "history %" PRIu64 " has no base at slot %" PRIu64
                             "; see `synod archive list --json`",
                             walk->history->number, slot);
    } else {
        walk_from(walk, catalog->first_chunk);
    }
    if (catalog->bases_count == 0) {
        (void)walk_next(walk, UINT64_MAX);
        return !walk->failed;
    }
    const struct archive_base *bases = catalog->bases + first;
    uint32_t count = catalog->bases_count - first;
    if (!replay_bases(walk, bases, count))
        return false;
    ret_verified->bases =
        memcpy(arena_alloc(arena, count * sizeof *bases), bases, count * sizeof *bases);
    ret_verified->bases_count = count;
    ret_verified->slot = machine_slot(walk->replay.machine);
    ret_verified->revision = store_revision(machine_store(walk->replay.machine));
    ret_verified->digests = replay_digests(walk->replay.machine);
    if (archive_covers(walk->history, &ret_verified->from_ms, &ret_verified->to_ms))
        ret_verified->from_ms =
            min_u64(max_u64(ret_verified->from_ms, bases[0].time_ms), ret_verified->to_ms);
    else
        ret_verified->from_ms = ret_verified->to_ms = 0;
    return true;
}

enum verify_result archive_verify(struct replay_source source, uint64_t number,
                                  const uint64_t *from_slot, struct arena *arena,
                                  struct verified *ret_verified)
{
    bool down = false;
    for (unsigned attempt = 0; attempt < WALK_ATTEMPTS; attempt++) {
        text_cut(source.error, 0);
        struct walk walk = walk_of(source, archive_history_numbered(source.archive, number));
        if (walk.history == NULL)
            return VERIFY_NO_HISTORY;
        walk.checks_values = true;
        bool good = verify_history(&walk, from_slot, arena, ret_verified);
        walk_end(&walk);
        if (good)
            return VERIFY_PASSED;
        down = archive_is_down(source.archive);
        if (!walk.failed || !history_expired(source, walk.history))
            break;
    }
    return down ? VERIFY_BUCKET_DOWN : VERIFY_FAILED;
}
