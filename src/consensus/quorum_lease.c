/* Three clocks end in this order, in true time: the holder's share, the leader's lease, and what
 * the grantors promised the leader. */
#include "consensus/quorum_lease.h"

/* --- The holder ------------------------------------------------------------------------------ */

/* It counts from the question: nobody knows how long the answer was under way. */
void share_take(struct share *share, uint64_t asked_ns, uint64_t length_ns, uint64_t slot)
{
    share_note(share, slot);
    if (share->until < asked_ns + length_ns)
        share->until = asked_ns + length_ns;
}

void share_note(struct share *share, uint64_t slot)
{
    if (share->slot < slot)
        share->slot = slot;
}

bool share_holds(const struct share *share, uint64_t now)
{
    return now < share->until;
}

/* --- The leader ------------------------------------------------------------------------------ */

uint64_t shares_grant(struct shares *shares, uint32_t place, const struct read_lease *lease,
                      uint64_t now, uint64_t slot)
{
    ensure(place < MEMBERS_MAX);
    struct share *share = &shares->of[place];
    uint64_t left = lease->held_until > now ? lease->held_until - now : 0;
    uint64_t drift = 2 * read_lease_margin(lease, left); /* this clock fast, the holder's slow */
    if (left <= drift)
        return 0;
    /* A new holder hears of the slot with its share, or has none. But a renewal may be lost while
     * the share before it still holds. */
    share_take(share, now, left, share_holds(share, now) ? share->slot : slot);
    shares->holders |= (member_set)1 << place;
    return left - drift;
}

uint64_t shares_limit(const struct shares *shares, uint64_t now)
{
    uint64_t limit = UINT64_MAX;
    for (member_set left = shares->holders; left != 0; left &= left - 1) {
        const struct share *share = &shares->of[__builtin_ctzll(left)];
        if (share_holds(share, now) && share->slot < limit)
            limit = share->slot;
    }
    return limit;
}

uint64_t shares_expire(struct shares *shares, uint64_t now)
{
    uint64_t next = TIME_NEVER;
    for (member_set left = shares->holders; left != 0; left &= left - 1) {
        int place = __builtin_ctzll(left);
        if (!share_holds(&shares->of[place], now))
            shares->holders &= ~((member_set)1 << place);
        else if (shares->of[place].until < next)
            next = shares->of[place].until;
    }
    return next;
}
