/* The archiver's time. It has three witnesses: this host's clock, the member's, and the monotonic
 * clock since those two last agreed. One that is wrong is outvoted.
 *
 * Invariant: within a history, the time never jumps while the archiver runs. If both wall clocks
 * jump, or the history has times in the future, a new history begins. */
#include "archive/run/archiver.h"

#define NOISE_MS 1000
#define RESTART_MS (3 * MINUTE_MS) /* a history that ends this recently vouches for a clock */
#define REWINDS_APART_MS (10 * MINUTE_MS)

static bool within(uint64_t a, uint64_t b, uint64_t ms)
{
    return max_u64(a, b) - min_u64(a, b) <= ms;
}

static bool agree(uint64_t a, uint64_t b)
{
    return within(a, b, ARCHIVE_SKEW_MS);
}

static bool is_soon_after(uint64_t time_ms, uint64_t end_ms)
{
    return time_ms + ARCHIVE_SKEW_MS >= end_ms && time_ms <= end_ms + RESTART_MS;
}

/* At the start, the end of the history takes the place of the monotonic clock. */
static bool history_favours_member(const struct archiver *a, uint64_t own_ms, uint64_t member_ms)
{
    if (a->history == NULL)
        return false;
    uint64_t end_ms = max_u64(a->history->end.covered_ms, a->history->created_ms);
    if (own_ms + ARCHIVE_SKEW_MS < end_ms)
        return member_ms + ARCHIVE_SKEW_MS >= end_ms;
    return is_soon_after(member_ms, end_ms) && !is_soon_after(own_ms, end_ms);
}

uint64_t archiver_time(struct archiver *a)
{
    uint64_t now = archiver_now();
    uint64_t own_ms = archiver_wall();
    uint64_t member_ms = archiver_member_time(a);
    uint64_t time_ms = a->origin_ms + now;
    if (a->origin_ms != 0) {
        uint64_t median_ms =
            max_u64(min_u64(own_ms, member_ms), min_u64(max_u64(own_ms, member_ms), time_ms));
        if (within(own_ms, time_ms, NOISE_MS))
            time_ms = own_ms;
        else if (agree(median_ms, time_ms))
            time_ms = median_ms;
    } else if (member_ms != 0 && agree(own_ms, member_ms)) {
        time_ms = own_ms;
    } else if (member_ms != 0 && history_favours_member(a, own_ms, member_ms)) {
        time_ms = member_ms;
    } else {
        return own_ms;
    }
    a->origin_ms = time_ms - now;
    return time_ms;
}

uint64_t archiver_time_at_most(struct archiver *a)
{
    uint64_t time_ms = archiver_time(a);
    return a->origin_ms != 0 ? time_ms : max_u64(time_ms, archiver_member_time(a));
}

void clock_note_member(struct archiver *a, uint64_t member_ms, uint64_t sent_wall_ms)
{
    bool differ =
        member_ms + ARCHIVE_SKEW_MS < sent_wall_ms || member_ms > archiver_wall() + ARCHIVE_SKEW_MS;
    a->member_origin_ms = member_ms - archiver_now();
    if (differ && !a->clock_warned)
        archiver_log(a, LOG_WARN,
                     "the member's clock differs from this host's by over a minute; synchronize "
                     "them, or --as-of may refuse these times",
                     "member-time", format_utc(member_ms).text);
    a->clock_warned = differ;
}

static bool has_jumped(struct archiver *a)
{
    uint64_t time_ms = archiver_time(a);
    return a->origin_ms != 0 && agree(archiver_wall(), archiver_member_time(a)) &&
           !agree(archiver_wall(), time_ms) && !agree(archiver_member_time(a), time_ms);
}

/* A second archiver with a wrong clock could spoil each new history at once, so they are rationed.
 */
static bool is_in_future(struct archiver *a)
{
    return a->history != NULL && archiver_time(a) + ARCHIVE_SKEW_MS < a->history->end.written_ms &&
           a->origin_ms != 0 && archiver_now() >= a->rewind_ms;
}

const char *clock_break(struct archiver *a)
{
    if (has_jumped(a))
        return "the clocks of this host and of the members have jumped by over a minute";
    return is_in_future(a) ? "the history has times in the future; a clock was wrong, or is now"
                           : NULL;
}

void clock_restart(struct archiver *a)
{
    if (has_jumped(a))
        a->origin_ms = 0;
    else if (is_in_future(a))
        a->rewind_ms = archiver_now() + REWINDS_APART_MS;
    a->batch_wall_ms = 0;
}
